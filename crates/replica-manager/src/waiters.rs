//! Requests and streams that wait for a partition, and their wake-up.
//!
//! A fetch and the stream to a follower keep a [`Subscription`] for each partition, so that they look only at those
//! that have changed. Other requests park as a [`Waiter`].
//! There is no polling: a partition wakes them when it is appended to, when its high watermark or the log start of a
//! replica moves, when its leader changes, and when it is removed.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use tokio::sync::Notify;

/// One parked request: ShareFetch, or DeleteRecords that waits for the replicas. It may be registered with many
/// partitions.
#[derive(Default)]
pub struct Waiter {
    notify: Notify,
}

impl Waiter {
    /// Completes when a partition has changed since the registration or the last wake-up.
    pub async fn woken(&self) {
        self.notify.notified().await;
    }
}

/// Slots of a reader's partitions that have changed. Each is listed once, so the list is never longer than the reader
/// has partitions.
#[derive(Default)]
pub struct ReadyList {
    slots: Mutex<Vec<usize>>,
    notify: Notify,
}

impl ReadyList {
    /// Completes when a partition was added since the last call of [`ReadyList::take_into`].
    pub async fn filled(&self) {
        self.notify.notified().await;
    }

    /// Appends the ready slots to `slots`.
    pub fn take_into(&self, slots: &mut Vec<usize>) {
        slots.append(&mut self.slots.lock().unwrap());
    }
}

/// Registration of a reader with one partition.
pub struct Subscription {
    slot: usize,
    queued: AtomicBool,
    is_follower: bool,
    ready: Arc<ReadyList>,
}

impl Subscription {
    /// Adds `slot` to `ready` whenever the partition changes for consumers.
    pub fn of_consumer(slot: usize, ready: &Arc<ReadyList>) -> Arc<Self> {
        Arc::new(Self { slot, queued: AtomicBool::new(false), is_follower: false, ready: Arc::clone(ready) })
    }

    /// As [`Self::of_consumer`], and also for records that are not committed yet.
    pub(crate) fn of_follower(slot: usize, ready: &Arc<ReadyList>) -> Arc<Self> {
        Arc::new(Self { slot, queued: AtomicBool::new(false), is_follower: true, ready: Arc::clone(ready) })
    }

    /// Reports a change of the partition.
    pub(crate) fn wake(&self) {
        if !self.queued.swap(true, Ordering::AcqRel) {
            self.ready.slots.lock().unwrap().push(self.slot);
            self.ready.notify.notify_one();
        }
    }

    /// Called before the reader checks the partition; later changes are reported again.
    pub fn rearm(&self) {
        self.queued.store(false, Ordering::Release);
    }
}

/// All waiters of one partition.
#[derive(Default)]
pub struct Waiters {
    parked: Mutex<Vec<Arc<Waiter>>>,
    readers: Mutex<Vec<Arc<Subscription>>>,
}

impl Waiters {
    /// Registers a request. The caller must check the partition once more afterwards: the change may have come just
    /// before.
    pub fn register(&self, waiter: &Arc<Waiter>) {
        self.parked.lock().unwrap().push(Arc::clone(waiter));
    }

    /// Removes a request that was answered or has timed out.
    pub fn deregister(&self, waiter: &Arc<Waiter>) {
        self.parked.lock().unwrap().retain(|parked| !Arc::ptr_eq(parked, waiter));
    }

    /// Registers a reader. The caller must check the partition once more afterwards.
    pub fn subscribe(&self, reader: &Arc<Subscription>) {
        self.readers.lock().unwrap().push(Arc::clone(reader));
    }

    /// Removes a reader.
    pub fn unsubscribe(&self, reader: &Arc<Subscription>) {
        self.readers.lock().unwrap().retain(|known| !Arc::ptr_eq(known, reader));
    }

    /// Reports a change that consumers may see. Requests stay registered: a fetch may need several appends to reach its
    /// minimum.
    pub fn wake(&self) {
        for waiter in self.parked.lock().unwrap().iter() {
            waiter.notify.notify_one();
        }
        self.readers.lock().unwrap().iter().for_each(|reader| reader.wake());
    }

    /// Reports an append that only followers may read yet.
    pub(crate) fn wake_followers(&self) {
        self.readers.lock().unwrap().iter().filter(|it| it.is_follower).for_each(|reader| reader.wake());
    }
}
