//! What every node does for the Raft group `share`: it is formed for the first share group, has the members of
//! `coordination`, and forgets the progress that groups no longer need.
//!
//! Until it is formed it has no log, sends nothing, and is unknown to nodes of earlier releases.

use std::collections::BTreeSet;
use std::time::Duration;

use milena_cluster::{Members, members, raft_status};
use milena_coordinators::groups::{Applied, CoordinationState};
use milena_group::{ShareQuorum, TopicId};
use milena_peer::message::Peer;
use milena_peer::message::change_members_request::Change;
use milena_quorum::{GroupStatus, NodeId, Proposer};
use milena_share::message::{Command, Remove};
use tokio::time::{Instant, sleep, timeout};
use tracing::{debug, info};

use super::store::ShareStore;

/// Interval between the steps of the formation.
const FORMING_INTERVAL: Duration = Duration::from_millis(10);
/// The coordinator forms the group, and the other founders only after this time, so that votes are not split.
const COORDINATOR_FIRST: Duration = Duration::from_secs(1);
/// Interval at which the leader compares the members with those of `coordination`.
const COMPARE_INTERVAL: Duration = Duration::from_millis(500);
/// Longest wait for one step. A new learner that is down never catches up.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Most states that one command removes.
const REMOVED_AT_ONCE: usize = 200;

/// Forms the Raft group `share` at its first use, and keeps its members equal to those of `coordination`.
pub struct ShareQuorumTask {
    /// The Raft group `share` and its state.
    pub store: ShareStore,
    /// The Raft group `coordination`.
    pub coordination: Proposer<Applied>,
    /// The state of that group.
    pub coordinated: CoordinationState,
    /// The members of the quorums.
    pub members: Members,
}

impl ShareQuorumTask {
    /// Runs until the future is dropped.
    pub async fn run(self) {
        tokio::join!(self.form(), self.follow_members(), self.remove_forgotten());
    }

    async fn form(&self) {
        let mut changes = self.coordinated.share_starts.subscribe();
        let mut since = Instant::now();
        loop {
            changes.borrow_and_update();
            let coordinates = self.coordination.leader().borrow().is_self;
            let has_leader = self.store.raft.leader().borrow().leader.is_some();
            match self.members.share_stage() {
                ShareQuorum::Formed => return,
                ShareQuorum::Unneeded => {
                    let _ = changes.changed().await;
                    since = Instant::now();
                    continue;
                }
                ShareQuorum::Needed if coordinates => {
                    let founders = self.coordination.status().voters.iter().map(|id| id.0).collect();
                    self.note(&milena_group::Command::found_share_quorum(founders)).await;
                }
                ShareQuorum::Forming(_) if coordinates && has_leader => {
                    self.note(&milena_group::Command::share_quorum_formed()).await;
                }
                ShareQuorum::Forming(founders) if coordinates || since.elapsed() > COORDINATOR_FIRST => {
                    let _ = timeout(TIMEOUT, self.found(founders.into_iter().map(NodeId).collect())).await;
                }
                ShareQuorum::Needed | ShareQuorum::Forming(_) => {}
            }
            sleep(FORMING_INTERVAL).await;
        }
    }

    async fn note(&self, command: &milena_group::Command) {
        let _ = timeout(TIMEOUT, self.coordination.propose(command.encode().into())).await;
    }

    /// A founder that returns with an empty disk passes this stage while it reads the log, so it catches up first.
    async fn found(&self, founders: BTreeSet<NodeId>) {
        let raft = &self.store.raft;
        if founders.contains(&raft.node_id())
            && !raft.is_formed()
            && raft_status::catch_up(&self.coordination, self.members.peers.as_ref()).await
            && self.members.share_stage() != ShareQuorum::Formed
        {
            match raft.form(&founders).await {
                Ok(()) => info!(group = %raft.id(), ?founders, "Raft group formed for the first share group"),
                Err(error) => debug!(group = %raft.id(), %error, "Raft group not formed yet"),
            }
        }
    }

    /// Makes the members those of `coordination` while this node leads. [`Members::change`] waits for this.
    async fn follow_members(&self) {
        let (raft, Some(peers)) = (&self.store.raft, &self.members.peers) else { return };
        let mut leader = raft.leader();
        while leader.wait_for(|now| now.is_self).await.is_ok() {
            if next_change(&self.coordination.status(), &raft.status()).is_some() {
                // This node may lag behind in `coordination`.
                let wanted = raft_status::of_leader(&self.coordination, Some(peers)).await;
                if let Some(change) = next_change(&wanted, &raft.status()).filter(|_| wanted.leader.is_some())
                {
                    let changing = members::change(raft, &self.members.addresses, Some(change.clone()));
                    let outcome = timeout(TIMEOUT, changing).await;
                    debug!(group = %raft.id(), ?change, ?outcome, "members follow those of `coordination`");
                    sleep(FORMING_INTERVAL).await;
                    continue;
                }
            }
            sleep(COMPARE_INTERVAL).await;
        }
    }

    /// Removes the progress of deleted groups and topics, and that of earlier state epochs, while this node leads.
    async fn remove_forgotten(&self) {
        let (mut leader, mut changes) = (self.store.raft.leader(), self.coordinated.share_starts.subscribe());
        while leader.wait_for(|now| now.is_self).await.is_ok() {
            changes.borrow_and_update();
            for removes in self.forgotten().chunks(REMOVED_AT_ONCE) {
                self.store.propose(&Command { removes: removes.to_vec(), ..Command::default() }).await;
            }
            // Many groups may start at once.
            sleep(COMPARE_INTERVAL).await;
            tokio::select! {
                _ = changes.changed() => {}
                _ = leader.changed() => {}
            }
        }
    }

    fn forgotten(&self) -> Vec<Remove> {
        // A later state epoch belongs to a start that this node has not applied yet.
        let known = self.coordination.applied_index();
        let (groups, states) = (self.coordinated.groups.read().unwrap(), self.store.states.read().unwrap());
        let forgotten = states.iter().filter(|(id, state)| {
            let start = groups.share_start(&id.group, TopicId(id.topic_id.0), id.partition);
            state.state_epoch <= known && start.is_none_or(|it| it.state_epoch > state.state_epoch)
        });
        forgotten.map(|(id, state)| Remove { key: id.to_message(), state_epoch: state.state_epoch }).collect()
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
