//! What the cluster knows about tiered storage: a folder for each topic, and a pointer to each partition's manifest.

use std::sync::Arc;

use imbl::OrdMap;
use imbl::ordmap::DiffItem;
use milena_config::Overrides;
use milena_records::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};
use milena_wire::Uuid;

use crate::Image;
use crate::tier_ownership::Ownership;

/// All folders and pointers.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Tiers {
    pub(crate) store_id: Option<Uuid>,
    pub(crate) ownership: Arc<Ownership>,
    pub(crate) folders: OrdMap<Uuid, Arc<TierFolder>>,
    /// The folders that are not deleted, by topic id.
    pub(crate) of_topics: OrdMap<Uuid, Uuid>,
    /// By folder and partition.
    pub(crate) pointers: OrdMap<(Uuid, i32), Arc<TierPointer>>,
}

/// The objects of one topic. A topic that is tiered anew gets another folder, so a deleted one can be emptied as a whole.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TierFolder {
    /// Random.
    pub id: Uuid,
    pub topic: Uuid,
    /// Set once the topic is deleted, or its tiering switched off.
    pub deleted: Option<DeletedTier>,
}

/// The outline of a topic that can be restored from its folder: a deleted topic, or any topic of a backup.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DeletedTier {
    pub name: String,
    /// When the coordinator noticed the deletion, in milliseconds since 1970.
    pub since_ms: Option<i64>,
    pub partitions: i32,
    /// Replicas of each.
    pub replication_factor: i32,
    /// The highest leader epoch of its partitions.
    pub leader_epoch: i32,
    pub configs: Overrides,
}

/// The committed manifest of a partition, and what replicas must know without reading it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TierPointer {
    pub folder: Uuid,
    /// The partition's number.
    pub index: i32,
    /// Store id of the cluster that wrote the manifest; that of another cluster after a restore.
    pub owner: Uuid,
    /// The manifest's name in the partition's folder.
    pub manifest: String,
    /// First offset in the tier.
    pub start: Offset,
    /// The offset after the last batch that was uploaded. It never decreases.
    pub end: Offset,
    /// Leader epoch of that batch; none if compaction had removed it.
    pub last_epoch: LeaderEpoch,
    /// The leader epochs up to the end, each with its first offset.
    pub epochs: Vec<(LeaderEpoch, Offset)>,
    /// Transactions with records in the tier, whose markers lie beyond its end.
    pub unmarked: Vec<TierTransaction>,
    /// Bytes of all batches.
    pub bytes: u64,
    /// Objects with batches.
    pub objects: u64,
    /// The oldest of them, which retention drops next.
    pub first: ObjectSummary,
    /// When batches were last added, in milliseconds since 1970.
    pub uploaded_ms: i64,
}

/// What retention needs to know of an object.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ObjectSummary {
    /// The offset after its last batch.
    pub end: Offset,
    /// Bytes of its batches.
    pub bytes: u64,
    /// Its largest timestamp, or the time of its upload if no record has one.
    pub time_ms: i64,
}

/// A transaction that was decided when its records were uploaded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TierTransaction {
    pub producer_id: ProducerId,
    pub producer_epoch: ProducerEpoch,
    /// Offset of its first record.
    pub first_offset: Offset,
    /// Its result.
    pub is_aborted: bool,
}

impl TierPointer {
    /// A partition of which nothing is uploaded.
    pub fn empty(owner: Uuid, folder: Uuid, index: i32) -> Self {
        Self {
            folder,
            index,
            owner,
            manifest: String::new(),
            start: Offset::ZERO,
            end: Offset::ZERO,
            last_epoch: LeaderEpoch::NONE,
            epochs: Vec::new(),
            unmarked: Vec::new(),
            bytes: 0,
            objects: 0,
            first: ObjectSummary::default(),
            uploaded_ms: 0,
        }
    }
}

impl Tiers {
    /// The first part of all keys that this cluster writes. It is random, because clusters may share a cluster id and
    /// topic ids.
    pub fn store_id(&self) -> Option<Uuid> {
        self.store_id
    }

    /// The cluster's right to its objects.
    pub fn ownership(&self) -> &Ownership {
        &self.ownership
    }

    /// All folders, the deleted ones too.
    pub fn folders(&self) -> impl Iterator<Item = &Arc<TierFolder>> {
        self.folders.values()
    }

    pub fn deleted(&self) -> impl Iterator<Item = (&TierFolder, &DeletedTier)> {
        self.folders().filter_map(|folder| Some((&**folder, folder.deleted.as_ref()?)))
    }

    pub fn folder_of(&self, topic: Uuid) -> Option<Uuid> {
        self.of_topics.get(&topic).copied()
    }

    /// The pointer of a partition, once something is uploaded.
    pub fn pointer(&self, topic: Uuid, index: i32) -> Option<&Arc<TierPointer>> {
        self.pointers.get(&(self.folder_of(topic)?, index))
    }

    pub fn pointers_in(&self, folder: Uuid) -> impl Iterator<Item = &Arc<TierPointer>> {
        self.pointers.range((folder, 0)..=(folder, i32::MAX)).map(|(_, pointer)| pointer)
    }

    /// The partitions whose pointers may differ from those in `before`, by topic id and number.
    pub fn changed_since(&self, before: &Self) -> Vec<(Uuid, i32)> {
        let mut changed = Vec::new();
        for item in before.pointers.diff(&self.pointers) {
            if let DiffItem::Add((folder, index), _) | DiffItem::Update { new: ((folder, index), _), .. } =
                item
            {
                changed.extend(self.folders.get(folder).map(|it| (it.topic, *index)));
            }
        }
        for item in before.of_topics.diff(&self.of_topics) {
            if let DiffItem::Remove(topic, folder) | DiffItem::Update { old: (topic, folder), .. } = item {
                changed.extend(before.pointers_in(*folder).map(|it| (*topic, it.index)));
            }
        }
        changed
    }
}

impl Image {
    /// What the cluster has in tiered storage.
    pub fn tiers(&self) -> &Tiers {
        &self.tiers
    }

    /// The folder of a topic as it will be when it is deleted.
    pub(crate) fn deleted_folder(&self, topic: Uuid) -> Option<TierFolder> {
        let (id, found) = (self.tiers.folder_of(topic)?, self.topic_by_id(topic)?);
        Some(TierFolder { id, topic, deleted: Some(self.outline_of(found)) })
    }

    /// What it takes to create a topic again: after its deletion, or from a backup, where it is not deleted.
    pub fn outline_of(&self, found: &crate::Topic) -> DeletedTier {
        DeletedTier {
            name: found.name.to_string(),
            since_ms: None,
            partitions: found.partitions.len() as i32,
            replication_factor: found.replication_factor() as i32,
            leader_epoch: found.partitions.iter().map(|it| it.leader_epoch.0).max().unwrap_or(0),
            configs: Overrides::clone(&self.overrides(&crate::Resource::Topic(found.name.to_string()))),
        }
    }
}
