//! Applies `log.cleaner.io.max.bytes.per.second` to all cleaner threads together.

use milena_host::Instant;
use std::sync::Mutex;
use std::time::Duration;

/// Time at which the bytes read and written so far are paid for.
#[derive(Default)]
pub(super) struct Throttle {
    due: Mutex<Option<Instant>>,
}

/// Longest single pause. The caller then asks for the rest of the wait, as the rate may have changed.
pub(super) const LONGEST: Duration = Duration::from_secs(1);
/// A longer time without bytes is a pause, not work.
const LONGEST_WORK: Duration = Duration::from_secs(1);

impl Throttle {
    /// Counts bytes; returns how long to wait before the next ones.
    pub(super) fn spend(&self, bytes: u64, per_second: f64, now: Instant) -> Duration {
        if per_second >= 1e15 {
            return Duration::ZERO;
        }
        let cost = Duration::from_secs_f64((bytes as f64 / per_second.max(1.0)).min(3600.0));
        let mut due = self.due.lock().unwrap();
        // The time that the work took counts. That of a pause does not, so no burst follows it.
        let next = due.filter(|due| *due + LONGEST_WORK > now).unwrap_or(now) + cost;
        *due = Some(next);
        (next - now).min(LONGEST)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_take_the_time_that_the_rate_gives_them() {
        let throttle = Throttle::default();
        let start = Instant::now();
        assert_eq!(throttle.spend(500, 1000.0, start), Duration::from_millis(500));
        assert_eq!(throttle.spend(250, 1000.0, start), Duration::from_millis(750), "of two threads");
        let later = start + Duration::from_secs(10);
        assert_eq!(throttle.spend(100, 1000.0, later), Duration::from_millis(100));
        assert_eq!(throttle.spend(1 << 40, f64::MAX, later), Duration::ZERO);
    }

    #[test]
    fn time_of_the_work_and_of_late_timers_counts() {
        let (throttle, start, step) = (Throttle::default(), Instant::now(), Duration::from_millis(125));
        let mut now = start;
        for _ in 0..80 {
            now += throttle.spend(125, 1000.0, now) + step / 2;
        }
        assert_eq!(now - start, 80 * step + step / 2);
    }
}
