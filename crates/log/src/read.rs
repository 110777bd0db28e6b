//! Reading whole batches from an offset on. A consumer that goes on where it was needs no index.

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use milena_records::{BatchHeader, Offset};

use crate::entries::{Detached, IndexEntry};
use crate::error::{Damage, Error, ReadError};
use crate::fs::{File, Wait};
use crate::hints::{BatchStart, Hint, Hints};
use crate::log::Log;
use crate::names::{self, INDEX, LOG, SUMS};
use crate::offset_sums::{OffsetSum, PartialSums, SumAt, SummedSegment};
use crate::page_cache::{Reading, unless_cold};
use crate::scan::{Found, Scanner, base_offset_in, check_batch};
use crate::storage::Storage;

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

/// Bytes that are read before the size of the batches is known. A read from the disk takes as many even if fewer are
/// wanted, for its reader's next one.
const FIRST_BYTES: usize = 64 << 10;

/// A prepared read. It no longer needs the log and may run on any thread.
#[derive(Debug)]
pub struct ReadPlan {
    storage: Arc<Storage>,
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
#[derive(Debug)]
enum Start {
    /// Here.
    Exact(BatchStart),
    /// Near the position that this index has for the offset.
    Indexed(Detached<IndexEntry>),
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

    /// As [`Self::plan_read`], up to the log end, and also for deleted records that a segment still holds.
    pub fn plan_stored(&self, from: Offset, max_bytes: usize) -> Result<ReadPlan, ReadError> {
        self.plan_from(self.segments[0].base_offset, from, max_bytes, self.log_end, true)
    }

    /// About the bytes from `from` to the log end, if the rest is like the segment of `from`. It reads no file.
    pub fn estimate_bytes_from(&self, from: Offset) -> u64 {
        let at = self.segment_of(from);
        let segment = &self.segments[at];
        let offsets = (self.segment_end(at).0 - segment.base_offset.0).max(1) as u64;
        segment.size.saturating_mul(self.log_end.0.saturating_sub(from.0).max(0) as u64) / offsets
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
            None => Start::Indexed(segment.detached_index(place)?),
        };
        Ok(ReadPlan {
            storage: Arc::clone(&self.storage),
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

    /// Reads. Empty if the segment holds nothing from the offset on; `next_offset` then says up to where the
    /// segment was found empty.
    pub fn run(self) -> Result<Slice, Error> {
        self.run_on(&self.reading(Wait::ForDisk))
    }

    /// As [`Self::run`], or `None` if it would wait for the disk.
    pub fn run_cached(self) -> Result<Option<Slice>, Error> {
        unless_cold(self.run_on(&self.reading(Wait::Never)))
    }

    /// As [`Self::run`], for batches that were not in the page cache. They stay there for a while: see
    /// [`Storage::limit_cold_reads`].
    pub fn run_cold(self) -> Result<Slice, Error> {
        let file = self.reading(Wait::ForDisk);
        let slice = self.run_on(&file);
        self.storage.cold_reads.note(&*self.storage.fs, self.path(LOG), file.touched());
        slice
    }

    fn reading(&self, wait: Wait) -> Reading<'_> {
        // What the kernel reads ahead for many partitions is evicted before their readers return.
        self.file.stop_reading_ahead();
        Reading::new(&*self.file, wait)
    }

    fn run_on(&self, file: &Reading<'_>) -> Result<Slice, Error> {
        let (slice, near_gap) = match self.locate(file)? {
            Some(start) => self.read_batches(file, start)?,
            None => {
                let is_gap = self.end > 0 && self.from < self.upper.min(self.segment_end);
                (Slice::empty(self.from.max(self.upper)), is_gap.then(|| self.end - 1..self.end))
            }
        };
        let Some(near_gap) = near_gap else { return Ok(slice) };
        let segment = SummedSegment {
            fs: &*self.storage.fs,
            path: self.path(SUMS),
            offsets: self.segment..self.segment_end,
            whole: SumAt { position: self.end, sum: self.offset_sum },
        };
        match self.partial_sums.find_moved(&segment, file, &near_gap).map_err(|error| self.failed(error))? {
            Some(position) => Err(self.damaged(position, OffsetSum::mismatch())),
            None => Ok(slice),
        }
    }

    /// Reads only the header of the first batch; `None` if the segment holds nothing from the offset on.
    pub fn header(self) -> Result<Option<BatchHeader>, Error> {
        let (file, mut bytes) = (self.reading(Wait::ForDisk), Vec::new());
        let Some(BatchStart { position, .. }) = self.locate(&file)? else { return Ok(None) };
        file.fill(&mut bytes, position, BatchHeader::SIZE).map_err(|error| self.failed(error))?;
        let header = BatchHeader::parse(&bytes);
        header.map(Some).map_err(|error| self.damaged(position, Damage::Header(error.to_string())))
    }

    /// Where the first batch begins; `None` if there is none.
    fn locate(&self, file: &Reading<'_>) -> Result<Option<BatchStart>, Error> {
        let entry = match &self.start {
            Start::Exact(start) => return Ok((start.position < self.end).then_some(*start)),
            Start::Indexed(index) => index.floor(self.segment, self.from, file.wait),
        };
        let entry = entry.map_err(|error| Error::io("look up in", &self.path(INDEX))(error))?;
        let mut scanner = Scanner::new(file, 0, self.end, self.segment);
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
        Ok(first.map(|_| start))
    }

    /// The whole batches that may be seen, and the positions whose offsets must be confirmed because they lie beside a
    /// gap. Remembers where they end.
    fn read_batches(
        &self,
        file: &Reading<'_>,
        start: BatchStart,
    ) -> Result<(Slice, Option<Range<u64>>), Error> {
        let available = (self.end - start.position) as usize;
        let fill = |bytes: &mut Vec<u8>, len: usize| {
            file.fill(bytes, start.position, len.min(available)).map_err(|error| self.failed(error))
        };
        // Each batch is read with the header after it, which confirms its offset.
        let most = self.max_bytes.saturating_add(BatchHeader::SIZE);
        let mut bytes = Vec::with_capacity(most.min(available));
        fill(&mut bytes, if file.wait == Wait::Never { most.min(FIRST_BYTES) } else { FIRST_BYTES })?;
        let mut slice = Slice::empty(self.from);
        let (mut len, mut next, mut has_gap) = (0, start, false);
        // Batches from the upper bound on are not verified in vain.
        while len == 0 || next.least < self.upper {
            let is_forced = len == 0 && self.at_least_one;
            let size = BatchHeader::parse(&bytes[len..]).map_or(0, |it| it.total_size());
            let (end, fits) = (len + size, is_forced || len + size <= self.max_bytes);
            if fits && bytes.len() < end + BatchHeader::SIZE {
                // The last of large batches are read one by one: most of one that does not fit would be read in vain.
                let ahead = if size < most / 16 { most } else { most.saturating_sub(size) };
                fill(&mut bytes, ahead.max(end + BatchHeader::SIZE))?;
            }
            let header = match self.sound_batch(&bytes[len..], next, is_forced) {
                Ok(Some(header)) if fits && header.last_offset() < self.upper => header,
                Err(damage) if len == 0 => return Err(self.damaged(start.position, damage)),
                // What lies before the damage is still good.
                _ => break,
            };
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
        has_gap |= base_offset_in(&bytes[len..]).unwrap_or(self.segment_end) > next.least;
        let mut hints = self.hints.lock().expect("no panic while the lock is held");
        if hints.generation == self.generation {
            let hint = |offset, start| Hint { offset, segment: self.segment, start };
            hints.put([hint(self.from, start), hint(slice.next_offset, next)]);
        }
        drop(hints);
        bytes.truncate(len);
        if len < bytes.capacity() / 2 {
            // Memory is accounted for by the length.
            bytes.shrink_to_fit();
        }
        slice.bytes = Bytes::from(bytes);
        // The batch before may have moved below the offset that was asked for.
        Ok((slice, has_gap.then(|| start.position.saturating_sub(1)..next.position)))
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
        check_batch(&header, batch, start.least..self.segment_end, || base_offset_in(rest))
            .map(|()| Some(header))
    }

    fn path(&self, suffix: &str) -> PathBuf {
        names::file(&self.dir, self.segment, suffix)
    }

    fn failed(&self, source: std::io::Error) -> Error {
        Error::Io { action: "read", path: self.path(LOG), offset: Some(self.from), source }
    }

    fn damaged(&self, position: u64, damage: Damage) -> Error {
        Error::Damaged { path: self.path(LOG), position, damage }
    }
}
