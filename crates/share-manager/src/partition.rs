//! One share partition on its leader: the window behind a lock, and the requests that wait for it.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Weak};

use milena_group::ShareStart;
use milena_replica_manager::replica::Replica;
use milena_replica_manager::waiters::Waiters;
use milena_reports::DeadLetterFailure;
use milena_server_common::clock;
use milena_share::{Acquisition, InFlight, LeaderState, SharePartitionId, Waiting, Window};
use milena_wire::ErrorCode;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::dead_letters;
use super::excerpts::Excerpts;
use super::notices::Warned;
use super::settings::ShareSettings;
use super::stuck_keys::KeyCount;

/// The replica, leader epoch and start of a share partition. If one changes, it is loaded anew.
pub(crate) struct Tenure {
    pub(crate) replica: Arc<Replica>,
    pub(crate) leader_epoch: i32,
    pub(crate) start: ShareStart,
}

/// The delivery of one partition to one share group, on the partition's leader.
pub struct SharePartition {
    /// The group and the partition.
    pub id: SharePartitionId,
    /// Fetches that wait for the window: for its loading, for room in it, or for released records.
    pub waiters: Waiters,
    pub(crate) tenure: Tenure,
    /// Held while the log is read, so that members do not read the same batches. The value is the size of a record.
    pub(crate) reading: tokio::sync::Mutex<usize>,
    pub(crate) is_writing_dead_letters: AtomicBool,
    /// Why dead letters wait, as the log last said.
    pub(crate) dead_letter_failure: Mutex<Option<Box<DeadLetterFailure>>>,
    /// A warning was logged that this is a partition of the group's own dead letter queue.
    has_warned_of_loop: AtomicBool,
    pub(crate) warned: Mutex<Warned>,
    pub(crate) key_count: Mutex<KeyCount>,
    pub(crate) excerpts: Mutex<Excerpts>,
    /// An earlier leader had taken it over, perhaps without a write.
    pub(crate) has_predecessor: AtomicBool,
    /// The index of the metadata whose rules the window follows.
    pub(crate) rules_index: AtomicU64,
    /// When a request last asked for it, in monotonic milliseconds.
    pub(crate) used_ms: AtomicU64,
    /// Since when the first unfinished record that is not delayed has been the same.
    start_since_ms: AtomicU64,
    phase: Mutex<Phase>,
    /// Requests no longer change the window. What they have changed is still written.
    is_retired: AtomicBool,
    stored: Notify,
    queue: Weak<WriteQueue>,
    is_queued: AtomicBool,
}

pub(crate) enum Phase {
    /// It waits for the answer to its take-over.
    Loading,
    Led(LeaderState),
    /// Another leader or state epoch has taken over.
    Fenced,
}

/// Waits until the changes of a window so far are stored.
pub struct Confirmation {
    partition: Arc<SharePartition>,
    version: u64,
}

/// The share partitions that have something for the Raft group `share`. Each is listed once.
#[derive(Default)]
pub(crate) struct WriteQueue {
    partitions: Mutex<Vec<Arc<SharePartition>>>,
    filled: Notify,
}

impl SharePartition {
    pub(crate) fn load(id: SharePartitionId, tenure: Tenure, queue: &Arc<WriteQueue>) -> Arc<Self> {
        let partition = Arc::new(Self {
            id,
            waiters: Waiters::default(),
            tenure,
            reading: tokio::sync::Mutex::default(),
            is_writing_dead_letters: AtomicBool::new(false),
            dead_letter_failure: Mutex::default(),
            has_warned_of_loop: AtomicBool::new(false),
            warned: Mutex::default(),
            key_count: Mutex::default(),
            excerpts: Mutex::default(),
            has_predecessor: AtomicBool::new(false),
            rules_index: AtomicU64::new(0),
            used_ms: AtomicU64::new(now_ms()),
            start_since_ms: AtomicU64::new(now_ms()),
            phase: Mutex::new(Phase::Loading),
            is_retired: AtomicBool::new(false),
            stored: Notify::new(),
            queue: Arc::downgrade(queue),
            is_queued: AtomicBool::new(false),
        });
        partition.enqueue();
        partition
    }

    /// The replica that is read.
    pub fn replica(&self) -> &Arc<Replica> {
        &self.tenure.replica
    }

    /// Looks at the window; `None` while it is loading and after it was retired.
    pub(crate) fn look<T>(&self, look: impl FnOnce(&Window) -> T) -> Option<T> {
        match &*self.phase.lock().unwrap() {
            Phase::Led(state) if !self.is_retired() => Some(look(&state.window)),
            _ => None,
        }
    }

    /// Changes the window, and has the change stored; `None` as for [`Self::look`].
    pub fn change<T>(self: &Arc<Self>, change: impl FnOnce(&mut Window) -> T) -> Option<T> {
        let mut phase = self.phase.lock().unwrap();
        let Phase::Led(LeaderState { window, .. }) = &mut *phase else { return None };
        if self.is_retired() {
            return None;
        }
        let (version, offers, first) = (window.version(), window.offers(), window.first_due());
        window.set_time(clock::unix_ms);
        let result = change(window);
        if window.first_due() != first {
            self.start_since_ms.store(now_ms(), Ordering::Relaxed);
        }
        let (has_changed, has_offers) = (window.version() != version, window.offers() != offers);
        drop(phase);
        if has_changed {
            self.enqueue();
        }
        if has_changed || has_offers {
            self.waiters.wake();
        }
        Some(result)
    }

    /// For a request that has changed the window up to this version.
    pub fn confirmation(self: &Arc<Self>, version: u64) -> Confirmation {
        Confirmation { partition: Arc::clone(self), version }
    }

    /// The number of unfinished records in the log, and those of them that are in flight.
    pub fn backlog(&self) -> Option<(i64, InFlight)> {
        let end = self.replica().latest_offset(-1).ok()?.0;
        let start = self.replica().log_start().0;
        self.look(|window| (window.lag(start..end), window.in_flight()))
    }

    /// The records that may not be delivered yet.
    pub fn waiting(&self) -> Option<Waiting> {
        self.look(Window::waiting)
    }

    /// For how long the group has waited for its first record that is due; 0 if the window is empty.
    pub fn stuck_ms(&self) -> u64 {
        let is_waiting = self.look(|window| window.first_due().is_some()).unwrap_or(false);
        if is_waiting { now_ms().saturating_sub(self.start_since_ms.load(Ordering::Relaxed)) } else { 0 }
    }

    /// Whether it has stopped delivering, for example after a change of the leader.
    pub fn is_retired(&self) -> bool {
        self.is_retired.load(Ordering::Acquire)
    }

    /// Whether the Raft group `share` has refused this broker.
    pub fn is_fenced(&self) -> bool {
        self.is_retired() && matches!(*self.phase.lock().unwrap(), Phase::Fenced)
    }

    /// Gives the window the rules of these settings, unless it has newer ones: a fetch that waits keeps its settings.
    pub(crate) fn follow(self: &Arc<Self>, settings: &ShareSettings) {
        if self.rules_index.load(Ordering::Relaxed) < settings.index {
            self.change(|window| {
                if self.rules_index.fetch_max(settings.index, Ordering::Relaxed) < settings.index {
                    window.set_rules(settings.rules);
                    window.allow_stored_locks(settings.stores_locks());
                }
            });
        }
    }

    /// A member fetches from the partition.
    pub(crate) fn note_fetch(self: &Arc<Self>, fetch: &Acquisition, settings: &ShareSettings) {
        self.follow(settings);
        if settings.rules.is_ordered {
            self.change(|window| window.note_fetcher(fetch.member(), settings.limits.lock_ms, now_ms()));
        }
        self.used_ms.store(now_ms(), Ordering::Relaxed);
        if settings.config.dead_letter_queue() == &*self.replica().topic
            && !self.has_warned_of_loop.swap(true, Ordering::Relaxed)
        {
            dead_letters::warn_of_loop(self);
        }
    }

    pub(crate) fn is_current(&self, now: &Tenure) -> bool {
        let own = &self.tenure;
        Arc::ptr_eq(&own.replica, &now.replica)
            && (own.leader_epoch, own.start) == (now.leader_epoch, now.start)
            && !self.is_retired()
    }

    pub(crate) fn retire(&self) {
        self.is_retired.store(true, Ordering::Release);
        self.waiters.wake();
    }

    /// For the writer alone.
    pub(crate) fn with_phase<T>(&self, act: impl FnOnce(&mut Phase) -> T) -> T {
        act(&mut self.phase.lock().unwrap())
    }

    /// The writer has changed the phase, or has stored a version.
    pub(crate) fn announce_stored(&self) {
        self.stored.notify_waiters();
    }

    pub(crate) fn enqueue(self: &Arc<Self>) {
        if !self.is_queued.swap(true, Ordering::AcqRel)
            && let Some(queue) = self.queue.upgrade()
        {
            queue.partitions.lock().unwrap().push(Arc::clone(self));
            queue.filled.notify_one();
        }
    }
}

impl Confirmation {
    /// An error means that the changes may or may not be stored.
    pub async fn stored(&self, deadline: Instant) -> Result<(), ErrorCode> {
        loop {
            let stored = self.partition.stored.notified();
            match &*self.partition.phase.lock().unwrap() {
                Phase::Led(state) if state.is_stored(self.version) => return Ok(()),
                Phase::Fenced => return Err(ErrorCode::NotLeaderOrFollower),
                Phase::Led(_) | Phase::Loading => {}
            }
            tokio::time::timeout_at(deadline, stored)
                .await
                .map_err(|_| ErrorCode::CoordinatorNotAvailable)?;
        }
    }
}

impl WriteQueue {
    /// Waits for partitions, and takes them all. A partition that changes afterwards is listed again.
    pub(crate) async fn take(&self) -> Vec<Arc<SharePartition>> {
        loop {
            let taken = std::mem::take(&mut *self.partitions.lock().unwrap());
            if !taken.is_empty() {
                taken.iter().for_each(|it| it.is_queued.store(false, Ordering::Release));
                return taken;
            }
            self.filled.notified().await;
        }
    }
}

/// The clock of locks.
pub fn now_ms() -> u64 {
    clock::monotonic_ms().max(0) as u64
}
