//! Counters of the share groups on one broker.

use milena_server_common::meters::Counter;
use milena_share::{AcknowledgeType, Acknowledgement};

/// Counters of acknowledgements and deliveries, for `/metrics`.
#[derive(Default)]
pub struct ShareMeters {
    /// Records by their index in [`AcknowledgeType::ALL`].
    pub acknowledged: [Counter; AcknowledgeType::ALL.len()],
    /// Records whose lock has expired.
    pub expired: Counter,
    /// Records that a dead letter queue has taken.
    pub dead_letters: Counter,
    /// Records whose header `milena-deliver-at` could not be read.
    pub unreadable_times: Counter,
    /// Records that left the log while they waited for their keys, pauses or times.
    pub deleted_waiting: Counter,
    /// Commands that the Raft group `share` has applied for this broker.
    pub commands: Counter,
}

impl ShareMeters {
    /// Counts the records of these acknowledgements.
    pub fn count(&self, acknowledgements: &[Acknowledgement]) {
        for it in acknowledgements {
            self.acknowledged[it.ack_type as usize].add((it.offsets.end - it.offsets.start) as u64);
        }
    }
}
