//! Finds the timestamp of the next record that a consumer will get, for its lag in seconds.

use milena_log::ReadPlan;
use milena_records::{BatchHeader, BatchRecords, Offset, Rules, TimestampType};

use super::{Read, Step};
use crate::Replica;

/// A batch whose timestamps lie this close together is not decompressed; its header is exact enough.
const EXACT_MS: i64 = 100;
/// Most batches without records that are skipped. Then the time of the next one counts.
const MOST_SKIPPED: usize = 1_000;

/// Reads the timestamp of the first record at or after an offset, in milliseconds since 1970; negative if its producer
/// gave none. The result is `None` if there is no such record, or if it cannot be read.
///
/// Transaction markers are skipped: many clients never commit an offset beyond the last one.
#[derive(Debug)]
pub struct TimeRead {
    at: Offset,
    skipped: usize,
    /// The header of the batch whose records are read next; `None` if a header is read next.
    batch: Option<BatchHeader>,
}

impl TimeRead {
    /// Begins at `offset`.
    pub fn new(offset: Offset) -> Self {
        Self { at: offset, skipped: 0, batch: None }
    }

    /// Looks at the header of the next batch. Returns the result if the header is enough.
    fn read_header(&mut self, plan: ReadPlan) -> Option<Option<i64>> {
        let beyond = plan.beyond();
        let header = match (plan.header(), beyond) {
            (Ok(Some(header)), _) => header,
            // Compaction may have removed the end of the segment.
            (Ok(None), Some(next)) => {
                self.at = next;
                return None;
            }
            (Ok(None), None) | (Err(_), _) => return Some(None),
        };
        if header.is_control() || header.record_count == 0 {
            return self.skip(&header).map(Some);
        }
        if header.timestamp_type() == TimestampType::LogAppendTime {
            return Some(Some(header.max_timestamp));
        }
        let is_close = header.max_timestamp.saturating_sub(header.base_timestamp) <= EXACT_MS;
        // Compaction keeps the delete horizon in the place of the first timestamp (KIP-534).
        if header.delete_horizon().is_none() && (self.at <= header.base_offset || is_close) {
            return Some(Some(header.base_timestamp));
        }
        self.batch = Some(header);
        None
    }

    fn read_records(&self, plan: ReadPlan) -> Option<i64> {
        let records = BatchRecords::open(&plan.run().ok()?.bytes, Rules::default().inflated_limit).ok()?;
        let first = records.iter().map_while(Result::ok).find(|record| record.offset >= self.at);
        first.map(|record| record.timestamp)
    }

    /// Goes on after a batch without a matching record. Returns its time if too many were skipped.
    fn skip(&mut self, batch: &BatchHeader) -> Option<i64> {
        (self.at, self.skipped) = (batch.next_offset(), self.skipped + 1);
        (self.skipped > MOST_SKIPPED).then_some(batch.max_timestamp)
    }
}

impl Read for TimeRead {
    type Output = Option<i64>;
    type Plan = ReadPlan;

    fn plan(&mut self, replica: &mut Replica) -> Step<Option<i64>, ReadPlan> {
        let at = self.at.max(replica.local_start());
        let plan = replica.log.plan_read(at, BatchHeader::SIZE, replica.high_watermark(), true);
        plan.map_or(Step::Done(None), Step::Read)
    }

    fn run(&mut self, plan: ReadPlan) -> Option<Option<i64>> {
        match self.batch.take() {
            Some(batch) => self.read_records(plan).or_else(|| self.skip(&batch)).map(Some),
            None => self.read_header(plan),
        }
    }

    fn closed(&mut self) -> Option<i64> {
        None
    }
}
