//! One replica on this broker: a [`milena_replica::Replica`] behind a lock, and the requests that wait for it.
//!
//! This module reads the clock, runs slow work outside the lock, and wakes requests. It decides nothing about records.

mod append;
mod cleaning;
mod copy;
mod damage;
pub mod expiry;
mod flush;
mod lock;
mod moving;
mod namesake;
mod pending_acks;
mod read;
mod replication;
mod tier;
mod upkeep;

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, OnceLock};

use arc_swap::ArcSwap;
use milena_config::TopicConfig;
use milena_disk::{Health, SpaceLevel};
use milena_levels::Level;
use milena_metadata::tier::TierPointer;
use milena_metadata::{Partition, names};
use milena_partition::{Lives, ProducerEntry, Transition};
use milena_records::Offset;
use milena_replica::{Now, Replica as State, WaitingAcks};
use milena_server_common::clock;
use milena_server_common::meters::Traffic;
use milena_wire::{ErrorCode, Uuid};
use tokio::sync::{Notify, oneshot};

pub use copy::LeaderOffsets;
pub use pending_acks::{PendingAck, wait_for_acks};
pub use tier::{ReadPattern, RemoteReader};

pub(crate) use damage::SUSPECTED;
use flush::Flushes;
use moving::Moving;
pub(crate) use replication::REFUSED;

use crate::opened_log::{DiskThreads, OpenedLog};
use crate::replication::{IsrQueue, Side, Throttled};
use crate::waiters::Waiters;

/// A replica on this broker.
pub struct Replica {
    pub topic: Arc<str>,
    pub topic_id: Uuid,
    pub index: i32,
    /// Whether its topic is deleted for clients.
    pub(crate) is_hidden: bool,
    broker: i32,
    /// Requests that wait for records, for replicas or for the log start.
    pub waiters: Waiters,
    /// Bytes and records that clients wrote and read.
    pub traffic: Traffic,
    /// Health of the disk with the log.
    pub(crate) disk: ArcSwap<Health>,
    /// The settings in force, for callers that must not wait for the lock.
    config: ArcSwap<TopicConfig>,
    /// `None` on a broker without a store.
    remote: Option<Arc<dyn RemoteReader>>,
    throttled: Throttled,
    moving: Moving,
    /// `None` after the partition was deleted or closed for shutdown: no request is served any more.
    open: Mutex<Option<OpenReplica>>,
    /// The replica that has opened this log under another name. The lock is held from the closing until then.
    pub(crate) successor: tokio::sync::Mutex<Option<Arc<Replica>>>,
    /// Calls of [`Replica::slowly`] that are under way.
    slow_calls: AtomicUsize,
    flushes: Mutex<Flushes>,
    flush_ended: Notify,
    /// See [`Replica::is_new`].
    is_new: AtomicBool,
    /// Those of its data directory.
    threads: ArcSwap<DiskThreads>,
    /// Whether it has changed since the last round of retention, flushes and checkpoints.
    touched: AtomicBool,
    /// Queue for replicas whose ISR may have to change.
    isr: Arc<IsrQueue>,
    /// Whether cleaning has failed; the log is then not cleaned any more.
    uncleanable: AtomicBool,
    /// Whether it is being copied to another disk. It is not cleaned meanwhile: each cleaning would void the copy.
    pub(crate) is_changing_disk: AtomicBool,
    /// See [`Replica::is_damaged`].
    damaged: AtomicBool,
    /// See [`Replica::needs_copy`].
    needs_copy: AtomicBool,
    /// Held by a cleaning or a repair: both write files with the same names.
    pub(crate) rewriting: Mutex<()>,
    /// See [`Replica::was_handed_over`].
    handed_over: AtomicBool,
    /// Whether it was the leader before some change of its role.
    has_led: AtomicBool,
    /// See [`Replica::note_refused`].
    has_refused: AtomicBool,
    /// [`milena_log::Log::files_aside`], for reports, which must not wait for the lock.
    files_aside: Mutex<Vec<PathBuf>>,
    /// Whether files of removed segments may wait for deletion.
    has_removed: AtomicBool,
    /// Whether it is in the list of partitions whose ISR is checked next.
    pub(crate) isr_considered: AtomicBool,
    /// Whether it is in the list of partitions whose ISR is checked periodically.
    pub(crate) isr_watched: AtomicBool,
    /// `i64::MAX` if no record waits.
    uncommitted_since_ms: AtomicI64,
    /// Records that this follower lacked of the high watermark after the leader's latest response.
    follower_lag: AtomicI64,
    /// See [`Replica::last_log_end`].
    last_log_end: AtomicI64,
    /// See [`Replica::last_producer_count`].
    last_producer_count: AtomicUsize,
    /// See [`Replica::last_size_bytes`].
    last_size: AtomicI64,
    /// See [`Replica::note_client`]; `None` unless the topic is a namesake.
    clients: OnceLock<Option<Box<namesake::Clients>>>,
}

struct OpenReplica {
    state: State,
    /// Producers that wait for all in-sync replicas.
    acks: WaitingAcks<oneshot::Sender<ErrorCode>>,
    /// Length of `acks` at which those of producers that have given up are removed next.
    sweep_at: usize,
    hold: Option<Box<namesake::Hold>>,
}

impl Replica {
    /// A replica with an opened log. It neither leads nor follows until [`Replica::apply`].
    pub(crate) fn new(
        (topic, topic_id, index): (Arc<str>, Uuid, i32),
        broker: i32,
        config: Arc<TopicConfig>,
        opened: OpenedLog,
        isr: Arc<IsrQueue>,
        (pointer, remote): (Option<Arc<TierPointer>>, Option<Arc<dyn RemoteReader>>),
    ) -> Self {
        let OpenedLog { recovered, disk, threads } = opened;
        let mut state = State::tiered(broker, Arc::clone(&config), recovered, pointer);
        if remote.is_none() || names::is_internal(&topic) {
            state.expect_no_upload();
        }
        let is_hidden = names::is_hidden(&topic);
        if is_hidden {
            state.log().close_files();
        }
        Self {
            is_hidden,
            topic,
            topic_id,
            index,
            broker,
            waiters: Waiters::default(),
            traffic: Traffic::default(),
            disk: ArcSwap::new(disk),
            remote,
            throttled: Throttled::new(&config, index, broker),
            moving: Moving::default(),
            config: ArcSwap::new(config),
            is_new: AtomicBool::new(state.log().creation_handle().is_some()),
            files_aside: Mutex::new(state.log().files_aside()),
            last_log_end: AtomicI64::new(state.log_end().0),
            open: Mutex::new(Some(OpenReplica {
                state,
                acks: WaitingAcks::default(),
                sweep_at: 0,
                hold: None,
            })),
            successor: tokio::sync::Mutex::default(),
            last_producer_count: AtomicUsize::new(0),
            last_size: AtomicI64::new(0),
            clients: OnceLock::new(),
            slow_calls: AtomicUsize::new(0),
            flushes: Mutex::default(),
            flush_ended: Notify::new(),
            threads: ArcSwap::new(threads),
            touched: AtomicBool::new(true),
            uncleanable: AtomicBool::new(false),
            is_changing_disk: AtomicBool::new(false),
            damaged: AtomicBool::new(false),
            handed_over: AtomicBool::new(false),
            has_led: AtomicBool::new(false),
            has_refused: AtomicBool::new(false),
            needs_copy: AtomicBool::new(false),
            rewriting: Mutex::default(),
            has_removed: AtomicBool::new(true),
            isr,
            isr_considered: AtomicBool::new(false),
            isr_watched: AtomicBool::new(false),
            uncommitted_since_ms: i64::MAX.into(),
            follower_lag: AtomicI64::new(0),
        }
    }

    /// Applies a newer record of the partition. Parked requests fail if this replica no longer leads, and a new
    /// leader epoch wakes the others.
    pub(crate) fn apply(self: &Arc<Self>, partition: &Partition) -> Transition {
        let transition = self.change_role(|state| state.apply(partition, now()));
        // Afterwards, so that a leader steps down before its move ends.
        self.see_move(partition);
        transition
    }

    #[cfg(test)]
    pub(crate) fn lead(self: &Arc<Self>, leadership: milena_partition::Leadership) -> Transition {
        self.change_role(|state| state.lead(leadership, now()))
    }

    fn change_role(self: &Arc<Self>, act: impl FnOnce(&mut State) -> Transition) -> Transition {
        let changed = self.change(|state| {
            self.has_led.fetch_or(state.is_leader(), Ordering::Relaxed);
            (act(state), state.may_expand_isr() || state.state().owes_end(), state.is_leader())
        });
        let Some((transition, may_expand, is_leader)) = changed else { return Transition::Ignored };
        if transition != Transition::Ignored {
            self.waiters.wake();
        }
        if may_expand {
            self.isr.consider(self);
        }
        // Also detects followers that never fetch.
        if is_leader && transition.is_new_epoch() {
            self.isr.watch(self);
        }
        transition
    }

    /// Applies the state of the brokers in the metadata, which decides which of them may join the ISR.
    pub(crate) fn see_brokers(self: &Arc<Self>, lives: &Lives) {
        let may_expand = self.change(|state| {
            state.see_brokers(lives);
            state.may_expand_isr()
        });
        // A follower that has everything sends no further positions; it may only now have become eligible.
        if may_expand == Some(true) {
            self.isr.consider(self);
        }
    }

    /// Applies the level of the cluster.
    pub(crate) fn see_level(self: &Arc<Self>, level: Level) {
        let allow = |state: &mut State| {
            state.allow_flushed();
            state.state().is_flushed_outdated()
        };
        if level >= Level::DURABLE && self.with(allow) == Some(true) {
            self.isr.consider(self);
        }
    }

    /// Applies changed settings of the topic.
    pub(crate) fn configure(&self, config: Arc<TopicConfig>) {
        self.change(|state| state.configure(Arc::clone(&config)));
        self.throttled.configure(&config, self.index, self.broker);
        self.config.store(config);
        self.touched.store(true, Ordering::Relaxed);
    }

    /// The settings in force.
    pub fn config(&self) -> Arc<TopicConfig> {
        self.config.load_full()
    }

    /// Whether the log has failed permanently. If the lock is taken, the answer is false until the next call: its
    /// holder may hang with the disk.
    pub(crate) fn has_failed(&self) -> bool {
        self.open.try_lock().is_ok_and(|open| open.as_ref().is_some_and(|it| it.state.log().has_failed()))
    }

    /// Free space on the disk with the log.
    pub fn disk_space(&self) -> SpaceLevel {
        self.disk.load().level()
    }

    /// Whether that disk takes no more records.
    pub fn is_disk_full(&self) -> bool {
        self.disk_space() == SpaceLevel::Full
    }

    /// The existing files with records that were set aside.
    pub fn files_aside(&self) -> Vec<PathBuf> {
        let files = self.files_aside.lock().unwrap().clone();
        files.into_iter().filter(|it| milena_log::fs::try_exists(it).unwrap_or(true)).collect()
    }

    fn publish_files_aside(&self, state: &State) {
        *self.files_aside.lock().unwrap() = state.log().files_aside();
    }

    /// Records that batches were refused because the disk is full.
    pub fn note_refused(&self) {
        self.has_refused.store(true, Ordering::Relaxed);
    }

    /// Whether that has happened since the last call, and the disk is still full.
    pub(crate) fn take_refused(&self) -> bool {
        self.has_refused.swap(false, Ordering::Relaxed) && self.is_disk_full()
    }

    pub fn is_leader(&self) -> bool {
        self.leading_epoch().is_some()
    }

    /// The leader epoch, if this replica is the leader.
    pub fn leading_epoch(&self) -> Option<i32> {
        self.with(|state| state.is_leader().then(|| state.leader_epoch().0))?
    }

    /// Whether it is in sync, and has not been the leader in this process.
    pub fn is_steady_follower(&self, image: &milena_metadata::Image) -> bool {
        let partition = image.topic_by_id(self.topic_id).and_then(|it| it.partition(self.index));
        !self.has_led.load(Ordering::Relaxed)
            && partition.is_some_and(|it| it.isr.iter().any(|id| id.0 == self.broker))
    }

    /// Whether replication on `side` counts for a replication quota.
    pub(crate) fn is_throttled(&self, side: Side) -> bool {
        self.throttled.on(side)
    }

    /// Whether a throttled copy for `replica` may be delayed: not while it is in sync.
    pub(crate) fn may_hold_back(&self, replica: i32) -> bool {
        !self.with(|state| state.state().leadership().isr.contains(&replica)).unwrap_or(true)
    }

    /// State of the idempotent producers, for DescribeProducers.
    pub fn producers(&self) -> Vec<ProducerEntry> {
        self.with(|state| state.producers()).unwrap_or_default()
    }

    /// Log start offset; -1 after the replica was closed.
    pub fn log_start(&self) -> Offset {
        self.with(|state| state.log_start()).unwrap_or(Offset::NONE)
    }

    /// Whether `offset` is in an older segment than `end`.
    pub fn has_rolled_between(&self, offset: Offset, end: Offset) -> bool {
        self.with(|state| state.has_rolled_between(offset, end)).unwrap_or(false)
    }

    /// Log end offset; -1 after the replica was closed.
    pub fn log_end(&self) -> Offset {
        self.with(|state| state.log_end()).unwrap_or(Offset::NONE)
    }

    /// The log end offset when the lock was last released. For reports, which must not wait for a disk.
    pub fn last_log_end(&self) -> Offset {
        Offset(self.last_log_end.load(Ordering::Relaxed))
    }

    /// How many producers it remembered when the lock was last released.
    pub fn last_producer_count(&self) -> usize {
        self.last_producer_count.load(Ordering::Relaxed)
    }

    /// Bytes on disk, or those of the last call while the log is in use. For reports, which must not wait for a disk.
    pub fn last_size_bytes(&self) -> u64 {
        if let Ok(Some(open)) = self.open.try_lock().as_deref() {
            self.last_size.store(open.state.log().size_bytes() as i64, Ordering::Relaxed);
        }
        self.last_size.load(Ordering::Relaxed) as u64
    }

    /// Bytes on disk, without those of deleted records whose segment is still there.
    pub fn bytes_from_start(&self) -> u64 {
        self.with(|state| state.log().bytes_from_start()).unwrap_or(0)
    }

    /// Whether this replica leads, and the batch is no repeat of one that it has.
    pub fn would_write(&self, batch: &[u8]) -> bool {
        let header = milena_records::BatchHeader::parse(batch);
        self.with(|state| state.is_leader() && !header.is_ok_and(|it| state.has_batch(&it))).unwrap_or(false)
    }

    /// Bytes on disk.
    pub fn size_bytes(&self) -> u64 {
        self.with(|state| state.log().size_bytes()).unwrap_or(0)
    }

    /// All batches, committed or not.
    #[cfg(test)]
    pub(crate) fn everything(&self) -> bytes::Bytes {
        let read = |state: &mut State| {
            let (mut at, end) = (state.local_start(), state.log_end());
            let mut whole = Vec::new();
            while at < end {
                let slice = state.log().read(at, 1 << 20, end, true).unwrap();
                whole.extend_from_slice(&slice.bytes);
                at = slice.next_offset;
            }
            whole.into()
        };
        self.with(read).unwrap_or_default()
    }

    /// Calls `act` under the lock; `None` if the replica is closed. It must not move the high watermark.
    fn with<T>(&self, act: impl FnOnce(&mut State) -> T) -> Option<T> {
        self.with_open(|open| act(&mut open.state))
    }

    /// Like [`Replica::with`], for a call that may move offsets. Answers and wakes the requests that wait for them.
    fn change<T>(&self, act: impl FnOnce(&mut State) -> T) -> Option<T> {
        // DeleteRecords waits for the low watermark.
        let offsets =
            |state: &State| (state.high_watermark(), state.log_start(), state.state().low_watermark());
        let (result, has_moved) = self.with_open(|open| {
            let before = offsets(&open.state);
            let result = act(&mut open.state);
            open.settle_acks();
            (result, offsets(&open.state) != before)
        })?;
        if has_moved {
            self.uncommitted_since_ms.store(i64::MAX, Ordering::Relaxed);
            self.waiters.wake();
        }
        Some(result)
    }
}

impl OpenReplica {
    /// Answers all producers whose result is now known.
    fn settle_acks(&mut self) {
        // The receiver may be gone after a time-out.
        self.acks.settle(&self.state, |producer, code| _ = producer.send(code));
    }
}

fn now() -> Now {
    Now { unix_ms: clock::unix_ms(), monotonic_ms: clock::monotonic_ms() }
}
