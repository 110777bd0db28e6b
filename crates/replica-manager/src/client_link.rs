//! What the replicas know of a client's connection, and how they end it.

use std::future::poll_fn;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Poll, Waker};

/// A client's connection, as the replicas see it.
#[derive(Debug, Default)]
pub struct ClientLink {
    /// The client id of its first request.
    pub id: OnceLock<String>,
    /// The name of the client's library.
    pub software: OnceLock<String>,
    must_end: AtomicBool,
    task: OnceLock<Waker>,
}

impl ClientLink {
    /// Whether the connection must end once its requests are answered.
    pub fn must_end(&self) -> bool {
        self.must_end.load(Ordering::SeqCst)
    }

    /// Waits for that. Only the task of the connection may call this.
    pub async fn ending(&self) {
        poll_fn(|context| {
            self.task.get_or_init(|| context.waker().clone());
            if self.must_end() { Poll::Ready(()) } else { Poll::Pending }
        })
        .await
    }

    pub(crate) fn end(&self) {
        self.must_end.store(true, Ordering::SeqCst);
        if let Some(task) = self.task.get() {
            task.wake_by_ref();
        }
    }
}
