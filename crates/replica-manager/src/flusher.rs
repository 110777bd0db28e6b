//! Flushes replicas of one data directory in their own files. Several flush at the same time, so that the file system can
//! serve them with one commit.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard};

use crate::replica::Replica;
use milena_host::sync_threads;

/// Most flushes under way. Each takes a thread.
const CONCURRENT_FLUSHES: usize = 32;

/// It has threads only while replicas wait.
#[derive(Default)]
pub(crate) struct Flusher(Mutex<Queue>);

#[derive(Default)]
struct Queue {
    replicas: VecDeque<Arc<Replica>>,
    threads: usize,
    /// Whether one of them has not looked at the queue yet.
    is_starting: bool,
}

impl Flusher {
    /// Calls [`Replica::run_flush`].
    pub(crate) fn add(self: &Arc<Self>, replica: Arc<Replica>) {
        let mut queue = self.0.lock().unwrap();
        queue.replicas.push_back(replica);
        self.grow(queue);
    }

    /// Starts a thread if replicas wait. Threads start one after the other, each by the one before: waking one for every
    /// partition of a request would cost the async worker more than its appends.
    fn grow(self: &Arc<Self>, mut queue: MutexGuard<'_, Queue>) {
        if queue.replicas.is_empty() || queue.is_starting || queue.threads == CONCURRENT_FLUSHES {
            return;
        }
        queue.threads += 1;
        queue.is_starting = true;
        drop(queue);
        let this = Arc::clone(self);
        sync_threads::spawn("flusher", move || this.work());
    }

    fn work(self: &Arc<Self>) {
        let mut queue = self.0.lock().unwrap();
        queue.is_starting = false;
        while let Some(replica) = queue.replicas.pop_front() {
            self.grow(queue);
            replica.run_flush();
            queue = self.0.lock().unwrap();
        }
        queue.threads -= 1;
    }
}
