//! Deleting from the start of a log: DeleteRecords, retention by time and size, and the removal of files.

use std::io;
use std::path::Path;
use std::sync::Arc;

use milena_partition::ProducerEntry;
use milena_records::Offset;

use crate::error::Error;
use crate::log::Log;
use crate::names::{self, DELETED};
use crate::removal::{self, Reason, Records};
use crate::segment::Segment;
use crate::storage::Storage;

/// Why retention removes a segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Expired {
    /// `retention.ms`
    Time,
    /// `retention.bytes`
    Size,
    /// All of it lies before the log start, which DeleteRecords or the leader has moved.
    LogStart,
}

impl Log {
    /// Makes `offset` the first that can be read (DeleteRecords, or a leader's log start); never moves back.
    /// Returns whether it moved.
    ///
    /// Segments wholly below it go with the next [`Log::retention`]. The owner has checked it against the high
    /// watermark, and writes the checkpoint before it answers.
    pub fn advance_log_start(&mut self, offset: Offset) -> bool {
        let offset = offset.min(self.log_end);
        if offset <= self.log_start {
            return false;
        }
        self.log_start = offset;
        self.epochs_changed |= self.epochs.truncate_from_start(offset);
        true
    }

    /// Removes the oldest segments by time, size or the log start offset; returns their bases, each with the reason.
    ///
    /// Only segments wholly below the high watermark go, and from the oldest on without a gap. If all have expired, the
    /// active one is closed first, with a snapshot of the `producers`: it is the only source of their state after a
    /// crash. The log start offset moves up to what is left. Files are renamed here and unlinked by
    /// [`Log::purge_deleted`]. After [`Log::MOST_REMOVED`] segments the owner releases its lock, and calls again.
    pub fn retention(
        &mut self,
        now_ms: i64,
        high_watermark: Offset,
        producers: impl FnOnce() -> Vec<ProducerEntry>,
    ) -> Result<Vec<(Offset, Expired)>, Error> {
        let config = &self.config;
        let limits = if config.delete { (config.retention_ms, config.retention_bytes) } else { (-1, -1) };
        self.retention_within(limits, now_ms, high_watermark, producers)
    }

    /// As [`Self::retention`], with other limits than those of the settings, for the segments below `upper`.
    pub fn retention_within(
        &mut self,
        limits: (i64, i64),
        now_ms: i64,
        upper: Offset,
        producers: impl FnOnce() -> Vec<ProducerEntry>,
    ) -> Result<Vec<(Offset, Expired)>, Error> {
        self.expire(Reason::Retention, limits, now_ms, upper, producers)
    }

    /// As [`Self::retention_within`], for segments that tiered storage has. None counts as newer than its last write.
    pub fn local_retention(
        &mut self,
        limits: (i64, i64),
        now_ms: i64,
        upper: Offset,
        producers: impl FnOnce() -> Vec<ProducerEntry>,
    ) -> Result<Vec<(Offset, Expired)>, Error> {
        self.expire(Reason::Moved, limits, now_ms, upper, producers)
    }

    /// The end of the segments that [`Log::local_retention`] would remove, if there are any.
    pub fn local_retention_end(&self, limits: (i64, i64), now_ms: i64, upper: Offset) -> Option<Offset> {
        let count = self.expired(Reason::Moved, limits, now_ms, upper).len();
        Some(self.segment_end(count.checked_sub(1)?))
    }

    /// Why each of the oldest segments is due.
    fn expired(
        &self,
        reason: Reason,
        (max_age_ms, max_bytes): (i64, i64),
        now_ms: i64,
        upper: Offset,
    ) -> Vec<Expired> {
        let mut excess = match max_bytes {
            limit if limit >= 0 => self.size_bytes().saturating_sub(limit as u64),
            _ => 0,
        };
        let time_of = if reason == Reason::Moved { Segment::local_time } else { Segment::largest_timestamp };
        let by_time = |segment: &Segment| {
            let age_ms = now_ms.saturating_sub(time_of(segment));
            max_age_ms >= 0 && age_ms > max_age_ms
        };
        let mut causes = Vec::new();
        for (at, segment) in self.segments.iter().enumerate() {
            let end = self.segment_end(at);
            let is_active = at + 1 == self.segments.len();
            if (is_active && segment.size == 0) || end > upper {
                break;
            }
            let by_size = excess >= segment.size && excess > 0;
            let by_start = !is_active && end <= self.log_start;
            let cause = match () {
                () if by_start => Expired::LogStart,
                () if by_time(segment) => Expired::Time,
                // Its file may be newer than the records that follow.
                () if segment.size == 0 && by_time(&self.segments[at + 1]) => Expired::Time,
                () if by_size => Expired::Size,
                () => break,
            };
            excess = excess.saturating_sub(segment.size);
            causes.push(cause);
        }
        causes
    }

    fn expire(
        &mut self,
        reason: Reason,
        limits: (i64, i64),
        now_ms: i64,
        upper: Offset,
        producers: impl FnOnce() -> Vec<ProducerEntry>,
    ) -> Result<Vec<(Offset, Expired)>, Error> {
        self.check_online()?;
        let mut causes = self.expired(reason, limits, now_ms, upper);
        let has_more = causes.len() > Self::MOST_REMOVED;
        causes.truncate(Self::MOST_REMOVED);
        if causes.len() == self.segments.len() {
            self.roll(now_ms)?;
            if let Err(error) = self.take_snapshot(&producers(), self.log_end) {
                // Continue anyway: on a full disk, retention is what frees space.
                tracing::warn!(%error, "producer snapshot not written");
            }
        }
        let removed = self.remove_oldest(causes.len(), reason, now_ms)?;
        if !has_more && self.is_summary_due && self.summarized_to == Offset::NONE {
            self.summarize();
        }
        Ok(removed.into_iter().zip(causes).collect())
    }

    /// Unlinks files of segments removed at least `file.delete.delay.ms` ago; returns how many segments.
    ///
    /// Unlinking a large file takes long: not for a data thread.
    pub fn purge_deleted(&mut self, now_ms: i64) -> Result<usize, Error> {
        let removed = self.take_removed(now_ms);
        let count = removed.bases.len();
        removed.unlink().map(|()| count)
    }

    /// The first half of [`Log::purge_deleted`], to be followed by [`Removed::unlink`] without the partition's lock.
    pub fn take_removed(&mut self, now_ms: i64) -> Removed {
        let delay_ms = self.config.file_delete_delay_ms;
        let (due, kept): (Vec<_>, Vec<_>) =
            self.deleted.drain(..).partition(|(_, since_ms)| now_ms.saturating_sub(*since_ms) >= delay_ms);
        self.deleted = kept;
        let bases = due.into_iter().map(|(base, _)| base).collect();
        Removed { storage: Arc::clone(&self.storage), dir: self.dir.clone(), bases }
    }

    /// Whether removed segments wait for [`Log::purge_deleted`].
    pub fn has_deleted(&self) -> bool {
        !self.deleted.is_empty()
    }

    fn remove_oldest(&mut self, count: usize, reason: Reason, now_ms: i64) -> Result<Vec<Offset>, Error> {
        if count == 0 {
            return Ok(Vec::new());
        }
        self.forget_summary()?;
        self.is_summary_due = true;
        let mut removed = Vec::with_capacity(count);
        let result = (0..count).try_for_each(|at| {
            // Move the log start first, so that no reader is sent to a file being removed.
            let next = self.segments[at + 1].base_offset;
            self.advance_log_start(next);
            removal::remove(self.place(), Records::Segment(&self.segments[at]), reason, now_ms)?;
            removed.push(self.segments[at].base_offset);
            // These snapshots are useless without the batches that followed them.
            while self.snapshots.first().is_some_and(|oldest| *oldest < next) {
                self.remove_snapshot(0)?;
            }
            Ok(())
        });
        self.segments.drain(..removed.len());
        self.deleted.extend(removed.iter().map(|base| (*base, now_ms)));
        self.removals += removed.len() as u64;
        self.flush.lock().expect("no panic while the lock is held").pending.names_changed();
        result.map(|()| removed)
    }
}

/// Segments whose files may be unlinked. Dropped, they stay until the log is opened again.
#[derive(Debug)]
pub struct Removed {
    storage: Arc<Storage>,
    dir: Box<Path>,
    bases: Vec<Offset>,
}

impl Removed {
    pub fn unlink(&self) -> Result<(), Error> {
        for base in &self.bases {
            for suffix in [names::SUMS, names::TIME_INDEX, names::INDEX, names::TXN_INDEX, names::LOG] {
                let path = names::file(&self.dir, *base, &format!("{suffix}.{DELETED}"));
                match self.storage.fs.remove_file(&path) {
                    Err(error) if error.kind() != io::ErrorKind::NotFound => {
                        return Err(Error::io("remove", &path)(error));
                    }
                    _ => {}
                }
            }
        }
        Ok(())
    }
}
