//! File work for many partitions at once: at a start, at a stop, and for a large new topic.

use std::sync::atomic::{AtomicUsize, Ordering};

use milena_host::thread::{self, cores};

/// The threads also wait for the disk.
const THREADS_PER_CORE: usize = 4;

/// Calls `work` for each item on several threads, and returns the results in no order.
pub fn in_parallel<T: Sync, R: Send>(items: &[T], work: impl Fn(&T) -> R + Sync) -> Vec<R> {
    let next = AtomicUsize::new(0);
    let run = || {
        std::iter::from_fn(|| items.get(next.fetch_add(1, Ordering::Relaxed))).map(&work).collect::<Vec<_>>()
    };
    thread::on_several((THREADS_PER_CORE * cores().max(2)).min(items.len()), run)
        .into_iter()
        .flatten()
        .collect()
}

/// Calls `work` on a thread of its own, or on this one at the limit of threads.
pub(crate) fn in_background(work: impl FnOnce() + Clone + Send + 'static) {
    if thread::spawn("background", work.clone()).is_err() {
        work();
    }
}
