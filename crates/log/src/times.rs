//! Finding offsets by record time (ListOffsets): indexes narrow the search, the records decide.

use bytes::Bytes;
use milena_records::{BatchHeader, BatchRecords, Offset, RecordsError, Rules};

use crate::error::{Damage, Error};
use crate::fs::read_exact_at;
use crate::log::Log;
use crate::names::TIME_INDEX;
use crate::scan::Batches;
use crate::segment::{BatchExtent, Place, Segment, TimestampOffset};

/// Which record is looked for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RecordTime {
    /// The first one by offset at or after this time.
    Since(i64),
    /// The one with the largest time, the first if several have it.
    Largest,
}

/// The search in one segment. It reads and decompresses records, so it runs without holding the log.
pub struct TimeSearch {
    batches: Batches,
    /// File position of the first batch that may hold the record.
    start: u64,
    end: u64,
    /// Batches that end before this offset do not have it.
    from: Offset,
    log_start: Offset,
    wanted: Wanted,
    /// Base offset of the next segment, if the record may be there.
    next: Option<Offset>,
}

#[derive(Debug, Clone, Copy)]
enum Wanted {
    Since(i64),
    Exactly(TimestampOffset),
}

impl TimeSearch {
    /// Looks in one segment after the other. `search_at` is [`Log::time_search`]; the log need not be held from one call
    /// to the next.
    pub fn run<E: From<Error>>(
        mut search_at: impl FnMut(Offset) -> Result<Option<Self>, E>,
    ) -> Result<Option<TimestampOffset>, E> {
        let mut at = Some(Offset::ZERO);
        while let Some(next) = at {
            let Some(search) = search_at(next)? else { break };
            if let Some(found) = search.look()? {
                return Ok(Some(found));
            }
            at = search.next;
        }
        Ok(None)
    }

    /// Base offset of the next segment, if the record may be there.
    pub fn next_segment(&self) -> Option<Offset> {
        self.next
    }

    /// Searches this segment.
    pub fn look(&self) -> Result<Option<TimestampOffset>, Error> {
        let is_candidate = |batch: &BatchHeader| match self.wanted {
            Wanted::Since(timestamp) => batch.max_timestamp >= timestamp,
            Wanted::Exactly(record) => batch.last_offset() == record.offset,
        };
        let is_wanted = |record: TimestampOffset| match self.wanted {
            Wanted::Since(timestamp) => record.timestamp >= timestamp && record.offset >= self.log_start,
            Wanted::Exactly(known) => record.timestamp == known.timestamp,
        };
        self.batches.find_verifying(
            self.start..self.end,
            |it| it.last_offset() >= self.from,
            |header, position| {
                if header.last_offset() < self.from || !is_candidate(&header) {
                    return Ok(None);
                }
                first_in_batch(&self.batches, header, position, &is_wanted)
            },
        )
    }
}

impl Log {
    /// A record time before which there are only segments whose last write was before `written_ms`, counted from the
    /// oldest. `None` if the oldest was written later.
    pub fn time_after_writes_before(&self, written_ms: i64) -> Option<i64> {
        let count = self.segments.iter().take_while(|it| it.size == 0 || it.modified_ms < written_ms).count();
        let (old, new) = self.segments.split_at(count);
        let after =
            old.iter().filter(|it| it.size > 0).map(|it| it.largest_timestamp()).max()?.saturating_add(1);
        Some(new.first().map_or(after, |it| after.min(it.largest_timestamp())))
    }

    /// One step of a [`TimeSearch::run`]: in the first segment at `at` or later that may have the record.
    pub fn time_search(&self, wanted: RecordTime, at: Offset) -> Result<Option<TimeSearch>, Error> {
        self.check_online()?;
        let first = self.segment_of(self.log_start.max(at));
        let found = match wanted {
            // Times need not be in order: the time index only knows the largest so far, so records are read from
            // there on.
            RecordTime::Since(timestamp) => self.segments[first..]
                .iter()
                .position(|segment| segment.newest.timestamp >= timestamp)
                .map(|behind| (first + behind, Wanted::Since(timestamp))),
            // The first of equals: `max_by_key` alone would give the last.
            RecordTime::Largest => {
                let all = self.segments.iter().enumerate().rev();
                let newest = all.max_by_key(|(_, segment)| segment.newest.timestamp);
                let newest = newest.filter(|(_, segment)| segment.newest.timestamp >= 0);
                newest.map(|(at, segment)| (at, Wanted::Exactly(segment.newest)))
            }
        };
        let Some((at, wanted)) = found else { return Ok(None) };
        let segment = &self.segments[at];
        let (from, next) = match wanted {
            Wanted::Since(timestamp) => {
                let next = self.segments.get(at + 1).map(|next| next.base_offset);
                (segment.floor_of_time(self.place(), timestamp)?.max(self.log_start), next)
            }
            Wanted::Exactly(record) => (record.offset, None),
        };
        let start = segment.floor_position(self.place(), from)?;
        let batches = segment.batches(self.place())?;
        Ok(Some(TimeSearch {
            batches,
            start,
            end: segment.size,
            from,
            log_start: self.log_start,
            wanted,
            next,
        }))
    }

    /// The record in question and its time; `None` if there is none, or if it is not below `upper`, the high watermark or
    /// last stable offset.
    pub fn find_by_time(&self, wanted: RecordTime, upper: Offset) -> Result<Option<TimestampOffset>, Error> {
        let found = TimeSearch::run(|at| self.time_search(wanted, at))?;
        Ok(found.filter(|record| record.offset < upper && record.offset >= self.log_start))
    }
}

impl Segment {
    /// An offset before which no record is as new as `timestamp`, by the time index.
    fn floor_of_time(&self, place: Place<'_>, timestamp: i64) -> Result<Offset, Error> {
        let entry = self.times.last_with(|| self.time_file(place), |entry| entry.timestamp <= timestamp);
        let entry = entry.map_err(Error::io("look up in", &place.path(self.base_offset, TIME_INDEX)))?;
        match entry.map(|it| (it.timestamp, self.absolute(it.relative))) {
            Some((timestamp, offset)) if self.time_at(place, offset)? == Some(timestamp) => Ok(offset),
            _ => Ok(self.base_offset),
        }
    }

    /// Whether the batches contradict the newest time of the time index, which has no checksum. It reads the batch that
    /// the index names, and the last ones of a closed segment.
    pub fn has_wrong_newest(&self, place: Place<'_>, is_closed: bool) -> Result<bool, Error> {
        if self.times.len() == 0 {
            return Ok(false);
        }
        if self.time_at(place, self.newest.offset)? != Some(self.newest.timestamp) {
            return Ok(true);
        }
        let is_newer = |header: &BatchHeader| BatchExtent::from(header).max_timestamp > self.newest.timestamp;
        let tail = if is_closed { self.floor_of_byte(place, self.size)? } else { self.size }..self.size;
        let found =
            self.batches(place)?.find_verifying(tail, is_newer, |it, _| Ok(is_newer(&it).then_some(())))?;
        Ok(found.is_some())
    }

    /// The largest time in the batch of `offset`.
    fn time_at(&self, place: Place<'_>, offset: Offset) -> Result<Option<i64>, Error> {
        let holds = |header: &BatchHeader| header.last_offset() >= offset;
        let part = self.floor_position(place, offset)?..self.size;
        self.batches(place)?.find_verifying(part, holds, |it, _| Ok(holds(&it).then_some(it.max_timestamp)))
    }
}

fn first_in_batch(
    batches: &Batches,
    header: BatchHeader,
    position: u64,
    wanted: &impl Fn(TimestampOffset) -> bool,
) -> Result<Option<TimestampOffset>, Error> {
    let damaged = |error: RecordsError| batches.damaged(position, Damage::Records(error.to_string()));
    let len = header.total_size() - BatchHeader::SIZE;
    let body = read_exact_at(&*batches.file, position + BatchHeader::SIZE as u64, len)
        .map_err(Error::io("read", &batches.path))?;
    // The same limit as for produced batches.
    let limit = Rules::default().inflated_limit;
    let records = BatchRecords::of(header, Bytes::from(body), limit).map_err(damaged)?;
    for record in &records {
        let record = record.map_err(damaged)?;
        let record = TimestampOffset { timestamp: record.timestamp, offset: record.offset };
        if wanted(record) {
            return Ok(Some(record));
        }
    }
    Ok(None)
}
