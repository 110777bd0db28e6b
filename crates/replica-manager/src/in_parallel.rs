//! File work for many partitions at once: at a start, at a stop, and for a large new topic.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread::Builder;

use milena_server_common::task::cores;

/// The threads also wait for the disk.
const THREADS_PER_CORE: usize = 4;

/// Calls `work` for each item on several threads, and returns the results in no order.
pub fn in_parallel<T: Sync, R: Send>(items: &[T], work: impl Fn(&T) -> R + Sync) -> Vec<R> {
    let next = AtomicUsize::new(0);
    let run = || {
        std::iter::from_fn(|| items.get(next.fetch_add(1, Ordering::Relaxed))).map(&work).collect::<Vec<_>>()
    };
    std::thread::scope(|scope| {
        // At the limit of threads, fewer of them do the work.
        let start = |_| Builder::new().spawn_scoped(scope, run).ok();
        let others: Vec<_> =
            (1..(THREADS_PER_CORE * cores().max(2)).min(items.len())).filter_map(start).collect();
        let own = run();
        let others = others
            .into_iter()
            .flat_map(|it| it.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)));
        others.chain(own).collect()
    })
}

/// Calls `work` on a thread of its own, or on this one at the limit of threads.
pub(crate) fn in_background(work: impl FnOnce() + Clone + Send + 'static) {
    if Builder::new().spawn(work.clone()).is_err() {
        work();
    }
}
