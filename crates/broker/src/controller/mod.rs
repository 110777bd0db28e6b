//! The controller: the state machine of the cluster metadata behind Raft, changes of the metadata, failure detection,
//! and the tasks of the active controller.
//!
//! `milena-metadata` decides.

mod applied_everywhere;
pub(crate) mod balancer;
pub(crate) mod client_service;
pub(crate) mod cluster;
pub(crate) mod conditions;
pub(crate) mod coordination_voters;
pub(crate) mod expired_tokens;
pub(crate) mod fencing;
pub(crate) mod levels;
pub(crate) mod liveness;
mod machine;
pub(crate) mod members;
mod metadata_changes;
pub(crate) mod peer_addresses;
pub(crate) mod peer_mode;
mod preferred_leaders;
pub(crate) mod raft_leadership;
pub(crate) mod raft_status;
mod tasks;

pub(crate) use applied_everywhere::AppliedEverywhere;
pub(crate) use machine::{ClusterMachine, Committed, unreadable};
pub(crate) use members::Members;
pub use members::MembersError;
pub(crate) use metadata_changes::{ChangeError, Controller, answer_of};
pub(crate) use tasks::ControllerTasks;
