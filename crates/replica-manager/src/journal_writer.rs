//! Flushes the replicas of one data directory through its journal. All that wait share one write and one sync, and those
//! that arrive meanwhile share the next.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use milena_host::Instant;
use milena_host::sync_threads;
use milena_log::Storage;
use tokio::runtime::Handle;
use tokio::sync::Notify;

use crate::replica::Replica;

/// It has a thread only while replicas wait.
pub(crate) struct JournalWriter {
    storage: Arc<Storage>,
    queue: Mutex<Queue>,
    /// Signals that the journal must be created or trimmed.
    pub(crate) is_due: Notify,
    pub(crate) counts: Mutex<JournalCounts>,
}

#[derive(Default)]
struct Queue {
    replicas: Vec<Arc<Replica>>,
    has_thread: bool,
}

/// What a journal has done since the start.
#[derive(Debug, Clone, Copy, Default)]
pub struct JournalCounts {
    /// Writes, each with its sync.
    pub syncs: u64,
    /// The time that they took.
    pub time: Duration,
    /// Flushes of partitions that they have served.
    pub entries: u64,
    /// Bytes written.
    pub bytes: u64,
    /// How often a full file was freed.
    pub trims: u64,
}

impl JournalWriter {
    pub(crate) fn new(storage: Arc<Storage>) -> Self {
        Self { storage, queue: Mutex::default(), is_due: Notify::new(), counts: Mutex::default() }
    }

    /// Flushes a replica, or gives it back if there is no journal yet.
    pub(crate) fn add(self: &Arc<Self>, replica: Arc<Replica>) -> Option<Arc<Replica>> {
        let Some(runtime) = Handle::try_current().ok().filter(|_| self.storage.has_journal()) else {
            self.is_due.notify_one();
            return Some(replica);
        };
        let mut queue = self.queue.lock().unwrap();
        queue.replicas.push(replica);
        if !std::mem::replace(&mut queue.has_thread, true) {
            drop(queue);
            let this = Arc::clone(self);
            // This task runs after the caller's, which first appends the other batches of its request.
            runtime.spawn(async { sync_threads::spawn("journal", move || this.work()) });
        }
        None
    }

    fn work(&self) {
        loop {
            let mut queue = self.queue.lock().unwrap();
            let replicas = std::mem::take(&mut queue.replicas);
            queue.has_thread = !replicas.is_empty();
            drop(queue);
            if replicas.is_empty() {
                return;
            }
            self.write(replicas);
        }
    }

    fn write(&self, replicas: Vec<Arc<Replica>>) {
        let begun = replicas.into_iter().filter_map(|it| Some((it.begin_journal_flush()?, it)));
        let (mut flushes, replicas): (Vec<_>, Vec<_>) = begun.unzip();
        let began = Instant::now();
        let synced = self.storage.write_journal(&mut flushes).map(|it| (it, began.elapsed()));
        replicas.iter().zip(&flushes).for_each(|(replica, flush)| replica.end_journal_flush(flush.is_done()));
        if let Some((synced, time)) = synced {
            let mut counts = self.counts.lock().unwrap();
            counts.syncs += synced.groups;
            counts.time += time;
            counts.entries += synced.entries;
            counts.bytes += synced.bytes;
        }
        if self.storage.needs_trim() {
            self.is_due.notify_one();
        }
    }
}
