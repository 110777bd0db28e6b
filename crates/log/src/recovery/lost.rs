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
    /// The gaps between segments from the log start offset to the log end offset, newest first.
    pub(super) fn gaps(&self) -> Result<Vec<Range<Offset>>, Error> {
        let mut gaps = Vec::new();
        for at in (1..=self.segment_of(self.log_end)).rev() {
            let to = self.segments[at].base_offset;
            match self.end_of_batches(at - 1) {
                Ok(from) if from < to && self.log_start < to => gaps.push(from..to),
                // Reads fail there anyway.
                Ok(_) | Err(Error::Damaged { .. }) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(gaps)
    }

    /// Puts a lost segment into `gap`. No file changes.
    pub(super) fn mark_gap(&mut self, gap: Range<Offset>, now_ms: i64) {
        let before = self.segment_of(gap.start);
        if self.segments[before].size > 0 {
            self.segments.insert(before + 1, Segment::new(self.place(), gap.start, now_ms));
        }
        let at = self.segment_of(gap.start);
        self.segments[at].mark_incomplete(&SegmentSummary::lost(gap.start, now_ms));
    }

    pub(super) fn has_snapshot_from(&self, offset: Offset) -> bool {
        self.snapshots.iter().any(|it| (offset..=self.log_end).contains(it))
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
