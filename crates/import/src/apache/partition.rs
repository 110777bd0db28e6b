//! The folder of one partition: its files, and where its log ends.

use std::fs;
use std::path::{Path, PathBuf};

use milena_records::Offset;
use milena_wire::Uuid;

use super::segment::{self, Visit, Walked};
use super::{list, read_text};
use crate::Error;

/// The folder of a partition, or of the metadata log.
pub(crate) struct PartitionFolder {
    pub path: PathBuf,
    /// Its broker has closed the log.
    pub is_clean: bool,
    /// Base offset and bytes of each segment, oldest first.
    pub segments: Vec<(Offset, u64)>,
    /// Everything below was on disk.
    recovery_point: Offset,
    names: Vec<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct LogEnd {
    /// Leader epoch of its last batch; -1 if it has none.
    pub epoch: i32,
    pub offset: Offset,
    /// An unfinished write follows.
    pub is_torn: bool,
    /// Offsets are missing between two segments.
    pub has_gap: bool,
    /// Bytes of the segments that were verified from their first batch to their last.
    pub verified_bytes: u64,
}

impl PartitionFolder {
    pub fn open(path: &Path, is_clean: bool, recovery_point: Offset) -> Result<Self, Error> {
        let (names, mut segments) = (list(path)?, Vec::new());
        for name in &names {
            if name.ends_with(".swap") {
                return Err(Error::Swapping(path.join(name)));
            }
            if let Some(base) =
                name.strip_suffix(".log").filter(|it| it.len() == 20).and_then(|it| it.parse().ok())
            {
                let file = path.join(name);
                segments
                    .push((Offset(base), fs::metadata(&file).map_err(Error::io("look at", &file))?.len()));
            }
        }
        Ok(Self { path: path.to_owned(), is_clean, segments, recovery_point, names })
    }

    /// The names of all its files, sorted.
    pub fn names(&self) -> impl DoubleEndedIterator<Item = &str> {
        self.names.iter().map(String::as_str)
    }

    /// A file of the segment that begins at `base`.
    pub fn file(&self, base: Offset, suffix: &str) -> PathBuf {
        self.path.join(format!("{:020}.{suffix}", base.0))
    }

    /// Bytes of all segments.
    pub fn bytes(&self) -> u64 {
        self.segments.iter().map(|(_, bytes)| bytes).sum()
    }

    /// The id of its topic. Kafka writes it before the first record, so a new partition may lack it.
    pub fn topic_id(&self) -> Result<Option<Uuid>, Error> {
        let path = self.path.join("partition.metadata");
        let text = read_text(&path)?.unwrap_or_default();
        let id = text.lines().find_map(|line| line.strip_prefix("topic_id: ")?.trim().parse().ok());
        match id {
            None if !text.is_empty() => Err(Error::damaged(&path, "no topic id in it")),
            id => Ok(id),
        }
    }

    /// The highest epoch of a transaction coordinator in the newest snapshot of its producers.
    pub fn coordinator_epoch(&self) -> i32 {
        let newest = self.names().rfind(|name| name.ends_with(".snapshot"));
        let bytes = newest.and_then(|name| fs::read(self.path.join(name)).ok());
        let producers = bytes.and_then(|bytes| milena_log::dump::producers(&bytes)).unwrap_or_default();
        producers.iter().map(|it| it.coordinator_epoch).max().unwrap_or(-1)
    }

    /// Whether a crash may have left segment `at` incomplete.
    pub fn is_dirty(&self, at: usize) -> bool {
        !self.is_clean && self.segments.get(at + 1).is_none_or(|(next, _)| *next > self.recovery_point)
    }

    /// Passes on every batch of the segments that hold offsets from `from` on.
    pub fn read(&self, from: Offset, visit: Visit<'_>) -> Result<LogEnd, Error> {
        let first = self.segments.partition_point(|(base, _)| *base <= from).saturating_sub(1);
        self.walk(first, u64::MAX, visit)
    }

    /// Finds the end. Verifies whole segments as far as `budget_bytes` reach, and those that a crash may have torn; of the
    /// others only the first header and the last batches.
    pub fn end(&self, budget_bytes: u64) -> Result<LogEnd, Error> {
        self.walk(0, budget_bytes, &mut |_, _| Ok(()))
    }

    /// The offset after the last valid batch, whatever is wrong elsewhere; `None` if the files cannot be read.
    pub fn end_unverified(&self) -> Option<Offset> {
        let Some((base, _)) = self.segments.last().copied() else { return Some(Offset::ZERO) };
        let whole = || segment::walk(&self.file(base, "log"), 0, base, &mut |_, _| Ok(())).ok();
        let walked = self.walk_tail(base, base).ok()?.or_else(whole)?;
        Some(walked.last.map_or(base, |last| last.next_offset()))
    }

    fn walk(&self, first: usize, budget_bytes: u64, visit: Visit<'_>) -> Result<LogEnd, Error> {
        let mut end =
            LogEnd { epoch: -1, offset: Offset::ZERO, is_torn: false, has_gap: false, verified_bytes: 0 };
        for (at, (base, bytes)) in self.segments.iter().copied().enumerate().skip(first) {
            end.has_gap |= at > first && base > end.offset;
            end.offset = end.offset.max(base);
            if bytes == 0 {
                continue;
            }
            let path = self.file(base, "log");
            let is_whole = self.is_dirty(at) || bytes <= budget_bytes.saturating_sub(end.verified_bytes);
            let walked = match if is_whole { None } else { self.walk_tail(base, end.offset)? } {
                Some(walked) => walked,
                None => {
                    end.verified_bytes += bytes;
                    segment::walk(&path, 0, end.offset, visit)?
                }
            };
            if let Some(last) = walked.last {
                (end.epoch, end.offset) = (last.partition_leader_epoch.0, last.next_offset());
            }
            let Some(fault) = walked.fault else { continue };
            if let Some(magic) = fault.old_format {
                return Err(Error::OldFormat { path, magic });
            }
            let is_last = self.segments[at + 1..].iter().all(|(_, bytes)| *bytes == 0);
            if !(self.is_dirty(at) && is_last) || segment::is_followed(&path, fault.position, end.offset)? {
                return Err(Error::damaged(&path, fault));
            }
            end.is_torn = true;
            break;
        }
        if end.offset < self.recovery_point {
            let why =
                format!("its log ends at offset {}, but {} was on disk", end.offset, self.recovery_point);
            return Err(Error::damaged(&self.path, why));
        }
        Ok(end)
    }

    /// Walks a segment from its last index entry on. `None` if anything is wrong, which may be the index.
    fn walk_tail(&self, base: Offset, least: Offset) -> Result<Option<Walked>, Error> {
        let (path, position) = (self.file(base, "log"), segment::last_indexed(&self.file(base, "index")));
        if position == 0 || !segment::begins_well(&path) {
            return Ok(None);
        }
        let walked = segment::walk(&path, position, least, &mut |_, _| Ok(()))?;
        Ok(Some(walked).filter(|it| it.fault.is_none() && it.last.is_some()))
    }
}
