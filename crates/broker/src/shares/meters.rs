//! Counters of the share groups on one broker.

use milena_share::{Acknowledgement, Verdict};

use crate::meters::Counter;

#[derive(Default)]
pub(crate) struct ShareMeters {
    /// Records by their index in [`Verdict::ALL`].
    pub(crate) acknowledged: [Counter; Verdict::ALL.len()],
    /// Records whose lock has expired.
    pub(crate) expired: Counter,
    /// Records that a dead letter queue has taken.
    pub(crate) dead_letters: Counter,
    /// Commands that the Raft group `share` has applied for this broker.
    pub(crate) commands: Counter,
}

impl ShareMeters {
    pub(crate) fn count(&self, acknowledgements: &[Acknowledgement]) {
        for it in acknowledgements {
            self.acknowledged[it.verdict as usize].add((it.offsets.end - it.offsets.start) as u64);
        }
    }
}
