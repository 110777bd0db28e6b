//! The tasks that are ready, and the task of Tokio that runs them one after the other.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, OnceLock};

use async_task::Runnable;
use milena_host::critical::Task;
use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio::task::{Id, try_id};

pub(crate) struct Queue {
    pub(crate) runtime: Handle,
    /// Whether tasks go past the queue, and past its lock, to all threads.
    is_parallel: AtomicBool,
    ready: Mutex<Ready>,
    /// Both are notified when a round begins.
    runner: Notify,
    pub(crate) watcher: Notify,
    /// The task of Tokio that empties the queue.
    runner_id: OnceLock<Option<Id>>,
    /// Notified when that task is about to block.
    pub(crate) blocked: Notify,
}

/// A round lasts from the first ready task until none is ready or running.
#[derive(Default)]
struct Ready {
    tasks: VecDeque<Runnable>,
    is_in_round: bool,
    ended_rounds: u64,
}

impl Queue {
    pub(crate) fn start(runtime: &Handle) -> &'static Self {
        let queue: &Self = Box::leak(Box::new(Self {
            runtime: runtime.clone(),
            is_parallel: AtomicBool::new(false),
            ready: Mutex::default(),
            runner: Notify::new(),
            watcher: Notify::new(),
            runner_id: OnceLock::new(),
            blocked: Notify::new(),
        }));
        runtime.spawn(milena_host::critical::task("scheduler", queue.run()));
        queue
    }

    pub(crate) fn spawn(&'static self, work: Task) -> async_task::Task<()> {
        let builder = async_task::Builder::new().propagate_panic(true);
        let (runnable, task) = builder.spawn(|()| work, |runnable| self.schedule(runnable));
        self.schedule(runnable);
        task
    }

    /// The number of the round under way.
    pub(crate) fn round(&self) -> Option<u64> {
        let ready = self.ready.lock().unwrap();
        ready.is_in_round.then_some(ready.ended_rounds)
    }

    pub(crate) fn is_parallel(&self) -> bool {
        self.is_parallel.load(Ordering::Relaxed)
    }

    /// Has the watcher use all threads at once, if the queue would wait for the calling task.
    pub(crate) fn may_block(&self) {
        if self.runner_id.get() == Some(&try_id()) {
            self.blocked.notify_one();
        }
    }

    pub(crate) fn use_one_thread(&self) {
        self.is_parallel.store(false, Ordering::Relaxed);
    }

    pub(crate) fn use_all_threads(&self) {
        self.is_parallel.store(true, Ordering::Relaxed);
        let waiting = std::mem::take(&mut self.ready.lock().unwrap().tasks);
        waiting.into_iter().for_each(|task| self.schedule(task));
        // A blocked thread may be the one that polls sockets and timers. Another takes that over only when it is woken.
        self.runtime.spawn(async {});
    }

    fn schedule(&self, task: Runnable) {
        // The second check is under the lock, so that `use_all_threads` leaves no task behind.
        let ready = (!self.is_parallel()).then(|| self.ready.lock().unwrap());
        let Some(mut ready) = ready.filter(|_| !self.is_parallel()) else {
            return drop(self.runtime.spawn(async { task.run() }));
        };
        ready.tasks.push_back(task);
        if !std::mem::replace(&mut ready.is_in_round, true) {
            drop(ready);
            self.runner.notify_one();
            self.watcher.notify_one();
        }
    }

    async fn run(&self) {
        self.runner_id.get_or_init(try_id);
        loop {
            self.runner.notified().await;
            while let Some(task) = self.next() {
                task.run();
                tokio::task::coop::consume_budget().await;
            }
        }
    }

    fn next(&self) -> Option<Runnable> {
        let mut ready = self.ready.lock().unwrap();
        if ready.tasks.is_empty() {
            ready.is_in_round = false;
            ready.ended_rounds += 1;
        }
        ready.tasks.pop_front()
    }
}
