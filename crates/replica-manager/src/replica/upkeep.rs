//! Work on a replica apart from reads and writes: DeleteRecords, retention, flushes, checkpoints, closing.

use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use milena_disk::{Health, SpaceLevel};
use milena_log::{Error, Expired, FlushHandle, Log, Synced};
use milena_metadata::tier::TierPointer;
use milena_records::Offset;
use milena_replica::{Checkpointed, DeleteRefusal};
use milena_server_common::clock::{self, AgeClock};
use tracing::{info, warn};

use super::{Replica, State, now};
use crate::opened_log::DiskThreads;

/// The pause between two steps of retention. The lock is not fair: without a pause, its waiters would not get it.
const STEP_PAUSE: Duration = Duration::from_millis(2);

impl Replica {
    /// Moves the log start offset to `offset`; -1 deletes everything committed. Returns the new log start offset.
    pub fn delete_records(&self, offset: i64) -> Result<Offset, DeleteRefusal> {
        let start = self.change(|state| state.delete_records(offset)).ok_or(DeleteRefusal::NotLeader)??;
        self.touched.store(true, Ordering::Relaxed);
        Ok(start)
    }

    /// The lowest log start offset among the live replicas; `None` while this broker does not lead.
    pub fn low_watermark(&self) -> Option<Offset> {
        self.with(|state| state.is_leader().then(|| state.state().low_watermark()))?
    }

    /// Whether the replica has changed since the last call.
    pub(crate) fn take_touched(&self) -> bool {
        self.touched.swap(false, Ordering::Relaxed)
    }

    /// See [`milena_replica::Replica::keep_from`].
    pub(crate) fn keep_from(&self, offset: Option<Offset>) {
        self.with(|state| state.keep_from(offset));
    }

    /// See [`milena_replica::Replica::overdue_bytes`].
    pub fn overdue_bytes(&self, offset: Offset, unix_ms: i64) -> Option<u64> {
        self.with(|state| state.overdue_bytes(offset, unix_ms))?
    }

    /// The time by which to apply an age limit. While a jump of the clock is left out, new records would lie in the
    /// future. But a segment that this process has kept unchanged for `limit_ms` is that old, whichever time is right.
    pub(crate) fn time_for_limit(&self, clock: AgeClock, limit_ms: i64) -> i64 {
        if clock.behind_ms == 0 || !(0..clock.since_jump_ms).contains(&limit_ms) {
            return clock.now_ms;
        }
        let wall_ms = clock.now_ms + clock.behind_ms;
        let after = self.with(|state| state.log().time_after_writes_before(wall_ms - limit_ms)).flatten();
        after.map_or(clock.now_ms, |it| it.saturating_add(limit_ms).clamp(clock.now_ms, wall_ms))
    }

    /// Removes expired segments and producers.
    pub(crate) fn retain(&self, now_ms: i64, producer_expiration_ms: i64) {
        self.with(|state| {
            if let Err(error) = state.expire_aside(now_ms, self.disk_space() >= SpaceLevel::Scarce) {
                warn!(%error, "records that were set aside are not deleted");
            }
            self.publish_files_aside(state);
        });
        let removed = self.remove_in_steps(|state| state.retain(now_ms, producer_expiration_ms));
        for run in removed.chunk_by(|(_, before), (_, next)| before == next) {
            let (config, log_start) = (self.config.load(), self.log_start());
            let by = match run[0].1 {
                Expired::Time => format!("retention.ms={}", config.retention_ms()),
                Expired::Size => format!("retention.bytes={}", config.retention_bytes()),
                Expired::LogStart => "log start offset, moved by DeleteRecords or the leader".to_owned(),
            };
            info!(topic = %self.topic, partition = self.index, segments = run.len(), %by, %log_start, "retention removed segments");
        }
    }

    /// Repeats a `step` of retention until no segment is due. Requests get the lock in between.
    fn remove_in_steps(
        &self,
        step: impl Fn(&mut State) -> Result<Vec<(Offset, Expired)>, Error>,
    ) -> Vec<(Offset, Expired)> {
        let mut all = Vec::new();
        while let Some((removed, has_removed)) =
            self.slowly(|| self.change(|state| (step(state), state.log().has_deleted())))
        {
            self.has_removed.fetch_or(has_removed, Ordering::Relaxed);
            let removed = removed.inspect_err(|error| warn!(%error, "retention failed")).unwrap_or_default();
            all.extend_from_slice(&removed);
            if removed.len() < Log::MOST_REMOVED {
                break;
            }
            self.slowly(|| milena_host::waiting::sleep(STEP_PAUSE));
        }
        all
    }

    /// Forgets the producers that have been idle for `after_ms`.
    pub(crate) fn expire_producers(&self, now_ms: i64, after_ms: i64) {
        self.slowly(|| self.with(|state| state.expire_producers(now_ms, after_ms)));
    }

    /// Closes a segment for its upload, and removes the uploaded segments whose records have expired.
    pub(crate) fn retain_locally(&self) {
        if self.is_tiered() {
            self.roll_for_tier(self.local_retention_time());
        }
        self.remove_uploaded(0);
    }

    /// The offsets that are due to leave the disk, with the pointer to their objects.
    pub fn due_for_removal(&self) -> Option<(Arc<TierPointer>, Range<i64>)> {
        let now_ms = self.local_retention_time();
        self.with(|state| {
            let (end, pointer) = (state.local_retention_end(now_ms)?, Arc::clone(state.tier()?));
            let start = state.local_start().max(state.log_start()).max(pointer.start);
            Some((pointer, start.0..end.0))
        })?
    }

    fn local_retention_time(&self) -> i64 {
        self.time_for_limit(clock::for_ages(), self.config.load().local_retention().ms)
    }

    /// Applies the local retention. The caller has just found the objects of the local records below `found_end`.
    pub fn remove_uploaded(&self, found_end: i64) {
        let now_ms = self.local_retention_time();
        // With another store than its leader's, this broker could not read them any more.
        if !self.may_remove_local() {
            return;
        }
        let segments =
            self.remove_in_steps(|state| state.retain_locally_below(Offset(found_end), now_ms)).len();
        if segments > 0
            && let Some(local_start) = self.with(|state| state.local_start())
        {
            info!(topic = %self.topic, partition = self.index, segments, %local_start, "local retention removed uploaded segments");
        }
    }

    /// See [`milena_replica::Replica::removable_bytes`].
    pub(crate) fn removable_bytes(&self) -> Option<u64> {
        let may_remove = self.is_tiered().then(|| self.may_remove_local() && !self.lacks_objects())?;
        self.with(State::removable_bytes)?.map(|bytes| if may_remove { bytes } else { 0 })
    }

    /// Whether the disk is so low that topics which use the store make room.
    pub(crate) fn is_short_of_space(&self) -> bool {
        self.disk_space() >= SpaceLevel::Low
    }

    fn roll_for_tier(&self, now_ms: i64) {
        let rolled = self.with(|state| {
            state.set_short_of_space(self.is_short_of_space());
            state.roll_for_tier(now_ms)
        });
        match rolled {
            Some(Ok(true)) => self.touched.store(true, Ordering::Relaxed),
            Some(Err(error)) => warn!(%error, "segment not closed for its upload"),
            Some(Ok(false)) | None => {}
        }
    }

    /// Deletes the files of segments removed at least `file.delete.delay.ms` ago.
    pub(crate) fn purge(&self, now_ms: i64) {
        if !self.has_removed.load(Ordering::Relaxed) {
            return;
        }
        let due = self.with(|state| (state.take_removed(now_ms), state.log().has_deleted()));
        let Some((due, has_more)) = due else { return };
        self.has_removed.store(has_more, Ordering::Relaxed);
        if let Err(error) = due.unlink() {
            warn!(%error, "unlinking removed segments failed");
        }
    }

    /// Flushes on the calling thread if a segment was rolled. That may take seconds, for which no request should wait.
    pub(crate) fn flush_by_roll(&self) {
        if self.with(|state| state.owes_flush_by_roll()) != Some(true) {
            return;
        }
        let flush = self.slowly(|| self.with(State::begin_flush)).flatten();
        if let Some(Err(error)) = flush.map(FlushHandle::run) {
            warn!(topic = %self.topic, partition = self.index, %error, "flush failed");
            // The next round tries again if only a file could not be opened.
            self.touched.store(true, Ordering::Relaxed);
        }
    }

    /// See [`milena_replica::Replica::forget_recent`].
    pub(crate) fn forget_recent(&self) {
        self.with(State::forget_recent);
    }

    /// See [`milena_replica::Replica::shorten_recovery`].
    pub(crate) fn shorten_recovery(&self, least_bytes: u64) {
        self.slowly(|| self.with(|state| state.shorten_recovery(least_bytes)));
    }

    /// Whether the written batches require a flush, even if it cannot start now because no file descriptor is free.
    pub(crate) fn owes_flush_by_count(&self) -> bool {
        self.with(|state| state.owes_flush_by_count()).unwrap_or(false)
    }

    /// `flush.ms` of the topic.
    pub(crate) fn flush_ms(&self) -> i64 {
        self.config.load().flush_ms()
    }

    /// See [`milena_replica::Replica::owes_flush_to_join`].
    pub(crate) fn owes_flush_to_join(&self, leader_end: Offset) -> bool {
        self.with(|state| state.owes_flush_to_join(leader_end)).unwrap_or(false)
    }

    /// Records that the partition's directory is durable, so that the first append need not sync it.
    pub(crate) fn creation_is_durable(&self, synced: &Synced) {
        self.with(|state| state.creation_is_durable(synced));
        self.is_new.store(false, Ordering::Relaxed);
    }

    /// Calls `relocate` under the lock. If it succeeds, the log is on `disk`.
    pub(crate) fn change_disk<T>(
        &self,
        disk: Arc<Health>,
        threads: Arc<DiskThreads>,
        relocate: impl FnOnce(&mut State) -> Result<T, Error>,
    ) -> Option<Result<T, Error>> {
        let relocate = |state: &mut State| {
            relocate(state).inspect(|_| {
                self.disk.store(disk);
                self.threads.store(threads);
            })
        };
        let moved = self.slowly(|| self.with(relocate));
        self.touched.store(true, Ordering::Relaxed);
        moved
    }

    /// The offsets for the checkpoints.
    pub(crate) fn offsets_to_save(&self) -> Option<Checkpointed> {
        self.with(|state| state.offsets_to_save())
    }

    /// The current values of the offsets that have checkpoints.
    pub fn checkpointed(&self) -> Option<Checkpointed> {
        self.with(|state| state.checkpointed())
    }

    /// Closes the replica and writes everything. The caller syncs once for all partitions. Returns the last offsets for
    /// the checkpoints.
    pub fn close(&self) -> Result<Option<Checkpointed>, Error> {
        let Some(open) = self.open.lock().unwrap().take() else { return Ok(None) };
        let offsets = open.state.close(now())?;
        self.waiters.wake();
        Ok(Some(offsets))
    }

    /// As [`Replica::close`], for a caller that does not sync. `is_wanted` is asked under the lock.
    pub(crate) fn release_if(&self, is_wanted: impl FnOnce() -> bool) -> Option<Checkpointed> {
        let open = self.open.lock().unwrap().take_if(|_| is_wanted())?;
        let offsets = open.state.offsets_to_save();
        if let Err(error) = open.state.close(now()) {
            warn!(topic = %self.topic, partition = self.index, %error, "log not closed; it is recovered as after a crash");
        }
        self.waiters.wake();
        Some(offsets)
    }

    /// Closes the replica without writing, because its topic was deleted or its log has failed. Returns its directory.
    pub(crate) fn abandon(&self) -> Option<PathBuf> {
        let open = self.open.lock().unwrap().take()?;
        self.waiters.wake();
        Some(open.state.log().dir().to_path_buf())
    }
}
