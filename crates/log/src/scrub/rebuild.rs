//! Writes a damaged segment again, from its sound batches and those of other replicas. It then takes the place of the
//! damaged one as a cleaned segment does.
//!
//! The new segment must have the size of the old one. That shows that nothing is missing, and that the other replica has
//! not compacted these offsets differently: a mix of two compactions could bring deleted keys back. The size of a
//! lost segment is unknown, so it takes all that one sound replica has of its offsets.

use std::collections::VecDeque;

use bytes::Bytes;
use milena_partition::OpenTransactions;
use milena_records::{BatchHeader, ControlRecord, Offset};

use super::reader::{CHUNK_BYTES, DiskReader};
use super::{Finding, SegmentCheck};
use crate::aborted::read_control;
use crate::cleaner::{CleanedGroup, CleanedSegment, CleaningError, Pace, remove_leftovers};
use crate::error::Error;
use crate::offset_sums::OffsetSum;
use crate::segment::Segment;

impl SegmentCheck {
    /// The replacement of a closed segment, for [`crate::Log::swap`]; `None` if no other replica has the damaged
    /// batches. `fetch` reads another replica's batches from an offset on. No cleaning of the log may run meanwhile.
    pub fn rebuild(
        &self,
        finding: &Finding,
        fetch: &mut dyn FnMut(Offset) -> Option<Bytes>,
        pace: &mut Pace<'_>,
    ) -> Result<Option<CleanedGroup>, CleaningError> {
        // Nothing is written while the first damaged batch cannot be had.
        if !finding.offsets.is_empty() && fetch(finding.offsets.start).is_none() {
            return Ok(None);
        }
        remove_leftovers(&self.storage, &self.dir)?;
        let mut new = CleanedSegment::create(&self.storage, &self.dir, self.offsets.start, CHUNK_BYTES)?;
        if self.is_lost {
            return self.copy(new, fetch);
        }
        let aborted = self.aborted()?;
        let mut open = aborted.is_none().then(|| self.open_transactions()).transpose()?;
        let mut reader = DiskReader::new(self, pace);
        let (mut least, mut fetched, mut was_fetched) =
            (self.offsets.start, VecDeque::<(BatchHeader, Bytes)>::new(), false);
        // A wrong sum does not say which batch has moved.
        let is_trusted = |position| position != finding.position && finding.damage != OffsetSum::mismatch();
        while new.size() < self.size {
            let mut batch = reader.batch(new.size(), least)?.ok().filter(|_| is_trusted(new.size()));
            // The other replica must confirm a gap after one of its batches.
            was_fetched = batch.as_ref().is_none_or(|(it, _)| was_fetched && it.base_offset > least);
            if was_fetched {
                while fetched.pop_front_if(|(it, _)| it.base_offset < least).is_some() {}
                if fetched.is_empty() {
                    fetched.extend(
                        milena_records::batches(&fetch(least).unwrap_or_default()).map_while(Result::ok),
                    );
                }
                let other = fetched.pop_front().filter(|(it, bytes)| self.may_take(it, bytes, least));
                was_fetched = other != batch;
                batch = other.filter(|_| batch.is_none() || !was_fetched);
            }
            let Some((header, bytes)) = batch else { return Ok(None) };
            // Only a new copy of the log corrects what was learnt from a wrong header.
            let learnt = |it: &BatchHeader| {
                (it.attributes, it.producer_id, it.producer_epoch, it.base_sequence, it.next_offset())
            };
            if self.has_used_headers
                && reader.header(new.size())?.is_ok_and(|own| learnt(&own) != learnt(&header))
            {
                return Ok(None);
            }
            new.write(&header, &[&bytes], self.index_interval)?;
            if let Some(open) = &mut open {
                learn_transaction(&mut new.segment, &header, &bytes, open);
            }
            least = header.next_offset();
        }
        let has_more = was_fetched
            && least < self.offsets.end
            && fetch(least)
                .and_then(|it| crate::scan::base_offset_in(&it))
                .is_none_or(|next| next < self.offsets.end);
        if new.size() != self.size || has_more || self.view.offset_sum.check(new.segment.offset_sum).is_err()
        {
            return Ok(None);
        }
        aborted.into_iter().flatten().for_each(|it| new.segment.aborted.push(it));
        self.replacement(new).map(Some)
    }

    fn copy(
        &self,
        mut new: CleanedSegment,
        fetch: &mut dyn FnMut(Offset) -> Option<Bytes>,
    ) -> Result<Option<CleanedGroup>, CleaningError> {
        let (mut least, mut open) = (self.offsets.start, OpenTransactions::default());
        while least < self.offsets.end {
            let asked = least;
            for (header, bytes) in
                milena_records::batches(&fetch(asked).unwrap_or_default()).map_while(Result::ok)
            {
                if header.base_offset < self.offsets.end {
                    if !self.may_take(&header, &bytes, least) {
                        return Ok(None);
                    }
                    if new.size() == 0 {
                        open = self.open_transactions()?;
                    }
                    new.write(&header, &[&bytes], self.index_interval)?;
                    learn_transaction(&mut new.segment, &header, &bytes, &mut open);
                }
                least = header.next_offset();
            }
            if least == asked {
                return Ok(None);
            }
        }
        self.replacement(new).map(Some)
    }

    fn replacement(&self, mut new: CleanedSegment) -> Result<CleanedGroup, CleaningError> {
        new.finish(self.view.modified_ms)?;
        Ok(CleanedGroup::replacing(self.view.clone(), new, self.generation))
    }

    /// Two logs that have a batch of the same epoch at an offset have the same batch there.
    fn may_take(&self, header: &BatchHeader, batch: &[u8], least: Offset) -> bool {
        self.has_right_epoch(header)
            && crate::scan::check_batch(header, batch, least..self.offsets.end, || None).is_ok()
    }

    /// The transactions that are open where this segment begins.
    fn open_transactions(&self) -> Result<OpenTransactions, Error> {
        let mut open = OpenTransactions::default();
        for &(base, size) in &self.earlier {
            let mut segment = Segment::new(self.place(), base, 0);
            let batches = segment.batches(self.place())?;
            segment.forget(&self.storage);
            batches.find_verifying(
                0..size,
                |_| true,
                |header, position| {
                    let control = read_control(&*batches.file, &header, position)
                        .map_err(Error::io("read", &batches.path))?;
                    segment.learn_transaction(&header, control, &mut open);
                    Ok(None::<()>)
                },
            )?;
        }
        Ok(open)
    }
}

fn learn_transaction(
    segment: &mut Segment,
    header: &BatchHeader,
    batch: &Bytes,
    open: &mut OpenTransactions,
) {
    let control = header.is_control().then(|| ControlRecord::of(header, &batch.slice(BatchHeader::SIZE..)));
    segment.learn_transaction(header, control.flatten(), open);
}
