//! What a broker knows about *namesakes*: topics that have the name of a deleted one. A restore moves their records and
//! their clients to the deleted topic.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, OnceLock};
use std::task::{Poll, Waker};
use std::time::{Duration, Instant};

pub use milena_reports::merge::{CLIENT_ID, ClientRole};
use milena_wire::Uuid;

/// For how long an interrupted restore still hides partitions.
const ALIGNED_FOR: Duration = Duration::from_secs(600);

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

/// The number of partitions that clients see of each namesake during a restore, by its public id.
#[derive(Debug, Default)]
pub struct Alignments(Mutex<BTreeMap<Uuid, (usize, Instant)>>);

impl Alignments {
    /// Sets or renews a number. Returns whether it is new.
    pub fn set(&self, topic: Uuid, partitions: usize) -> bool {
        let mut all = self.0.lock().unwrap();
        all.retain(|_, (_, since)| since.elapsed() < ALIGNED_FOR);
        all.insert(topic, (partitions, Instant::now())).is_none_or(|(before, _)| before != partitions)
    }

    /// The numbers in force.
    pub fn all(&self) -> Vec<(Uuid, usize)> {
        let all = self.0.lock().unwrap();
        all.iter().filter(|(_, it)| it.1.elapsed() < ALIGNED_FOR).map(|(id, it)| (*id, it.0)).collect()
    }
}
