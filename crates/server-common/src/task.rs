//! Background tasks of a node, all of one type.
//!
//! tokio's code for a task is compiled again for each type of future that is spawned. Futures that are not on the path
//! of records are therefore boxed first.

use futures_util::future::BoxFuture;
use tokio_util::sync::CancellationToken;

/// Work that is ready to be spawned.
pub type Task = BoxFuture<'static, ()>;

/// A task for work that ends by itself.
pub fn of(work: impl Future<Output = ()> + Send + 'static) -> Task {
    Box::pin(work)
}

/// A task that drops `work` when `stop` is cancelled.
pub fn until(stop: &CancellationToken, work: impl Future<Output = ()> + Send + 'static) -> Task {
    cancellable(stop.clone(), of(work))
}

fn cancellable(stop: CancellationToken, work: Task) -> Task {
    of(async move { _ = stop.run_until_cancelled(work).await })
}
