//! Lets a voter that has lost its log take part again, without a change of members.
//!
//! The voter has forgotten its votes and the entries that it has acknowledged. So it stays away until a majority has
//! committed a new entry without it. That majority then has all earlier entries, follows no earlier leader, and refuses
//! every candidacy that began before. Nothing that the voter has forgotten can count any more, and it is like any voter
//! that lags behind.

use super::GroupHandle;
use crate::error::ChangeError;
use futures_util::future::BoxFuture;
use milena_bug_switches::Bug;
use milena_state_machine::NodeId;
use std::time::Duration;

/// A member that has answered within this time still runs.
const SILENCE: Duration = Duration::from_secs(1);

impl GroupHandle {
    /// Succeeds once `node` may start this group with an empty log. It must have lost its log before the call, and must
    /// not run the group until then. Only the leader can do this; without a majority the call may never return.
    pub fn readmit(&self, node: NodeId) -> BoxFuture<'_, Result<(), ChangeError>> {
        Box::pin(async move {
            if milena_bug_switches::is_on(Bug::VoteBeforeSync) {
                return Ok(());
            }
            self.check_absent(node, u64::MAX)?;
            let before = self.status().last_index.unwrap_or(0);
            self.changed(self.inner.raft.write_blank()).await?;
            self.check_absent(node, before)
        })
    }

    /// Fails if a process answers this leader as `node`, or has acknowledged an entry after `index`.
    fn check_absent(&self, node: NodeId, index: u64) -> Result<(), ChangeError> {
        let status = self.status();
        if status.leader != Some(self.node_id()) {
            return Err(ChangeError::NotLeader { leader: status.leader });
        }
        let answers = status.replicas.get(&node).is_some_and(|it| {
            it.matched_index > Some(index) || it.silent_for.is_some_and(|silent| silent < SILENCE)
        });
        match answers || node == self.node_id() {
            true => Err(ChangeError::Refused(format!("another process has just answered as node {node}"))),
            false => Ok(()),
        }
    }
}
