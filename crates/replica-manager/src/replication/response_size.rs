//! How many bytes of one partition a response to a follower may have. Pure.
//!
//! One response of a partition is outstanding at a time, so its size divided by the round trip is the most that the
//! partition can copy: 50 MB/s for 1 MiB and 20 ms. Responses to a distant follower therefore grow, as long as they are
//! confirmed quickly. For a near one they stay small, which keeps them in the processor's cache.

use std::time::Duration;

const SMALLEST: usize = 1 << 20;
const LARGEST: usize = 8 << 20;
/// A follower that has never confirmed faster than this is distant.
const DISTANT: Duration = Duration::from_millis(4);
/// Responses shrink when they take this long, well before the follower would count as stalled. They grow while they
/// take less than half of it.
const SLOW: Duration = Duration::from_millis(150);

/// The limit for one follower.
#[derive(Debug)]
pub(super) struct ResponseSize {
    bytes: usize,
    round_trip: Duration,
}

impl Default for ResponseSize {
    fn default() -> Self {
        Self { bytes: SMALLEST, round_trip: Duration::MAX }
    }
}

impl ResponseSize {
    /// Most bytes, unless the first batch alone is larger.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Records that the follower has confirmed a response of so many `bytes` after `delay`.
    pub(super) fn confirmed(&mut self, bytes: usize, delay: Duration) {
        self.round_trip = self.round_trip.min(delay);
        if self.round_trip < DISTANT || delay >= SLOW {
            self.bytes = (self.bytes / 2).max(SMALLEST);
        } else if bytes > self.bytes / 2 && delay < SLOW / 2 {
            self.bytes = (self.bytes * 2).min(LARGEST);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn responses_grow_only_where_the_round_trip_is_the_limit() {
        // Round trip, time for each MiB, and the size that results.
        for (round_trip_ms, ms_per_mib, want_mib) in
            [(0, 1, 1), (20, 1, 8), (20, 30, 2), (0, 80, 1), (200, 1, 1)]
        {
            let mut size = ResponseSize::default();
            for _ in 0..10 {
                let delay = round_trip_ms + ms_per_mib * (size.bytes() >> 20) as u64;
                size.confirmed(size.bytes(), Duration::from_millis(delay));
            }
            assert_eq!(size.bytes() >> 20, want_mib, "{round_trip_ms} {ms_per_mib}");
        }
    }

    #[test]
    fn near_follower_that_is_busy_gets_small_responses() {
        let mut size = ResponseSize::default();
        for delay_ms in [20, 20, 1, 20, 20] {
            size.confirmed(size.bytes(), Duration::from_millis(delay_ms));
        }
        assert_eq!(size.bytes(), SMALLEST);
    }
}
