//! Flushes the replicas of one data directory. Several flush at the same time, so that the file system can serve them with
//! one write of its journal.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};

use milena_server_common::task;
use tokio::runtime::Handle;

use crate::in_parallel::in_background;
use crate::replica::Replica;

/// Most flushes under way. Each takes a thread.
const CONCURRENT_FLUSHES: usize = 32;

/// It has threads only while replicas wait.
#[derive(Default)]
pub(crate) struct Flusher(Mutex<Queue>);

#[derive(Default)]
struct Queue {
    replicas: VecDeque<Arc<Replica>>,
    threads: usize,
}

impl Flusher {
    /// Calls [`Replica::run_flush`] until it wants no further call.
    pub(crate) fn add(self: &Arc<Self>, replica: Arc<Replica>) {
        let mut queue = self.0.lock().unwrap();
        queue.replicas.push_back(replica);
        if queue.threads < CONCURRENT_FLUSHES {
            queue.threads += 1;
            drop(queue);
            let this = Arc::clone(self);
            let work = move || task::critical_thread("flusher", || this.work())();
            match Handle::try_current() {
                Ok(runtime) => drop(runtime.spawn_blocking(work)),
                Err(_) => in_background(work),
            }
        }
    }

    fn work(&self) {
        let mut again = None;
        while let Some(replica) = self.next(again) {
            again = replica.run_flush().then_some(replica);
        }
    }

    fn next(&self, again: Option<Arc<Replica>>) -> Option<Arc<Replica>> {
        let mut queue = self.0.lock().unwrap();
        queue.replicas.extend(again);
        queue.threads -= usize::from(queue.replicas.is_empty());
        queue.replicas.pop_front()
    }
}
