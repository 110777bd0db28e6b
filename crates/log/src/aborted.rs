//! `.txnindex`: the aborted transactions of a segment, by the offsets of their markers, in Kafka's format.
//!
//! Entries are 34 bytes, written when a marker is appended, on leaders and followers alike, and found again by binary
//! search. A segment without an aborted transaction has no such file. Opening never trusts entries after the newest
//! producer snapshot: those entries are derived from the log once more.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use milena_partition::CompletedTransaction;
use milena_records::{BatchHeader, ControlRecord, Offset, ProducerId};

use crate::checkpoint::damaged;
use crate::entries::{Entries, Entry, SUMMED};
use crate::error::Error;
use crate::fs::{File, Open, Wait, read_exact_at};
use crate::log::Log;
use crate::names::TXN_INDEX;
use crate::page_cache::{Reading, unless_cold};
use crate::segment::Place;

/// An aborted transaction, as reported to `read_committed` consumers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AbortedTransaction {
    pub producer_id: ProducerId,
    /// Offset of its first record.
    pub first_offset: Offset,
    /// Offset of its marker.
    pub last_offset: Offset,
    /// Every transaction whose marker comes after this one began here or later.
    pub last_stable_offset: Offset,
}

impl From<&CompletedTransaction> for AbortedTransaction {
    fn from(completed: &CompletedTransaction) -> Self {
        Self {
            producer_id: completed.producer_id,
            first_offset: completed.first_offset,
            last_offset: completed.last_offset,
            last_stable_offset: completed.last_stable_offset,
        }
    }
}

/// Version of an entry, its first two bytes.
const VERSION: i16 = 0;

impl Entry for AbortedTransaction {
    const SIZE: usize = 2 + 4 * 8;
    const HAS_SUMS: bool = true;

    fn encode(self, into: &mut Vec<u8>) {
        into.extend_from_slice(&VERSION.to_be_bytes());
        for number in [self.producer_id.0, self.first_offset.0, self.last_offset.0, self.last_stable_offset.0]
        {
            into.extend_from_slice(&number.to_be_bytes());
        }
    }

    fn decode(bytes: &[u8]) -> Self {
        let (version, numbers) = bytes.split_at(2);
        let number = |at: usize| {
            let bytes = numbers[at * 8..][..8].try_into().expect("an entry has four numbers");
            i64::from_be_bytes(bytes)
        };
        // An unknown version yields an invalid entry, so that the index is rebuilt.
        let known = version == VERSION.to_be_bytes();
        Self {
            producer_id: ProducerId(if known { number(0) } else { -1 }),
            first_offset: Offset(number(1)),
            last_offset: Offset(number(2)),
            last_stable_offset: Offset(number(3)),
        }
    }
}

impl AbortedTransaction {
    /// Whether it can be the last entry of a segment that holds offsets from `base` to `end`.
    pub(crate) fn looks_right(&self, base: Offset, end: Offset) -> bool {
        self.producer_id.is_some()
            && (base..end).contains(&self.last_offset)
            && (Offset::ZERO..self.last_offset).contains(&self.first_offset)
            // It is lower if an older transaction was still open.
            && self.last_stable_offset >= Offset::ZERO
            && self.last_stable_offset != self.first_offset
    }
}

/// The index of one segment. It can be searched without holding the log.
#[derive(Debug)]
pub struct AbortedIndex {
    file: Arc<dyn File>,
    path: PathBuf,
    entries: Entries<AbortedTransaction>,
    /// Markers before this offset have been looked at. The log may grow between two steps of a search, and the same
    /// index is then asked again.
    from: Offset,
    /// Base offset of the next segment, or the log end if there is none.
    next: Offset,
}

impl AbortedIndex {
    /// Aborted transactions that overlap `from..to`, by the offsets of their markers. `index_at` is
    /// [`Log::aborted_index`]; the log need not be held from one call to the next.
    ///
    /// No transaction is returned twice. Consumers treat each entry as a separate transaction, and in some clients a
    /// duplicate outlives its marker and hides the records that the producer commits next.
    pub fn search<E: From<Error>>(
        from: Offset,
        to: Offset,
        mut index_at: impl FnMut(Offset) -> Result<Option<Self>, E>,
    ) -> Result<Vec<AbortedTransaction>, E> {
        let (mut found, mut at) = (Vec::new(), Some(from));
        while let Some(next) = at {
            at = match index_at(next)? {
                Some(index) => index.collect(to, &mut found)?,
                None => None,
            };
        }
        Ok(found)
    }

    pub fn position(&self) -> Offset {
        self.from
    }

    /// Adds to `found` the transactions that begin before `to` and whose markers are at or after the search position.
    /// Returns where to continue, if later markers may end more such transactions.
    pub fn collect(&self, to: Offset, found: &mut Vec<AbortedTransaction>) -> Result<Option<Offset>, Error> {
        self.collect_from(&*self.file, to, found)
    }

    /// As [`Self::collect`], or `None` and nothing added if it would wait for the disk.
    pub fn collect_cached(
        &self,
        to: Offset,
        found: &mut Vec<AbortedTransaction>,
    ) -> Result<Option<Option<Offset>>, Error> {
        let before = found.len();
        let next = unless_cold(self.collect_from(&Reading::new(&*self.file, Wait::Never), to, found))?;
        if next.is_none() {
            found.truncate(before);
        }
        Ok(next)
    }

    fn collect_from(
        &self,
        file: &dyn File,
        to: Offset,
        found: &mut Vec<AbortedTransaction>,
    ) -> Result<Option<Offset>, Error> {
        let mut visit = |entry: &AbortedTransaction| {
            if entry.last_offset >= self.from && entry.first_offset < to {
                found.push(*entry);
            }
            entry.last_stable_offset >= to
        };
        let blocks = self.entries.len().div_ceil(SUMMED);
        let (mut low, mut high) = (0, blocks);
        while high - low > 1 {
            let middle = low + (high - low) / 2;
            if self.block(file, middle)?[0].last_offset < self.from { low = middle } else { high = middle }
        }
        for number in low..blocks {
            if self.block(file, number)?.iter().any(&mut visit) {
                return Ok(None);
            }
        }
        Ok(Some(self.next))
    }

    fn block(&self, file: &dyn File, number: usize) -> Result<Vec<AbortedTransaction>, Error> {
        let entries = self.entries.verified(file, number).map_err(Error::io("look up in", &self.path))?;
        entries.ok_or_else(|| damaged(&self.path, "its entries are not those that were written"))
    }
}

impl Log {
    /// Adds aborted transactions whose markers have been appended to the index of their segments, and writes it. An
    /// entry that cannot be written stays searchable in memory and is retried, because its marker is already in the
    /// log.
    pub fn note_aborted(&mut self, aborted: AbortedTransaction) -> Result<(), Error> {
        let at = self.segment_of(aborted.last_offset);
        let (storage, dir) = (Arc::clone(&self.storage), self.dir.clone());
        let place = Place { storage: &storage, dir: &dir };
        let segment = &mut self.segments[at];
        let is_first = segment.aborted.len() == 0;
        segment.aborted.push(aborted);
        let written = segment.write_aborted(place);
        if is_first {
            self.flush.lock().expect("no panic while the lock is held").pending.names_changed();
        }
        written
    }

    /// Writes entries that could not be written when their markers were appended: nothing may count as durable without
    /// them.
    pub(crate) fn write_aborted(&mut self) -> Result<(), Error> {
        let (storage, dir) = (Arc::clone(&self.storage), self.dir.clone());
        let place = Place { storage: &storage, dir: &dir };
        self.segments.iter_mut().try_for_each(|segment| segment.write_aborted(place))
    }

    /// One step of an [`AbortedIndex::search`] for transactions whose markers lie at `from` or later: the first index
    /// with entries, of the segment of `from` or a later one.
    pub fn aborted_index(&self, from: Offset) -> Result<Option<AbortedIndex>, Error> {
        if from >= self.log_end {
            return Ok(None);
        }
        let first = self.segment_of(from);
        let found = self.segments[first..].iter().position(|it| it.aborted.len() > 0 || it.is_lost());
        let Some(at) = found.map(|nth| first + nth) else { return Ok(None) };
        self.check_not_lost(at)?;
        let (segment, place) = (&self.segments[at], self.place());
        let path = place.path(segment.base_offset, TXN_INDEX);
        let file = segment.aborted_file(place).map_err(Error::io("open", &path))?;
        Ok(Some(AbortedIndex {
            file,
            path,
            entries: segment.aborted.clone(),
            from,
            next: self.segment_end(at),
        }))
    }

    /// Aborted transactions that overlap `from..to`, by the offsets of their markers.
    pub fn aborted_transactions(&self, from: Offset, to: Offset) -> Result<Vec<AbortedTransaction>, Error> {
        AbortedIndex::search(from, to, |next| self.aborted_index(next))
    }
}

/// All `entries` of the segment at `base`, verified.
pub(crate) fn read_all(
    place: Place<'_>,
    base: Offset,
    entries: &Entries<AbortedTransaction>,
) -> Result<Vec<AbortedTransaction>, Error> {
    let (path, end, mut all) = (place.path(base, TXN_INDEX), Offset(i64::MAX), Vec::new());
    match place.storage.fs.open(&path, Open::Existing) {
        _ if entries.written_bytes() == 0 => all.extend_from_slice(entries.pending()),
        Ok(file) => {
            _ = AbortedIndex { file, path, entries: entries.clone(), from: Offset::ZERO, next: end }
                .collect(end, &mut all)?
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            return Err(damaged(&path, "the file is missing"));
        }
        Err(error) => return Err(Error::io("open", &path)(error)),
    }
    Ok(all)
}

/// Reads the control record of the batch at `position`; `None` for a data batch or an unreadable record.
pub(crate) fn read_control(
    file: &dyn File,
    header: &BatchHeader,
    position: u64,
) -> io::Result<Option<ControlRecord>> {
    let body = header.total_size() - BatchHeader::SIZE;
    if !header.is_control() || body > LARGEST_CONTROL_BATCH {
        return Ok(None);
    }
    let bytes = read_exact_at(file, position + BatchHeader::SIZE as u64, body)?;
    Ok(ControlRecord::of(header, &bytes.into()))
}

/// Upper bound on the record bytes of a control batch that a broker wrote.
const LARGEST_CONTROL_BATCH: usize = 64 << 10;

/// The index of a segment that holds offsets from `base` to `end`, `len` bytes long, and whether that is all of it: a
/// power failure can leave garbage after the synced part.
pub(crate) fn load(
    file: &dyn File,
    len: u64,
    base: Offset,
    end: Offset,
) -> io::Result<(Entries<AbortedTransaction>, bool)> {
    let mut entries: Entries<AbortedTransaction> = Entries::open(file, len)?;
    if entries.last().is_none_or(|last| last.looks_right(base, end)) {
        return Ok((entries, true));
    }
    let mut right = 0;
    while right < entries.len() && entries.get(file, right)?.looks_right(base, end) {
        right += 1;
    }
    entries.truncate(file, right)?;
    Ok((entries, false))
}
