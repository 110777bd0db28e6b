//! Computes from periodic samples how long a disk has completed nothing. No clock, no files.
//!
//! A long operation alone proves nothing: on a busy disk a flush waits behind gigabytes. Time counts only while the
//! same operation is the oldest, no other of its kind ends, and the device completes no write of any process. It is
//! counted in samples, so that a process that was stopped does not blame its disk.

use std::time::Duration;

use crate::health::{KINDS, Kind, READ, Seen};

/// Extra time allowed for flushes on a file system without device statistics, where a busy disk looks like a hung one.
const UNOBSERVED_SYNC_LIMIT: Duration = Duration::from_secs(40);

/// A standstill is long from this part of the limit on.
const LONG_PART: u32 = 4;
/// It counts for this many times the limit after its end.
const REMEMBERED_LIMITS: u32 = 15;

/// One sample of the disk's state.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Observation {
    /// Of each [`Kind`], the number of the oldest unfinished operation.
    pub(crate) oldest: [Option<u64>; KINDS],
    /// Of each kind, the operations that have ended.
    pub(crate) finished: [u64; KINDS],
    /// Writes that the device has completed; `None` if that is not known.
    pub(crate) device_writes: Option<u64>,
}

/// Measures the stalls of one disk from successive samples.
#[derive(Debug, Default)]
pub(crate) struct StallMeter {
    last: Observation,
    /// For how long nothing has moved, by kind.
    still: [Duration; KINDS],
    /// How long the same operation has been the oldest, by kind.
    unfinished: [Duration; KINDS],
}

impl StallMeter {
    /// For how long the same operation of a kind has been the oldest.
    pub(crate) fn unfinished(&self, kind: Kind) -> Duration {
        self.unfinished[kind as usize]
    }

    /// Adds a sample, taken `elapsed` after the previous one.
    pub(crate) fn look(&mut self, seen: Observation, elapsed: Duration) -> Seen {
        let before = std::mem::replace(&mut self.last, seen);
        let mut standstill = Duration::ZERO;
        for at in 0..KINDS {
            if seen.oldest[at].is_none() || before.oldest[at] != seen.oldest[at] {
                (self.still[at], self.unfinished[at]) = (Duration::ZERO, Duration::ZERO);
                continue;
            }
            self.unfinished[at] += elapsed;
            let has_moved =
                before.finished[at] != seen.finished[at] || before.device_writes != seen.device_writes;
            // A read is small, and others that end may have come from the page cache.
            self.still[at] = if has_moved && at != READ { Duration::ZERO } else { self.still[at] + elapsed };
            let is_unobserved = at == Kind::Sync as usize && seen.device_writes.is_none();
            let limit = if is_unobserved { UNOBSERVED_SYNC_LIMIT } else { Duration::ZERO };
            standstill = standstill.max(self.still[at].saturating_sub(limit));
        }
        Seen {
            standstill,
            oldest_unfinished: self.unfinished.into_iter().take(READ).max().unwrap_or_default(),
            pause: self.still.into_iter().take(READ).max().unwrap_or_default(),
        }
    }
}

/// Adds up the long standstills of a disk that freezes again and again, each time for less than the limit.
#[derive(Debug, Default)]
pub(crate) struct Standstills {
    now: Duration,
    present: Duration,
    /// End and length of the earlier ones.
    earlier: Vec<(Duration, Duration)>,
}

impl Standstills {
    /// The time to report: zero unless the disk stands still now, and has reached the limit.
    pub(crate) fn look(&mut self, standstill: Duration, limit: Duration, elapsed: Duration) -> Duration {
        self.now += elapsed;
        let (before, long) = (std::mem::replace(&mut self.present, standstill), limit / LONG_PART);
        if before >= long && standstill < long {
            self.earlier.push((self.now, before));
        }
        self.earlier.retain(|(end, _)| standstill >= long || (self.now - *end) / REMEMBERED_LIMITS < limit);
        let sum = standstill + self.lengths().sum();
        if standstill >= long && sum >= limit { sum } else { Duration::ZERO }
    }

    pub(crate) fn lengths(&self) -> impl Iterator<Item = Duration> {
        self.earlier.iter().map(|(_, length)| *length)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOOK: Duration = Duration::from_millis(100);

    fn writing(number: u64) -> Observation {
        Observation { oldest: [Some(number), None, None], device_writes: Some(0), ..Observation::default() }
    }

    fn syncing(number: u64, device_writes: Option<u64>) -> Observation {
        Observation { oldest: [None, Some(number), None], device_writes, ..Observation::default() }
    }

    /// The result after `looks` samples, which `see` supplies.
    fn after(meter: &mut StallMeter, looks: u64, see: impl Fn(u64) -> Observation) -> Seen {
        (0..looks).map(|at| meter.look(see(at), LOOK)).last().unwrap_or_default()
    }

    #[test]
    fn operation_that_does_not_end_on_a_device_that_does_nothing_is_a_standstill() {
        for hanging in [writing(7), syncing(7, Some(3))] {
            let mut meter = StallMeter::default();
            let second = Duration::from_secs(1);
            // The first sample only finds the operation.
            assert_eq!(
                after(&mut meter, 11, |_| hanging),
                Seen { standstill: second, oldest_unfinished: second, pause: second }
            );
            assert_eq!(after(&mut meter, 1, |_| Observation::default()), Seen::default());
        }
    }

    #[test]
    fn disk_that_is_only_busy_does_not_stand_still() {
        type See = fn(u64) -> Observation;
        let busy: [(&str, See); 4] = [
            ("each look finds another operation", writing),
            ("others of its kind end", |at| Observation { finished: [at, 0, 0], ..writing(1) }),
            ("the device completes writes", |at| syncing(1, Some(at))),
            ("nothing is under way", |_| Observation::default()),
        ];
        for (what, see) in busy {
            let mut meter = StallMeter::default();
            for at in 0..1_000 {
                let seen = meter.look(see(at), LOOK);
                assert_eq!((seen.standstill, seen.pause), (Duration::ZERO, Duration::ZERO), "{what}");
            }
        }
    }

    #[test]
    fn flush_on_a_file_system_without_a_device_is_given_more_time() {
        let mut meter = StallMeter::default();
        let seen = after(&mut meter, 401, |_| syncing(1, None));
        let waited = UNOBSERVED_SYNC_LIMIT;
        assert_eq!(seen, Seen { standstill: Duration::ZERO, oldest_unfinished: waited, pause: waited });
        assert_eq!(after(&mut meter, 10, |_| syncing(1, None)).standstill, Duration::from_secs(1));
    }

    #[test]
    fn read_that_does_not_end_is_a_standstill_although_writes_do() {
        let reading = |number, at| Observation {
            oldest: [None, None, Some(number)],
            finished: [at; KINDS],
            device_writes: Some(at),
        };
        assert_eq!(after(&mut StallMeter::default(), 11, |at| reading(1, at)).standstill, 10 * LOOK);
        assert_eq!(after(&mut StallMeter::default(), 11, |at| reading(at, at)).standstill, Duration::ZERO);
    }

    #[test]
    fn only_long_standstills_that_follow_closely_add_up() {
        // In seconds: their length, the pause between them, and when each of six is reported.
        for (length, pause, want) in [
            (14, 3, [None, Some(6), Some(5), Some(5), Some(5), Some(5)]),
            (4, 1, [None; 6]),
            (19, 400, [None; 6]),
            (25, 400, [Some(20); 6]),
        ] {
            let (mut standstills, second) = (Standstills::default(), Duration::from_secs(1));
            let mut is_reported =
                |still: &u32| !standstills.look(*still * second, 20 * second, second).is_zero();
            let seen = want.map(|_| (1..=length).chain(vec![0; pause]).filter(&mut is_reported).min());
            assert_eq!(seen, want, "{length} {pause}");
        }
    }
}
