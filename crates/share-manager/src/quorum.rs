//! What every node does for the Raft group `share`: it is formed for the first share group, has the members of
//! `coordination`, and forgets the progress that groups no longer need.
//!
//! Until it is formed it has no log, sends nothing, and is unknown to nodes of earlier releases.

use std::collections::BTreeSet;
use std::time::Duration;

use milena_cluster::{Members, raft_status};
use milena_coordinators::groups::{Applied, CoordinationState};
use milena_group::{ShareQuorum, TopicId};
use milena_quorum::{NodeId, Proposer};
use milena_share::message::{Command, Remove};
use tokio::time::{Instant, sleep, timeout};
use tracing::{debug, info};

use super::store::ShareStore;

/// Interval between the steps of the formation.
const FORMING_INTERVAL: Duration = Duration::from_millis(10);
/// The coordinator forms the group, and the other founders only after this time, so that votes are not split.
const COORDINATOR_FIRST: Duration = Duration::from_secs(1);
/// Shortest time between two searches for forgotten progress.
const REMOVAL_INTERVAL: Duration = Duration::from_millis(500);
/// Longest wait for one step.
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
    pub members: Members,
}

impl ShareQuorumTask {
    /// Runs until the future is dropped.
    pub async fn run(self) {
        tokio::join!(
            self.form(),
            self.members.follow_coordination(&self.store.raft),
            self.remove_forgotten()
        );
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

    /// Removes the progress of deleted groups and topics, and that of earlier state epochs, while this node leads.
    async fn remove_forgotten(&self) {
        let (mut leader, mut changes) = (self.store.raft.leader(), self.coordinated.share_starts.subscribe());
        while leader.wait_for(|now| now.is_self).await.is_ok() {
            changes.borrow_and_update();
            for removes in self.forgotten().chunks(REMOVED_AT_ONCE) {
                self.store.propose(&Command { removes: removes.to_vec(), ..Command::default() }).await;
            }
            // Many groups may start at once.
            sleep(REMOVAL_INTERVAL).await;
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
