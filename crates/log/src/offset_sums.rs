//! Checksums of the offsets of batches. Kafka's format has none, and nothing else shows a damaged offset that stays
//! within a gap of compaction.

use std::io;
use std::ops::Range;
use std::sync::Mutex;

use milena_records::Offset;

use crate::error::Damage;
use crate::fs::File;
use crate::scan::{Found, Scanner};

/// Bytes between two remembered sums.
const STRIDE: u64 = 64 << 10;

/// A checksum of the offsets of a segment's batches.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct OffsetSum(pub u32);

impl OffsetSum {
    /// Known sums are odd.
    pub const UNKNOWN: Self = Self(0);
    pub const EMPTY: Self = Self(1);

    pub fn add(&mut self, last_offset: Offset) {
        if *self != Self::UNKNOWN {
            self.0 = self.0.wrapping_add((last_offset.0 as u32) << 1);
        }
    }

    pub fn subtract(&mut self, last_offset: Offset) {
        self.add(Offset(last_offset.0.wrapping_neg()));
    }

    pub fn check(self, found: Self) -> Result<(), Damage> {
        if self == Self::UNKNOWN || self == found { Ok(()) } else { Err(Self::mismatch()) }
    }

    pub fn mismatch() -> Damage {
        Damage::Header("the offset of a batch has changed".to_owned())
    }
}

/// The sum of the batches before a position.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SumAt {
    pub position: u64,
    pub sum: OffsetSum,
}

/// Confirmed sums within one segment, ascending. The first read that meets a gap walks the whole segment, and later ones
/// only the batches around their own.
#[derive(Debug, Default)]
pub(crate) struct PartialSums(Mutex<Vec<SumAt>>);

impl PartialSums {
    /// The nearest sums around `bytes`, if they are known. `whole` is that of the segment.
    pub fn around(&self, bytes: &Range<u64>, whole: SumAt) -> Option<[SumAt; 2]> {
        let sums = self.0.lock().expect("no panic while the lock is held");
        let before = sums[..sums.partition_point(|it| it.position <= bytes.start)].last();
        let after = sums.get(sums.partition_point(|it| it.position < bytes.end));
        let from = before.copied().unwrap_or(SumAt { position: 0, sum: OffsetSum::EMPTY });
        let to = after.copied().filter(|it| it.position < whole.position).unwrap_or(whole);
        [from, to, whole].iter().all(|it| it.sum != OffsetSum::UNKNOWN).then_some([from, to])
    }

    /// Whether a batch between two sums has another offset than it had. Other damage is left to the read that meets it,
    /// so that the sound batches of the segment stay readable.
    pub fn has_moved(
        &self,
        file: &dyn File,
        offsets: Range<Offset>,
        [from, to]: [SumAt; 2],
    ) -> io::Result<bool> {
        // The second walk looks for other damage that explains a wrong sum.
        for verifies in [false, true] {
            let mut scanner = Scanner::new(file, from.position, to.position, offsets.start);
            let (mut at, mut passed) = (from, Vec::new());
            while let Found::Batch { header, .. } = scanner.next(|_, _| verifies)?
                && header.last_offset() < offsets.end
            {
                at.position = scanner.position();
                at.sum.add(header.last_offset());
                if at.position >= passed.last().unwrap_or(&from).position + STRIDE {
                    passed.push(at);
                }
            }
            if at.position < to.position {
                passed = vec![SumAt { sum: OffsetSum::UNKNOWN, ..at }];
            } else if at.sum != to.sum {
                continue;
            }
            let mut sums = self.0.lock().expect("no panic while the lock is held");
            for new in passed {
                if let Err(nth) = sums.binary_search_by_key(&new.position, |it| it.position) {
                    sums.insert(nth, new);
                }
            }
            return Ok(false);
        }
        Ok(true)
    }
}
