//! Segments that were lost together with the summary. Each keeps a place in the log, where reads fail, so that the
//! replica can serve the rest until it is repaired.

use std::ops::Range;

use milena_records::Offset;

use crate::error::{Damage, Error};
use crate::log::Log;
use crate::names::LOG;
use crate::offset_sums::OffsetSum;
use crate::segment::{Segment, TimestampOffset};
use crate::summary::SegmentSummary;

/// Stands for an unknown size, also in the summary. No batch is so small.
const LOST_SIZE: u64 = 1;

impl SegmentSummary {
    /// That of a lost segment. Its records may be of any age.
    pub fn lost(base: Offset, now_ms: i64) -> Self {
        let newest = TimestampOffset { timestamp: now_ms, offset: base };
        Self { is_closed: true, size: LOST_SIZE, newest, aborted: (0, 0), offset_sum: OffsetSum::UNKNOWN }
    }
}

impl Segment {
    pub fn is_lost(&self) -> bool {
        self.size == LOST_SIZE
    }

    /// Notes that the file has less than `known`.
    pub fn mark_incomplete(&mut self, known: &SegmentSummary) {
        (self.size, self.newest, self.is_incomplete) = (known.size, known.newest, true);
    }
}

impl Log {
    /// Asks for each gap between two segments whether it `is_lost` rather than compacted, and writes the summary.
    pub fn mark_lost(&mut self, is_lost: impl Fn(Range<Offset>) -> bool, now_ms: i64) -> Result<(), Error> {
        for at in (1..self.segments.len()).rev() {
            let to = self.segments[at].base_offset;
            let from = match self.end_of_batches(at - 1) {
                // Reads fail there anyway.
                Err(Error::Damaged { .. }) => continue,
                end => end?,
            };
            if from >= to || to <= self.log_start || !is_lost(from..to) {
                continue;
            }
            if self.segments[at - 1].size > 0 {
                self.segments.insert(at, Segment::new(self.place(), from, now_ms));
            }
            let at = self.segment_of(from);
            self.segments[at].mark_incomplete(&SegmentSummary::lost(from, now_ms));
            // The producers of the lost batches are known only from a later snapshot.
            if self.snapshots.last() < Some(&to) {
                self.check_not_lost(at)?;
            }
        }
        self.summarize();
        Ok(())
    }

    /// Fails if a segment is lost.
    pub fn check_none_lost(&self) -> Result<(), Error> {
        (0..self.segments.len()).try_for_each(|at| self.check_not_lost(at))
    }

    pub(crate) fn check_not_lost(&self, at: usize) -> Result<(), Error> {
        if !self.segments[at].is_lost() {
            return Ok(());
        }
        let (from, to) = (self.segments[at].base_offset, self.segment_end(at));
        Err(Error::Damaged {
            path: self.place().path(from, LOG),
            position: 0,
            damage: Damage::Gap { from, to },
        })
    }

    fn end_of_batches(&self, at: usize) -> Result<Offset, Error> {
        let (segment, place) = (&self.segments[at], self.place());
        let (start, mut end) = (segment.floor_of_byte(place, segment.size)?, segment.base_offset);
        segment.batches(place)?.find_verifying(
            start..segment.size,
            |_| true,
            |header, _| {
                end = header.next_offset();
                Ok(None::<()>)
            },
        )?;
        Ok(end)
    }
}
