//! Decides when a request is worked on. The requests of one user for one topic wait for each other, and hardly for
//! any other.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::rc::{Rc, Weak};
use std::time::Duration;

use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout, timeout_at};

use crate::problem::{Answer, Problem};
use crate::request::BODY_BYTES;

/// Most requests that are worked on: of one queue, and of all queues in their first [`QUICK`].
pub(crate) const AT_ONCE: usize = 64;
const QUICK: Duration = Duration::from_millis(50);
/// Most bytes of the bodies in one queue.
const QUEUE_BYTES: usize = 8 * BODY_BYTES;
/// As [`QUEUE_BYTES`], for all requests.
pub(crate) const ALL_BYTES: usize = 12 * BODY_BYTES;
/// A queue that has finished no request for this long is stalled.
const STALL: Duration = Duration::from_secs(2);
/// The requests and bytes of all stalled queues from which on they take no more.
const STALLED_REQUESTS: usize = 256;
const STALLED_BYTES: usize = 2 * BODY_BYTES;

pub(crate) struct Admission {
    queues: RefCell<HashMap<String, Weak<Queue>>>,
    quick: Semaphore,
}

/// Each of its requests has a reference.
struct Queue {
    working: Semaphore,
    bytes: Semaphore,
    stalls_at: Cell<Instant>,
}

impl Queue {
    fn is_stalled(&self) -> bool {
        self.stalls_at.get() <= Instant::now()
    }

    fn held_bytes(&self) -> usize {
        QUEUE_BYTES - self.bytes.available_permits()
    }
}

impl Admission {
    pub fn new() -> Self {
        Self { queues: RefCell::default(), quick: Semaphore::new(AT_ONCE) }
    }

    /// Does the `work` of a request with a body of so many `bytes`, or refuses before it has begun.
    pub async fn run(&self, name: String, bytes: usize, work: impl Future<Output = Answer>) -> Answer {
        let queue = self.queue(name);
        let refused = || {
            Problem::new(
                503,
                "too many earlier requests still wait for the brokers; nothing is written, so try again later",
            )
        };
        let _bytes = queue.bytes.try_acquire_many(bytes as u32).map_err(|_| refused())?;
        if self.crowds_others(&queue, bytes) || (queue.is_stalled() && self.are_stalled_full()) {
            return Err(refused());
        }
        let mut turn = std::pin::pin!(queue.working.acquire());
        let _working = loop {
            match timeout_at(queue.stalls_at.get(), &mut turn).await {
                Ok(permit) => break permit,
                Err(_) if queue.is_stalled() => return Err(refused()),
                Err(_) => {}
            }
        };
        let (mut work, quick) = (std::pin::pin!(work), self.quick.acquire().await);
        let early = timeout(QUICK, &mut work).await;
        drop(quick);
        let answer = if let Ok(answer) = early { answer } else { work.await };
        if answer.as_ref().map_or_else(Problem::status, |it| it.status().as_u16()) != 503 {
            queue.stalls_at.set(Instant::now() + STALL);
        }
        answer
    }

    fn queue(&self, name: String) -> Rc<Queue> {
        let mut queues = self.queues.borrow_mut();
        queues.get(&name).and_then(Weak::upgrade).unwrap_or_else(|| {
            let (working, bytes) = (Semaphore::new(AT_ONCE), Semaphore::new(QUEUE_BYTES));
            let new = Rc::new(Queue { working, bytes, stalls_at: Cell::new(Instant::now() + STALL) });
            queues.retain(|_, it| it.strong_count() > 0);
            queues.insert(name, Rc::downgrade(&new));
            new
        })
    }

    /// A queue takes its bodies before it is known to be stalled. So it gets at most twice what it leaves, or one body.
    fn crowds_others(&self, queue: &Queue, bytes: usize) -> bool {
        let all: usize =
            self.queues.borrow().values().filter_map(Weak::upgrade).map(|it| it.held_bytes()).sum();
        queue.held_bytes() > bytes.max(2 * ALL_BYTES.saturating_sub(all))
    }

    fn are_stalled_full(&self) -> bool {
        let (mut requests, mut bytes) = (0, 0);
        for queue in self.queues.borrow().values().filter_map(Weak::upgrade).filter(|it| it.is_stalled()) {
            requests += AT_ONCE - queue.working.available_permits();
            bytes += queue.held_bytes();
        }
        requests >= STALLED_REQUESTS || bytes > STALLED_BYTES
    }
}
