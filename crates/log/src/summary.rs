//! `segment-summary`: what a log held at one moment, with a checksum. Kafka's files cannot tell a lost segment from a
//! compacted one, nor a lost index of aborted transactions from a segment without any.
//!
//! Appends leave a summary true. It is renamed before anything leaves the log, and written again afterwards; names
//! change in order, so a crash leaves a true one or a renamed one. Only other replicas can tell what a log with neither
//! has lost.
//!
//! The file holds big-endian numbers of eight bytes: the log end, the count of segments, six for each segment, and two
//! for each leader epoch. A CRC-32C follows.

use std::collections::BTreeMap;
use std::io;

use milena_bug_switches::{Bug, is_on};
use milena_partition::{EpochCache, EpochEntry};
use milena_records::{LeaderEpoch, Offset};

use crate::checkpoint::{self, Durability};
use crate::error::Error;
use crate::fs::{Open, read_exact_at};
use crate::log::Log;
use crate::log_dir::LastShutdown;
use crate::offset_sums::OffsetSum;
use crate::open::OpenOptions;
use crate::scan::crc32c;
use crate::segment::{Place, TimestampOffset};

pub(crate) const SUMMARY: &str = "segment-summary";
/// The name of an outdated summary, until the next one is written. That must be a new file: after a loss of power this
/// one may have its old name again.
pub(crate) const OUTDATED_SUMMARY: &str = "segment-summary.old.tmp";
/// The summary of a log with more segments is too large to be written at each roll.
const MANY_SEGMENTS: usize = 100;

/// The part of the file that must still be true.
#[derive(Debug, Default)]
pub(crate) struct Summary {
    /// The base offset of the first segment, even of an empty one.
    pub start: Option<Offset>,
    /// It says nothing about offsets from here on.
    pub end: Offset,
    pub segments: BTreeMap<Offset, SegmentSummary>,
    epochs: EpochCache,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct SegmentSummary {
    /// Otherwise it may have grown since.
    pub is_closed: bool,
    pub size: u64,
    pub newest: TimestampOffset,
    /// Count and checksum of its first aborted transactions.
    pub aborted: (usize, u32),
    /// Stored in the upper half of that checksum's number.
    pub offset_sum: OffsetSum,
}

impl Summary {
    pub fn read(place: Place<'_>, options: &OpenOptions) -> Option<Self> {
        if !place.storage.keeps_summaries() || is_on(Bug::TrustListOfSegments) {
            return None;
        }
        let file = place.storage.fs.open(&place.dir.join(SUMMARY), Open::Existing).ok()?;
        let bytes = read_exact_at(&*file, 0, file.len().ok()? as usize).ok()?;
        let is_unclean = options.shutdown == LastShutdown::Unclean;
        Self::decode(&bytes, if is_unclean { options.recovery_point } else { Offset(i64::MAX) })
    }

    fn decode(bytes: &[u8], durable: Offset) -> Option<Self> {
        let (bytes, _) =
            bytes.split_last_chunk().filter(|(bytes, crc)| crc32c(bytes).to_be_bytes() == **crc)?;
        let numbers: Vec<i64> = bytes.as_chunks().0.iter().copied().map(i64::from_be_bytes).collect();
        let ([end, count], rest) = numbers.split_first_chunk()?;
        let (rows, epochs) = rest.split_at_checked(usize::try_from(*count).ok()?.checked_mul(6)?)?;
        let (rows, mut segments) = (rows.as_chunks::<6>().0, BTreeMap::new());
        for (at, &[base, size, timestamp, offset, count, sum]) in rows.iter().enumerate() {
            let next = rows.get(at + 1).map(|it| it[0]);
            if size > 0 && next.unwrap_or(*end) <= durable.0 {
                let (newest, aborted) =
                    (TimestampOffset { timestamp, offset: Offset(offset) }, (count as usize, sum as u32));
                segments.insert(
                    Offset(base),
                    SegmentSummary {
                        is_closed: next.is_some(),
                        size: size as u64,
                        newest,
                        aborted,
                        offset_sum: OffsetSum((sum >> 32) as u32),
                    },
                );
            }
        }
        let entry = |&[epoch, start]: &[i64; 2]| EpochEntry {
            epoch: LeaderEpoch(epoch as i32),
            start_offset: Offset(start),
        };
        let epochs = EpochCache::from_entries(epochs.as_chunks().0.iter().map(entry).collect())?;
        let start = rows.first().map(|it| Offset(it[0]));
        Some(Self { start, end: durable.min(Offset(*end)), segments, epochs })
    }

    /// Whether the log may have rolled since. No gap lies between the segments from [`Summary::end`] on.
    pub fn may_lag(&self) -> bool {
        // It has no row for an empty segment.
        self.segments.len() + 1 >= MANY_SEGMENTS
    }

    /// Whether `epochs` give each offset that both know the same epoch.
    pub fn agrees_with(&self, epochs: &EpochCache) -> bool {
        let starts = self.epochs.entries().iter().chain(epochs.entries()).map(|it| it.start_offset);
        starts
            .filter(|it| *it < self.end)
            .filter_map(|it| epochs.epoch_of(it).zip(self.epochs.epoch_of(it)))
            .all(|(one, other)| one == other)
    }
}

impl Log {
    /// Writes the summary. After an error the earlier one stays, which is still true.
    pub(crate) fn summarize(&mut self) {
        if !self.storage.keeps_summaries() || self.log_end == Offset::ZERO {
            return;
        }
        let mut numbers = vec![self.log_end.0, self.segments.len() as i64];
        for it in &self.segments {
            numbers.extend([it.base_offset.0, it.size as i64, it.newest.timestamp, it.newest.offset.0]);
            numbers.extend([
                it.aborted.len() as i64,
                i64::from(it.offset_sum.0) << 32 | i64::from(it.aborted.sum()),
            ]);
        }
        numbers.extend(self.epochs.entries().iter().flat_map(|it| [it.epoch.0.into(), it.start_offset.0]));
        let mut bytes: Vec<u8> = numbers.into_iter().flat_map(i64::to_be_bytes).collect();
        bytes.extend(crc32c(&bytes).to_be_bytes());
        // The summary confirms the file of the epochs, which must therefore be as new.
        let (saved, path) = (self.save_epochs(Durability::Later), self.dir.join(SUMMARY));
        let written =
            saved.and_then(|()| checkpoint::replace(&*self.storage.fs, &path, &bytes, Durability::Later));
        if written.is_ok() && self.summarized_to <= Offset::ZERO {
            // Otherwise the next start removes it.
            let _ = self.storage.fs.remove_file(&self.dir.join(OUTDATED_SUMMARY));
        }
        match written {
            Ok(()) => (self.summarized_to, self.is_summary_due) = (self.log_end, false),
            Err(error) => tracing::warn!(%error, "summary of a log not written"),
        }
    }

    /// Writes a short summary at once. A long one waits for the next flush, which serves all rolls until then.
    pub(crate) fn summarize_with_next_flush(&mut self) {
        self.is_summary_due = self.segments.len() > MANY_SEGMENTS && self.summarized_to > Offset::ZERO;
        if !self.is_summary_due {
            self.summarize();
        }
    }

    /// Marks the summary as outdated, before a segment is removed, replaced or truncated.
    pub(crate) fn forget_summary(&mut self) -> Result<(), Error> {
        if !self.storage.keeps_summaries() {
            return Ok(());
        }
        self.summarized_to = Offset::NONE;
        let path = self.dir.join(SUMMARY);
        match self.storage.fs.rename(&path, &self.dir.join(OUTDATED_SUMMARY)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(Error::io("rename", &path)(error)),
            _ => Ok(()),
        }
    }

    /// Writes the summary if the log has none, as when the cluster has just reached the level for it.
    pub fn begin_summary(&mut self) {
        if self.summarized_to <= Offset::ZERO {
            self.summarize();
        }
    }

    /// Notes that the log was opened in spite of a damaged batch at `offset`, and that later ones were not verified.
    pub fn suspect_from(&mut self, offset: Offset) {
        let at = self.segment_of(offset);
        self.segments[at..].iter_mut().for_each(|it| it.is_suspected = true);
    }

    /// Base offsets of the segments that were missing, too short or damaged when the log was opened.
    pub fn suspected_segments(&self) -> impl Iterator<Item = Offset> {
        self.segments.iter().filter(|it| it.is_incomplete || it.is_suspected).map(|it| it.base_offset)
    }
}
