//! The name of a share partition: one partition as one group reads it.

use std::sync::Arc;

use bytes::Bytes;
use milena_wire::Uuid;

use crate::message;

/// Ends the key of a page. No group id has this byte, because UTF-8 has not.
const PAGE_MARK: u8 = 0xff;

/// One partition as one share group reads it. Those of one group sort next to each other.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SharePartitionId {
    pub group: Arc<str>,
    pub topic_id: Uuid,
    pub partition: i32,
}

impl SharePartitionId {
    /// The id that sorts before all others of this group.
    pub fn first_of(group: Arc<str>) -> Self {
        Self { group, topic_id: Uuid([0; 16]), partition: i32::MIN }
    }

    /// This id as a command carries it.
    pub fn to_message(&self) -> Option<message::Key> {
        let topic_id = Bytes::copy_from_slice(&self.topic_id.0);
        Some(message::Key { group: self.group.to_string(), topic_id, partition: self.partition })
    }

    pub(crate) fn from_message(key: &Option<message::Key>) -> Option<Self> {
        let key = key.as_ref()?;
        let topic_id = Uuid(key.topic_id[..].try_into().ok()?);
        Some(Self { group: key.group.as_str().into(), topic_id, partition: key.partition })
    }

    pub(crate) fn to_stored(&self) -> Vec<u8> {
        [&self.topic_id.0[..], &self.partition.to_be_bytes(), self.group.as_bytes()].concat()
    }

    pub(crate) fn to_stored_page(&self, base_offset: i64) -> Vec<u8> {
        [&self.to_stored()[..], &base_offset.to_be_bytes(), &[PAGE_MARK]].concat()
    }

    pub(crate) fn from_stored_page(key: &[u8]) -> Option<Self> {
        Self::from_stored(key.strip_suffix(&[PAGE_MARK])?.split_last_chunk::<8>()?.0)
    }

    pub(crate) fn from_stored(key: &[u8]) -> Option<Self> {
        let (topic_id, rest) = key.split_first_chunk()?;
        let (partition, group) = rest.split_first_chunk()?;
        let group = std::str::from_utf8(group).ok()?.into();
        Some(Self { group, topic_id: Uuid(*topic_id), partition: i32::from_be_bytes(*partition) })
    }
}
