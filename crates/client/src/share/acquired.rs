//! The offsets that one response acquired in one partition, and their acknowledgements.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use milena_records::{BatchHeader, BatchRecords, Offset, batches};
use milena_wire::share_fetch::PartitionData;

use crate::consumer::unreadable;
use crate::{ConsumerOptions, Error, Fetched};

/// The type that acknowledges an offset without a record: one that was compacted away, or a transaction marker.
const GAP: i8 = 0;

/// The acknowledgement of a record. The numbers are those of the protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Acknowledgement {
    /// It was processed.
    Accept = 1,
    /// It may be delivered again.
    Release = 2,
    /// It cannot be processed and is not delivered again.
    Reject = 3,
}

pub(super) struct Acquired {
    pub topic: Arc<str>,
    pub partition: i32,
    /// Ascending.
    ranges: Vec<Range<i64>>,
    /// The offsets within `ranges` that have a record.
    records: BTreeMap<i64, Option<Acknowledgement>>,
}

impl Acquired {
    /// Returns also the acquired records. A response holds whole batches, which may contain other records.
    pub fn take_apart(
        topic: &str,
        data: PartitionData,
        options: &ConsumerOptions,
    ) -> Result<(Self, Vec<Fetched>), Error> {
        let (topic, partition) = (Arc::<str>::from(topic), data.partition_index);
        let range = |first: i64, last: i64| first..last.saturating_add(1);
        let mut ranges: Vec<_> = data
            .acquired_records
            .iter()
            .map(|it| (range(it.first_offset, it.last_offset), it.delivery_count))
            .collect();
        ranges.sort_by_key(|(range, _)| range.start);
        let mut fetched = Vec::new();
        let mut end = Offset(0);
        let mut all = batches(&data.records.map(|it| it.into_bytes()).unwrap_or_default());
        for batch in all.by_ref() {
            let (header, batch) = batch.map_err(|error| unreadable(&topic, partition, end, &error))?;
            let start = header.base_offset;
            end = header.next_offset();
            if options.check_crcs {
                header.verify_crc(&batch).map_err(|error| unreadable(&topic, partition, start, &error))?;
            }
            if header.is_control() {
                continue;
            }
            let records = BatchRecords::of(header, batch.slice(BatchHeader::SIZE..), options.inflated_limit)
                .map_err(|error| unreadable(&topic, partition, start, &error))?;
            for (range, deliveries) in ranges.iter().filter(|(it, _)| it.start < end.0 && start.0 < it.end) {
                fetched.push(Fetched::acquired(
                    topic.clone(),
                    partition,
                    range,
                    *deliveries,
                    records.clone(),
                ));
            }
        }
        let mut records = BTreeMap::new();
        for record in fetched.iter().flat_map(Fetched::iter) {
            records.insert(record?.offset.0, None);
        }
        fetched.retain(|it| it.iter().next().is_some());
        // The offsets of a truncated batch have records: acknowledging them as gaps would lose those.
        let known_end = if all.rest().is_empty() { i64::MAX } else { end.0 };
        let ranges = ranges.into_iter().map(|(it, _)| it.start..it.end.min(known_end));
        let ranges = ranges.filter(|it| !it.is_empty()).collect();
        Ok((Self { topic, partition, ranges, records }, fetched))
    }

    pub fn acknowledge(&mut self, offset: i64, acknowledgement: Acknowledgement) {
        if let Some(noted) = self.records.get_mut(&offset) {
            *noted = Some(acknowledgement);
        }
    }

    pub fn acknowledge_rest(&mut self, acknowledgement: Acknowledgement) {
        for noted in self.records.values_mut() {
            noted.get_or_insert(acknowledgement);
        }
    }

    /// Every acquired offset, in ascending runs of one acknowledge type. A record without one is released.
    pub fn runs(&self) -> Vec<(Range<i64>, i8)> {
        let mut runs: Vec<(Range<i64>, i8)> = Vec::new();
        let mut push = |offsets: Range<i64>, kind: i8| match runs.last_mut() {
            _ if offsets.is_empty() => {}
            Some((last, of_last)) if last.end == offsets.start && *of_last == kind => last.end = offsets.end,
            _ => runs.push((offsets, kind)),
        };
        for range in &self.ranges {
            let mut next = range.start;
            for (&offset, noted) in self.records.range(range.clone()) {
                push(next..offset, GAP);
                next = offset + 1;
                push(offset..next, noted.unwrap_or(Acknowledgement::Release) as i8);
            }
            push(next..range.end, GAP);
        }
        runs
    }
}
