//! When the regular work of the heartbeat thread is due.

use std::time::Duration;
use tokio::time::Instant;

/// The times of all regular work, counted from one moment, so that the thread wakes once for everything that is due.
#[derive(Clone, Copy)]
pub(super) struct Beats(Instant);

impl Beats {
    pub(super) fn new() -> Self {
        Self(Instant::now())
    }

    /// The next multiple of `interval`.
    pub(super) fn next(self, interval: Duration) -> Instant {
        let (elapsed, interval) = (self.0.elapsed().as_micros() as u64, (interval.as_micros() as u64).max(1));
        self.0 + Duration::from_micros((elapsed / interval + 1) * interval)
    }
}
