//! Verifies a segment with its indexes, without the partition's lock. [`rebuild`] replaces a damaged one.

mod reader;
mod rebuild;
mod unopened;

use std::ops::Range;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::{fmt, io};

use milena_partition::EpochCache;
use milena_records::{BatchHeader, Offset};

use crate::aborted;
use crate::cleaner::{CleaningError, Pace, View};
use crate::entries::{Entries, Entry, IndexEntry, TimeEntry};
use crate::error::{Damage, Error};
use crate::fs::Open;
use crate::log::Log;
use crate::names::{INDEX, LOG, TIME_INDEX, TXN_INDEX};
use crate::offset_sums::OffsetSum;
use crate::segment::Place;
use crate::storage::Storage;
use reader::DiskReader;
pub use unopened::OtherReplicas;

/// More batches than these with an unexpected epoch are no damage: old logs of Apache Kafka have epochs that go back.
const MOST_WRONG_EPOCHS: usize = 3;

/// A segment as it was at one moment. What is found in it counts only while [`Log::has_segment`].
#[derive(Debug)]
pub struct SegmentCheck {
    storage: Arc<Storage>,
    dir: PathBuf,
    offsets: Range<Offset>,
    size: u64,
    /// The bytes before this position hold only deleted records.
    start: u64,
    view: View,
    index: Entries<IndexEntry>,
    times: Entries<TimeEntry>,
    epochs: EpochCache,
    index_interval: u32,
    generation: u64,
    /// Whether the producers depend on headers that may be damaged.
    has_used_headers: bool,
    is_lost: bool,
    /// That of all its batches, once they and the indexes have been found sound.
    verified_sum: OnceLock<OffsetSum>,
    /// Bases and sizes of the segments before it, if it may have aborted transactions: they may begin there.
    earlier: Vec<(Offset, u64)>,
}

/// The first damage in a segment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    /// The damaged file.
    pub path: PathBuf,
    /// The offsets that cannot be trusted; empty if only an index is damaged.
    pub offsets: Range<Offset>,
    position: u64,
    damage: Damage,
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} is damaged", self.path.display())?;
        if !self.offsets.is_empty() {
            write!(
                f,
                " at position {}, offsets {} to {}",
                self.position,
                self.offsets.start,
                self.offsets.end + -1
            )?;
        }
        write!(f, ": {}", self.damage)
    }
}

impl Log {
    /// Prepares the check of the first segment with offsets from `from` on; `None` if there is none.
    pub fn check_segment(&self, from: Offset) -> Result<Option<SegmentCheck>, Error> {
        let (generation, from) = (self.online_state()?.generation, from.max(self.log_start));
        if from >= self.log_end {
            return Ok(None);
        }
        let at = self.segment_of(from);
        let segment = &self.segments[at];
        let earlier = &self.segments[..if segment.aborted.len() > 0 || segment.is_lost() { at } else { 0 }];
        let has_deleted = self.log_start > segment.base_offset;
        Ok(Some(SegmentCheck {
            storage: Arc::clone(&self.storage),
            dir: self.dir.to_path_buf(),
            offsets: segment.base_offset..self.segment_end(at),
            size: segment.size,
            start: if has_deleted {
                segment.floor_position(self.place(), self.log_start).unwrap_or(0)
            } else {
                0
            },
            view: self.view(at),
            index: segment.index.clone(),
            times: segment.times.clone(),
            epochs: self.epochs.clone(),
            index_interval: self.config.index_interval_bytes,
            generation,
            has_used_headers: segment.is_suspected,
            is_lost: segment.is_lost(),
            verified_sum: OnceLock::new(),
            earlier: earlier.iter().map(|it| (it.base_offset, it.size)).collect(),
        }))
    }

    /// Gives a verified segment the checksum of its offsets, if it has none: after an upgrade or an import.
    pub fn note_verified(&mut self, check: &SegmentCheck) {
        let (at, is_whole) =
            (self.segment_of(check.offsets.start), self.has_segment(check) && check.start == 0);
        let segment = &mut self.segments[at];
        if let Some(sum) = check.verified_sum.get()
            && is_whole
            && (segment.size, segment.offset_sum) == (check.size, OffsetSum::UNKNOWN)
        {
            (segment.offset_sum, segment.partial_sums) = (*sum, Arc::default());
            self.summarize();
        }
    }

    /// Whether the segment of a check was neither removed, replaced, moved nor truncated since.
    pub fn has_segment(&self, check: &SegmentCheck) -> bool {
        *self.dir == check.dir && self.segments[self.segment_of(check.offsets.start)].key() == check.view.key
    }
}

impl SegmentCheck {
    /// From its base offset to that of the next segment, or to the log end.
    pub fn offsets(&self) -> Range<Offset> {
        self.offsets.clone()
    }

    /// Whether the segment was lost together with the summary, so that nothing tells what it held.
    pub fn is_lost(&self) -> bool {
        self.is_lost
    }

    /// Reads all batches from the disk, and compares the indexes with them.
    pub fn verify(&self, pace: &mut Pace<'_>) -> Result<Option<Finding>, CleaningError> {
        let (index, times) = (self.entries(&self.index, INDEX)?, self.entries(&self.times, TIME_INDEX)?);
        let absolute = |relative: u32| self.offsets.start + i64::from(relative);
        // The entries that no batch has confirmed yet.
        let (mut positions, mut offsets, mut newest) =
            (index.iter().peekable(), index.iter().peekable(), times.iter().peekable());
        let mut reader = DiskReader::new(self, pace);
        let (mut position, mut least, mut wrong_epochs) = (self.start, self.offsets.start, Vec::new());
        let mut sum = OffsetSum::EMPTY;
        while position < self.size {
            let header = match reader.batch(position, least)? {
                Ok((header, _)) => header,
                Err(damage) => {
                    let mut end = self.offsets.end;
                    for later in
                        index.iter().filter(|it| (position + 1..self.size).contains(&it.position.into()))
                    {
                        if reader.batch(later.position.into(), least)?.is_ok() {
                            end = absolute(later.relative).min(end);
                            break;
                        }
                    }
                    return Ok(Some(Finding {
                        path: self.path(LOG),
                        offsets: least..end.max(least + 1),
                        position,
                        damage,
                    }));
                }
            };
            let held = header.base_offset..header.next_offset();
            sum.add(header.last_offset());
            if position == self.start && position > 0 {
                while positions.next_if(|it| u64::from(it.position) < position).is_some() {
                    offsets.next();
                }
                while newest.next_if(|it| absolute(it.relative) < held.start).is_some() {}
            }
            positions.next_if(|it| u64::from(it.position) == position);
            offsets.next_if(|it| {
                u64::from(it.position) <= position
                    && [held.start, header.last_offset()].contains(&absolute(it.relative))
            });
            newest
                .next_if(|it| held.contains(&absolute(it.relative)) && it.timestamp == header.max_timestamp);
            if !self.has_right_epoch(&header) && wrong_epochs.len() <= MOST_WRONG_EPOCHS {
                let damage =
                    Damage::Header(format!("unexpected leader epoch {}", header.partition_leader_epoch.0));
                wrong_epochs.push(Finding { path: self.path(LOG), offsets: held, position, damage });
            }
            (position, least) = (position + header.total_size() as u64, header.next_offset());
        }
        if self.start == 0
            && let Err(damage) = self.view.offset_sum.check(sum)
        {
            return Ok(Some(Finding { path: self.path(LOG), offsets: self.offsets(), position: 0, damage }));
        }
        let suffix = match () {
            () if (1..=MOST_WRONG_EPOCHS).contains(&wrong_epochs.len()) => {
                return Ok(wrong_epochs.into_iter().next());
            }
            () if index.len() < self.index.len() || positions.len() + offsets.len() > 0 => INDEX,
            () if times.len() < self.times.len() || newest.len() > 0 => TIME_INDEX,
            () if self.aborted()?.is_none() => TXN_INDEX,
            () => {
                let _ = self.verified_sum.set(sum);
                return Ok(None);
            }
        };
        let damage = Damage::Text("it does not match the batches".to_owned());
        Ok(Some(Finding { path: self.path(suffix), offsets: least..least, position: self.size, damage }))
    }

    fn has_right_epoch(&self, header: &BatchHeader) -> bool {
        let epoch = header.partition_leader_epoch;
        epoch.0 == -1 || self.epochs.epoch_of(header.last_offset()).is_none_or(|it| it == epoch)
    }

    /// `None` if their index is damaged.
    fn aborted(&self) -> Result<Option<Vec<aborted::AbortedTransaction>>, Error> {
        match aborted::read_all(self.place(), self.offsets.start, &self.view.aborted) {
            Err(Error::Damaged { .. }) => Ok(None),
            read => read.map(Some),
        }
    }

    /// The entries that an index still has.
    fn entries<E: Entry>(&self, entries: &Entries<E>, suffix: &str) -> Result<Vec<E>, Error> {
        let path = self.path(suffix);
        match self.storage.fs.open(&path, Open::Existing) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(entries.pending().to_vec()),
            file => {
                file.and_then(|it| entries.read(&*it, 0..entries.len())).map_err(Error::io("read", &path))
            }
        }
    }

    fn place(&self) -> Place<'_> {
        Place { storage: &self.storage, dir: &self.dir }
    }

    fn path(&self, suffix: &str) -> PathBuf {
        self.place().path(self.offsets.start, suffix)
    }
}
