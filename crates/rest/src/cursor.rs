//! The positions of a stream, as `orders~0.12~1.7`. It holds all that a broker needs to go on.
//!
//! A checked cursor also has the topic id and leader epochs: `orders~ID~0.12.3~1.7.0`.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use milena_wire::Uuid;

/// Offsets by partition.
pub(crate) type Offsets = BTreeMap<i32, i64>;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Cursor {
    pub topic: String,
    /// The next record of each partition.
    pub next: Offsets,
    /// Makes it a checked cursor.
    pub topic_id: Option<Uuid>,
    /// The leader epochs before the next records, where they are known.
    pub epochs: BTreeMap<i32, i32>,
}

impl fmt::Display for Cursor {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.topic)?;
        self.topic_id.iter().try_for_each(|id| write!(formatter, "~{id}"))?;
        for (partition, offset) in &self.next {
            write!(formatter, "~{partition}.{offset}")?;
            if let Some(epoch) = self.topic_id.and_then(|_| self.epochs.get(partition)) {
                write!(formatter, ".{epoch}")?;
            }
        }
        Ok(())
    }
}

impl FromStr for Cursor {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        parse(text).ok_or("this is not the cursor of a stream")
    }
}

fn parse(text: &str) -> Option<Cursor> {
    let mut parts = text.split('~').peekable();
    let mut cursor = Cursor { topic: parts.next()?.to_owned(), ..Cursor::default() };
    cursor.topic_id = parts.next_if(|it| !it.contains('.')).map(str::parse).transpose().ok()?;
    for position in parts {
        let mut numbers = position.splitn(3, '.').map(|it| it.parse::<i64>().ok().filter(|it| *it >= 0));
        let partition = numbers.next()??.try_into().ok()?;
        cursor.next.insert(partition, numbers.next()??);
        if let Some(epoch) = numbers.next() {
            cursor.epochs.insert(partition, cursor.topic_id.and(epoch)?.try_into().ok()?);
        }
    }
    (!cursor.next.is_empty()).then_some(cursor)
}

#[cfg(test)]
mod tests {
    use proptest::collection::btree_map;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_cursor_comes_back_unless_it_is_damaged(topic in "[a-z0-9._-]{1,9}", next in btree_map(0..i32::MAX, 0..i64::MAX, 1..4), id: Option<[u8; 16]>, damage in "[^0-9]") {
            let epochs = next.keys().filter(|it| id.is_some() && *it % 3 > 0).map(|it| (*it, it / 2)).collect();
            let cursor = Cursor { topic, next, topic_id: id.map(Uuid), epochs };
            let damaged = cursor.to_string() + &damage;
            prop_assert!(damaged.parse::<Cursor>().is_err());
            prop_assert_eq!(cursor.to_string().parse(), Ok(cursor));
        }
    }
}
