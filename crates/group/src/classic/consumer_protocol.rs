//! The bytes that classic consumers send each other through the broker: subscriptions and assignments.
//!
//! Later versions of both only append fields. Readers borrow from the bytes and allocate no more than those can hold.

/// Newest version of both that this release knows.
const NEWEST_VERSION: i16 = 3;

/// Partition indexes by topic name.
pub type NamedPartitions<'a> = Vec<(&'a str, Vec<i32>)>;

/// The topics in a subscription's bytes, whatever follows them; `None` if the bytes are not a subscription.
pub fn subscribed_topics(metadata: &[u8]) -> Option<Vec<&str>> {
    Reader(metadata).version_and_topics().map(|(_, topics)| topics)
}

/// A `ConsumerProtocolSubscription`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClassicSubscription<'a> {
    pub version: i16,
    /// Subscribed names.
    pub topics: Vec<&'a str>,
    /// From version 1 on: the partitions that a cooperative member keeps while it joins.
    pub owned: NamedPartitions<'a>,
    /// From version 3 on.
    pub rack: Option<&'a str>,
}

impl<'a> ClassicSubscription<'a> {
    /// `None` if the bytes are not a subscription.
    pub fn read(metadata: &'a [u8]) -> Option<Self> {
        let mut reader = Reader(metadata);
        let (version, topics) = reader.version_and_topics()?;
        // Some clients name version 1 and write version 0.
        let owned = if version >= 1 && !reader.0.is_empty() { reader.partitions()? } else { Vec::new() };
        let generation = reader.i32().filter(|_| version >= 3);
        let rack = generation.and_then(|_| reader.string()).filter(|it| !it.is_empty());
        Some(Self { version, topics, owned, rack })
    }
}

/// The partitions in a `ConsumerProtocolAssignment`, which may be empty. `None` if it cannot be read or has user data,
/// which only the clients' own assignor can make.
pub fn read_assignment(bytes: &[u8]) -> Option<NamedPartitions<'_>> {
    if bytes.is_empty() {
        return Some(Vec::new());
    }
    let mut reader = Reader(bytes);
    reader.i16().filter(|version| *version >= 0)?;
    let partitions = reader.partitions()?;
    matches!(reader.i32()?, -1 | 0).then_some(partitions)
}

/// A `ConsumerProtocolAssignment` without user data, for a member whose subscription has this version.
pub fn write_assignment(version: i16, partitions: &NamedPartitions<'_>) -> Vec<u8> {
    let mut bytes = version.min(NEWEST_VERSION).to_be_bytes().to_vec();
    bytes.extend((partitions.len() as i32).to_be_bytes());
    for (topic, indexes) in partitions {
        bytes.extend((topic.len() as i16).to_be_bytes());
        bytes.extend(topic.as_bytes());
        bytes.extend((indexes.len() as i32).to_be_bytes());
        bytes.extend(indexes.iter().flat_map(|it| it.to_be_bytes()));
    }
    bytes.extend((-1_i32).to_be_bytes());
    bytes
}

struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    /// The fields that a subscription has in every version.
    fn version_and_topics(&mut self) -> Option<(i16, Vec<&'a str>)> {
        let version = self.i16().filter(|version| *version >= 0)?;
        let topics = self.array(Self::string)?;
        self.skip_user_data()?;
        Some((version, topics))
    }

    fn partitions(&mut self) -> Option<NamedPartitions<'a>> {
        self.array(|reader| Some((reader.string()?, reader.array(Self::i32)?)))
    }

    fn array<T>(&mut self, item: impl Fn(&mut Self) -> Option<T>) -> Option<Vec<T>> {
        // Each item takes two bytes at least.
        let count = usize::try_from(self.i32()?).ok().filter(|count| *count <= self.0.len() / 2)?;
        (0..count).map(|_| item(self)).collect()
    }

    fn take(&mut self, count: usize) -> Option<&'a [u8]> {
        let (head, rest) = self.0.split_at_checked(count)?;
        self.0 = rest;
        Some(head)
    }

    fn i16(&mut self) -> Option<i16> {
        self.take(2)?.try_into().ok().map(i16::from_be_bytes)
    }

    fn i32(&mut self) -> Option<i32> {
        self.take(4)?.try_into().ok().map(i32::from_be_bytes)
    }

    fn string(&mut self) -> Option<&'a str> {
        let len = usize::try_from(self.i16()?).ok()?;
        std::str::from_utf8(self.take(len)?).ok()
    }

    /// Bytes or null; Kafka's parser insists on their presence.
    fn skip_user_data(&mut self) -> Option<()> {
        match self.i32()? {
            -1 => Some(()),
            len => self.take(usize::try_from(len).ok()?).map(|_| ()),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn assignment_is_read_as_written_and_not_when_cut_short(topics in vec(("[a-z]{1,5}", vec(0..9, 0..4)), 0..4)) {
            let partitions: NamedPartitions<'_> = topics.iter().map(|(name, it)| (&**name, it.clone())).collect();
            let bytes = write_assignment(9, &partitions);
            prop_assert_eq!(read_assignment(&bytes), Some(partitions));
            prop_assert!((1..bytes.len()).all(|end| read_assignment(&bytes[..end]).is_none()));
        }

        #[test]
        fn both_readers_of_subscriptions_agree(bytes in vec(prop_oneof![8 => Just(0), 2 => 1..4_u8, 1 => Just(255)], 0..40)) {
            if let Some(subscription) = ClassicSubscription::read(&bytes) {
                prop_assert_eq!(Some(subscription.topics), subscribed_topics(&bytes));
            }
        }
    }

    #[test]
    fn subscriptions_of_all_versions_are_read_and_garbage_is_not() {
        // Version, one topic "ab", null user data; v1 adds owned partitions, v2 a generation, v3 a rack.
        let body: &[u8] = &[0, 0, 0, 1, 0, 2, b'a', b'b', 255, 255, 255, 255];
        let with = |version: u8, tail: &[u8]| [&[0, version], body, tail].concat();
        let cases: &[(Vec<u8>, Option<Vec<&str>>)] = &[
            (with(0, &[]), Some(vec!["ab"])),
            (with(1, &[0, 0, 0, 0]), Some(vec!["ab"])),
            (with(2, &[0, 0, 0, 0, 0, 0, 0, 7]), Some(vec!["ab"])),
            (with(3, &[0, 0, 0, 0, 0, 0, 0, 7, 255, 255]), Some(vec!["ab"])),
            (vec![0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 9], Some(vec![])),
            (vec![], None),
            (vec![0], None),
            (vec![255, 255, 0, 0, 0, 0, 0, 0, 0, 0], None),
            (vec![0, 0, 127, 255, 255, 255], None),
            (vec![0, 0, 255, 255, 255, 255], None),
            (vec![0, 0, 0, 0, 0, 1, 255, 255, 0, 0], None),
            (vec![0, 0, 0, 0, 0, 1, 0, 1, 0xff, 0, 0, 0, 0], None),
            (vec![0, 0, 0, 0, 0, 0], None),
            (vec![0, 0, 0, 0, 0, 0, 0, 0, 0, 2, 9], None),
        ];
        for (bytes, want) in cases {
            assert_eq!(&subscribed_topics(bytes), want, "bytes={bytes:?}");
        }
    }
}
