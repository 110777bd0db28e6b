//! The kinds of state, and the records of the metadata that hold each.

use std::sync::Arc;

use milena_config::Overrides;
use milena_metadata::records::{
    AclAdded, ConfigSet, PartitionSet, PublicIdSet, QuotaSet, ScramCredentialSet, TierFolderSet,
    TierPointerSet, TopicCreated,
};
use milena_metadata::{Image, Record, Resource, names};
use milena_state_machine::RaftGroup;

macro_rules! kinds {
    ($($kind:ident $name:literal,)+) => {
        /// Something that clients or operators have put into a cluster.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Kind {
            $(#[doc = $name] $kind,)+
        }

        impl Kind {
            /// In the order of the tables.
            pub const ALL: &[Self] = &[$(Self::$kind),+];

            /// Its name for operators.
            pub fn name(self) -> &'static str {
                match self {
                    $(Self::$kind => $name,)+
                }
            }
        }
    };
}

kinds! {
    Topics "topics",
    DeletedTopics "deleted topics in the store",
    HiddenTopics "deleted topics on the disks",
    Defaults "defaults of topics",
    ClusterSettings "dynamic settings of brokers",
    Users "users",
    Acls "ACLs",
    Quotas "quotas",
    Tokens "delegation tokens",
    Offsets "offsets of groups",
    EarlierOffsets "offsets from before a reset",
    GroupSettings "settings of groups",
    ShareProgress "progress of share groups",
    Transactions "transactional ids",
    Schemas "schemas",
    Mirrors "mirrors",
}

impl Kind {
    /// The kinds that a Raft group keeps.
    pub fn kept_by(group: RaftGroup) -> &'static [Self] {
        use Kind::*;
        match group {
            RaftGroup::Cluster => &[
                Topics,
                DeletedTopics,
                HiddenTopics,
                Defaults,
                ClusterSettings,
                Users,
                Acls,
                Quotas,
                Tokens,
                GroupSettings,
                Mirrors,
            ],
            RaftGroup::Coordination => &[Offsets, EarlierOffsets, Transactions],
            RaftGroup::Share => &[ShareProgress],
            RaftGroup::Schemas => &[Schemas],
        }
    }

    /// The kind that a record belongs to; `None` if it is about the cluster's own nodes, ids and levels.
    pub fn of(record: &Record) -> Option<Self> {
        use Record::*;
        Some(match record {
            TierFolderSet(it) if it.0.deleted.is_some() => Self::DeletedTopics,
            TierFolderRemoved(_) => Self::DeletedTopics,
            TopicCreated(_) | TopicDeleted(_) | PublicIdSet(_) | PartitionSet(_) | TierFolderSet(_)
            | TierPointerSet(_) => Self::Topics,
            TopicHidden(_) | TopicRestored(_) => Self::HiddenTopics,
            ConfigSet(it) => Self::of_settings(&it.resource),
            ScramCredentialSet(_) => Self::Users,
            AclAdded(_) | AclRemoved(_) => Self::Acls,
            QuotaSet(_) => Self::Quotas,
            DelegationTokenSet(_) | DelegationTokenRemoved(_) => Self::Tokens,
            RegistryStageSet(_) => Self::Schemas,
            MirrorSet(_)
            | MirrorRemoved(_)
            | MirroredTopicSet(_)
            | MirroredPartitionSet(_)
            | MirroredAclSet(_)
            | MirroredSettingSet(_)
            | MirrorPointSet(_) => Self::Mirrors,
            BrokerRegistered(_)
            | BrokerChanged(_)
            | BrokerUnregistered(_)
            | ControllerRegistered(_)
            | ControllerUnregistered(_)
            | ClusterFormatted(_)
            | ClusterSecretSet(_)
            | FeatureSet(_)
            | NoteSet(_)
            | ProducerIdsAllocated(_)
            | ProducerIdsMoved(_)
            | TierOwnershipSet(_)
            | TierStoreSet(_) => return None,
        })
    }

    /// The kind that the settings of a resource belong to.
    pub fn of_settings(resource: &Resource) -> Self {
        match resource {
            Resource::Topic(_) => Self::Topics,
            Resource::Group(_) => Self::GroupSettings,
            Resource::Broker(_) | Resource::ClientMetrics(_) => Self::ClusterSettings,
        }
    }

    /// How many the metadata has; 0 for a kind that is kept elsewhere.
    pub fn count(self, image: &Image) -> usize {
        match self {
            Self::Topics => image.topics().filter(|it| !it.is_internal()).count(),
            Self::DeletedTopics => image.tiers().deleted().count(),
            Self::HiddenTopics => image.deletions().len(),
            Self::Tokens => image.delegation_tokens().count(),
            Self::Mirrors => image.mirrors().all().count(),
            Self::ClusterSettings | Self::Users | Self::Acls | Self::Quotas | Self::GroupSettings => {
                self.records(image).len()
            }
            Self::Defaults
            | Self::Offsets
            | Self::EarlierOffsets
            | Self::ShareProgress
            | Self::Transactions
            | Self::Schemas => 0,
        }
    }

    /// The records that give another cluster what the metadata has of it.
    pub fn records(self, image: &Image) -> Vec<Record> {
        match self {
            Self::Topics => topics(image).chain(self.settings(image)).chain(folders(image, false)).collect(),
            Self::DeletedTopics => folders(image, true).collect(),
            Self::ClusterSettings | Self::GroupSettings => self.settings(image).collect(),
            Self::Users => Vec::from_iter(image.users().map(|(user, hash, it)| {
                ScramCredentialSet { user: user.into(), hash, credential: Some(it.clone()) }.into()
            })),
            Self::Acls => image.acls().iter().map(|it| AclAdded(it.clone()).into()).collect(),
            Self::Quotas => Vec::from_iter(image.quotas().iter().map(|(entity, kind, limit)| {
                QuotaSet { entity: entity.clone(), kind, limit: Some(limit) }.into()
            })),
            Self::HiddenTopics => Vec::new(),
            // They depend on secrets of their cluster.
            Self::Tokens | Self::Mirrors => Vec::new(),
            Self::Defaults
            | Self::Offsets
            | Self::EarlierOffsets
            | Self::ShareProgress
            | Self::Transactions
            | Self::Schemas => Vec::new(),
        }
    }

    fn settings(self, image: &Image) -> impl Iterator<Item = Record> {
        let is_internal = |it: &Resource| matches!(it, Resource::Topic(name) if names::is_internal(name));
        image.resources().filter(move |it| Self::of_settings(it) == self && !is_internal(it)).flat_map(
            |resource| {
                let set =
                    |(name, value)| ConfigSet { resource: resource.clone(), name, value: Some(value) }.into();
                Overrides::clone(&image.overrides(resource)).into_iter().map(set)
            },
        )
    }
}

fn topics(image: &Image) -> impl Iterator<Item = Record> {
    image.topics().filter(|it| !it.is_internal()).flat_map(|topic| {
        let partitions = topic
            .iter()
            .map(|(index, it)| PartitionSet { topic: topic.id, index, partition: (**it).clone() }.into());
        [TopicCreated { id: topic.id, name: topic.name.to_string() }.into()]
            .into_iter()
            .chain(partitions)
            .chain(PublicIdSet::of(image, topic.id))
    })
}

fn folders(image: &Image, are_deleted: bool) -> impl Iterator<Item = Record> {
    image.tiers().folders().filter(move |it| it.deleted.is_some() == are_deleted).flat_map(|folder| {
        let pointers = image.tiers().pointers_in(folder.id).map(|it| TierPointerSet(Arc::clone(it)).into());
        [TierFolderSet((**folder).clone()).into()].into_iter().chain(pointers)
    })
}
