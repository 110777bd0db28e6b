//! Classic groups: JoinGroup and SyncGroup. One member, the leader, computes the assignment.

pub(crate) mod applied;
pub(crate) mod consumer_protocol;
pub(crate) mod describe;
pub(crate) mod join;
pub(crate) mod live;
pub(crate) mod members;
pub(crate) mod messages;
pub(crate) mod proposals;
pub(crate) mod rebalance;
pub(crate) mod requests;
pub(crate) mod sync;
