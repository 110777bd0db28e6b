//! The lag of one partition in time: the age of the newest end offset of the source that the copy has reached. Times of
//! records would not do, because producers choose them.

use std::collections::VecDeque;

/// Most end offsets that are remembered. Beyond that every second one is dropped.
const MAX_ENDS: usize = 32;
/// For how long an answer of the source counts as current.
const CURRENT_MS: i64 = 5_000;
/// A copy may always lag this long, whatever `delete.retention.ms` says: a change of leader takes a moment.
const SHORTEST_LAG_MS: i64 = 3_000;
/// As [`SHORTEST_LAG_MS`], for a first copy, which could otherwise never end.
const SHORTEST_FIRST_COPY_MS: i64 = 60_000;

/// The end offsets that the source has reported.
#[derive(Debug, Clone, Default)]
pub struct Lag {
    /// Those that are not reached, each with the last time at which it was the end.
    ahead: VecDeque<(i64, i64)>,
    latest: Option<(i64, i64)>,
    complete_ms: Option<i64>,
}

impl Lag {
    /// Notes that the source ended at `end` at some time since `asked_ms`.
    pub fn observe(&mut self, end: i64, asked_ms: i64) {
        self.latest = Some((end, asked_ms));
        self.ahead.retain(|(earlier, _)| *earlier < end);
        if self.ahead.len() >= MAX_ENDS {
            self.ahead = self.ahead.iter().copied().step_by(2).collect();
        }
        self.ahead.push_back((end, asked_ms));
    }

    /// Notes that the copy has all records below `end`.
    pub fn reach(&mut self, end: i64) {
        while let Some((_, time_ms)) = self.ahead.front().copied().filter(|(ahead, _)| *ahead <= end) {
            self.complete_ms = self.complete_ms.max(Some(time_ms));
            self.ahead.pop_front();
        }
    }

    /// The source's end offset in its last answer.
    pub fn source_end(&self) -> Option<i64> {
        self.latest.map(|(end, _)| end)
    }

    /// Whether that answer is recent.
    pub fn is_current(&self, now_ms: i64) -> bool {
        self.latest.is_some_and(|(_, time_ms)| now_ms - time_ms <= CURRENT_MS)
    }

    /// The latest time at which the source had no more than the copy has now.
    pub fn complete_ms(&self) -> Option<i64> {
        self.complete_ms
    }

    /// The lag; 0 while the source is known to have nothing more. `since_ms` counts until an end is reached.
    pub fn milliseconds(&self, since_ms: Option<i64>, now_ms: i64) -> Option<i64> {
        match self.ahead.is_empty() && self.is_current(now_ms) {
            true => Some(0),
            false => self.complete_ms.or(since_ms).map(|time_ms| (now_ms - time_ms).max(0)),
        }
    }
}

/// Whether the source may have removed a tombstone or a transaction marker that a compacted copy still needs. The copy
/// would then keep a deleted key, or an open transaction.
pub(crate) fn may_miss_tombstones(
    (complete_ms, began_ms): (Option<i64>, Option<i64>),
    delete_retention_ms: i64,
    now_ms: i64,
) -> bool {
    match (complete_ms, began_ms) {
        (Some(complete_ms), _) => now_ms - complete_ms > delete_retention_ms.max(SHORTEST_LAG_MS),
        (None, Some(began_ms)) => now_ms - began_ms > delete_retention_ms.max(SHORTEST_FIRST_COPY_MS),
        (None, None) => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lag_is_the_age_of_the_newest_end_that_is_reached() {
        let mut lag = Lag::default();
        assert_eq!((lag.milliseconds(None, 900), lag.milliseconds(Some(400), 900)), (None, Some(500)));
        [(10, 1_000), (20, 2_000), (20, 3_000), (30, 4_000)]
            .into_iter()
            .for_each(|(end, at)| lag.observe(end, at));
        lag.reach(25);
        assert_eq!(lag.milliseconds(None, 4_500), Some(1_500));
        lag.reach(30);
        assert_eq!(lag.milliseconds(None, 4_500), Some(0));
        assert_eq!(lag.milliseconds(None, 10_000), Some(6_000), "the source is silent");
    }

    #[test]
    fn long_lag_takes_bounded_memory_and_is_never_understated() {
        let mut lag = Lag::default();
        (1..=10_000).for_each(|at| lag.observe(at, at));
        assert!(lag.ahead.len() <= MAX_ENDS);
        lag.reach(9_990);
        assert!(lag.complete_ms().is_some_and(|at| (9_000..=9_990).contains(&at)), "{lag:?}");
    }

    #[test]
    fn tombstones_may_be_missed_after_their_retention() {
        for (times, retention_ms, now_ms, want) in [
            ((Some(0), None), 10_000, 10_000, false),
            ((Some(0), None), 10_000, 10_001, true),
            ((Some(0), None), 100, 2_000, false),
            ((None, Some(0)), 100, 59_000, false),
            ((None, Some(0)), 100, 61_000, true),
            ((None, None), 100, 61_000, false),
        ] {
            assert_eq!(may_miss_tombstones(times, retention_ms, now_ms), want, "{times:?} {now_ms}");
        }
    }
}
