//! Identifiers of nodes and of Raft groups.

use std::fmt;

/// Identifies one log on one disk, forever. A node whose disk was replaced needs a new id: an old id with an empty log
/// could vote twice in a term and lose committed entries.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NodeId(pub u64);

impl From<u64> for NodeId {
    fn from(id: u64) -> Self {
        NodeId(id)
    }
}

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// A Raft group. Every group has its own leader, term and log positions, but all groups of a
/// node share one log file and one flush.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct GroupId(pub u8);

macro_rules! groups {
    ($($(#[$doc:meta])* $group:ident, $id:ident = $number:literal, $name:literal;)+) => {
        /// The Raft groups of this release. Crate `transfer` matches on it, so a new group does not compile until the
        /// transfers know its state.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum RaftGroup {
            $($(#[$doc])* $group,)+
        }

        impl RaftGroup {
            /// In the order of their ids.
            pub const ALL: &[Self] = &[$(Self::$group),+];
        }

        impl GroupId {
            $($(#[$doc])* pub const $id: GroupId = GroupId($number);)+

            /// The name used in files, logs and metrics.
            pub fn name(self) -> String {
                match self {
                    $(GroupId::$id => $name.to_owned(),)+
                    GroupId(n) => format!("group-{n}"),
                }
            }
        }
    };
}

groups! {
    /// Brokers, topics and partitions: small, and needed for failover.
    Cluster, CLUSTER = 0, "cluster";
    /// Consumer groups, committed offsets and transactions.
    Coordination, COORDINATION = 1, "coordination";
    /// How far share groups have come in their partitions.
    Share, SHARE = 2, "share";
    /// The schema registry.
    Schemas, SCHEMAS = 3, "schemas";
}

impl fmt::Display for GroupId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name())
    }
}
