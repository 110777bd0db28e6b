//! A node's handle on its cluster: the committed metadata and changes of it, the members and leaders of the Raft groups,
//! and which other nodes are alive.
//!
//! Any node uses these. The tasks of the active controller are in `milena-controller`, and `milena-metadata` decides.
#![cfg_attr(test, allow(clippy::disallowed_methods))]

mod applied_everywhere;
pub mod availability;
mod cluster;
mod explained;
mod later_groups;
mod leadership;
pub mod liveness;
mod machine;
pub mod members;
mod metadata_changes;
pub mod peer_security;
pub mod raft_leadership;
pub mod raft_status;
pub mod releases;
pub mod uptime;
pub mod zones;

pub use applied_everywhere::AppliedEverywhere;
pub use cluster::Cluster;
pub use explained::Explained;
pub use leadership::Leadership;
pub use machine::{ClusterMachine, Committed, unreadable};
pub use members::Members;
pub use members::MembersError;
pub use metadata_changes::{ChangeError, Controller, answer_of};
