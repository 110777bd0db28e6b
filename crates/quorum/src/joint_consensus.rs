//! Completes a change of voters of which an earlier leader made only the first step.
//!
//! Until the second step is made, the group needs majorities of both the old and the new voters.

use crate::answered::unless_ended;
use crate::types::{LogId, Raft, Types};
use milena_state_machine::GroupId;
use openraft::async_runtime::WatchReceiver;
use openraft::metrics::RaftServerMetrics;
use openraft::{ChangeMembers, Precondition, ServerState};
use std::collections::BTreeSet;
use std::time::Duration;

/// Time before a retry.
const PAUSE: Duration = Duration::from_secs(1);

/// Makes the missing second step whenever this node is elected leader, until the group stops. The caller of a change in
/// this node's own term completes it.
pub(crate) async fn finish(group: GroupId, raft: Raft) {
    let mut metrics = raft.server_metrics();
    loop {
        let begun = begun_before(&metrics.borrow_and_update());
        let second_step = async {
            match begun {
                Some(begun) => finish_one(group, &raft, begun).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            changed = metrics.changed() => if changed.is_err() { return },
            () = second_step => {}
        }
    }
}

async fn finish_one(group: GroupId, raft: &Raft, begun: LogId) {
    // The second step may only follow a committed first one. The leader knows that it is committed with the first entry
    // of its own term.
    let mut metrics = raft.metrics();
    while *metrics.borrow_and_update().committed_membership_config.log_id() != Some(begun) {
        if metrics.changed().await.is_err() {
            return;
        }
    }
    // Another membership change may come first, and is then the second step of this one.
    let only_then = Precondition::LastMembershipLogId { last_membership_log_id: Some(begun) };
    let unchanged = ChangeMembers::AddVoterIds(BTreeSet::new());
    tracing::info!(%group, %begun, "completing a change of voters that an earlier leader began");
    if let Some(Err(error)) =
        unless_ended(raft, raft.change_membership_if(unchanged, true, [only_then])).await
    {
        tracing::debug!(%group, %error, "the change of voters is not finished yet");
        tokio::time::sleep(PAUSE).await;
    }
}

/// Position of the first step of a change that an earlier leader began, if this node leads.
fn begun_before(now: &RaftServerMetrics<Types>) -> Option<LogId> {
    let is_joint = now.membership_config.membership().get_joint_config().len() > 1;
    let at = now.membership_config.log_id().filter(|_| now.state == ServerState::Leader && is_joint)?;
    (at.committed_leader_id().term < now.vote.leader_id().term).then_some(at)
}
