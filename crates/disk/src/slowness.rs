//! Remembers that the kernel has blocked a change of a file. It gives no warning before it does, but then does it again.

use milena_host::Instant;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Linux pauses a writer for about 10 to 200 ms at a time. A thread that has only lost its core is mostly back sooner.
const BLOCKED: Duration = Duration::from_millis(10);
/// The disk counts as slow for this many times as long as the change took, so a false alarm is soon over.
const FACTOR: u32 = 50;
/// But for no longer than this.
const LONGEST: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(crate) struct Slowness {
    origin: Instant,
    /// Milliseconds from `origin` to its end; zero once it is over.
    until_ms: AtomicU64,
}

impl Default for Slowness {
    fn default() -> Self {
        Self { origin: Instant::now(), until_ms: AtomicU64::new(0) }
    }
}

impl Slowness {
    /// Notes how long a change took that was under way `at` this time.
    pub(crate) fn note(&self, at: Instant, took: Duration) {
        if took >= BLOCKED {
            self.until_ms.fetch_max(self.millis(at + (took * FACTOR).min(LONGEST)), Ordering::Relaxed);
        }
    }

    /// Reads no clock for a healthy disk.
    pub(crate) fn lasts(&self, now: impl FnOnce() -> Instant) -> bool {
        let until_ms = self.until_ms.load(Ordering::Relaxed);
        until_ms != 0
            && (self.millis(now()) < until_ms
                || self.until_ms.compare_exchange(until_ms, 0, Ordering::Relaxed, Ordering::Relaxed).is_err())
    }

    fn millis(&self, at: Instant) -> u64 {
        (at - self.origin).as_millis() as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn disk_is_slow_for_a_time_in_proportion_to_the_blocked_change() {
        for (took_ms, later_ms, want) in
            [(9, 0, false), (10, 499, true), (10, 500, false), (3_000, 9_999, true), (3_000, 10_000, false)]
        {
            let slowness = Slowness::default();
            slowness.note(slowness.origin, Duration::from_millis(took_ms));
            let now = || slowness.origin + Duration::from_millis(later_ms);
            assert_eq!(slowness.lasts(now), want, "{took_ms} {later_ms}");
        }
    }
}
