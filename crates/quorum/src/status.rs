//! A node's view of a group to which it belongs.

use milena_state_machine::{GroupId, NodeId};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The leader of a group, as far as this node knows.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct LeaderInfo {
    /// The leader, if there is one.
    pub leader: Option<NodeId>,
    /// The newest term seen.
    pub term: u64,
    /// This node leads, and has applied everything that was committed before its term: its state is complete. False
    /// between the election and that moment.
    pub is_self: bool,
}

/// A group as one of its members sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupStatus {
    pub group: GroupId,
    /// The leader, if known.
    pub leader: Option<NodeId>,
    /// The newest term seen.
    pub term: u64,
    /// Index of the last entry in this node's log.
    pub last_index: Option<u64>,
    /// Index up to which entries are committed, as far as this node knows.
    pub committed_index: Option<u64>,
    /// Index of the last entry that this node applied.
    pub applied_index: Option<u64>,
    /// Index of the newest durable snapshot here.
    pub snapshot_index: Option<u64>,
    /// Index up to which this node has deleted entries: a member that lacks them needs the snapshot.
    pub purged_index: Option<u64>,
    /// The members with a vote.
    pub voters: BTreeSet<NodeId>,
    /// The members without a vote.
    pub learners: BTreeSet<NodeId>,
    /// The state of each member; known only to the leader, empty elsewhere.
    pub replicas: BTreeMap<NodeId, ReplicaStatus>,
}

/// A member, as the leader sees it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReplicaStatus {
    /// Index up to which its log is known to agree with the leader's.
    pub matched_index: Option<u64>,
    /// Time since its last answer; `None` for the leader itself and for a member that never answered.
    pub silent_for: Option<Duration>,
}

/// The frequently changing part of the status, cheap to read because it has no details of the members.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct BriefStatus {
    pub leader: LeaderInfo,
    /// Term and index of the last entry in this node's log.
    pub last_log: Option<(u64, u64)>,
    /// How long ago this node, as the leader, sent a message that a quorum has acknowledged: it was the leader at that
    /// moment, even if there is another one now. `None` if it does not lead.
    pub quorum_acked_ago: Option<Duration>,
}
