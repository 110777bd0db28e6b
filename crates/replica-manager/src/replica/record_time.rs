//! Finds the timestamp of the next record that a consumer will get, for its lag in seconds.

use milena_log::ReadPlan;
use milena_records::{BatchHeader, BatchRecords, Offset, Rules, TimestampType};

use super::Replica;

/// A batch whose timestamps lie this close together is not decompressed; its header is exact enough.
const EXACT_MS: i64 = 100;
/// Most batches without records that are skipped. Then the time of the next one counts.
const MOST_SKIPPED: usize = 1_000;

impl Replica {
    /// The timestamp of the first record at or after `offset`, in milliseconds since 1970; negative if its producer gave
    /// none. `None` if there is no such record, or if it cannot be read.
    ///
    /// Transaction markers are skipped: many clients never commit an offset beyond the last one.
    pub fn time_of(&self, offset: i64) -> Option<i64> {
        let (mut at, mut skipped) = (Offset(offset), 0);
        loop {
            let plan = self.plan_batch(at)?;
            let beyond = plan.beyond();
            let Some(header) = plan.header().ok()? else {
                // Compaction may have removed the end of the segment.
                at = beyond?;
                continue;
            };
            match self.time_in(&header, at) {
                Some(time) => return Some(time),
                None if skipped == MOST_SKIPPED => return Some(header.max_timestamp),
                None => (at, skipped) = (header.next_offset(), skipped + 1),
            }
        }
    }

    /// The same within one batch.
    fn time_in(&self, header: &BatchHeader, at: Offset) -> Option<i64> {
        if header.is_control() || header.record_count == 0 {
            return None;
        }
        if header.timestamp_type() == TimestampType::LogAppendTime {
            return Some(header.max_timestamp);
        }
        let is_close = header.max_timestamp.saturating_sub(header.base_timestamp) <= EXACT_MS;
        // Compaction keeps the delete horizon in the place of the first timestamp (KIP-534).
        if header.delete_horizon().is_none() && (at <= header.base_offset || is_close) {
            return Some(header.base_timestamp);
        }
        let batch = self.plan_batch(at)?.run().ok()?.bytes;
        let records = BatchRecords::open(&batch, Rules::default().inflated_limit).ok()?;
        records.iter().map_while(Result::ok).find(|record| record.offset >= at).map(|record| record.timestamp)
    }

    fn plan_batch(&self, at: Offset) -> Option<ReadPlan> {
        self.with(|state| {
            let (at, upper) = (at.max(state.log.log_start()), state.replica.high_watermark());
            state.log.plan_read(at, BatchHeader::SIZE, upper, true).ok()
        })?
    }
}
