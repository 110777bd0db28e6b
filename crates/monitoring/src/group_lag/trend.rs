//! How fast the lag of a group has shrunk in the last minutes.

use std::collections::VecDeque;
use std::time::Duration;

use milena_host::Instant;
use milena_reports::GroupLag;

/// How far the speed is looked back for.
const WINDOW: Duration = Duration::from_secs(5 * 60);
/// Shortest time between two samples that are kept.
const INTERVAL: Duration = Duration::from_secs(GroupLag::STEP_SECONDS);

/// The lag of a group at some times, oldest first.
#[derive(Debug, Default)]
pub(super) struct Trend(VecDeque<(Instant, i64)>);

impl Trend {
    /// Adds the lag of now. Returns the records per second by which it has shrunk since it was highest: a consumer that
    /// works off a burst catches up, although it had less lag before the burst.
    pub(super) fn add(&mut self, now: Instant, lag: i64) -> f64 {
        while self.0.front().is_some_and(|(at, _)| now.duration_since(*at) > WINDOW) {
            self.0.pop_front();
        }
        if self.0.back().is_none_or(|(at, _)| now.duration_since(*at) >= INTERVAL) {
            self.0.push_back((now, lag));
        }
        match self.0.iter().max_by_key(|(_, lag)| *lag) {
            Some((at, highest)) if *highest > lag && *at < now => {
                (highest - lag) as f64 / (now - *at).as_secs_f64()
            }
            _ => 0.0,
        }
    }

    /// By how much the value has grown in a second, from the oldest sample to `value`.
    pub(super) fn growth(&self, now: Instant, value: i64) -> f64 {
        let oldest = self.0.front().filter(|(at, _)| *at < now);
        oldest.map_or(0.0, |(at, first)| (value - first) as f64 / (now - *at).as_secs_f64())
    }

    /// The latest sample at `now`, and at each interval before it.
    pub(super) fn history(&self, now: Instant) -> Vec<i64> {
        let times = std::iter::successors(Some(now), |at| at.checked_sub(INTERVAL));
        times.map_while(|time| Some(self.0.iter().rfind(|(at, _)| *at <= time)?.1)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn speed_counts_from_the_highest_lag_of_the_last_minutes() {
        let (mut trend, start) = (Trend::default(), Instant::now());
        for (seconds, lag, want) in [
            (0, 0, 0.0),
            (60, 1_600, 0.0),
            (120, 1_000, 10.0),
            (220, 0, 10.0),
            // The samples of the first minute are forgotten.
            (370, 500, 2.0),
            (430, 600, 0.0),
        ] {
            assert_eq!(trend.add(start + Duration::from_secs(seconds), lag), want, "{seconds}");
        }
        assert_eq!(
            trend.history(start + Duration::from_secs(445))[..9],
            [600, 600, 500, 500, 500, 500, 500, 500, 0]
        );
    }
}
