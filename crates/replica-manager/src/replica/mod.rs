//! One replica on this broker: its log, replication state and producers behind one lock, and the requests that wait for
//! it.
//!
//! `milena-partition` decides and `milena-log` writes; this module connects them. Slow work (validating a batch,
//! reading data) runs outside the lock.

mod acks;
mod append;
mod cleaning;
mod damage;
mod following;
mod leading;
mod markers;
mod moving;
mod pending_acks;
mod read;
mod record_time;
#[cfg(test)]
mod tests;
mod unflushed;
mod upkeep;

use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::sync::{Arc, Mutex};

use arc_swap::ArcSwap;
use milena_config::TopicConfig;
use milena_disk::{Health, SpaceLevel};
use milena_log::Log;
use milena_partition::{
    Leadership, Lives, LogBounds, ProducerEntry, Producers, ReplicaState, Role, Transition,
};
use milena_records::Offset;
use milena_server_common::clock;
use milena_server_common::meters::Traffic;
use milena_wire::Uuid;
use tracing::error;

pub(crate) use append::RETRY_WINDOW_MS;
pub use append::{Acks, Appended, ProduceRefusal};
pub(crate) use following::FollowStep;
pub(crate) use leading::{Follower, PositionResult};
pub use pending_acks::{PendingAck, wait_for_acks};
pub use read::{FetchFrom, FetchRefusal, Fetched, OffsetQuery};
pub use upkeep::DeleteRefusal;

use acks::ParkedAcks;
use moving::Moving;
use unflushed::Unflushed;

use crate::opened_log::OpenedLog;
use crate::replication::{IsrQueue, Side, Throttled};
use crate::waiters::Waiters;

/// A replica on this broker.
pub struct Replica {
    /// Name of its topic.
    pub topic: Arc<str>,
    /// Id of its topic.
    pub topic_id: Uuid,
    /// Partition index.
    pub index: i32,
    /// Id of this broker.
    broker: i32,
    /// Requests that wait for records, for replicas or for the log start.
    pub waiters: Waiters,
    /// Bytes and records that clients wrote and read.
    pub traffic: Traffic,
    /// Health of the disk with the log.
    pub(crate) disk: Arc<Health>,
    config: ArcSwap<TopicConfig>,
    throttled: Throttled,
    moving: Moving,
    /// `None` after the partition was deleted or closed for shutdown: no request is served any more.
    state: Mutex<Option<OpenReplica>>,
    /// Held by the request that flushes; requests that waited for the lock find their batch flushed.
    flushing: tokio::sync::Mutex<()>,
    /// Whether it has changed since the last round of retention, flushes and checkpoints.
    touched: AtomicBool,
    /// Queue for replicas whose ISR may have to change.
    isr: Arc<IsrQueue>,
    /// Whether cleaning has failed; the log is then not cleaned any more.
    uncleanable: AtomicBool,
    /// See [`Replica::is_damaged`].
    damaged: AtomicBool,
    /// See [`Replica::was_handed_over`].
    handed_over: AtomicBool,
    /// Whether files of removed segments may wait for deletion.
    has_removed: AtomicBool,
    /// Whether it is in the list of partitions whose ISR is checked next.
    pub(crate) isr_considered: AtomicBool,
    /// Whether it is in the list of partitions whose ISR is checked periodically.
    pub(crate) isr_watched: AtomicBool,
    /// When a batch was last refused with a retriable error, in monotonic milliseconds.
    refused_ms: AtomicI64,
    /// Records that this follower lacked of the high watermark after the leader's latest response.
    follower_lag: AtomicI64,
}

struct OpenReplica {
    log: Log,
    replica: ReplicaState,
    producers: Producers,
    /// The producer state is that of a longer log, before a truncation; it must be rebuilt before the next append.
    producers_are_old: bool,
    /// Records written since the last flush.
    unflushed: Unflushed,
    /// Whether a segment was rolled since the last flush.
    rolled: bool,
    /// Producers that wait for all in-sync replicas.
    acks: ParkedAcks,
}

impl Replica {
    /// A replica with an opened log. It neither leads nor follows until [`Replica::lead`].
    pub(crate) fn new(
        (topic, topic_id, index): (Arc<str>, Uuid, i32),
        broker: i32,
        config: Arc<TopicConfig>,
        opened: OpenedLog,
        isr: Arc<IsrQueue>,
    ) -> Self {
        let OpenedLog { mut log, producers, high_watermark, disk } = opened;
        let bounds = LogBounds { start: log.log_start(), end: log.log_end() };
        let replica = ReplicaState::new(broker, bounds, high_watermark);
        log.set_config(Arc::new(log_config(&config)));
        let state = OpenReplica {
            log,
            replica,
            producers,
            producers_are_old: false,
            unflushed: Unflushed::default(),
            rolled: false,
            acks: ParkedAcks::default(),
        };
        Self {
            topic,
            topic_id,
            index,
            broker,
            waiters: Waiters::default(),
            traffic: Traffic::default(),
            disk,
            throttled: Throttled::new(&config, index, broker),
            moving: Moving::default(),
            config: ArcSwap::new(config),
            state: Mutex::new(Some(state)),
            flushing: tokio::sync::Mutex::default(),
            touched: AtomicBool::new(true),
            uncleanable: AtomicBool::new(false),
            damaged: AtomicBool::new(false),
            handed_over: AtomicBool::new(false),
            has_removed: AtomicBool::new(true),
            isr,
            isr_considered: AtomicBool::new(false),
            isr_watched: AtomicBool::new(false),
            follower_lag: AtomicI64::new(0),
            refused_ms: AtomicI64::new(i64::MIN),
        }
    }

    /// Applies newer metadata of the partition. A new leader epoch fails the requests parked in the old one and wakes
    /// the others.
    pub(crate) fn lead(self: &Arc<Self>, leadership: Leadership) -> Transition {
        let led = self.with(|state| {
            let transition = state.lead(leadership);
            (transition, state.may_expand(), state.replica.role() == Role::Leader)
        });
        let Some((transition, may_expand, is_leader)) = led else { return Transition::Ignored };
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
        let seen = self.with(|state| {
            let marks = |state: &OpenReplica| (state.replica.high_watermark(), state.replica.low_watermark());
            let before = marks(state);
            state.replica.see_brokers(lives);
            state.settle_acks();
            (marks(state) != before, state.may_expand())
        });
        let Some((moved, may_expand)) = seen else { return };
        if moved {
            self.waiters.wake();
        }
        // A follower that has everything sends no further positions; it may only now have become eligible.
        if may_expand {
            self.isr.consider(self);
        }
    }

    /// Applies changed settings of the topic.
    pub(crate) fn configure(&self, config: Arc<TopicConfig>) {
        self.with(|state| state.log.set_config(Arc::new(log_config(&config))));
        self.throttled.configure(&config, self.index, self.broker);
        self.config.store(config);
        self.touched.store(true, Ordering::Relaxed);
    }

    /// Whether the log has failed permanently. If the lock is taken, the answer is false until the next call: its
    /// holder may hang with the disk.
    pub(crate) fn has_failed(&self) -> bool {
        let state = self.state.try_lock();
        state.is_ok_and(|state| state.as_ref().is_some_and(|state| state.log.has_failed()))
    }

    /// Free space on the disk with the log.
    pub fn disk_space(&self) -> SpaceLevel {
        self.disk.level()
    }

    /// Whether this replica is the leader.
    pub fn is_leader(&self) -> bool {
        self.leading_epoch().is_some()
    }

    /// The leader epoch, if this replica is the leader.
    pub fn leading_epoch(&self) -> Option<i32> {
        self.with(|state| {
            (state.replica.role() == Role::Leader).then(|| state.replica.leadership().leader_epoch.0)
        })?
    }

    /// Whether replication on `side` counts for a replication quota.
    pub(crate) fn is_throttled(&self, side: Side) -> bool {
        self.throttled.on(side)
    }

    /// Whether a throttled copy for `replica` may be delayed: not while it is in sync.
    pub(crate) fn may_hold_back(&self, replica: i32) -> bool {
        !self.with(|state| state.replica.leadership().isr.contains(&replica)).unwrap_or(true)
    }

    /// State of the idempotent producers, for DescribeProducers.
    pub fn producers(&self) -> Vec<ProducerEntry> {
        self.with(|state| state.producers.entries()).unwrap_or_default()
    }

    /// Whether the topic's `compression.type` is zstd, independent of the producers' compression.
    pub fn is_stored_as_zstd(&self) -> bool {
        self.config.load().compression_type() == milena_config::CompressionType::Zstd
    }

    /// Log start offset; -1 after the replica was closed.
    pub fn log_start(&self) -> Offset {
        self.with(|state| state.log.log_start()).unwrap_or(Offset::NONE)
    }

    /// Log end offset; -1 after the replica was closed.
    pub fn log_end(&self) -> Offset {
        self.with(|state| state.log.log_end()).unwrap_or(Offset::NONE)
    }

    /// Bytes on disk.
    pub fn size_bytes(&self) -> u64 {
        self.with(|state| state.log.size_bytes()).unwrap_or(0)
    }

    /// All batches, committed or not.
    #[cfg(test)]
    pub(crate) fn everything(&self) -> bytes::Bytes {
        let read = |state: &mut OpenReplica| {
            let (mut at, end) = (state.log.log_start(), state.log.log_end());
            let mut whole = Vec::new();
            while at < end {
                let slice = state.log.read(at, 1 << 20, end, true).unwrap();
                whole.extend_from_slice(&slice.bytes);
                at = slice.next_offset;
            }
            whole.into()
        };
        self.with(read).unwrap_or_default()
    }

    /// Calls `act` with the locked state; `None` if the replica is closed.
    fn with<T>(&self, act: impl FnOnce(&mut OpenReplica) -> T) -> Option<T> {
        let mut state = self.state.lock().expect("a partition's lock is not held across a panic");
        state.as_mut().map(act)
    }
}

impl OpenReplica {
    /// Applies newer metadata. The epoch of a new leader begins at its log end, even if it writes nothing (KAFKA-7415).
    /// The epoch file is written with the next append or flush: until then only this process depends on the entry, and
    /// after a crash the next leader epoch replaces it.
    fn lead(&mut self, leadership: Leadership) -> Transition {
        let transition = self.replica.lead(leadership, clock::monotonic_ms());
        if let Transition::BecameLeader { epoch, .. } = transition {
            // Otherwise the leader would take batches that were truncated for duplicates and acknowledge them.
            if let Err(error) = self.rebuild_producers() {
                error!(dir = %self.log.dir().display(), %error, "producer state cannot be rebuilt; replica taken offline");
                self.producers = self.producers.emptied();
                self.log.take_offline();
            }
            self.log.assign_epoch(epoch);
        }
        if transition.is_new_epoch() {
            self.producers.forget_verifications();
        }
        self.settle_acks();
        transition
    }

    /// Whether this replica leads and some replicas are outside the ISR.
    fn may_expand(&self) -> bool {
        let leadership = self.replica.leadership();
        self.replica.role() == Role::Leader && leadership.isr.len() < leadership.replicas.len()
    }

    /// Answers all producers whose result is now known.
    fn settle_acks(&mut self) {
        self.acks.settle(&self.replica);
        self.producers.committed_to(self.replica.high_watermark());
    }

    /// Last stable offset: a read_committed consumer reads below it.
    fn last_stable_offset(&self) -> Offset {
        let high_watermark = self.replica.high_watermark();
        match self.producers.first_unstable_offset(high_watermark) {
            // Records of an open transaction may have been deleted.
            Some(first) => first.min(high_watermark).max(self.log.log_start()),
            None => high_watermark,
        }
    }
}

/// The log settings of a topic.
pub(crate) fn log_config(topic: &TopicConfig) -> milena_log::LogConfig {
    milena_log::LogConfig {
        segment_bytes: topic.segment_bytes() as u32,
        segment_ms: topic.segment_max_age_ms(),
        segment_jitter_ms: topic.segment_jitter_ms(),
        segment_index_bytes: topic.segment_index_bytes() as u32,
        index_interval_bytes: topic.index_interval_bytes() as u32,
        retention_ms: topic.retention_ms(),
        retention_bytes: topic.retention_bytes(),
        file_delete_delay_ms: topic.file_delete_delay_ms(),
        preallocate: topic.preallocate(),
        delete: topic.deletes(),
    }
}
