//! Leadership of a Raft group: whether a quorum still follows this node, and transfer to another voter.

use std::time::Duration;

use milena_quorum::{GroupHandle, NodeId};
use tokio::time::timeout;
use tracing::warn;

/// If no quorum has answered a leader for this long, it may have been replaced and is not reported to clients. The time
/// is several times that of an election, so that a busy machine is not taken for a disconnected one.
const QUORUM_SILENCE: Duration = Duration::from_secs(1);

/// Longest wait until another voter leads after a transfer.
const TRANSFER: Duration = Duration::from_millis(500);

/// Whether this node leads the group and has heard from a quorum recently.
pub fn is_followed(raft: &GroupHandle) -> bool {
    // The first comparison spares the usual case the lock of the round trips.
    raft.brief_status()
        .quorum_acked_ago
        .is_some_and(|ago| ago <= QUORUM_SILENCE || ago <= QUORUM_SILENCE + raft.round_trip() * 3)
}

/// Transfers the leadership to the eligible voter with the longest replicated log.
pub async fn transfer(group: &GroupHandle, is_fit: impl Fn(NodeId) -> bool) {
    let (status, me) = (group.status(), group.node_id());
    let others = status.voters.iter().filter(|id| **id != me && is_fit(**id));
    let successor = others.max_by_key(|id| status.replicas.get(id).and_then(|replica| replica.matched_index));
    let Some(successor) = successor.copied() else { return };
    if let Err(error) = group.transfer_leadership(successor).await {
        return warn!(group = %group.id(), %error, "leadership not transferred");
    }
    let mut leader = group.leader();
    let led_by_another = leader.wait_for(|now| now.leader.is_some_and(|id: NodeId| id != me));
    if timeout(TRANSFER + group.round_trip() * 4, led_by_another).await.is_err() {
        warn!(group = %group.id(), to = %successor, "this node has not learnt of a new leader in time");
    }
}
