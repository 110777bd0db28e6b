//! The Raft groups that are formed at their first use have the members of `coordination`.

use std::collections::BTreeSet;
use std::time::Duration;

use milena_peer::message::Peer;
use milena_peer::message::change_members_request::Change;
use milena_quorum::{GroupHandle, GroupStatus, NodeId};
use tokio::time::{sleep, timeout};
use tracing::debug;

use crate::{Members, members, raft_status};

/// Interval at which the leader compares the members.
const COMPARE_INTERVAL: Duration = Duration::from_millis(500);
/// Interval between two changes.
const STEP_INTERVAL: Duration = Duration::from_millis(10);
/// Longest wait for one change. A new learner that is down never catches up.
const TIMEOUT: Duration = Duration::from_secs(5);

impl Members {
    /// Makes the members of `raft` those of `coordination` while this node leads. [`Members::change`] waits for this.
    pub async fn follow_coordination(&self, raft: &GroupHandle) {
        let ([_, coordination], Some(peers)) = (&self.groups, &self.peers) else { return };
        let mut leader = raft.leader();
        while leader.wait_for(|now| now.is_self).await.is_ok() {
            if next_change(&coordination.status(), &raft.status()).is_some() {
                // This node may lag behind in `coordination`.
                let wanted = raft_status::of_leader(coordination, Some(peers)).await;
                if let Some(change) = next_change(&wanted, &raft.status()).filter(|_| wanted.leader.is_some())
                {
                    let changing = members::change(raft, &self.addresses, Some(change.clone()));
                    let outcome = timeout(TIMEOUT, changing).await;
                    debug!(group = %raft.id(), ?change, ?outcome, "members follow those of `coordination`");
                    sleep(STEP_INTERVAL).await;
                    continue;
                }
            }
            sleep(COMPARE_INTERVAL).await;
        }
    }
}

/// The next step from the members of `present` to those of `wanted`. Nodes are added before others are removed.
fn next_change(wanted: &GroupStatus, present: &GroupStatus) -> Option<Change> {
    let all = |it: &GroupStatus| it.voters.union(&it.learners).copied().collect::<BTreeSet<_>>();
    let (all_wanted, all_present) = (all(wanted), all(present));
    let first =
        |these: &BTreeSet<NodeId>, but: &BTreeSet<NodeId>| these.difference(but).next().map(|id| id.0);
    let peer = |node| Peer { node, address: String::new() };
    first(&all_wanted, &all_present)
        .map(|node| Change::AddLearner(peer(node)))
        .or_else(|| first(&wanted.voters, &present.voters).map(|node| Change::AddVoter(peer(node))))
        .or_else(|| first(&present.voters, &wanted.voters).map(Change::RemoveVoter))
        .or_else(|| first(&all_present, &all_wanted).map(Change::Remove))
        .filter(|_| !wanted.voters.is_empty())
}

#[cfg(test)]
mod tests {
    use milena_peer::message::StatusResponse;
    use milena_quorum::GroupId;

    use super::*;

    fn status((voters, learners): (&[u64], &[u64])) -> GroupStatus {
        let message =
            StatusResponse { voters: voters.to_vec(), learners: learners.to_vec(), ..Default::default() };
        raft_status::from_message(GroupId::SHARE, message)
    }

    #[test]
    fn members_are_added_before_others_are_removed() {
        let peer = Peer { node: 4, address: String::new() };
        for (present, want) in [
            ((&[1, 2, 3][..], &[][..]), Some(Change::AddLearner(peer.clone()))),
            ((&[1, 2, 3], &[4]), Some(Change::AddVoter(peer))),
            ((&[1, 2, 3, 4], &[]), Some(Change::RemoveVoter(3))),
            ((&[1, 2, 4], &[3]), Some(Change::Remove(3))),
            ((&[1, 2, 4], &[]), None),
        ] {
            assert_eq!(next_change(&status((&[1, 2, 4], &[])), &status(present)), want, "{present:?}");
        }
        assert_eq!(next_change(&status((&[], &[])), &status((&[1, 2, 3], &[]))), None);
    }
}
