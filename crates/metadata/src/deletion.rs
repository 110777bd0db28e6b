//! Deleted topics that can be restored. Such a topic is *hidden*: it has a name that no client can use, and keeps its id,
//! settings, replicas and elections. So the cluster always knows which of its logs are complete.
//!
//! [`Image::topics`] and its siblings leave hidden topics out. Code that looks after logs uses [`Image::stored_topics`].

use std::sync::Arc;

use milena_config::BrokerConfig;
use milena_wire::Uuid;

use crate::tier::TierPointer;
use crate::{Image, Partition, Topic};

/// The deletion of a hidden topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Deletion {
    pub id: Uuid,
    /// The name that it had.
    pub name: String,
    /// In milliseconds since 1970.
    pub time_ms: i64,
    /// Orders deletions, whatever the clocks say.
    pub sequence: u64,
    /// Its folder in tiered storage, which is marked as deleted.
    pub folder: Option<Uuid>,
    /// Whether a restored topic has taken its name.
    pub is_replaced: bool,
    /// Whether a recovery from a lost majority has removed some of its replicas.
    pub has_lost_replicas: bool,
    /// The leaders write these when they can, so that no transaction waits for a deleted topic.
    pub markers: Vec<OwedMarker>,
}

/// The end of a transaction that a partition does not have yet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OwedMarker {
    pub partition: i32,
    pub producer_id: i64,
    pub producer_epoch: i32,
    pub coordinator_epoch: i32,
    pub is_committed: bool,
    pub transaction_version: i32,
}

impl Deletion {
    /// When the topic is erased at the latest, in milliseconds since 1970. It needs its objects in the store.
    pub fn expires_ms(&self, config: &BrokerConfig) -> i64 {
        let in_store_ms = if self.folder.is_some() { config.tier_deleted_topic_ms() } else { i64::MAX };
        self.time_ms.saturating_add(config.undo_ms().min(in_store_ms))
    }
}

impl Image {
    /// For how long a deletion or a reset can be undone, or why it is final.
    pub fn undo_ms(&self, config: &BrokerConfig) -> Result<i64, &'static str> {
        match config.undo_ms() {
            0 => Err("milena.undo.ms is 0"),
            undo_ms => Ok(undo_ms),
        }
    }

    /// The hidden topics, the oldest deletion first.
    pub fn deletions(&self) -> Vec<(&Deletion, &Topic)> {
        let mut all =
            Vec::from_iter(self.deletions.values().filter_map(|it| Some((&**it, self.stored_topic(it.id)?))));
        all.sort_by_key(|(it, _)| it.sequence);
        all
    }

    /// Whether any topic is hidden.
    pub fn has_deletions(&self) -> bool {
        !self.deletions.is_empty()
    }

    /// The markers that hidden topics lack.
    pub fn owed_markers(&self) -> impl Iterator<Item = (Uuid, OwedMarker)> {
        self.deletions.values().flat_map(|topic| topic.markers.iter().map(|it| (topic.id, *it)))
    }

    /// The deletion of a hidden topic.
    pub fn deletion(&self, id: Uuid) -> Option<&Deletion> {
        self.deletions.get(&id).map(|it| &**it)
    }

    /// All topics that have logs: the hidden ones follow the others.
    pub fn stored_topics(&self) -> impl Iterator<Item = &Topic> {
        self.topics().chain(self.deletions.keys().filter_map(|id| self.stored_topic(*id)))
    }

    /// The topic with this id, even if it is hidden.
    pub fn stored_topic(&self, id: Uuid) -> Option<&Topic> {
        self.topics.get(&id.0)
    }

    /// A partition, even if its topic is hidden.
    pub fn stored_partition(&self, id: Uuid, index: i32) -> Option<&Arc<Partition>> {
        self.stored_topic(id)?.partition(index)
    }

    /// The pointer to a partition's records in tiered storage, even if its topic is hidden.
    pub fn stored_pointer(&self, id: Uuid, index: i32) -> Option<&Arc<TierPointer>> {
        self.tiers.pointers.get(&(self.stored_folder(id)?, index))
    }

    /// A topic's folder in tiered storage, even if the topic is hidden.
    pub fn stored_folder(&self, id: Uuid) -> Option<Uuid> {
        self.tiers.folder_of(id).or_else(|| self.deletion(id)?.folder)
    }

    /// The present name of a topic that was stored elsewhere as `name`; `None` while it is hidden. A topic that this image
    /// does not know may be new, and keeps that name.
    pub fn present_name<'a>(&'a self, id: Uuid, name: &'a str) -> Option<&'a str> {
        self.deletion(id).is_none().then(|| self.stored_topic(id).map_or(name, |it| &it.name))
    }
}
