//! Tiered storage and backups: what a broker has observed, and the results of restores.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

/// A request of `milena tier`, `milena topic restore` or `milena cluster restore`.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TierRequest {
    /// Answered with a [`TierReport`].
    Status,
    /// Lets a cluster that may not write go on below a new store id. Answered with a sentence.
    TakeOver {
        /// Whether it may leave records behind.
        is_confirmed: bool,
    },
    /// Makes the leaders search for lost objects, and read those with these keys. Answered with a sentence.
    Repair(Vec<String>),
    /// Makes the cluster the owner of its earlier store ids. Answered with a sentence.
    Adopt {
        /// Otherwise the refusal says what would be deleted.
        is_confirmed: bool,
        /// Whether records may be deleted that were not restored.
        accepts_loss: bool,
    },
    /// Brings a deleted topic back. Answered with [`Restored`].
    RestoreTopic {
        /// Its former name.
        name: String,
        /// Its name from now on.
        new_name: String,
    },
    /// For the coordinator of groups. Answered with [`Restored`].
    RestoreCluster {
        /// The address of the store, perhaps with a store id.
        from: String,
        /// Whether nothing is changed.
        dry_run: bool,
    },
    /// As [`Self::RestoreCluster`], with options that an earlier release must not ignore.
    RestoreWith(RestoreOptions),
}

/// Which backup is restored, and how.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct RestoreOptions {
    /// The address of the store, perhaps with a store id.
    pub from: String,
    /// Whether nothing is changed.
    pub dry_run: bool,
    /// The latest time at which the backup was written, in milliseconds since 1970.
    pub at_ms: Option<i64>,
    /// Whether groups get their latest offsets, even if their output is missing.
    pub latest_offsets: bool,
    /// Whether this cluster may be more open than the old one.
    pub open_to_everybody: bool,
}

/// What one broker knows.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct TierReport {
    /// Its `milena.tier.store`.
    pub store: Option<String>,
    /// The cluster's folder in that, once a topic uses it.
    pub store_id: Option<String>,
    /// The store ids from before a restore or a take-over that still have objects, and whether each is adopted.
    pub earlier_store_ids: BTreeMap<String, bool>,
    /// The topics whose backup is being copied to the disks.
    pub recalled_topics: BTreeSet<String>,
    /// What does not work, each a phrase.
    pub problems: Vec<String>,
    /// While uploads fail: when a disk is full at its rate since then. `None` if none is filling.
    pub disk_full_in_seconds: Option<f64>,
    /// The topics that use the store, with the partitions that this broker leads.
    pub topics: BTreeMap<String, TopicTier>,
    /// The deleted topics that can be restored.
    pub deleted: Vec<DeletedTopic>,
    /// On the coordinator: since when the backup of settings and offsets is known to be current.
    pub backup_age_seconds: Option<f64>,
    /// By operation, since the start.
    pub requests: BTreeMap<String, Requests>,
    /// Chunks that were read from the cache on the disk.
    pub cache_hits: u64,
    /// Objects that were found in no manifest.
    pub orphans: u64,
}

/// Some partitions of a topic.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct TopicTier {
    /// `tiered` or `backup`; `read-only` if nothing is uploaded; empty without a replica on this broker.
    pub mode: String,
    pub partitions: usize,
    /// Those that the following figures are of.
    pub led: usize,
    /// Bytes in the store.
    pub remote_bytes: u64,
    /// Objects with records.
    pub objects: u64,
    /// Bytes on the leaders' disks.
    pub local_bytes: u64,
    /// Bytes that are not uploaded.
    pub pending_bytes: u64,
    /// Closed segments that are not uploaded.
    pub pending_segments: u64,
    /// The longest that records have waited for their upload.
    pub pending_seconds: f64,
    /// Since the broker's start.
    pub copies: Requests,
    /// As `copies`, for reads of consumers.
    pub fetches: Requests,
    /// Objects that were deleted.
    pub deletions: u64,
}

/// Counts of one kind of request.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Requests {
    /// Those that succeeded.
    pub successes: u64,
    /// Those that failed.
    pub failures: u64,
    pub bytes: u64,
    /// Their time, where it is measured.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub seconds: Option<f64>,
}

/// A deleted topic whose objects are still there.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct DeletedTopic {
    pub name: String,
    /// Bytes in the store.
    pub bytes: u64,
    /// When they are deleted, in milliseconds since 1970.
    pub kept_until_ms: i64,
}

/// The result of a restore.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Restored {
    /// When the backup was written, in milliseconds since 1970.
    pub backup_ms: Option<i64>,
    pub partitions: Vec<RestoredPartition>,
    pub acls: usize,
    /// Groups with offsets.
    pub groups: usize,
    /// What was not restored, besides later records; each a phrase.
    pub missing: Vec<String>,
    /// When the groups had the offsets that they get; `None` if they begin with the first records.
    pub offsets_ms: Option<i64>,
    /// What happens to each kind of state.
    pub plan: Vec<crate::transfer::PlanRow>,
}

/// The result of `milena backup verify`.
#[derive(Debug, Clone, Serialize)]
pub struct Verified {
    /// The store id of the cluster.
    pub store_id: String,
    pub age_seconds: f64,
    /// When each backup of that cluster was written, the newest first.
    pub backups_ms: Vec<i64>,
    /// Objects that are missing or damaged, each a phrase.
    pub problems: Vec<String>,
    /// What a restore would give.
    #[serde(flatten)]
    pub restored: Restored,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct RestoredPartition {
    pub topic: String,
    pub index: i32,
    /// Its first offset.
    pub start: i64,
    /// The offset after its last record.
    pub end: i64,
    /// The largest timestamp among its last records.
    pub last_time_ms: Option<i64>,
}
