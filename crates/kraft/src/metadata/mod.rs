//! The KRaft metadata log and its snapshots, and the state that they come to.

mod fold;
pub(crate) mod records;
mod replay;
mod snapshot;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use milena_wire::Uuid;

pub use fold::{LogFold, SnapshotFold};
pub use records::{Endpoint, SupportedFeature};

/// The folder of the log and its snapshots.
pub const DIRECTORY: &str = "__cluster_metadata-0";
/// The feature whose level says which records a cluster writes.
pub const METADATA_VERSION: &str = "metadata.version";
/// 3.3-IV3. Earlier ones have other layouts under the same record versions.
pub const OLDEST_METADATA_VERSION: i16 = 7;
/// Resource type of a topic's settings.
pub const TOPIC_RESOURCE: i8 = 2;

/// How far a copy of the metadata log reaches. The greater one is the newer one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    /// Raft's epoch of the last batch.
    pub epoch: i32,
    /// Offset behind the last record.
    pub end_offset: i64,
}

impl Position {
    /// The position of the snapshot in a file of this name; `None` for any other file.
    pub fn of_snapshot(file_name: &str) -> Option<Self> {
        let (end_offset, epoch) = file_name.strip_suffix(".checkpoint")?.split_once('-')?;
        let position = Self { epoch: epoch.parse().ok()?, end_offset: end_offset.parse().ok()? };
        (position.snapshot_name() == file_name).then_some(position)
    }

    /// The name of the file of a snapshot at this position.
    pub fn snapshot_name(self) -> String {
        format!("{:020}-{:010}.checkpoint", self.end_offset, self.epoch)
    }
}

/// What a cluster knows about itself.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Metadata {
    /// How much of the log this contains.
    pub position: Position,
    /// The controllers that vote. Empty if unknown: snapshots do not name static voters.
    pub voters: Vec<i32>,
    /// 1 if the voters can change, 0 if they are a setting.
    pub kraft_version: i16,
    /// Finalized features, [`METADATA_VERSION`] among them.
    pub features: BTreeMap<String, i16>,
    /// Registered brokers by id.
    pub brokers: BTreeMap<i32, Broker>,
    /// Registered controllers, from 3.7 on.
    pub controllers: BTreeSet<i32>,
    /// Topics by name, internal ones too.
    pub topics: BTreeMap<String, Topic>,
    /// Settings by resource type and resource name. No map is empty.
    pub configs: BTreeMap<(i8, String), BTreeMap<String, String>>,
    /// ACLs by id.
    pub acls: BTreeMap<Uuid, Acl>,
    /// SCRAM credentials by user and mechanism: 1 is SHA-256, 2 is SHA-512.
    pub users: BTreeMap<(String, i8), Credential>,
    /// Client quotas. No map is empty.
    pub quotas: BTreeMap<QuotaEntity, BTreeMap<String, f64>>,
    /// Ids of the delegation tokens.
    pub delegation_tokens: BTreeSet<String>,
    /// First producer id that no broker was given.
    pub next_producer_id: i64,
    /// Migration from ZooKeeper: 0 none, 1 under way, 2 about to begin, 3 over.
    pub zk_migration: i8,
}

impl Metadata {
    /// The level of [`METADATA_VERSION`]; `None` before a controller has written one.
    pub fn metadata_version(&self) -> Option<i16> {
        self.features.get(METADATA_VERSION).copied()
    }
}

/// Names by entity type (`user`, `client-id`, `ip`). `None` is the default of its type.
pub type QuotaEntity = BTreeMap<String, Option<String>>;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Broker {
    pub epoch: i64,
    /// The process that registered.
    pub incarnation: Uuid,
    /// Its listeners.
    pub endpoints: Vec<Endpoint>,
    /// The features that it can run.
    pub features: Vec<SupportedFeature>,
    pub rack: Option<String>,
    pub fenced: bool,
    /// Whether it has asked to stop.
    pub in_controlled_shutdown: bool,
    /// Whether it still runs on ZooKeeper.
    pub migrating: bool,
    /// Ids of its log directories that are online, from 3.7 on.
    pub log_dirs: Vec<Uuid>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Topic {
    pub id: Uuid,
    /// Partitions by index.
    pub partitions: BTreeMap<i32, Partition>,
}

/// Replicas and leadership of a partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Partition {
    /// Replicas in the order of preference.
    pub replicas: Vec<i32>,
    /// In-sync replicas.
    pub isr: Vec<i32>,
    /// Replicas that a reassignment removes.
    pub removing: Vec<i32>,
    /// Replicas that a reassignment adds.
    pub adding: Vec<i32>,
    /// The leader, or -1.
    pub leader: i32,
    /// Whether the leader was elected uncleanly and has not recovered yet.
    pub recovering: bool,
    pub leader_epoch: i32,
    pub partition_epoch: i32,
    /// The log directory of each replica, or nothing.
    pub directories: Vec<Uuid>,
    /// Eligible leader replicas.
    pub elr: Vec<i32>,
    /// Last known eligible leader replicas.
    pub last_known_elr: Vec<i32>,
}

/// An ACL, with the codes of the protocol.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Acl {
    pub resource_type: i8,
    /// Name or prefix of the resource.
    pub resource_name: String,
    /// 3 is literal, 4 prefixed.
    pub pattern_type: i8,
    /// Such as `User:alice`.
    pub principal: String,
    /// An address, or `*`.
    pub host: String,
    pub operation: i8,
    /// 2 denies, 3 allows.
    pub permission: i8,
}

/// What SCRAM keeps of a password.
#[derive(Clone, PartialEq, Eq)]
pub struct Credential {
    pub salt: Vec<u8>,
    pub stored_key: Vec<u8>,
    pub server_key: Vec<u8>,
    pub iterations: i32,
}

/// Leaves out the keys.
impl fmt::Debug for Credential {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credential").field("iterations", &self.iterations).finish_non_exhaustive()
    }
}
