//! Limits the memory that all connections use together: bytes of requests, and bytes of responses.
//!
//! Requests count with the bytes that have arrived, not with their announced length: a client that announces much and
//! sends nothing uses no memory. Responses count before their records are read, and while they wait for a slow client.

mod reservation;

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use tokio::sync::Notify;

pub use reservation::Reservation;
use reservation::{Queues, large_part};

/// A memory limit shared by all connections. Clones share the same limit.
#[derive(Clone)]
pub struct MemoryBudget {
    shared: Arc<Shared>,
}

struct Shared {
    limit: usize,
    used: AtomicUsize,
    /// Charges with bytes in use, in the order in which they began.
    holders: Mutex<BTreeSet<u64>>,
    next_holder: AtomicU64,
    freed: Notify,
    /// The part of `used` that large responses hold.
    large: AtomicUsize,
    queues: Queues,
}

impl MemoryBudget {
    /// A budget of `limit` bytes.
    pub fn new(limit: usize) -> Self {
        let shared = Shared {
            limit,
            used: AtomicUsize::new(0),
            holders: Mutex::default(),
            next_holder: AtomicU64::new(0),
            freed: Notify::new(),
            large: AtomicUsize::new(0),
            queues: Queues::default(),
        };
        Self { shared: Arc::new(shared) }
    }

    /// A new charge without bytes.
    pub fn charge(&self) -> Charge {
        Charge { shared: Arc::clone(&self.shared), bytes: 0, place: None }
    }

    /// Bytes in use.
    pub fn used(&self) -> usize {
        self.shared.used.load(Ordering::Relaxed)
    }
}

/// The memory used by one connection; released when dropped.
pub struct Charge {
    shared: Arc<Shared>,
    bytes: usize,
    /// Position among the holders, while bytes are in use.
    place: Option<u64>,
}

impl Charge {
    /// Sets the number of bytes in use.
    #[inline]
    pub fn set(&mut self, bytes: usize) {
        if bytes == self.bytes {
            return;
        }
        if self.place.is_none() {
            let place = self.shared.next_holder.fetch_add(1, Ordering::Relaxed);
            self.shared.holders().insert(place);
            self.place = Some(place);
        }
        self.shared.count(self.bytes, bytes);
        if bytes < self.bytes {
            if bytes == 0
                && let Some(place) = self.place.take()
            {
                self.shared.holders().remove(&place);
            }
            self.shared.freed.notify_waiters();
        }
        self.bytes = bytes;
    }

    /// Whether the connection may use more memory: the limit is not exceeded, or it is the oldest holder. The oldest
    /// one never waits, so that a request larger than the whole limit succeeds, and many half-read requests do not
    /// block each other.
    #[inline]
    pub fn may_grow(&self) -> bool {
        self.shared.used.load(Ordering::Relaxed) <= self.shared.limit
            || (self.place.is_some() && self.place == self.shared.holders().first().copied())
    }

    /// Waits until the connection may use more memory.
    pub async fn settled(&self) {
        loop {
            let freed = self.shared.freed.notified();
            if self.may_grow() {
                return;
            }
            freed.await;
        }
    }
}

impl Shared {
    /// Notes that a holder's bytes have changed.
    fn count(&self, before: usize, now: usize) {
        self.used.fetch_add(now.wrapping_sub(before), Ordering::SeqCst);
        if large_part(now) != large_part(before) {
            self.large.fetch_add(large_part(now).wrapping_sub(large_part(before)), Ordering::SeqCst);
        }
    }

    fn holders(&self) -> MutexGuard<'_, BTreeSet<u64>> {
        self.holders.lock().expect("no panic while the lock is held")
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.set(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_exceeded_budget_holds_others_until_bytes_are_freed() {
        let budget = MemoryBudget::new(100);
        let (mut first, second) = (budget.charge(), budget.charge());
        first.set(150);
        first.settled().await;
        let waiting = second.settled();
        tokio::pin!(waiting);
        assert!(futures_util::poll!(&mut waiting).is_pending());
        first.set(90);
        waiting.await;
        drop(first);
        assert_eq!(budget.used(), 0);
    }

    #[tokio::test]
    async fn of_several_that_exceed_a_budget_together_one_goes_on() {
        let budget = MemoryBudget::new(100);
        let mut holders = [budget.charge(), budget.charge(), budget.charge()];
        holders.iter_mut().for_each(|it| it.set(60));
        let may_grow = |holders: &[Charge]| holders.iter().map(Charge::may_grow).collect::<Vec<_>>();
        assert_eq!(may_grow(&holders), [true, false, false]);
        holders[0].set(0);
        assert_eq!(may_grow(&holders), [false, true, false]);
        holders[0].set(60);
        assert_eq!(
            may_grow(&holders),
            [false, true, false],
            "a connection that returns is the newest holder"
        );
    }
}
