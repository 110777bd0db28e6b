//! Computes from periodic samples how long a disk has completed nothing. No clock, no files.
//!
//! A long operation alone proves nothing: on a busy disk a flush waits behind gigabytes. Time counts only while the
//! same operation is the oldest, no other of its kind ends, and the device completes no write of any process. It is
//! counted in samples, so that a process that was stopped does not blame its disk.

use std::time::Duration;

use crate::health::{KINDS, Kind, Seen};

/// Extra time allowed for flushes on a file system without device statistics, where a busy disk looks like a hung one.
const UNOBSERVED_SYNC_LIMIT: Duration = Duration::from_secs(40);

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
    /// Adds a sample, taken `elapsed` after the previous one.
    pub(crate) fn look(&mut self, seen: Observation, elapsed: Duration) -> Seen {
        let before = std::mem::replace(&mut self.last, seen);
        let mut standstill = Duration::ZERO;
        for kind in [Kind::Change, Kind::Sync] {
            let at = kind as usize;
            if seen.oldest[at].is_none() || before.oldest[at] != seen.oldest[at] {
                (self.still[at], self.unfinished[at]) = (Duration::ZERO, Duration::ZERO);
                continue;
            }
            self.unfinished[at] += elapsed;
            let has_moved =
                before.finished[at] != seen.finished[at] || before.device_writes != seen.device_writes;
            self.still[at] = if has_moved { Duration::ZERO } else { self.still[at] + elapsed };
            let limit = match (kind, seen.device_writes) {
                (Kind::Sync, None) => UNOBSERVED_SYNC_LIMIT,
                (Kind::Sync, Some(_)) | (Kind::Change, _) => Duration::ZERO,
            };
            standstill = standstill.max(self.still[at].saturating_sub(limit));
        }
        Seen { standstill, oldest_unfinished: self.unfinished.into_iter().max().unwrap_or_default() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOOK: Duration = Duration::from_millis(100);

    fn writing(number: u64) -> Observation {
        Observation { oldest: [Some(number), None], device_writes: Some(0), ..Observation::default() }
    }

    fn syncing(number: u64, device_writes: Option<u64>) -> Observation {
        Observation { oldest: [None, Some(number)], device_writes, ..Observation::default() }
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
                Seen { standstill: second, oldest_unfinished: second }
            );
            assert_eq!(after(&mut meter, 1, |_| Observation::default()), Seen::default());
        }
    }

    #[test]
    fn disk_that_is_only_busy_does_not_stand_still() {
        type See = fn(u64) -> Observation;
        let busy: [(&str, See); 4] = [
            ("each look finds another operation", writing),
            ("others of its kind end", |at| Observation { finished: [at, 0], ..writing(1) }),
            ("the device completes writes", |at| syncing(1, Some(at))),
            ("nothing is under way", |_| Observation::default()),
        ];
        for (what, see) in busy {
            let mut meter = StallMeter::default();
            for at in 0..1_000 {
                assert_eq!(meter.look(see(at), LOOK).standstill, Duration::ZERO, "{what}");
            }
        }
    }

    #[test]
    fn flush_on_a_file_system_without_a_device_is_given_more_time() {
        let mut meter = StallMeter::default();
        let seen = after(&mut meter, 401, |_| syncing(1, None));
        assert_eq!(seen, Seen { standstill: Duration::ZERO, oldest_unfinished: UNOBSERVED_SYNC_LIMIT });
        assert_eq!(after(&mut meter, 10, |_| syncing(1, None)).standstill, Duration::from_secs(1));
    }
}
