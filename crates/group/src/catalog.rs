//! What the coordinator reads of the cluster's metadata: topics, permissions, and settings that change at run time.

use std::fmt;
use std::ops::Deref;
use std::sync::Arc;

use crate::GroupType;
use crate::settings::{GroupTimings, StreamsSettings};
use crate::topic::TopicId;

/// The cluster's metadata at one moment. Its answers never change; newer metadata arrives as another value.
pub trait Catalog: Send + Sync {
    /// Position of this moment in the metadata log.
    fn index(&self) -> u64;
    /// All topics, in the same order on every broker.
    fn topics(&self) -> Box<dyn Iterator<Item = CatalogTopic<'_>> + '_>;
    /// A topic by name.
    fn topic(&self, name: &str) -> Option<CatalogTopic<'_>>;
    fn topic_name(&self, id: TopicId) -> Option<&str>;
    /// The id that clients know a topic by. It changes when the topic is restored under another name.
    fn public_id(&self, id: TopicId) -> TopicId {
        id
    }
    /// Whether clients may know a topic by a former id.
    fn was_renamed(&self, id: TopicId) -> bool {
        self.public_id(id) != id
    }
    /// Whether a topic is deleted, and can be restored.
    fn is_hidden(&self, _id: TopicId) -> bool {
        false
    }
    /// Such topics, with the names that they had.
    fn hidden_topics(&self) -> Vec<(TopicId, &str)> {
        Vec::new()
    }
    /// Whether a topic has come with records from a mirror's source or from a backup.
    fn is_copy(&self, _id: TopicId) -> bool {
        false
    }
    /// Whether the cluster's level allows starts and expired offsets.
    fn keeps_positions(&self) -> bool;
    /// Whether a client may describe a topic. `client_host` is an address with a leading slash.
    fn may_describe(&self, principal: &str, client_host: &str, topic: &str) -> bool;
    /// Differs between two catalogs of one broker if `may_describe` may differ.
    fn permissions_version(&self) -> u64;
    /// The settings in force for a group in which the coordinator assigns.
    fn timings(&self, group: &str, group_type: GroupType) -> GroupTimings;
    /// The further settings of a streams group.
    fn streams_settings(&self, group: &str) -> StreamsSettings;
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct CatalogTopic<'a> {
    pub name: &'a str,
    pub id: TopicId,
    pub partitions: i32,
}

/// A [`Catalog`] in an event.
#[derive(Clone)]
pub struct SharedCatalog(pub Arc<dyn Catalog>);

/// A catalog without permissions and with the same settings for all groups.
#[derive(Debug, Clone, Default)]
pub struct FixedCatalog {
    /// Position in the metadata log.
    pub index: u64,
    /// Name, id and number of partitions.
    pub topics: Vec<(String, TopicId, i32)>,
    /// Settings of every group.
    pub timings: GroupTimings,
    /// Further settings of every streams group.
    pub streams: StreamsSettings,
    /// See [`Catalog::keeps_positions`].
    pub keeps_positions: bool,
}

impl Catalog for FixedCatalog {
    fn index(&self) -> u64 {
        self.index
    }

    fn topics(&self) -> Box<dyn Iterator<Item = CatalogTopic<'_>> + '_> {
        Box::new(self.topics.iter().map(|(name, id, count)| CatalogTopic {
            name,
            id: *id,
            partitions: *count,
        }))
    }

    fn topic(&self, name: &str) -> Option<CatalogTopic<'_>> {
        self.topics().find(|it| it.name == name)
    }

    fn topic_name(&self, id: TopicId) -> Option<&str> {
        self.topics().find(|it| it.id == id).map(|it| it.name)
    }

    fn keeps_positions(&self) -> bool {
        self.keeps_positions
    }

    fn may_describe(&self, _principal: &str, _client_host: &str, _topic: &str) -> bool {
        true
    }

    fn permissions_version(&self) -> u64 {
        0
    }

    fn timings(&self, _group: &str, _group_type: GroupType) -> GroupTimings {
        self.timings
    }

    fn streams_settings(&self, _group: &str) -> StreamsSettings {
        self.streams.clone()
    }
}

impl From<FixedCatalog> for SharedCatalog {
    fn from(catalog: FixedCatalog) -> Self {
        Self(Arc::new(catalog))
    }
}

impl Deref for SharedCatalog {
    type Target = dyn Catalog;

    fn deref(&self) -> &Self::Target {
        &*self.0
    }
}

impl PartialEq for SharedCatalog {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl fmt::Debug for SharedCatalog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "catalog at {}", self.index())
    }
}
