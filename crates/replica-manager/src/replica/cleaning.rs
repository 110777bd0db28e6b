//! What the log cleaner needs of a partition: its dirty section, and the swap of cleaned segments.

use std::sync::atomic::Ordering;

use milena_log::{Cleanable, CleanedGroup, Cleaning, CleaningOptions, Error, FlushHandle};
use milena_records::Offset;
use milena_server_common::clock;
use tracing::warn;

use super::{OpenReplica, Replica};

/// The topic's settings that decide when a partition is cleaned.
#[derive(Debug, Clone, Copy)]
pub(crate) struct CleaningLimits {
    /// `min.cleanable.dirty.ratio`.
    pub(crate) min_dirty_ratio: f64,
    /// `max.compaction.lag.ms`.
    pub(crate) max_lag_ms: i64,
}

impl Replica {
    /// The section that can be cleaned now; `None` if the topic is not compacted, or if the partition is closed or
    /// excluded from cleaning.
    ///
    /// Rolls the active segment if its oldest record has waited for longer than `max.compaction.lag.ms`.
    pub(crate) fn survey(&self, now_ms: i64) -> Option<(Cleanable, CleaningLimits)> {
        let config = self.config.load();
        if !config.compacts() || self.is_uncleanable() {
            return None;
        }
        let limits = CleaningLimits {
            min_dirty_ratio: config.min_cleanable_dirty_ratio(),
            max_lag_ms: config.max_compaction_lag_ms(),
        };
        let min_lag_ms = config.min_compaction_lag_ms();
        let range = self.with(|state| {
            if limits.max_lag_ms != i64::MAX {
                state.roll_for_compaction(limits.max_lag_ms, now_ms);
            }
            state.log.cleanable(state.last_stable_offset(), min_lag_ms, now_ms)
        });
        range.map(|range| (range, limits))
    }

    /// `delete.retention.ms` of the topic.
    pub(crate) fn delete_retention_ms(&self) -> i64 {
        self.config.load().delete_retention_ms()
    }

    /// The flush that must complete before a section up to `end` is cleaned; `None` if all of it is flushed.
    pub(crate) fn flush_up_to(&self, end: Offset) -> Option<Result<FlushHandle, Error>> {
        self.with(|state| (state.log.recovery_point() < end).then(|| state.log.flush_handle()))?
    }

    /// Starts a cleaning; `None` if the partition is closed.
    pub(crate) fn begin_cleaning(
        &self,
        range: Cleanable,
        options: CleaningOptions,
    ) -> Option<Result<Cleaning, Error>> {
        self.with(|state| state.log.begin_cleaning(range, &state.producers.entries(), options))
    }

    /// Replaces segments by their cleaned version; false if the log has changed or the partition is closed.
    pub(crate) fn swap_cleaned(&self, group: CleanedGroup) -> Result<bool, Error> {
        let swapped = self.with(|state| state.log.swap(group, clock::unix_ms())).unwrap_or(Ok(false));
        self.touched.store(true, Ordering::Relaxed);
        self.has_removed.store(true, Ordering::Relaxed);
        swapped
    }

    /// Whether the log has not changed since the cleaning began.
    pub(crate) fn is_current(&self, cleaning: &Cleaning) -> bool {
        self.with(|state| state.log.is_current(cleaning)).unwrap_or(false)
    }

    /// Records that everything below `end` is clean.
    pub(crate) fn cleaned(&self, cleaning: &Cleaning, end: Offset) {
        self.with(|state| state.log.cleaned(cleaning, end));
    }

    /// Excludes the partition from cleaning until the next start.
    pub(crate) fn set_uncleanable(&self) {
        self.uncleanable.store(true, Ordering::Relaxed);
    }

    /// Whether cleaning has failed for this partition.
    pub fn is_uncleanable(&self) -> bool {
        self.uncleanable.load(Ordering::Relaxed)
    }

    /// Whether the partition was deleted, or closed for shutdown.
    pub(crate) fn is_closed(&self) -> bool {
        self.with(|_| ()).is_none()
    }
}

impl OpenReplica {
    fn roll_for_compaction(&mut self, max_lag_ms: i64, now_ms: i64) {
        match self.log.roll_for_compaction(max_lag_ms, now_ms) {
            Ok(false) => {}
            Ok(true) => {
                self.rolled = true;
                let taken = self
                    .rebuild_producers()
                    .and_then(|()| self.log.take_snapshot(&self.producers.entries(), self.log.log_end()));
                if let Err(error) = taken {
                    warn!(%error, "producer snapshot not written");
                }
            }
            Err(error) => warn!(%error, "active segment not rolled for compaction"),
        }
    }
}
