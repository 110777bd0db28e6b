//! What tells a cluster from a copy of its data directories, and which objects of other store ids it uses.

use std::collections::{BTreeMap, BTreeSet};

use milena_wire::Uuid;

use crate::BrokerId;

/// The cluster's right to its objects.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Ownership {
    /// Its newest claim. The store has a greater one only if another cluster has written that.
    pub claim: Option<Claim>,
    /// What each broker has noted.
    pub brokers: BTreeMap<BrokerId, TierBroker>,
    /// The store ids that it was restored from or has had before, and whether it may delete their objects.
    pub earlier: BTreeMap<Uuid, bool>,
}

/// A claim to a store id. It is committed first, and then written to the store.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Claim {
    /// One more than that of the claim before.
    pub sequence: u64,
    /// Decides between two clusters that continue the same claim.
    pub random: u64,
}

/// What the other brokers, and its own next start, must know of a broker.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TierBroker {
    /// Where it last ran as a writer of the store.
    pub location: Location,
    /// The mount point of the store at that time, if that is a folder.
    pub store_mount: String,
    /// A store id of which it finds nothing, while its disks have all records.
    pub lost_store_id: Option<Uuid>,
    /// The topics whose records it still has to copy from the store to its disks.
    pub recalled_topics: BTreeSet<Uuid>,
}

/// The place of a data directory. A copy of the directory has another.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Location {
    /// Without symbolic links; empty if the location is unknown.
    pub path: String,
    /// It stays when the directory is renamed, and in a snapshot of the volume.
    pub inode: u64,
    /// The machine's boot id and the number of the device.
    pub volume: String,
}
