//! Decides when a replica is flushed: after `flush.messages` records, after `flush.ms`, and before a new replica joins
//! the ISR.

use std::sync::atomic::Ordering;

use milena_config::TopicConfig;
use milena_log::FlushHandle;
use milena_server_common::clock;

use super::{OpenReplica, Replica};

/// From this many bytes on, records copied outside the ISR count as a new copy of the log, not as a short lag.
const LARGE_COPY: u64 = 8 << 20;

/// Records written since the last flush.
#[derive(Debug, Default)]
pub(super) struct Unflushed {
    /// Records, for `flush.messages`.
    pub(super) records: i64,
    /// When the first of them was written, for `flush.ms`; in monotonic milliseconds.
    since_ms: Option<i64>,
    /// Bytes copied while this replica was not in sync.
    copied: u64,
}

impl Unflushed {
    /// Counts written records.
    pub(super) fn add(&mut self, records: i32) {
        self.records += i64::from(records);
        self.since_ms.get_or_insert_with(clock::monotonic_ms);
    }

    /// Counts bytes copied by a replica that is not in sync.
    pub(super) fn copy(&mut self, bytes: usize) {
        self.copied += bytes as u64;
    }

    /// Whether the copied bytes are a large part of a log of `size` bytes.
    fn is_large_copy(&self, size: u64) -> bool {
        self.copied >= LARGE_COPY.min(size.div_ceil(2)).max(1)
    }

    /// Whether the first of the records will have waited for longer than `flush_ms` at `at_ms`.
    fn is_overdue(&self, flush_ms: i64, at_ms: i64) -> bool {
        self.since_ms.is_some_and(|since| at_ms.saturating_sub(since) >= flush_ms)
    }
}

impl Replica {
    /// The flush that `flush.messages` requires before a follower sends its position: for `acks=all` the leader counts
    /// everything before that position as stored.
    pub(crate) fn due_flush_by_count(&self) -> Option<FlushHandle> {
        if self.owes_flush_by_count() { self.due_flush(true) } else { None }
    }

    /// Whether such a flush is required, even if it cannot start now because no file descriptor is free.
    pub(crate) fn owes_flush_by_count(&self) -> bool {
        let most = self.config.load().flush_messages();
        most != i64::MAX && self.with(|state| state.unflushed.records >= most).unwrap_or(false)
    }

    /// Whether this replica has caught up with `leader_end` and must be flushed before it reports that. It then joins
    /// the ISR: it may become leader, and a reassignment deletes the original. The other replicas have had most of the
    /// records on disk for a long time. After a short lag no flush is needed, since the missed records are as new on
    /// the other replicas.
    pub(crate) fn owes_flush_to_join(&self, leader_end: i64) -> bool {
        let owes = |state: &mut OpenReplica| {
            state.log.log_end().0 >= leader_end
                && !state.replica.is_in_sync()
                && state.unflushed.is_large_copy(state.log.size_bytes())
        };
        self.with(owes).unwrap_or(false)
    }

    /// The flush that `flush.ms` requires before `at_ms`, the next check on the monotonic clock.
    pub(crate) fn due_flush_by_time(&self, at_ms: i64) -> Option<FlushHandle> {
        let flush_ms = self.flush_ms();
        if flush_ms == i64::MAX || !self.with(|state| state.unflushed.is_overdue(flush_ms, at_ms))? {
            return None;
        }
        // The checkpoints must get the new recovery point.
        self.touched.store(true, Ordering::Relaxed);
        self.due_flush(true)
    }

    /// `flush.ms` of the topic.
    pub(crate) fn flush_ms(&self) -> i64 {
        TopicConfig::flush_ms(&self.config.load())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_copy_is_measured_by_the_log() {
        let mut unflushed = Unflushed::default();
        assert!(!unflushed.is_large_copy(0), "nothing was copied");
        unflushed.copy(1000);
        assert!(unflushed.is_large_copy(1000) && unflushed.is_large_copy(2000));
        assert!(!unflushed.is_large_copy(2001));
        unflushed.copy(8 << 20);
        assert!(unflushed.is_large_copy(1 << 40));
    }

    #[test]
    fn the_first_record_since_a_flush_sets_the_time() {
        let mut unflushed = Unflushed::default();
        assert!(!unflushed.is_overdue(0, i64::MAX));
        unflushed.add(2);
        unflushed.add(3);
        let since = unflushed.since_ms.unwrap();
        assert_eq!(unflushed.records, 5);
        assert!(!unflushed.is_overdue(60_000, since + 59_999));
        assert!(unflushed.is_overdue(60_000, since + 60_000));
    }
}
