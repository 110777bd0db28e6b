//! Background tasks of a node. Each has a name, and its panic stops the node: see [`milena_host::critical`].

use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;

pub use milena_host::critical::{ExitOnPanic, Task, task as critical, thread as critical_thread};
pub use milena_host::thread::cores;

/// A [`critical`] task that drops `work` when `stop` is cancelled.
pub fn critical_until(
    name: &'static str,
    stop: &CancellationToken,
    work: impl Future<Output = ()> + Send + 'static,
) -> Task {
    cancellable(stop.clone(), critical(name, work))
}

/// Runs a part of the calling task on a thread that may block; its panic is the caller's. `None` if the runtime stops
/// first.
pub async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Option<T> {
    blocking_on(&Handle::current(), work).await
}

/// As [`blocking`], on a thread of another runtime.
pub async fn blocking_on<T: Send + 'static>(
    runtime: &Handle,
    work: impl FnOnce() -> T + Send + 'static,
) -> Option<T> {
    match milena_host::thread::spawn_blocking_on(runtime, work).await {
        Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
        done => done.ok(),
    }
}

fn cancellable(stop: CancellationToken, work: Task) -> Task {
    Box::pin(async move { _ = stop.run_until_cancelled(work).await })
}
