//! Runs the tasks of requests on one thread while the load is light, and on all threads otherwise.
//!
//! A replicated request passes a dozen tasks. Tokio wakes another thread whenever two are ready, which costs more than
//! most of them do. So they wait in one queue, which a single task of Tokio empties. A watcher on another runtime gives
//! them to all threads when one is not enough, or is blocked.
//!
//! On any runtime but that of [`start`], tasks are ordinary tasks of Tokio.

mod queue;
#[cfg(test)]
mod tests;
mod watcher;

use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Wake, Waker};
use std::time::Duration;

use milena_host::critical::Task;
use tokio::runtime::{Handle, RuntimeFlavor};

use crate::queue::Queue;

/// The waits for a thread that takes over the tasks of another.
const HAND_OVER_MICROS: [u64; 5] = [50, 400, 3_000, 20_000, 100_000];

static QUEUE: OnceLock<&Queue> = OnceLock::new();

/// Schedules the tasks of `data` for the rest of the process. The watcher runs on `control`, which must never block.
pub fn start(data: &Handle, control: &Handle) {
    if data.metrics().num_workers() > 1 {
        QUEUE.get_or_init(|| {
            let queue = Queue::start(data);
            control.spawn(milena_host::critical::task("scheduler", watcher::watch(queue)));
            queue
        });
    }
}

/// Runs `work` in the background. Its panic ends only itself.
pub fn spawn(runtime: &Handle, work: Task) {
    match queue_of(runtime) {
        Some(queue) => queue.spawn(work).detach(),
        None => drop(runtime.spawn(work)),
    }
}

/// Runs `work` for the calling task, which gets its panic. If the caller is dropped, `work` is dropped soon after; a panic
/// in that aborts the process.
pub async fn scheduled(work: Task) {
    match queue_of(&Handle::current()) {
        Some(queue) => queue.spawn(work).await,
        None => work.await,
    }
}

/// Runs `work`, which may block, on the calling thread. Another thread takes over its other tasks meanwhile, which costs a
/// wake-up. On a thread without tasks it is a plain call.
pub fn blocking_in_place<T>(work: impl FnOnce() -> T) -> T {
    if !Handle::try_current().is_ok_and(|it| it.runtime_flavor() == RuntimeFlavor::MultiThread) {
        return work();
    }
    QUEUE.get().inspect(|it| it.may_block());
    let result = tokio::task::block_in_place(work);
    // Tokio has called a thread, but takes the tasks back if the work ends first. Each further call would then start
    // another thread, up to hundreds. Once the tasks are gone, the calls until the next `await` cost nothing.
    for pause in HAND_OVER_MICROS.into_iter().take_while(|_| has_other_tasks()) {
        tokio::task::block_in_place(|| std::thread::sleep(Duration::from_micros(pause)));
    }
    result
}

/// How many threads of `runtime` may run its tasks now.
pub fn threads(runtime: &Handle) -> usize {
    match queue_of(runtime) {
        Some(queue) if !queue.is_parallel() => 1,
        _ => runtime.metrics().num_workers(),
    }
}

fn queue_of(runtime: &Handle) -> Option<&'static Queue> {
    QUEUE.get().copied().filter(|it| it.runtime.id() == runtime.id())
}

/// Whether this thread is a worker of Tokio that has not handed its tasks over. Only such a thread delays the wake-up of
/// a task that yields.
fn has_other_tasks() -> bool {
    struct Woken(AtomicBool);
    impl Wake for Woken {
        fn wake(self: Arc<Self>) {
            self.0.store(true, Ordering::Relaxed);
        }
    }
    let woken = Arc::new(Woken(AtomicBool::new(false)));
    let _ = pin!(tokio::task::yield_now()).poll(&mut Context::from_waker(&Waker::from(Arc::clone(&woken))));
    !woken.0.load(Ordering::Relaxed)
}
