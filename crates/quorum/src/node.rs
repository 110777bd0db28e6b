//! This process's part of every group: data directory, log and group handles.

use crate::answered::{ended, unless_ended};
use crate::candidacy::Candidacy;
use crate::config::NodeConfig;
use crate::convert::{log_id_from, log_id_of, stored_membership_from};
use crate::disk::{Disk, RealDisk, run_blocking};
use crate::error::OpenError;
use crate::group::{GroupHandle, Inner, PROPOSED_KIB, Proposer};
use crate::history::{History, rollback};
use crate::inbound::Inbound;
use crate::joint_consensus;
use crate::leadership::{follow, is_alone};
use crate::log_store::{LogStore, QUEUED_KIB};
use crate::machine::{AnyMachine, StateMachine, Unreadable};
use crate::maintenance::{Rules, maintain};
use crate::message;
use crate::outbound::Outbound;
use crate::reads::Reads;
use crate::state::{
    Amount, Applier, GroupTree, LaterSnapshot, RecoverableTree, RestoreError, SnapshotFile, StateStore,
    StateWriter, StateWriterSetup, restore,
};
use crate::status::LeaderInfo;
use crate::types::{LogId, Raft, StoredMembership};
use crate::wal::{Cut, Position, Recovery, StoredVote, Wal};
use futures_util::future::BoxFuture;
use milena_state::{GroupId, NodeId};
use openraft::{Config, SnapshotPolicy};
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;
use tokio::sync::{Semaphore, watch};

/// An open data directory and the groups that run on it. Clones share them.
#[derive(Clone)]
pub struct Node {
    inner: Arc<NodeInner>,
}

struct NodeInner {
    config: NodeConfig,
    disk: Arc<dyn Disk>,
    raft_dir: PathBuf,
    wal: Arc<Wal>,
    state: Arc<StateStore>,
    log_queue: Arc<Semaphore>,
    inbound: Inbound,
    started: Mutex<BTreeSet<GroupId>>,
    groups: Mutex<Vec<GroupHandle>>,
    recovery: Recovery,
    #[cfg(any(test, feature = "simulation"))]
    state_writers: Mutex<Vec<Arc<StateWriter>>>,
}

impl Node {
    /// Opens the directory: replays the log and opens the applied state. Only the log's writer runs afterwards.
    pub fn open(config: NodeConfig) -> BoxFuture<'static, Result<Node, OpenError>> {
        Box::pin(async move {
            let disk = RealDisk::new(Arc::clone(&config.disk_health));
            Node::open_on(Arc::new(disk), config).await
        })
    }

    pub(crate) async fn open_on(disk: Arc<dyn Disk>, config: NodeConfig) -> Result<Node, OpenError> {
        config.check()?;
        let on = Arc::clone(&disk);
        let opened = run_blocking(&*on, move || NodeInner::open(disk, config)).await;
        match opened {
            Ok(inner) => Ok(Node { inner: Arc::new(inner?) }),
            Err(panic) => std::panic::resume_unwind(panic.into_panic()),
        }
    }

    /// Starts a group. `machine` is restored from the stored pairs before this returns. If this node is the only
    /// member, it has also been elected and has applied everything in its log.
    pub async fn start<M: StateMachine>(
        &self,
        group: GroupId,
        machine: M,
    ) -> Result<Proposer<M::Answer>, OpenError> {
        self.start_with(group, machine, &self.inner.config.initial_voters).await
    }

    /// The same for a group that is formed later, by [`GroupHandle::form`] on this node or another. Until then it writes
    /// and sends nothing.
    pub async fn start_unformed<M: StateMachine>(
        &self,
        group: GroupId,
        machine: M,
    ) -> Result<Proposer<M::Answer>, OpenError> {
        self.start_with(group, machine, &BTreeSet::new()).await
    }

    async fn start_with<M: StateMachine>(
        &self,
        group: GroupId,
        machine: M,
        founders: &BTreeSet<NodeId>,
    ) -> Result<Proposer<M::Answer>, OpenError> {
        if !self.inner.started.lock().unwrap().insert(group) {
            return Err(OpenError::AlreadyRunning(group.name()));
        }
        let handle = self.inner.start(group, Box::new(machine), founders).await?;
        self.inner.groups.lock().unwrap().push(handle.clone());
        Ok(Proposer::new(handle))
    }

    /// Serves requests of other nodes.
    pub fn inbound(&self) -> Inbound {
        self.inner.inbound.clone()
    }

    /// Waits until a leader finds that this node has another history of its group, and returns what differs. The next
    /// [`Node::open`] sets that history aside, and the group takes the leader's.
    pub async fn must_reopen(&self) -> String {
        self.inner.inbound.rollback().await
    }

    /// What was found in the log at the start.
    pub fn recovery(&self) -> &Recovery {
        &self.inner.recovery
    }

    /// Whether records wait for the log's writer.
    #[cfg(any(test, feature = "simulation"))]
    pub(crate) fn has_work(&self) -> bool {
        self.inner.wal.has_work()
    }

    /// Does the work of the log's writer, on a disk without threads.
    #[cfg(any(test, feature = "simulation"))]
    pub(crate) fn pump_log(&self) {
        self.inner.wal.pump();
    }

    /// Does the work of the keepers of the applied state, on a disk without threads.
    #[cfg(any(test, feature = "simulation"))]
    pub(crate) fn pump_state(&self) {
        self.inner.state_writers.lock().unwrap().iter().for_each(|state_writer| state_writer.pump());
    }

    /// Stops all groups and stores and flushes everything.
    pub fn shutdown(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let groups = std::mem::take(&mut *self.inner.groups.lock().unwrap());
            for group in groups {
                group.shutdown().await;
            }
            let (wal, state) = (self.inner.wal.clone(), self.inner.state.clone());
            let close = move || {
                state.close();
                wal.close();
                wal.mark_end();
            };
            // Joins the log's writer. If that panicked, the panic was logged.
            let _ = tokio::task::spawn_blocking(close).await;
        })
    }
}

impl NodeInner {
    fn open(disk: Arc<dyn Disk>, config: NodeConfig) -> Result<NodeInner, OpenError> {
        let raft_dir = config.data_dir.join("raft");
        let state_dir = config.data_dir.join("state");
        if disk.create_dir(&raft_dir).map_err(OpenError::io("create", &raft_dir))? {
            disk.sync_dir(&config.data_dir).map_err(OpenError::io("flush", &config.data_dir))?;
        }
        rollback::perform(&disk, &config.data_dir, &raft_dir)?;
        let (wal, recovery) = Wal::open(disk.clone(), &raft_dir, config.segment_bytes)?;
        let lacks_snapshot = |(group, _): &(u8, Position)| {
            SnapshotFile::open(&*disk, &SnapshotFile::path(&raft_dir, GroupId(*group)), GroupId(*group))
                .is_err()
        };
        let is_only_copy = || wal.purged().iter().any(lacks_snapshot);
        let (state, _aside) = StateStore::open(
            disk.clone(),
            &state_dir,
            wal.identity(),
            config.state_cache_bytes,
            &is_only_copy,
        )?;
        Ok(NodeInner {
            inbound: Inbound::new(disk.clone(), raft_dir.clone()),
            config,
            disk,
            raft_dir,
            wal: Arc::new(wal),
            state,
            log_queue: Arc::new(Semaphore::new(QUEUED_KIB)),
            started: Mutex::default(),
            groups: Mutex::default(),
            recovery,
            #[cfg(any(test, feature = "simulation"))]
            state_writers: Mutex::default(),
        })
    }

    /// Boxed and not generic, so that openraft is compiled in this crate and not in the one that awaits the start.
    fn start<'a>(
        &'a self,
        group: GroupId,
        mut machine: Box<dyn AnyMachine>,
        founders: &'a BTreeSet<NodeId>,
    ) -> BoxFuture<'a, Result<GroupHandle, OpenError>> {
        Box::pin(async move {
            let failed = |reason: String| OpenError::Group { group: group.name(), reason };
            let loaded = self.load(group)?;
            let Loaded { tree, applied, snapshot } = loaded;
            let in_snapshot = snapshot.as_ref().and_then(|snapshot| snapshot.meta.last_log_id);
            let (last, membership) = position_of(&applied).map_err(|error| failed(error.to_string()))?;
            let pairs = tree.pairs().map_err(|error| failed(error.to_string()))?;
            let restored =
                run_blocking(&*self.disk, move || restore(&mut *machine, pairs, last).map(|()| machine))
                    .await;
            // The state of a later release is not damaged.
            if !matches!(restored, Ok(Ok(_) | Err(RestoreError::Unreadable(_)))) {
                self.state.mark_unreadable();
            }
            let machine = match restored {
                Ok(Ok(machine)) => machine,
                Ok(Err(RestoreError::Unreadable(why))) => return Err(why.into()),
                Ok(Err(RestoreError::Io(error))) => return Err(failed(error.to_string())),
                Err(panic) => std::panic::resume_unwind(panic.into_panic()),
            };
            let state_writer = StateWriter::new(StateWriterSetup {
                group,
                disk: self.disk.clone(),
                dir: self.raft_dir.clone(),
                tree: RecoverableTree::new(tree, self.disk.clone(), applied),
                snapshot,
                snapshot_after: Amount {
                    bytes: self.config.snapshot_bytes,
                    entries: self.config.snapshot_entries,
                },
            });
            let state_writer = Arc::new(state_writer);
            #[cfg(any(test, feature = "simulation"))]
            self.state_writers.lock().unwrap().push(state_writer.clone());
            self.keep_a_snapshot(group, &state_writer, last, in_snapshot)
                .await
                .map_err(|error| failed(error.to_string()))?;
            let (sender, applied) = watch::channel(None);
            let unreadable: Arc<OnceLock<Unreadable>> = Arc::default();
            let applier = Applier::new(
                machine,
                self.disk.clone(),
                state_writer.clone(),
                last,
                membership,
                sender,
                Arc::clone(&unreadable),
            );
            let candidacy = Candidacy::new();
            let queue = self.log_queue.clone();
            let log = LogStore::new(self.wal.clone(), group, queue, self.config.node_id, candidacy.clone());
            let voters = watch::Sender::default();
            let history = self.history(group, applied);
            let network = Outbound {
                history: history.clone(),
                voters: voters.subscribe(),
                group,
                disk: self.disk.clone(),
                network: self.config.network.clone(),
                candidacy: candidacy.clone(),
                // A later answer would renew a lease that has already ended.
                heartbeat_timeout: Duration::from_millis(self.config.timers.election_max_ms),
            };
            let config = self.raft_config(group)?;
            let raft = Raft::new(self.config.node_id, config, network, log, applier).await;
            // openraft begins by applying the entries that it knows to be committed.
            let raft = raft.map_err(|error| match unreadable.get() {
                Some(why) => OpenError::Unreadable(why.clone()),
                None => failed(error.to_string()),
            })?;
            self.inbound.add(history.clone(), raft.clone());
            let handle = self.handle(history, raft.clone(), state_writer, (candidacy, voters), unreadable);
            if let Err(error) = self.wait_until_ready(founders, &raft, &handle).await {
                // The caller has no handle to stop the group that has already started.
                handle.shutdown().await;
                return Err(error);
            }
            Ok(handle)
        })
    }

    async fn wait_until_ready(
        &self,
        founders: &BTreeSet<NodeId>,
        raft: &Raft,
        handle: &GroupHandle,
    ) -> Result<(), OpenError> {
        if !founders.is_empty() {
            handle.form(founders).await?;
        }
        self.wait_until_leading(raft, handle).await
    }

    fn history(&self, group: GroupId, applied: watch::Receiver<Option<LogId>>) -> Arc<History> {
        Arc::new(History {
            group,
            node: self.config.node_id,
            wal: self.wal.clone(),
            state: Arc::downgrade(&self.state),
            network: self.config.network.clone(),
            applied,
            reads: OnceLock::new(),
            has_joined: watch::Sender::default(),
            findings: Mutex::default(),
        })
    }

    fn handle(
        &self,
        history: Arc<History>,
        raft: Raft,
        state_writer: Arc<StateWriter>,
        (candidacy, voters): (Candidacy, watch::Sender<BTreeSet<NodeId>>),
        unreadable: Arc<OnceLock<Unreadable>>,
    ) -> GroupHandle {
        let (group, applied) = (history.group, history.applied.clone());
        let (sender, leader) = watch::channel(LeaderInfo::default());
        let max_segments = (self.config.snapshot_bytes / self.config.segment_bytes) as u32 + 2;
        let rules = Rules { keep_entries: self.config.keep_entries, max_segments };
        let me = self.config.node_id;
        let follower = follow(group, me, raft.clone(), candidacy, applied.clone(), (sender, voters.clone()));
        let follower = tokio::spawn(milena_critical::task("Raft leadership", follower));
        let maintainer = tokio::spawn(milena_critical::task(
            "Raft snapshots",
            maintain(group, raft.clone(), self.wal.clone(), state_writer.clone(), rules),
        ));
        let finishing = tokio::spawn(milena_critical::task(
            "Raft change of voters",
            joint_consensus::finish(group, raft.clone()),
        ));
        let comparing = history.clone().compare_states(raft.clone(), leader.clone());
        let comparing = tokio::spawn(milena_critical::task("Raft comparison of states", comparing));
        let (core, inbound) = (raft.clone(), self.inbound.clone());
        // openraft logs an error for every message that it can no longer handle.
        let closer = tokio::spawn(async move {
            ended(&core).await;
            inbound.remove(group);
        });
        GroupHandle::new(Inner {
            group,
            node: self.config.node_id,
            reads: history.reads.get_or_init(|| Reads::spawn(raft.clone(), applied.clone())).clone(),
            history,
            raft,
            wal: self.wal.clone(),
            disk: self.disk.clone(),
            state: Arc::downgrade(&self.state),
            state_writer,
            leader,
            voters: voters.subscribe(),
            applied,
            inbound: self.inbound.clone(),
            tasks: Mutex::new(vec![
                follower.abort_handle(),
                maintainer.abort_handle(),
                finishing.abort_handle(),
                comparing.abort_handle(),
                closer.abort_handle(),
            ]),
            queue_permits: Arc::new(Semaphore::new(PROPOSED_KIB)),
            unreadable,
            failure: OnceLock::new(),
            is_shut_down: AtomicBool::new(false),
        })
    }

    /// The stored state and the snapshot of a group, as far as they are readable. Together with the log they must be
    /// complete.
    fn load(&self, group: GroupId) -> Result<Loaded, OpenError> {
        let path = SnapshotFile::path(&self.raft_dir, group);
        let files = self.disk.list(&self.raft_dir).map_err(OpenError::io("list", &self.raft_dir))?;
        self.delete_leftovers(group, &files);
        let mut snapshot = None;
        if files.contains(&path) {
            match SnapshotFile::open(&*self.disk, &path, group) {
                Ok(found) => snapshot = Some(found),
                Err(error) if let Some(later) = later_snapshot(&error) => {
                    return Err(OpenError::LaterFormat { path, found: later.found, known: later.known });
                }
                Err(error) => tracing::error!(path = %path.display(), %error, "snapshot cannot be read"),
            }
        }
        let failed =
            |error: std::io::Error| OpenError::Group { group: group.name(), reason: error.to_string() };
        let (tree, applied) = self.state.group(group).map_err(failed)?;
        let in_snapshot = snapshot.as_ref().and_then(|snapshot| snapshot.meta.last_log_id);
        let have = in_snapshot.max(applied.last.map(log_id_from));
        let have_index = have.map(|have| have.index());
        if let Some(purged) = self.wal.positions(group.0).purged.map(log_id_of)
            && have_index < Some(purged.index())
        {
            let have = have_index.unwrap_or(0);
            return Err(OpenError::StateMissing { group: group.name(), purged: purged.index(), have });
        }
        if let Some(have) = have {
            self.cut_overtaken(group, have).map_err(failed)?;
            self.raise_vote(group, have.committed_leader_id().term).map_err(failed)?;
        }
        Ok(Loaded { tree, applied, snapshot })
    }

    /// Truncates uncommitted entries of an earlier leader where the applied state already holds the entries of a later
    /// one.
    ///
    /// An entry that a majority has stored is applied before it is on this disk, so a process that is killed may leave
    /// an applied state that is ahead of its log. openraft fills such a gap, but refuses a log with different entries
    /// at the same positions.
    fn cut_overtaken(&self, group: GroupId, have: LogId) -> std::io::Result<()> {
        let log = self.wal.positions(group.0);
        let Some(last) = log.last.map(log_id_of).filter(|last| *last < have && last.index() >= have.index())
        else {
            return Ok(());
        };
        tracing::warn!(%group, state = %have, log = %last, "applied state is ahead of the log; uncommitted entries at its end truncated");
        let below = have.index().saturating_sub(1);
        let kept = self.wal.read(group.0, below, have.index(), usize::MAX)?;
        let kept = kept.first().map(|entry| Position { term: entry.term, index: entry.index });
        self.wal.cut(group.0, Cut::NeverCommitted { after: kept.or(log.purged) })
    }

    /// Raises the vote to the term of the applied state: a leader's vote reaches the disk only with its entries. The node
    /// would otherwise follow a replaced leader, or campaign in a term that has had one. A vote for itself for which it
    /// asks no other node elects no one.
    fn raise_vote(&self, group: GroupId, term: u64) -> std::io::Result<()> {
        if self.wal.positions(group.0).vote.map_or(0, |vote| vote.term) >= term {
            return Ok(());
        }
        self.wal.note_vote(group.0, StoredVote { term, node: self.config.node_id.0, committed: false })
    }

    /// Writes a snapshot if some entries are only in the applied state: they were applied before they were on this
    /// disk, and then the process was killed, see [`Self::cut_overtaken`]. Or the snapshot is damaged.
    ///
    /// openraft purges the whole log then, and only afterwards asks for a snapshot. A power loss in between would destroy
    /// what sled has not flushed together with the log.
    async fn keep_a_snapshot(
        &self,
        group: GroupId,
        state_writer: &StateWriter,
        applied: Option<LogId>,
        in_snapshot: Option<LogId>,
    ) -> std::io::Result<()> {
        let log = self.wal.positions(group.0);
        let is_ahead = applied > log.last.map(log_id_of);
        if applied > in_snapshot && (is_ahead || log.purged.map(log_id_of) > in_snapshot) {
            state_writer.snapshot()?.await.map_err(std::io::Error::other)??;
        }
        Ok(())
    }

    /// Deletes snapshots that a crash left half written or half received.
    fn delete_leftovers(&self, group: GroupId, files: &[PathBuf]) {
        let prefix = format!("{}.snapshot.", group.name());
        for file in files {
            let name = file.file_name().and_then(|name| name.to_str()).unwrap_or_default();
            if name.starts_with(&prefix)
                && let Err(error) = self.disk.remove(file)
            {
                tracing::warn!(path = %file.display(), %error, "unfinished snapshot not deleted");
            }
        }
    }

    /// Waits until a node without peers is elected, which happens as soon as it runs.
    async fn wait_until_leading(&self, raft: &Raft, handle: &GroupHandle) -> Result<(), OpenError> {
        let me = self.config.node_id;
        // The core is asked, as its metrics may not have been published yet.
        let alone =
            raft.with_raft_state(move |state| is_alone(me, state.membership_state.effective().membership()));
        let leads = match unless_ended(raft, alone).await {
            Some(Ok(false)) => return Ok(()),
            Some(Ok(true)) => handle.leader().wait_for(|info| info.is_self).await.is_ok(),
            _ => false,
        };
        if leads {
            return Ok(());
        }
        if let Some(why) = handle.unreadable() {
            return Err(why.into());
        }
        let reason = handle.stop_reason().unwrap_or_else(|| "stopped".to_owned());
        Err(OpenError::Group { group: handle.id().name(), reason })
    }

    fn raft_config(&self, group: GroupId) -> Result<Arc<Config>, OpenError> {
        let timers = self.config.timers;
        let config = Config {
            cluster_name: group.name(),
            heartbeat_interval: timers.heartbeat_ms,
            election_timeout_min: timers.election_min_ms,
            election_timeout_max: timers.election_max_ms,
            max_payload_entries: 4096,
            // `maintenance` decides about snapshots and purges.
            snapshot_policy: SnapshotPolicy::Never,
            max_in_snapshot_log_to_keep: u64::MAX,
            replication_lag_threshold: self.config.keep_entries.max(1),
            enable_pre_vote: Some(true),
            // A member may return with a shorter log: emptied, restored or rolled back. Without this setting the
            // leader would never send it the entries again. `history` handles what a voter's loss may lead to.
            allow_log_reversion: Some(true),
            // A former leader that returns would start an election, and disturb its successor.
            enable_leader_restore: Some(false),
            backoff: Some("10ms 20ms 40ms ...200ms".to_owned()),
            ..Config::default()
        };
        let config = config.validate().map_err(|error| OpenError::Config(error.to_string()))?;
        Ok(Arc::new(config))
    }
}

struct Loaded {
    tree: GroupTree,
    applied: message::Applied,
    snapshot: Option<SnapshotFile>,
}

fn later_snapshot(error: &std::io::Error) -> Option<LaterSnapshot> {
    error.get_ref()?.downcast_ref().copied()
}

fn position_of(applied: &message::Applied) -> std::io::Result<(Option<LogId>, StoredMembership)> {
    let membership = stored_membership_from(applied.membership_at, applied.membership.clone())?;
    Ok((applied.last.map(log_id_from), membership))
}
