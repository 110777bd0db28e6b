//! Work on a replica apart from reads and writes: DeleteRecords, retention, flushes, checkpoints, closing.

use std::path::PathBuf;
use std::sync::atomic::Ordering;

use milena_log::{Error, Expired, FlushHandle, Synced};
use milena_partition::Role;
use milena_records::Offset;
use milena_wire::ErrorCode;
use tracing::{info, warn};

use super::{Replica, Unflushed};
use crate::opened_log::Checkpointed;

/// Why records are not deleted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DeleteRefusal {
    /// Beyond the high watermark, or negative but not -1.
    OutOfRange,
    /// The topic's `cleanup.policy` does not include `delete`.
    Policy,
    /// Another broker leads.
    NotLeader,
}

impl DeleteRefusal {
    /// The corresponding error code of Kafka's protocol.
    pub fn code(self) -> ErrorCode {
        match self {
            Self::OutOfRange => ErrorCode::OffsetOutOfRange,
            Self::Policy => ErrorCode::PolicyViolation,
            Self::NotLeader => ErrorCode::NotLeaderOrFollower,
        }
    }
}

impl Replica {
    /// Moves the log start offset to `offset`; -1 deletes everything committed. Returns the new log start offset.
    pub fn delete_records(&self, offset: i64) -> Result<Offset, DeleteRefusal> {
        if !self.config.load().deletes() {
            return Err(DeleteRefusal::Policy);
        }
        let moved = self.with(|state| {
            if state.replica.role() != Role::Leader {
                return Err(DeleteRefusal::NotLeader);
            }
            let high_watermark = state.replica.high_watermark();
            let target = if offset == -1 { high_watermark } else { Offset(offset) };
            if target < Offset::ZERO || target > high_watermark {
                return Err(DeleteRefusal::OutOfRange);
            }
            state.log.advance_log_start(target);
            let start = state.log.log_start();
            state.replica.log_start_moved(start);
            Ok(start)
        });
        let start = moved.unwrap_or(Err(DeleteRefusal::NotLeader))?;
        self.touched.store(true, Ordering::Relaxed);
        self.waiters.wake();
        Ok(start)
    }

    /// The lowest log start offset among the live replicas; `None` while this broker does not lead.
    pub fn low_watermark(&self) -> Option<Offset> {
        self.with(|state| (state.replica.role() == Role::Leader).then(|| state.replica.low_watermark()))?
    }

    /// Whether the replica has changed since the last call.
    pub(crate) fn take_touched(&self) -> bool {
        self.touched.swap(false, Ordering::Relaxed)
    }

    /// Removes expired segments and producers.
    pub(crate) fn retain(&self, now_ms: i64, producer_expiration_ms: i64) {
        let retained = self.with(|state| {
            state.producers.expire(now_ms, producer_expiration_ms);
            let producers = || state.producers.entries();
            let removed = state.log.retention(now_ms, state.replica.high_watermark(), producers);
            let start = state.log.log_start();
            state.replica.log_start_moved(start);
            (removed, start, state.log.has_deleted())
        });
        let Some((removed, log_start, has_removed)) = retained else { return };
        self.has_removed.fetch_or(has_removed, Ordering::Relaxed);
        match removed {
            Ok(removed) if removed.is_empty() => {}
            Ok(removed) => {
                let config = self.config.load();
                for run in removed.chunk_by(|(_, before), (_, next)| before == next) {
                    let by = match run[0].1 {
                        Expired::Time => format!("retention.ms={}", config.retention_ms()),
                        Expired::Size => format!("retention.bytes={}", config.retention_bytes()),
                        Expired::LogStart => {
                            "log start offset, moved by DeleteRecords or the leader".to_owned()
                        }
                    };
                    info!(topic = %self.topic, partition = self.index, segments = run.len(), %by, %log_start, "retention removed segments");
                }
                self.waiters.wake();
            }
            Err(error) => warn!(%error, "retention failed"),
        }
    }

    /// Deletes the files of segments removed at least `file.delete.delay.ms` ago. Runs without the lock, because
    /// gigabytes take a while.
    pub(crate) fn purge(&self, now_ms: i64) {
        if !self.has_removed.load(Ordering::Relaxed) {
            return;
        }
        let due = self.with(|state| (state.log.take_removed(now_ms), state.log.has_deleted()));
        let Some((due, has_more)) = due else { return };
        self.has_removed.store(has_more, Ordering::Relaxed);
        if let Err(error) = due.unlink() {
            warn!(%error, "unlinking removed segments failed");
        }
    }

    /// The flush of rolled segments, or of everything if `all`; to be run without the lock.
    pub(crate) fn due_flush(&self, all: bool) -> Option<FlushHandle> {
        self.with(|state| {
            if !(state.log.needs_flush() && (all || state.rolled)) {
                return None;
            }
            let handle = state.log.flush_handle().map_err(|error| warn!(%error, "flush failed")).ok()?;
            (state.unflushed, state.rolled) = (Unflushed::default(), false);
            Some(handle)
        })?
    }

    /// Whether anything is unflushed.
    pub(crate) fn needs_flush(&self) -> bool {
        self.with(|state| state.log.needs_flush()).unwrap_or(false)
    }

    /// Records that the partition's directory is durable, so that the first append need not sync it.
    pub(crate) fn creation_is_durable(&self, synced: &Synced) {
        self.with(|state| state.log.creation_is_durable(synced));
    }

    /// The offsets for the checkpoints.
    pub fn checkpointed(&self) -> Option<Checkpointed> {
        self.with(|state| Checkpointed {
            recovery_point: state.log.recovery_point(),
            log_start: state.log.log_start(),
            high_watermark: state.replica.high_watermark(),
            cleaned_to: state.log.cleaned_to(),
        })
    }

    /// Closes the replica and writes everything. The caller syncs once for all partitions. Returns the last offsets for
    /// the checkpoints.
    pub fn close(&self) -> Result<Option<Checkpointed>, Error> {
        let Some(mut state) = self.state.lock().unwrap().take() else { return Ok(None) };
        // The producer state goes into a snapshot that the next start trusts.
        state.rebuild_producers()?;
        let log_start = state.log.log_start();
        let high_watermark = state.replica.high_watermark();
        let cleaned_to = state.log.cleaned_to();
        let recovery_point = state.log.close_unsynced(&state.producers.entries())?;
        self.waiters.wake();
        Ok(Some(Checkpointed { recovery_point, log_start, high_watermark, cleaned_to }))
    }

    /// Closes the replica without writing, because its topic was deleted or its log has failed. Returns its directory.
    pub(crate) fn abandon(&self) -> Option<PathBuf> {
        let state = self.state.lock().unwrap().take()?;
        self.waiters.wake();
        Some(state.log.dir().to_path_buf())
    }
}
