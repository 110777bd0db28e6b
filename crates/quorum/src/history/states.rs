//! The leader compares the checksum of its applied state with those of the other members, and tells all the result.
//!
//! This finds a difference whatever its cause, also one that the ends of the logs no longer show. Nothing is replaced:
//! the leader's state may be the wrong one.

use super::History;
use crate::message::{DifferingStates, StateSum};
use crate::status::LeaderInfo;
use crate::types::Raft;
use futures_util::future::join_all;
use milena_state_machine::NodeId;
use openraft::async_runtime::WatchReceiver;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

const INTERVAL: Duration = Duration::from_secs(5);
/// Pause before the first comparison of a term, and before a new result is passed on.
const SOON: Duration = Duration::from_millis(500);

impl History {
    /// Compares states whenever this node leads, until the group stops.
    pub(crate) async fn compare_states(self: Arc<Self>, raft: Raft, mut leader: watch::Receiver<LeaderInfo>) {
        while self.network.is_some() && leader.wait_for(|it| it.is_self).await.is_ok() {
            tokio::time::sleep(SOON).await;
            while leader.borrow().is_self {
                let members = raft.server_metrics().borrow_watched().membership_config.clone();
                let others: Vec<_> =
                    members.nodes().map(|(id, ())| *id).filter(|id| *id != self.node).collect();
                let has_changed = self.compare_with(&others).await;
                tokio::time::sleep(if has_changed { SOON } else { INTERVAL }).await;
            }
        }
    }

    /// The latest result that this node knows.
    pub(crate) fn differing(&self) -> DifferingStates {
        self.findings.lock().unwrap().differing.clone()
    }

    pub(super) fn sums(&self) -> Vec<StateSum> {
        let sums = self.state.upgrade().map(|it| it.recent_sums(self.group)).unwrap_or_default();
        sums.into_iter().map(|(index, sum)| StateSum { index, sum }).collect()
    }

    /// Returns whether the result has changed.
    async fn compare_with(&self, others: &[NodeId]) -> bool {
        let before = self.differing();
        let answers = join_all(others.iter().map(|it| self.ask(*it, Vec::new(), Some(before.clone())))).await;
        let (own, mut now) = (self.sums(), DifferingStates { leader: self.node.0, nodes: Vec::new() });
        for (node, theirs) in others.iter().zip(answers) {
            let differs =
                |theirs: &StateSum| Some(own.iter().find(|it| it.index == theirs.index)?.sum != theirs.sum);
            // A difference stays until a comparison shows that it is gone.
            let differed = before.nodes.contains(&node.0) != before.nodes.contains(&self.node.0);
            if theirs.unwrap_or_default().sums.iter().find_map(differs).unwrap_or(differed) {
                now.nodes.push(node.0);
            }
        }
        let has_changed = now.nodes != before.nodes;
        if has_changed && !now.nodes.is_empty() {
            tracing::error!(group = %self.group, nodes = ?now.nodes, event = "quorum", "the applied state of other nodes differs from this leader's; `milena doctor` says what to do");
        }
        self.findings.lock().unwrap().differing = now;
        has_changed
    }
}
