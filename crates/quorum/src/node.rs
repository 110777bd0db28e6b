//! This process's part of every group: data directory, log and group handles.

mod load;
mod start;

use crate::config::NodeConfig;
use crate::disk::Disk;
use crate::error::OpenError;
use crate::group::{GroupHandle, Proposer};
use crate::history::rollback;
use crate::inbound::Inbound;
use crate::log_store::QUEUED_KIB;
use crate::machine::StateMachine;
use crate::state::StateStore;
use crate::wal::Wal;
use futures_util::future::BoxFuture;
use milena_host::thread::spawn_blocking;
use milena_state_machine::{GroupId, NodeId};
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use tokio::sync::Semaphore;

/// An open data directory and the groups that run on it. Clones share them.
#[derive(Clone)]
pub struct Node {
    inner: Arc<NodeInner>,
}

struct NodeInner {
    config: NodeConfig,
    disk: Arc<Disk>,
    raft_dir: PathBuf,
    wal: Arc<Wal>,
    state: Arc<StateStore>,
    log_queue: Arc<Semaphore>,
    inbound: Inbound,
    started: Mutex<BTreeSet<GroupId>>,
    groups: Mutex<Vec<GroupHandle>>,
    has_rolled_back: bool,
}

impl Node {
    /// Opens the directory: replays the log and opens the applied state. Only the log's writer runs afterwards.
    pub fn open(config: NodeConfig) -> BoxFuture<'static, Result<Node, OpenError>> {
        Box::pin(Node::open_on(Disk::of_host(Arc::clone(&config.disk_health)), config))
    }

    pub(crate) async fn open_on(disk: Arc<Disk>, config: NodeConfig) -> Result<Node, OpenError> {
        config.check()?;
        let opened = spawn_blocking(move || NodeInner::open(disk, config)).await;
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

    /// As [`Self::start`], for a group that is formed later, by [`GroupHandle::form`] on this node or another. Until
    /// then it writes and sends nothing.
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

    /// Whether this start has rolled a group back, or an earlier one without [`Self::acknowledge_rollback`].
    pub fn has_rolled_back(&self) -> bool {
        self.inner.has_rolled_back
    }

    /// Notes that later starts need not report the rollback. Blocks on the disk.
    pub fn acknowledge_rollback(&self) -> std::io::Result<()> {
        rollback::acknowledge(&self.inner.raft_dir)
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
            let _ = spawn_blocking(close).await;
        })
    }
}

impl NodeInner {
    fn open(disk: Arc<Disk>, config: NodeConfig) -> Result<NodeInner, OpenError> {
        let raft_dir = config.data_dir.join("raft");
        let state_dir = config.data_dir.join("state");
        if disk.create_dir(&raft_dir).map_err(OpenError::io("create", &raft_dir))? {
            disk.sync_dir(&config.data_dir).map_err(OpenError::io("flush", &config.data_dir))?;
        }
        let has_rolled_back = rollback::perform(&disk, &config.data_dir, &raft_dir)?;
        let (wal, _) = Wal::open(disk.clone(), &raft_dir, config.segment_bytes)?;
        let state = StateStore::open(disk.clone(), &state_dir, wal.identity(), config.state_cache_bytes)?;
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
            has_rolled_back,
        })
    }
}
