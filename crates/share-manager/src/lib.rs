//! Share groups on the leaders of partitions: share sessions, the windows of records, and their way to the Raft group
//! `share`.
//!
//! `milena-share` decides. Members and start offsets belong to the group coordinator, whose state every broker has.
#![cfg_attr(test, allow(clippy::disallowed_methods))]

mod dead_letters;
mod excerpts;
mod handover;
mod labelling;
pub mod machine;
mod meters;
mod notices;
mod partition;
mod queues;
mod quorum;
mod reading;
mod service;
mod settings;
pub mod store;
mod stuck_keys;
mod upkeep;
mod writer;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use milena_cluster::{Cluster, raft_status};
use milena_coordinators::groups::CoordinationState;
use milena_group::{ShareQuorum, TopicId};
use milena_replica_manager::partitions::Partitions;
use milena_share::{ConnectionId, Member, Sessions, SharePartitionId};
use milena_wire::{ErrorCode, Uuid};
use tokio::sync::{Notify, watch};

pub use partition::{Confirmation, SharePartition, now_ms};
pub use quorum::ShareQuorumTask;
pub use reading::{Budget, Supply, Taken};
pub use service::PartitionService;
pub use settings::ShareSettings;

use handover::Abandoned;
use meters::ShareMeters;
use partition::{Tenure, WriteQueue};
use store::ShareStore;

/// Longest wait of a request for the latest state of a Raft group.
const CATCH_UP_TIME: Duration = Duration::from_millis(500);

/// The share partitions that this broker leads, and the sessions of their members.
pub struct Shares {
    /// This broker's replicas.
    pub partitions: Arc<Partitions>,
    /// The Raft group `share` and its state.
    pub store: ShareStore,
    /// Counters for `/metrics`.
    pub meters: ShareMeters,
    cluster: Arc<Cluster>,
    coordinated: CoordinationState,
    /// Each is loaded by its first request.
    loaded: Mutex<BTreeMap<SharePartitionId, Arc<SharePartition>>>,
    has_loaded: Notify,
    has_delays: Notify,
    /// The groups that have delays, or had them a moment ago.
    kept_until_ms: Mutex<BTreeMap<String, u64>>,
    abandoned: Mutex<Vec<Abandoned>>,
    has_abandoned: Notify,
    is_stopping: AtomicBool,
    queue: Arc<WriteQueue>,
    sessions: Mutex<Sessions>,
    next_connection: AtomicU64,
}

/// Held by a connection that has opened share sessions. When it is dropped they end, and their records are released.
pub struct ShareConnection {
    /// Identifies the connection in its share sessions.
    pub id: ConnectionId,
    shares: Arc<Shares>,
}

impl Shares {
    /// No sessions yet.
    pub fn new(
        cluster: Arc<Cluster>,
        partitions: Arc<Partitions>,
        coordinated: CoordinationState,
        store: ShareStore,
    ) -> Self {
        let shares = Self {
            partitions,
            store,
            meters: ShareMeters::default(),
            cluster,
            coordinated,
            loaded: Mutex::default(),
            has_loaded: Notify::new(),
            has_delays: Notify::new(),
            kept_until_ms: Mutex::default(),
            abandoned: Mutex::default(),
            has_abandoned: Notify::new(),
            is_stopping: AtomicBool::new(false),
            queue: Arc::default(),
            sessions: Mutex::default(),
            next_connection: AtomicU64::new(0),
        };
        // Before retention first runs.
        shares.follow_queues();
        shares
    }

    /// Stores changes, expires locks and writes dead letters, until the future is dropped.
    pub async fn run(self: Arc<Self>) {
        tokio::join!(
            writer::run(&self),
            upkeep::run(&self),
            queues::follow(&self),
            handover::release_abandoned(&self),
            excerpts::read_ahead(&self)
        );
    }

    /// The settings in force for a group.
    pub fn settings(&self, group: &str) -> ShareSettings {
        ShareSettings::of(group, &self.cluster.view.image(), &self.cluster.settings())
    }

    pub fn sessions(&self) -> MutexGuard<'_, Sessions> {
        self.sessions.lock().unwrap()
    }

    /// Registers a client's connection; its sessions end with it.
    pub fn connection(self: &Arc<Self>) -> ShareConnection {
        let id = ConnectionId(self.next_connection.fetch_add(1, Ordering::Relaxed));
        ShareConnection { id, shares: Arc::clone(self) }
    }

    /// The share partition, which is loaded if need be. `None` while the group has no start in it.
    pub fn partition(&self, id: &SharePartitionId) -> Result<Option<Arc<SharePartition>>, ErrorCode> {
        let Some(tenure) = self.tenure(id)? else { return Ok(None) };
        let mut loaded = self.loaded.lock().unwrap();
        if let Some(partition) = loaded.get(id).filter(|it| it.is_current(&tenure)) {
            return Ok(Some(Arc::clone(partition)));
        }
        let partition = SharePartition::load(id.clone(), tenure, &self.queue);
        if let Some(former) = loaded.insert(id.clone(), Arc::clone(&partition)) {
            former.retire();
        }
        self.has_loaded.notify_one();
        Ok(Some(partition))
    }

    /// All share partitions that are loaded, in the order of their groups.
    pub fn all(&self) -> Vec<Arc<SharePartition>> {
        self.loaded.lock().unwrap().values().cloned().collect()
    }

    /// Releases the records of a member whose session has ended.
    pub fn release_all_of(&self, member: &Member) {
        let held: Vec<_> = {
            let loaded = self.loaded.lock().unwrap();
            let from_group = loaded.range(SharePartitionId::first_of(Arc::clone(&member.group))..);
            from_group.take_while(|(id, _)| id.group == member.group).map(|(_, it)| Arc::clone(it)).collect()
        };
        let limits = self.settings(&member.group).limits;
        for partition in held {
            let held = partition.change(|window| (window.end_session(&member.id), window.stores_locks()));
            match held.filter(|it| !it.0.is_empty()) {
                Some((offsets, true)) => {
                    self.abandoned.lock().unwrap().push(Abandoned {
                        partition,
                        member: Arc::clone(&member.id),
                        offsets,
                    });
                    self.has_abandoned.notify_one();
                }
                Some((offsets, false)) => {
                    _ = partition.change(|it| it.release_held(&member.id, offsets, &limits))
                }
                None => {}
            }
        }
    }

    /// The first unfinished offset in each share partition of the cluster; `None` while too few voters answer.
    pub async fn start_offsets(&self) -> Option<Vec<(SharePartitionId, i64)>> {
        self.start_offsets_of(|_| true).await
    }

    /// As [`Self::start_offsets`], of some groups.
    pub async fn start_offsets_of(
        &self,
        is_wanted: impl Fn(&str) -> bool,
    ) -> Option<Vec<(SharePartitionId, i64)>> {
        if self.cluster.members.share_stage() == ShareQuorum::Formed {
            drop(self.store.read().await?);
        }
        let (image, mut found) = (self.cluster.view.image(), Vec::new());
        let groups = self.coordinated.groups.read().unwrap().clone();
        let shares = groups.views().filter(|it| it.group_type() == milena_group::GroupType::Share);
        let wanted = Vec::from_iter(shares.map(|it| it.id()).filter(|group| is_wanted(group)));
        let states = self.store.states.read().unwrap();
        for group in wanted {
            for topic in groups.share_topics(group).iter().filter_map(|id| image.stored_topic(Uuid(id.0))) {
                found.extend(topic.iter().filter_map(|(partition, _)| {
                    let id = SharePartitionId { group: group.into(), topic_id: topic.id, partition };
                    let (window, _) = store::window(
                        &states,
                        &id,
                        groups.share_start(group, TopicId(topic.id.0), partition)?,
                    )?;
                    Some((id, window.start_offset))
                }));
            }
        }
        Some(found)
    }

    /// Changes when the start of any share group changes.
    pub fn start_changes(&self) -> watch::Receiver<()> {
        self.coordinated.share_starts.subscribe()
    }

    /// Waits a moment until this broker knows every change of start offsets that was confirmed before the call. Without a
    /// coordinator none can be made, and members go on.
    pub async fn learn_starts(&self) {
        let caught_up =
            raft_status::catch_up(&self.cluster.coordination_raft, self.cluster.members.peers.as_ref());
        let _ = tokio::time::timeout(CATCH_UP_TIME, caught_up).await;
    }

    /// Waits a moment until this broker knows every change of leaders that was committed before the call. Returns whether
    /// it does.
    pub async fn learn_leaders(&self) -> bool {
        let Cluster { cluster_raft, members, committed, view, .. } = &*self.cluster;
        let caught_up = async {
            if !raft_status::catch_up(cluster_raft, members.peers.as_ref()).await {
                return false;
            }
            let index = committed.image().index();
            view.applied(index).await;
            true
        };
        tokio::time::timeout(CATCH_UP_TIME, caught_up).await.unwrap_or(false)
    }

    /// The replica, leader epoch and start with which this broker leads the share partition now.
    fn tenure(&self, id: &SharePartitionId) -> Result<Option<Tenure>, ErrorCode> {
        let replica = self.partitions.find(&self.partitions.reference(id.topic_id), id.partition)?;
        let leader_epoch = replica.leading_epoch().ok_or(ErrorCode::NotLeaderOrFollower)?;
        let groups = self.coordinated.groups.read().unwrap();
        let start = groups.share_start(&id.group, TopicId(id.topic_id.0), id.partition);
        Ok(start.map(|start| Tenure { replica, leader_epoch, start }))
    }

    fn is_current(&self, partition: &SharePartition) -> bool {
        matches!(self.tenure(&partition.id), Ok(Some(now)) if partition.is_current(&now))
    }

    fn unload(&self, partition: &Arc<SharePartition>) {
        let mut loaded = self.loaded.lock().unwrap();
        if loaded.get(&partition.id).is_some_and(|it| Arc::ptr_eq(it, partition)) {
            loaded.remove(&partition.id);
        }
        partition.retire();
    }
}

impl Drop for ShareConnection {
    fn drop(&mut self) {
        let members = self.shares.sessions().disconnected(self.id);
        members.iter().for_each(|member| self.shares.release_all_of(member));
    }
}
