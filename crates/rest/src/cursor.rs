//! The positions of a stream, as `orders~0.12~1.7`. It holds all that a broker needs to go on.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

/// Offsets by partition.
pub(crate) type Offsets = BTreeMap<i32, i64>;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Cursor {
    pub topic: String,
    /// The next record of each partition.
    pub next: Offsets,
}

impl fmt::Display for Cursor {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.topic)?;
        self.next.iter().try_for_each(|(partition, offset)| write!(formatter, "~{partition}.{offset}"))
    }
}

impl FromStr for Cursor {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let position = |text: &str| {
            let (partition, offset) = text.split_once('.')?;
            Some((partition.parse().ok().filter(|it| *it >= 0)?, offset.parse().ok().filter(|it| *it >= 0)?))
        };
        let cursor = text.split_once('~').and_then(|(topic, rest)| {
            Some(Self {
                topic: topic.to_owned(),
                next: rest.split('~').map(position).collect::<Option<_>>()?,
            })
        });
        cursor.ok_or("this is not the cursor of a stream")
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::btree_map;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_cursor_comes_back_unless_it_is_damaged(topic in "[a-z0-9._-]{1,9}", next in btree_map(0..i32::MAX, 0..i64::MAX, 1..4), damage in "[^0-9]") {
            let cursor = Cursor { topic, next };
            let damaged = cursor.to_string() + &damage;
            prop_assert!(damaged.parse::<Cursor>().is_err());
            prop_assert_eq!(cursor.to_string().parse(), Ok(cursor));
        }
    }
}
