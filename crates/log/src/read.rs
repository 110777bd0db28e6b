//! Reading whole batches from an offset on: one positioned read for a consumer that goes on where it was.

use std::ops::Range;
use std::path::Path;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use milena_records::{BatchHeader, Offset};

use crate::error::{Damage, Error, ReadError};
use crate::fs::{File, read_exact_at, read_up_to};
use crate::log::Log;
use crate::names::{self, LOG};
use crate::offset_sums::{OffsetSum, PartialSums, SumAt};
use crate::scan::{Found, Scanner, base_offset_in, check_batch};

/// Batches of one segment, as they are stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Slice {
    /// First offset of the first batch: at or before the offset asked for. The offset asked for if
    /// there is no batch.
    pub base_offset: Offset,
    /// Where to continue: after the last batch. The offset asked for if there is no batch.
    pub next_offset: Offset,
    /// Whole, consecutive batches.
    pub bytes: Bytes,
}

impl Slice {
    /// Whether no batch is left up to `next`, where another segment begins: offsets up to the end of a segment may
    /// be gone after compaction, and the answer is in the next one.
    pub fn is_gap_up_to(&self, next: Offset) -> bool {
        self.bytes.is_empty() && self.next_offset >= next
    }

    fn empty(at: Offset) -> Self {
        Self { base_offset: at, next_offset: at, bytes: Bytes::new() }
    }
}

/// Positions of offsets where recent reads ended, so that the next ones need no index.
#[derive(Debug, Default)]
pub(crate) struct Hints {
    generation: u64,
    next: usize,
    /// For each reader where its latest read began and ended. Other readers at the tail begin where it began.
    known: Vec<[Hint; 2]>,
}

#[derive(Clone, Copy, Debug)]
struct Hint {
    offset: Offset,
    segment: Offset,
    start: BatchStart,
}

/// Where a batch begins.
#[derive(Clone, Copy, Debug)]
struct BatchStart {
    position: u64,
    /// The least base offset that it may have.
    least: Offset,
}

/// Readers of a partition that are remembered at once.
const HINTS: usize = 8;

impl Hints {
    /// Forgets all positions; plans made before no longer add any.
    pub fn clear(&mut self) {
        self.generation += 1;
        self.known = Vec::new();
    }

    fn find(&self, offset: Offset, segment: Offset) -> Option<BatchStart> {
        let hint = self.known.iter().flatten().find(|hint| hint.offset == offset && hint.segment == segment);
        hint.map(|hint| hint.start)
    }

    fn put(&mut self, read @ [from, to]: [Hint; 2]) {
        // A reader's new position takes the place of its old one.
        if let Some(old) =
            self.known.iter_mut().find(|[_, old]| [from.offset, to.offset].contains(&old.offset))
        {
            *old = read;
        } else if self.known.len() < HINTS {
            self.known.reserve_exact(1);
            self.known.push(read);
        } else {
            self.known[self.next] = read;
            self.next = (self.next + 1) % HINTS;
        }
    }
}

/// The smallest page of the page cache.
const PAGE_BYTES: u64 = 4096;
/// Most bytes beside its own that a read from the page cache walks to confirm offsets.
const QUICK_WALK_BYTES: u64 = 1 << 20;

/// A prepared read. It no longer needs the log and may run on any thread.
#[derive(Debug)]
pub struct ReadPlan {
    file: Arc<dyn File>,
    dir: Box<Path>,
    hints: Arc<Mutex<Hints>>,
    generation: u64,
    segment: Offset,
    segment_end: Offset,
    start: Start,
    end: u64,
    offset_sum: OffsetSum,
    partial_sums: Arc<PartialSums>,
    from: Offset,
    upper: Offset,
    max_bytes: usize,
    at_least_one: bool,
    beyond: Option<Offset>,
}

/// What is known of where to begin.
#[derive(Clone, Copy, Debug)]
enum Start {
    /// Here.
    Exact(BatchStart),
    /// At the first batch from this index entry on that is not wholly before the offset.
    Floor(Option<(Offset, u64)>),
}

impl Log {
    /// Whole batches from the one that holds `from` on, that end below `upper`, together at most `max_bytes`.
    ///
    /// `upper` is the high watermark or the last stable offset. With `at_least_one` the first batch comes even if it
    /// alone exceeds `max_bytes`. An offset between `upper` and the log end gives an empty result, not an error.
    /// Checksums are verified, so that corrupt bytes are reported here, not given to consumers that do not check them,
    /// nor to followers. One answer never spans two segments. Offsets outside of log start to log end, both included,
    /// are out of range.
    pub fn read(
        &self,
        from: Offset,
        max_bytes: usize,
        upper: Offset,
        at_least_one: bool,
    ) -> Result<Slice, ReadError> {
        let mut at = from;
        loop {
            let plan = self.plan_read(at, max_bytes, upper, at_least_one)?;
            let beyond = plan.beyond();
            let slice = plan.run()?;
            if let Some(next) = beyond.filter(|next| slice.is_gap_up_to(*next)) {
                at = next;
                continue;
            }
            if slice.bytes.is_empty() {
                return Ok(Slice::empty(from));
            }
            return Ok(slice);
        }
    }

    /// The first half of [`Log::read`], to be followed by [`ReadPlan::run`] without the partition's lock.
    pub fn plan_read(
        &self,
        from: Offset,
        max_bytes: usize,
        upper: Offset,
        at_least_one: bool,
    ) -> Result<ReadPlan, ReadError> {
        self.plan_from(self.log_start, from, max_bytes, upper, at_least_one)
    }

    /// The same up to the log end, and also for deleted records that a segment still holds.
    pub fn plan_stored(&self, from: Offset, max_bytes: usize) -> Result<ReadPlan, ReadError> {
        self.plan_from(self.segments[0].base_offset, from, max_bytes, self.log_end, true)
    }

    fn plan_from(
        &self,
        start: Offset,
        from: Offset,
        max_bytes: usize,
        upper: Offset,
        at_least_one: bool,
    ) -> Result<ReadPlan, ReadError> {
        self.check_online()?;
        let end = self.log_end;
        if from < start || from > end {
            return Err(ReadError::OutOfRange { requested: from, start, end });
        }
        let at = self.segment_of(from);
        self.check_not_lost(at)?;
        let segment = &self.segments[at];
        let place = self.place();
        let (generation, hint) = {
            let hints = self.hints.lock().expect("no panic while the lock is held");
            (hints.generation, hints.find(from, segment.base_offset))
        };
        let nothing = from >= upper || from >= self.log_end;
        let start = match hint {
            _ if nothing => Start::Exact(BatchStart { position: segment.size, least: from }),
            Some(start) => Start::Exact(start),
            None => Start::Floor(segment.floor_entry(place, from)?),
        };
        Ok(ReadPlan {
            file: segment.log_file(place)?,
            dir: self.dir.clone(),
            hints: Arc::clone(&self.hints),
            generation,
            segment: segment.base_offset,
            segment_end: self.segment_end(at),
            start,
            end: segment.size,
            offset_sum: segment.offset_sum,
            partial_sums: Arc::clone(&segment.partial_sums),
            from,
            upper,
            max_bytes,
            at_least_one,
            beyond: (at + 1 < self.segments.len() && !nothing).then(|| self.segment_end(at)),
        })
    }
}

impl ReadPlan {
    /// Where the next segment begins, if there is one that may be read: to be read from if the slice
    /// [is a gap](Slice::is_gap_up_to) up to there.
    pub fn beyond(&self) -> Option<Offset> {
        self.beyond
    }

    /// Whether [`ReadPlan::run`] will probably not wait for the disk: the first and the last byte are in the page cache.
    pub fn is_cached(&self) -> bool {
        let first = match self.start {
            Start::Exact(start) => start.position,
            Start::Floor(entry) => entry.map_or(0, |(_, position)| position),
        };
        let end = self.end.min(first.saturating_add(self.max_bytes.max(1) as u64));
        let is_one_page = first / PAGE_BYTES == end.saturating_sub(1) / PAGE_BYTES;
        first >= end || (self.file.is_cached(end - 1) && (is_one_page || self.file.is_cached(first)))
    }

    /// Reads. Empty if the segment holds nothing from the offset on; `next_offset` then says up to where the
    /// segment was found empty.
    pub fn run(self) -> Result<Slice, Error> {
        self.run_within(u64::MAX).map(|it| it.expect("no walk is that long"))
    }

    /// The same, or `None` if it would probably wait for the disk.
    pub fn run_cached(self) -> Result<Option<Slice>, Error> {
        if self.is_cached() { self.run_within(QUICK_WALK_BYTES) } else { Ok(None) }
    }

    fn run_within(&self, walk_bytes: u64) -> Result<Option<Slice>, Error> {
        let (slice, near_gap) = self.read()?;
        let whole = SumAt { position: self.end, sum: self.offset_sum };
        if let Some(sums @ [from, to]) = near_gap.and_then(|it| self.partial_sums.around(&it, whole)) {
            if to.position - from.position - slice.bytes.len() as u64 > walk_bytes {
                return Ok(None);
            }
            let has_moved = self.partial_sums.has_moved(&*self.file, self.segment..self.segment_end, sums);
            if has_moved.map_err(|error| self.failed(error))? {
                return Err(self.damaged(from.position, OffsetSum::mismatch()));
            }
        }
        Ok(Some(slice))
    }

    /// The batches, and the positions whose offsets must be confirmed because they lie beside a gap.
    fn read(&self) -> Result<(Slice, Option<Range<u64>>), Error> {
        let Some((start @ BatchStart { position, .. }, first_size)) = self.locate()? else {
            let is_gap = self.end > 0 && self.from < self.upper.min(self.segment_end);
            return Ok((Slice::empty(self.from.max(self.upper)), is_gap.then(|| self.end - 1..self.end)));
        };
        let want = match (self.at_least_one, first_size) {
            (true, Some(size)) => self.max_bytes.max(size),
            _ => self.max_bytes,
        };
        let available = self.end - position;
        let mut bytes = Vec::new();
        self.fill(&mut bytes, position, want.min(available as usize))?;
        if self.at_least_one {
            self.complete_first(&mut bytes, position, available)?;
        }
        self.trim(bytes, start)
    }

    /// Reads only the header of the first batch; `None` if the segment holds nothing from the offset on.
    pub fn header(self) -> Result<Option<BatchHeader>, Error> {
        let Some((BatchStart { position, .. }, _)) = self.locate()? else { return Ok(None) };
        let mut bytes = Vec::new();
        self.fill(&mut bytes, position, BatchHeader::SIZE)?;
        let header = BatchHeader::parse(&bytes);
        header.map(Some).map_err(|error| self.damaged(position, Damage::Header(error.to_string())))
    }

    /// Where the first batch begins, and its size if it was looked at; `None` if there is none.
    fn locate(&self) -> Result<Option<(BatchStart, Option<usize>)>, Error> {
        let entry = match self.start {
            Start::Exact(start) => return Ok((start.position < self.end).then_some((start, None))),
            Start::Floor(entry) => entry,
        };
        let mut scanner = Scanner::new(&*self.file, 0, self.end, self.segment);
        scanner.seek_entry(entry).map_err(|error| self.failed(error))?;
        let next = |scanner: &mut Scanner<'_>, verifies: bool| match scanner
            .next(|_, _| verifies)
            .map_err(|error| self.failed(error))?
        {
            Found::Batch { header, .. } => Ok(Some(header)),
            Found::End => Ok(None),
            Found::Bad(damage) => Err(self.damaged(scanner.position(), damage)),
        };
        let mut skipped = None;
        let (start, first) = loop {
            let start = BatchStart { position: scanner.position(), least: scanner.expected() };
            match next(&mut scanner, false)? {
                Some(header) if header.last_offset() < self.from => skipped = Some(start),
                // The index has confirmed its offset.
                Some(header) if entry == Some((header.last_offset(), start.position)) => {
                    break (BatchStart { least: header.base_offset, ..start }, Some(header));
                }
                first => break (start, first),
            }
        };
        // A damaged length or count in the batch before would look like a gap of compaction.
        if let Some(skipped) = skipped.filter(|_| first.is_none_or(|it| it.base_offset > self.from)) {
            scanner.seek(skipped.position, skipped.least);
            next(&mut scanner, true)?;
        }
        Ok(first.map(|header| (start, Some(header.total_size()))))
    }

    /// Makes sure that the first batch is whole.
    fn complete_first(&self, bytes: &mut Vec<u8>, position: u64, available: u64) -> Result<(), Error> {
        let header = BatchHeader::SIZE.min(available as usize);
        if bytes.len() < header {
            self.fill(bytes, position, header - bytes.len())?;
        }
        let Ok(first) = BatchHeader::parse(bytes) else { return Ok(()) };
        let missing = first.total_size().min(available as usize).saturating_sub(bytes.len());
        if missing > 0 { self.fill(bytes, position, missing) } else { Ok(()) }
    }

    fn fill(&self, bytes: &mut Vec<u8>, position: u64, len: usize) -> Result<(), Error> {
        let at = position + bytes.len() as u64;
        read_up_to(&*self.file, bytes, at, len).map_err(|error| self.failed(error))
    }

    /// Cuts the bytes after the last whole batch that may be seen, and remembers where that is.
    fn trim(&self, mut bytes: Vec<u8>, start: BatchStart) -> Result<(Slice, Option<Range<u64>>), Error> {
        let mut slice = Slice::empty(self.from);
        let (mut len, mut next, mut has_gap) = (0, start, false);
        loop {
            // Batches from the upper bound on are not verified in vain.
            if len > 0 && next.least >= self.upper {
                break;
            }
            let header = match self.sound_batch(&bytes[len..], next, len == 0 && self.at_least_one) {
                Ok(Some(header)) if header.last_offset() < self.upper => header,
                Err(damage) if len == 0 => return Err(self.damaged(start.position, damage)),
                // What lies before the damage is still good.
                _ => break,
            };
            let end = len + header.total_size();
            if end > self.max_bytes && !(len == 0 && self.at_least_one) {
                break;
            }
            has_gap |= header.base_offset > next.least;
            next = BatchStart { position: start.position + end as u64, least: header.next_offset() };
            if len == 0 {
                slice.base_offset = header.base_offset;
            }
            slice.next_offset = header.next_offset();
            len = end;
        }
        if len == 0 {
            return Ok((Slice::empty(self.from), None));
        }
        has_gap |= self.base_offset_at(next.position, &bytes[len..]).unwrap_or(self.segment_end) > next.least;
        let mut hints = self.hints.lock().expect("no panic while the lock is held");
        if hints.generation == self.generation {
            let hint = |offset, start| Hint { offset, segment: self.segment, start };
            hints.put([hint(self.from, start), hint(slice.next_offset, next)]);
        }
        drop(hints);
        bytes.truncate(len);
        slice.bytes = Bytes::from(bytes);
        // The batch before may have moved below the offset that was asked for.
        Ok((slice, has_gap.then(|| start.position.saturating_sub(1)..next.position)))
    }

    /// The base offset of the batch at `position`, of which `bytes` have been read.
    fn base_offset_at(&self, position: u64, bytes: &[u8]) -> Option<Offset> {
        let read = || base_offset_in(&read_exact_at(&*self.file, position, BatchHeader::SIZE).ok()?);
        (position < self.end).then(|| base_offset_in(bytes).or_else(read))?
    }

    /// The verified batch with which `bytes` begin; `None` if they hold only a part of it, unless it `must_be_whole`.
    fn sound_batch(
        &self,
        bytes: &[u8],
        start: BatchStart,
        must_be_whole: bool,
    ) -> Result<Option<BatchHeader>, Damage> {
        if bytes.len() < BatchHeader::SIZE && !must_be_whole {
            return Ok(None);
        }
        let header = BatchHeader::parse(bytes).map_err(|error| Damage::Header(error.to_string()))?;
        let end = start.position + header.total_size() as u64;
        let Some((batch, rest)) = bytes.split_at_checked(header.total_size()) else {
            let len = if must_be_whole { start.position + bytes.len() as u64 } else { self.end };
            return if end > len { Err(Damage::Short { len, missing: end - len }) } else { Ok(None) };
        };
        let following = || self.base_offset_at(end, rest);
        check_batch(&header, batch, start.least..self.segment_end, following).map(|()| Some(header))
    }

    fn failed(&self, source: std::io::Error) -> Error {
        let path = names::file(&self.dir, self.segment, LOG);
        Error::Io { action: "read", path, offset: Some(self.from), source }
    }

    fn damaged(&self, position: u64, damage: Damage) -> Error {
        Error::Damaged { path: names::file(&self.dir, self.segment, LOG), position, damage }
    }
}
