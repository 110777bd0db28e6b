//! The handle of a running group: propose, read, watch. [`members`] has the membership changes.

mod members;
mod proposer;
mod readmission;
mod verify;

pub use proposer::{Applied, Proposer, Submitted};

use crate::answered::{ended, unless_ended};
use crate::error::{ChangeError, ProposeError, ReadError};
use crate::history::History;
use crate::inbound::Inbound;
use crate::machine::Unreadable;
use crate::reads::Reads;
use crate::state::{StateStore, StateWriter};
use crate::status::{BriefStatus, GroupStatus, LeaderInfo, ReplicaStatus};
use crate::types::{LogId, Raft, Types};
use crate::wal::Wal;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use milena_state_machine::{GroupId, NodeId};
use openraft::Instant;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::Fatal;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio::task::AbortHandle;

/// Limit of proposed commands that are not yet applied, in KiB. Proposers wait beyond it.
pub(crate) const PROPOSED_KIB: usize = 64 << 10;

/// A running group on this node. Clones are cheap and refer to the same group.
#[derive(Clone)]
pub struct GroupHandle {
    inner: Arc<Inner>,
}

pub(crate) struct Inner {
    pub group: GroupId,
    pub node: NodeId,
    pub raft: Raft,
    pub wal: Arc<Wal>,
    pub state: Weak<StateStore>,
    pub state_writer: Arc<StateWriter>,
    pub leader: watch::Receiver<LeaderInfo>,
    pub voters: watch::Receiver<BTreeSet<NodeId>>,
    pub applied: watch::Receiver<Option<LogId>>,
    pub reads: Reads,
    pub history: Arc<History>,
    /// Set before this process first answers a command.
    pub first_commit: tokio::sync::OnceCell<()>,
    pub inbound: Inbound,
    pub tasks: Mutex<Vec<AbortHandle>>,
    pub queue_permits: Arc<Semaphore>,
    /// What the state machine could not read, which stopped the group.
    pub unreadable: Arc<OnceLock<Unreadable>>,
    /// Why a disk failure stopped the group, once determined.
    pub failure: OnceLock<String>,
    /// Whether [`GroupHandle::shutdown`] was called before the group stopped by itself.
    pub is_shut_down: AtomicBool,
}

impl GroupHandle {
    pub(crate) fn new(inner: Inner) -> GroupHandle {
        GroupHandle { inner: Arc::new(inner) }
    }

    /// Ends `task` with the group.
    pub(crate) fn own_task(&self, task: tokio::task::JoinHandle<()>) {
        self.inner.tasks.lock().unwrap().push(task.abort_handle());
    }

    pub fn id(&self) -> GroupId {
        self.inner.group
    }

    pub fn node_id(&self) -> NodeId {
        self.inner.node
    }

    /// Waits until this node, as the leader, has applied everything that was committed when the call was made; reads of
    /// the state machine are then linearizable. Returns the index. Concurrent callers share one round of heartbeats.
    pub async fn read_index(&self) -> Result<u64, ReadError> {
        match unless_ended(&self.inner.raft, self.inner.reads.index()).await.flatten() {
            Some(answer) => answer,
            None => Err(ReadError::Stopped { reason: self.end() }),
        }
    }

    /// The leader, with all later changes.
    pub fn leader(&self) -> watch::Receiver<LeaderInfo> {
        self.inner.leader.clone()
    }

    /// Index of the last applied entry, 0 before the first.
    pub fn applied_index(&self) -> u64 {
        self.inner.applied.borrow().map_or(0, |at| at.index())
    }

    /// Waits until the entry at `index` is applied here, as leader or follower. `false` if the group stopped first.
    pub async fn wait_applied(&self, index: u64) -> bool {
        let mut applied = self.inner.applied.clone();
        applied.wait_for(|at| at.is_some_and(|at| at.index() >= index)).await.is_ok()
    }

    /// The voters as this node knows them, with notifications of changes.
    pub fn voters(&self) -> watch::Receiver<BTreeSet<NodeId>> {
        self.inner.voters.clone()
    }

    /// This node's view of the group.
    pub fn status(&self) -> GroupStatus {
        let metrics = self.inner.raft.metrics();
        let now = metrics.borrow_watched();
        let membership = now.membership_config.membership();
        let mut replicas = BTreeMap::new();
        if let Some(replication) = &now.replication {
            for (node, matched) in replication {
                let heard = now.heartbeat.as_ref().and_then(|heard| heard.get(node).copied().flatten());
                let silent_for = heard.filter(|_| *node != self.inner.node).map(|at| at.elapsed());
                replicas
                    .insert(*node, ReplicaStatus { matched_index: matched.map(|at| at.index()), silent_for });
            }
        }
        GroupStatus {
            group: self.inner.group,
            leader: now.current_leader,
            term: now.current_term,
            last_index: now.last_log_index,
            committed_index: now.local_committed.map(|at| at.index()),
            applied_index: now.last_applied.map(|at| at.index()),
            snapshot_index: now.snapshot.map(|at| at.index()),
            purged_index: now.purged.map(|at| at.index()),
            voters: membership.voter_ids().collect(),
            learners: membership.non_write_voter_ids().collect(),
            replicas,
        }
    }

    /// The round trip to the most distant voter, as far as it was measured.
    pub fn round_trip(&self) -> Duration {
        self.inner.history.timing.round_trip(self.inner.node)
    }

    /// Whether the group's terms show a recovery from one voter.
    pub fn was_recovered(&self) -> bool {
        self.inner.leader.borrow().term >= crate::stored::SKIPPED_TERMS
    }

    /// Size of the entries after `index` in this node's log.
    pub fn bytes_after(&self, index: u64) -> u64 {
        self.inner.wal.bytes_after(self.inner.group.0, index)
    }

    /// How often this process has received a piece of a snapshot, or entries behind which more were committed.
    pub fn catch_up_steps(&self) -> u64 {
        self.inner.history.catch_up_steps.load(Ordering::Relaxed)
    }

    /// The part of the group's status that heartbeats between brokers carry.
    pub fn brief_status(&self) -> BriefStatus {
        let leader = *self.inner.leader.borrow();
        let metrics = self.inner.raft.data_metrics();
        let now = metrics.borrow_watched();
        let last_log = now.last_log.map(|at| (at.committed_leader_id().term, at.index()));
        let quorum_acked_ago = match &now.last_quorum_acked {
            _ if !leader.is_self => None,
            // A quorum of one needs no acknowledgement.
            _ if self.is_only_voter() => Some(Duration::ZERO),
            acked => acked.as_ref().map(|acked| acked.elapsed()),
        };
        BriefStatus { leader, last_log, quorum_acked_ago }
    }

    /// Allocates nothing, unlike openraft's `voter_ids`: a coordinator asks for every heartbeat.
    fn is_only_voter(&self) -> bool {
        let metrics = self.inner.raft.server_metrics();
        let now = metrics.borrow_watched();
        let mut voters = now.membership_config.membership().get_joint_config().iter().flatten().peekable();
        voters.peek().is_some() && voters.all(|id| *id == self.inner.node)
    }

    /// Transfers the leadership to `to`, if it is up to date. Watch [`GroupHandle::leader`] for the outcome: this node
    /// accepts no commands until there is a new leader. Therefore a node that cannot be elected is refused.
    pub fn transfer_leadership(&self, to: NodeId) -> BoxFuture<'_, Result<(), ChangeError>> {
        Box::pin(async move {
            if to == self.inner.node || !self.status().voters.contains(&to) {
                return Err(ChangeError::Refused(format!(
                    "node {to} is no other voter of {}",
                    self.inner.group
                )));
            }
            let stopped = |fatal| ChangeError::Stopped { reason: self.why(&fatal) };
            let own = self.inner.raft.server_metrics().borrow_watched().vote;
            if own.leader_id().voted_for == self.inner.node {
                self.inner.history.timing.hands_over(own);
            }
            self.inner.raft.trigger().transfer_leader(to).await.map_err(stopped)
        })
    }

    /// To be called on every voter that has evidence of the leader's death. This node stops honouring the lease, and
    /// campaigns when `rank` other successors have had their turns. Returns whether the death is news.
    ///
    /// If the evidence is wrong, a living leader loses its leadership, nothing else.
    pub fn leader_died(&self, leader: NodeId, rank: u32) -> bool {
        let vote = self.inner.raft.server_metrics().borrow_watched().vote;
        let is_followed = vote.committed && vote.leader_id().voted_for == leader;
        is_followed && self.inner.history.timing.has_died(vote, rank)
    }

    /// Requests a snapshot without waiting for it.
    pub async fn trigger_snapshot(&self) -> Result<(), ChangeError> {
        let stopped = |fatal| ChangeError::Stopped { reason: self.why(&fatal) };
        self.inner.raft.trigger().snapshot().await.map_err(stopped)
    }

    /// Why the group stopped by itself; `None` while it runs, and after a shutdown.
    pub fn stop_reason(&self) -> Option<String> {
        self.known_reason().or_else(|| self.fatal())
    }

    /// What the state machine could not read, if that stopped the group.
    pub fn unreadable(&self) -> Option<Unreadable> {
        self.inner.unreadable.get().cloned()
    }

    /// Waits until the group stops, and returns the reason: a fault, or `shutdown`.
    pub fn stopped(&self) -> BoxFuture<'_, String> {
        Box::pin(async move {
            tokio::select! {
                () = ended(&self.inner.raft) => {}
                // The core only notices the state writer's end with the next entry, which may take long.
                () = self.inner.state_writer.ended() => {}
            }
            self.end()
        })
    }

    /// Stops the group: proposals fail, the state is stored and flushed.
    pub fn shutdown(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let inner = &self.inner;
            if ended(&inner.raft).now_or_never().is_none() {
                inner.is_shut_down.store(true, Ordering::Release);
            }
            inner.inbound.remove(inner.group);
            // An error means that the core panicked, which it has logged.
            let _ = inner.raft.shutdown().await;
            for task in inner.tasks.lock().unwrap().drain(..) {
                task.abort();
            }
            if let Err(error) = inner.state_writer.stop().await {
                tracing::warn!(group = %inner.group, %error, "applied state not flushed at shutdown");
            }
        })
    }

    /// Waits until `bytes` more may be in progress. A command above the whole limit is admitted alone.
    async fn permit_for(&self, bytes: usize) -> Result<OwnedSemaphorePermit, ProposeError> {
        // A leader that has lost its quorum takes none: they might take effect much later.
        if self.brief_status().quorum_acked_ago > Some(self.inner.history.timing.lease(self.inner.node)) {
            return Err(ProposeError::NotLeader { leader: None });
        }
        let permits = (bytes / 1024 + 1).min(PROPOSED_KIB) as u32;
        let permit = self.inner.queue_permits.clone().acquire_many_owned(permits).await;
        permit.map_err(|_| ProposeError::Stopped { reason: shutdown() })
    }

    /// The reason reported for a group that has stopped.
    fn end(&self) -> String {
        let was_told = || self.inner.is_shut_down.load(Ordering::Acquire);
        self.stop_reason().unwrap_or_else(|| if was_told() { shutdown() } else { PANICKED.to_owned() })
    }

    fn why(&self, fatal: &Fatal<Types>) -> String {
        match (self.known_reason(), fatal) {
            (Some(reason), _) => reason,
            // Only the first caller gets the reason from openraft.
            (None, Fatal::Stopped | Fatal::Panicked) => self.end(),
            (None, other) => other.to_string(),
        }
    }

    fn fatal(&self) -> Option<String> {
        let metrics = self.inner.raft.metrics();
        match &metrics.borrow_watched().running_state {
            Ok(()) | Err(Fatal::Stopped) => None,
            Err(fatal) => Some(fatal.to_string()),
        }
    }

    /// The reason without what openraft wraps around it.
    fn known_reason(&self) -> Option<String> {
        self.unreadable().map(|why| why.0).or_else(|| self.disk_failure())
    }

    fn disk_failure(&self) -> Option<String> {
        // The log comes first: a disk that fails one of them soon fails the other.
        let found = self.inner.wal.failure().or_else(|| self.inner.state_writer.failure())?;
        Some(self.inner.failure.get_or_init(|| found).clone())
    }
}

/// The reason reported for a group that stopped by itself without giving a reason.
const PANICKED: &str = "the consensus core has panicked";

/// The reason reported for a group that was shut down.
pub(crate) fn shutdown() -> String {
    "shutdown".to_owned()
}

#[cfg(test)]
mod tests;
