//! What heartbeats say about this node's Raft groups.

use milena_liveness::LogEnd;
use milena_quorum::{GroupHandle, GroupId};
use std::time::Duration;

/// State of this node's Raft groups.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RaftStatus {
    /// If this node is the controller: its term, and how long ago a quorum is known to have followed it.
    pub controller: Option<(u64, Duration)>,
    pub ends: Vec<LogEnd>,
}

impl RaftStatus {
    /// The state of `groups`; the leader of [`GroupId::CLUSTER`] is the controller.
    pub fn of(groups: &[GroupHandle]) -> RaftStatus {
        let mut raft_status = RaftStatus::default();
        for group in groups {
            let brief = group.brief_status();
            if let Some((term, index)) = brief.last_log {
                raft_status.ends.push(LogEnd { group: group.id(), term, index });
            }
            if group.id() == GroupId::CLUSTER && brief.leader.is_self {
                raft_status.controller = brief.quorum_acked_ago.map(|ago| (brief.leader.term, ago));
            }
        }
        raft_status
    }
}
