//! Keeps a member in the middle of its work until `evict` hits it. A short test would end before its first heartbeat.
//!
//! The member gets the first few records, and then none until it has joined again, as if the others were written later.

use std::time::Duration;

use bytes::Bytes;
use milena_records::{BatchBuilder, BatchRecords, Compression, TimestampType, batches};

use super::super::armed::Subject;
use super::super::fault::Kind;
use super::super::ledger::MOST_BATCH_BYTES;
use super::{Passage, Traffic, bounded};

/// Longer than the default intervals of heartbeats.
const LONGEST_PAUSE: Duration = Duration::from_secs(7);
/// A client fetches again at once after an empty response.
const EMPTY_FETCH_TIME: Duration = Duration::from_millis(100);

impl Traffic {
    pub(super) fn is_paused(&self, group: &str, now: Duration) -> bool {
        self.pauses.get(group).is_some_and(|it| now < it.1)
    }

    /// What the group of `subject` gets in place of `records`, which it has fetched from `start`.
    pub(super) fn shortened(
        &mut self,
        subject: &Subject,
        records: &Bytes,
        start: i64,
        passage: &mut Passage,
    ) -> Option<Bytes> {
        let group = *subject.groups.first()?;
        if self.is_paused(group, passage.now) {
            passage.step.not_before = passage.step.not_before.max(passage.now + EMPTY_FETCH_TIME);
            return Some(Bytes::new());
        }
        // The records of a transaction may be aborted, and then the member has nothing to work on.
        let (header, first) = batches(records).flatten().next().filter(|it| !it.0.is_transactional())?;
        let is_member = self.members.has_any(group);
        let fault = self.armed.next(subject, passage.now, |kind, _| kind == Kind::Evict && is_member)?;
        // One fault pauses a group only once, even if it has not hit during that pause.
        let pause = Some(bounded(&mut self.pauses, group.to_owned())).filter(|it| it.0 != fault)?;
        *pause = (fault, passage.now + LONGEST_PAUSE);
        let middle = start.max(header.base_offset.0).midpoint(header.last_offset().0);
        Some(up_to(&first, middle).unwrap_or(first))
    }
}

/// The batch without its records after `last`. `None` if a producer could not have written that.
fn up_to(batch: &Bytes, last: i64) -> Option<Bytes> {
    let records = BatchRecords::open(batch, MOST_BATCH_BYTES).ok()?;
    let header = records.header();
    if header.record_count != header.last_offset_delta + 1
        || header.timestamp_type() != TimestampType::CreateTime
    {
        return None;
    }
    let mut builder = BatchBuilder::new(Compression::None).producer(
        header.producer_id,
        header.producer_epoch,
        header.base_sequence,
    );
    for it in records.iter().flatten().take_while(|it| it.offset.0 <= last) {
        builder.push(it.timestamp, it.key, it.value, &Vec::from_iter(it.headers));
    }
    let mut built = builder.build();
    built.stamp(header.base_offset, header.partition_leader_epoch);
    Some(built.to_bytes())
}
