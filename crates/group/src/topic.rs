//! Topics and partitions as groups name them.

use std::collections::BTreeSet;

/// The id of a topic. A later topic of the same name has another id (KIP-516). Offsets belong to the id, not to the
/// name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct TopicId(pub [u8; 16]);

/// Partitions, each as its topic and index.
pub type PartitionSet = BTreeSet<(TopicId, i32)>;

/// Groups consecutive items of the same topic, as messages and records list them.
pub fn by_topic<T>(items: impl IntoIterator<Item = (TopicId, T)>) -> Vec<(TopicId, Vec<T>)> {
    let mut topics: Vec<(TopicId, Vec<T>)> = Vec::new();
    for (topic, item) in items {
        match topics.last_mut() {
            Some((last, items)) if *last == topic => items.push(item),
            _ => topics.push((topic, vec![item])),
        }
    }
    topics
}

impl TopicId {
    pub(crate) fn from_stored(bytes: &[u8]) -> Option<Self> {
        bytes.try_into().ok().map(Self)
    }

    pub(crate) fn to_stored(self) -> bytes::Bytes {
        bytes::Bytes::copy_from_slice(&self.0)
    }
}
