//! Truncation: on followers after a leader change, and after an append that failed half-way.

use std::io;
use std::sync::Arc;

use milena_bug_switches::{Bug, is_on};
use milena_records::Offset;

use crate::checkpoint::Durability;
use crate::error::Error;
use crate::flush::lock;
use crate::fs::Open;
use crate::log::Log;
use crate::log_ends::LOG_ENDS;
use crate::names::{LOG, TEMPORARY};
use crate::removal::{self, Reason, Records};
use crate::scan::Batches;
use crate::segment::{Place, Segment};

impl Log {
    /// Removes every batch that ends at or after `offset`; returns the log end, below `offset` if that was within a
    /// batch. Epochs that begin there go even if no record does (KAFKA-10706).
    ///
    /// Durable on return. The owner lowers the recovery point's checkpoint to `offset` **before** the call (otherwise a
    /// crash right after would look like lost durable data), and afterwards rebuilds its producers by [`Log::replay`]
    /// and bounds its high watermark, even after an error. An error takes the log offline only if its content is
    /// uncertain. A call that ran out of descriptors, or of room for the records that it sets aside, can be retried.
    pub fn truncate(&mut self, offset: Offset, reason: Reason, now_ms: i64) -> Result<Offset, Error> {
        self.check_online()?;
        if offset < self.segments[0].base_offset {
            return self.start_at(offset, reason, now_ms).map(|()| offset);
        }
        let has_records = offset < self.log_end;
        if has_records {
            self.leave_journal(offset)?;
            if self.noted_end()?.is_none_or(|it| it.end_offset > offset) {
                self.storage.forget_end(&self.dir)?;
            }
            self.forget_summary()?;
            self.cut(offset, reason, now_ms)?;
            self.note_and_save_end();
        }
        if has_records || !is_on(Bug::KeepEpochsAfterTruncation) {
            self.epochs_changed |= self.epochs.truncate_from_end(offset);
        }
        self.save_epochs(Durability::Synced)?;
        if has_records {
            self.summarize();
        }
        Ok(self.log_end)
    }

    /// Fails if this process may not change the log's folder or `log-ends`. Call it before segments are removed: a
    /// refusal half-way takes the log offline.
    pub fn check_permissions(&self) -> Result<(), Error> {
        let (fs, probe) = (&self.storage.fs, self.dir.join(format!("write-probe{TEMPORARY}")));
        let ends = self.dir.with_file_name(LOG_ENDS);
        let tried = [
            (&probe, fs.open(&probe, Open::Truncate).and_then(|_| fs.remove_file(&probe))),
            (&ends, fs.open(&ends, Open::Existing).map(drop)),
        ];
        tried.into_iter().try_for_each(|(path, result)| match result {
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
                Err(Error::io("write", path)(error))
            }
            _ => Ok(()),
        })
    }

    /// [`Log::truncate`] at a user's request.
    pub fn truncate_to(&mut self, offset: Offset) -> Result<Offset, Error> {
        self.truncate(offset, Reason::Request, self.active().modified_ms)
    }

    /// Forgets that what lies from `offset` on is durable, so that the owner can checkpoint this before it
    /// truncates. Flushes under way no longer count.
    pub fn lower_recovery_point(&mut self, offset: Offset) {
        lock(&self.flush).lower(offset);
    }

    /// Removes everything and begins anew at `offset`: a follower that is too far behind its leader's start.
    ///
    /// The owner checkpoints recovery point and log start offset before the call. An error that does not leave the log
    /// offline, as for lack of room, leaves it empty at `offset`, ready for what comes next.
    pub fn start_at(&mut self, offset: Offset, reason: Reason, now_ms: i64) -> Result<(), Error> {
        self.check_online()?;
        self.leave_journal(offset)?;
        self.start_over(offset, reason, now_ms)?;
        self.note_and_save_end();
        self.save_epochs(Durability::Synced)
    }

    /// [`Log::start_at`] at a user's request.
    pub fn truncate_fully_and_start_at(&mut self, offset: Offset, now_ms: i64) -> Result<(), Error> {
        self.start_at(offset, Reason::Request, now_ms)
    }

    fn start_over(&mut self, offset: Offset, reason: Reason, now_ms: i64) -> Result<(), Error> {
        // Until files and memory agree again.
        self.offline = true;
        self.storage.forget_end(&self.dir)?;
        self.forget_summary()?;
        self.forget_positions(offset);
        // Newest first, so that a crash in between leaves a log without a hole.
        (0..self.segments.len()).rev().try_for_each(|at| self.remove_segment(at, reason, now_ms))?;
        let created = match Segment::create(self.place(), offset, now_ms) {
            Ok(segment) => {
                self.segments.push(segment);
                self.storage.fs.sync_dir(&self.dir).map_err(Error::io("sync", &self.dir))
            }
            Err(error) => {
                // Readers and cleaners need at least one segment.
                self.segments.push(Segment::without_files(self.place(), offset, now_ms));
                Err(error)
            }
        };
        self.log_start = offset;
        self.log_end = offset;
        self.epochs.clear();
        self.epochs_changed = true;
        while !self.snapshots.is_empty() {
            self.remove_snapshot(0)?;
        }
        let mut flush = self.flush.lock().expect("no panic while the lock is held");
        flush.recovery_point = offset;
        if created.is_err() {
            flush.pending.names_changed();
        }
        drop(flush);
        self.offline = created.as_ref().is_err_and(|error| !error.is_out_of_resources());
        created
    }

    fn cut(&mut self, offset: Offset, reason: Reason, now_ms: i64) -> Result<(), Error> {
        // Until files and memory agree again.
        self.offline = true;
        self.forget_positions(offset);
        let keep = self.segment_of(offset);
        while self.segments.len() > keep + 1 {
            let base = self.active().base_offset;
            self.remove_segment(self.segments.len() - 1, reason, now_ms)?;
            self.ends_at(base)?;
            self.epochs_changed |= self.epochs.truncate_from_end(base);
        }
        // Sync the removals before truncating: a segment that came back after a crash would follow a hole.
        let synced = self.storage.fs.sync_dir(&self.dir).map_err(Error::io("sync", &self.dir));
        let ready = synced.and_then(|()| self.sync_segments_before(keep)).and_then(|()| {
            // Opened here, where nothing is half done yet.
            self.active().batches(self.place())
        });
        let batches = ready.inspect_err(|error| {
            self.offline = !error.is_refused_open();
            self.flush.lock().expect("no panic while the lock is held").pending.names_changed();
        })?;
        let end = self.cut_active(batches, offset, reason, now_ms)?;
        self.ends_at(end)?;
        self.offline = false;
        Ok(())
    }

    /// Sets the log end to `end` and drops all derived state beyond it.
    fn ends_at(&mut self, end: Offset) -> Result<(), Error> {
        self.log_end = end;
        self.log_start = self.log_start.min(end);
        self.lower_recovery_point(end);
        while let Some(at) = self.snapshots.iter().position(|snapshot| *snapshot > end) {
            self.remove_snapshot(at)?;
        }
        Ok(())
    }

    /// Truncates the newest segment, whose file is `batches`, before the first batch that ends at or after `offset`.
    /// Returns the new end.
    fn cut_active(
        &mut self,
        batches: Batches,
        offset: Offset,
        reason: Reason,
        now_ms: i64,
    ) -> Result<Offset, Error> {
        let at = self.segments.len() - 1;
        let place = self.place();
        let segment = &self.segments[at];
        let floor = segment.floor_position(place, segment.base_offset.max(offset + -1))?;
        // The log ends with the last batch that stays. A start would take an end within a compacted gap for a loss.
        let mut end = segment.base_offset;
        let cut = batches.find(floor, segment.size, |header, position| {
            if header.last_offset() >= offset {
                return Ok(Some(position));
            }
            end = header.next_offset();
            Ok(None)
        })?;
        let position = cut.unwrap_or(segment.size);
        let mut sum = segment.offset_sum;
        let removed = batches.find(position, segment.size, |header, _| {
            sum.subtract(header.last_offset());
            Ok(None::<()>)
        });
        let tail = Records::Tail { segment, file: &*batches.file, position, first: end };
        let aside = removal::remove(place, tail, reason, now_ms).inspect_err(|error| {
            // Only the copy aside is written, and that happens before the segment changes.
            self.offline = !matches!(error, Error::Io { action: "write", .. });
        })?;
        self.aside.extend(aside);
        batches.file.sync().map_err(Error::io("sync", &batches.path))?;
        let (storage, dir) = (self.storage.clone(), self.dir.clone());
        let place = Place { storage: &storage, dir: &dir };
        let segment = &mut self.segments[at];
        // A move to another directory copies the segment again.
        segment.renew_keys(&storage, &storage);
        segment.truncate_entries(place, end)?;
        segment.rescan(place, position, self.config.index_interval_bytes)?;
        if removed.is_ok() {
            (segment.offset_sum, segment.partial_sums, segment.summed_to) = (sum, Arc::default(), 0);
        }
        segment.load_first_timestamp(place)?;
        Ok(end)
    }

    /// Syncs the segments before segment `at` that a flush has not reached yet, as `at` itself is about to be: batches
    /// that survive a power failure must not follow others that do not.
    pub(crate) fn sync_segments_before(&self, at: usize) -> Result<(), Error> {
        let place = self.place();
        let undurable = self.segment_of(self.recovery_point());
        for segment in self.segments.get(undurable..at).unwrap_or_default() {
            let path = place.path(segment.base_offset, LOG);
            segment.log_file(place)?.sync().map_err(Error::io("sync", &path))?;
        }
        Ok(())
    }

    /// Invalidates cached read positions after a truncation.
    fn forget_positions(&mut self, offset: Offset) {
        self.hints.lock().expect("no panic while the lock is held").clear();
        self.removals += 1;
        self.cleaned_to = self.cleaned_to.min(offset);
    }

    /// Precedes the removal of the batches from `offset` on. The journal takes no flush that is under way.
    fn leave_journal(&mut self, offset: Offset) -> Result<(), Error> {
        self.lower_recovery_point(offset);
        self.storage.leave_journal(&self.dir)
    }
}
