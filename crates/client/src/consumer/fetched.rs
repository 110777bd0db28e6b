//! Turns one partition's part of a Fetch response into the records that the application may see.

use std::collections::{HashSet, VecDeque};
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use milena_records::{
    BatchHeader, BatchRecords, ControlRecord, Offset, ProducerId, Record, RecordsError, TransactionResult,
    batches,
};
use milena_wire::fetch::AbortedTransaction;

use super::options::ConsumerOptions;
use crate::Error;

/// Records of one partition, in order: one batch as it was produced.
#[derive(Clone, Debug)]
pub struct Fetched {
    pub topic: Arc<str>,
    pub partition: i32,
    /// The partition's high watermark at the time of the response; -1 in a share group.
    pub high_watermark: i64,
    /// In a share group, how often these records have been delivered, this time included.
    pub delivery_count: Option<i16>,
    /// Records outside of these offsets are skipped.
    offsets: Range<i64>,
    records: BatchRecords,
}

impl Fetched {
    /// The part of a batch that a member of a share group has acquired.
    pub(crate) fn acquired(
        topic: Arc<str>,
        partition: i32,
        offsets: &Range<i64>,
        delivery_count: i16,
        records: BatchRecords,
    ) -> Self {
        let (delivery_count, offsets) = (Some(delivery_count), offsets.clone());
        Self { topic, partition, high_watermark: -1, delivery_count, offsets, records }
    }

    /// The records from the consumer's position on; in a share group, the acquired ones.
    pub fn iter(&self) -> impl Iterator<Item = Result<Record<'_>, Error>> {
        let wanted = |it: &Result<Record<'_>, _>| {
            it.as_ref().map_or(true, |record| self.offsets.contains(&record.offset.0))
        };
        self.records.iter().filter(wanted).map(|it| it.map_err(|error| self.unreadable(&error)))
    }

    /// Header of the batch: producer, codec, timestamps.
    pub fn header(&self) -> &BatchHeader {
        self.records.header()
    }

    /// Bytes of the records in memory.
    pub fn inflated_bytes(&self) -> usize {
        self.records.body().len()
    }

    fn unreadable(&self, error: &RecordsError) -> Error {
        unreadable(&self.topic, self.partition, self.header().base_offset, error)
    }
}

pub(crate) fn unreadable(topic: &str, partition: i32, offset: Offset, error: &impl ToString) -> Error {
    Error::BadRecords { topic: topic.into(), partition, offset: offset.0, reason: error.to_string() }
}

/// Splits `bytes` into batches from `position` on. Returns the batches for the application, and the next position.
pub(crate) fn take_apart(
    topic: &Arc<str>,
    partition: i32,
    position: i64,
    high_watermark: i64,
    bytes: &Bytes,
    aborted: Vec<AbortedTransaction>,
    options: &ConsumerOptions,
) -> Result<(Vec<Fetched>, i64), Error> {
    let mut position = Offset(position);
    let mut fetched = Vec::new();
    let mut transactions = Transactions::new(aborted);
    let (mut complete, mut inflated) = (0, 0);
    for batch in batches(bytes) {
        let (header, batch) = batch.map_err(|error| unreadable(topic, partition, position, &error))?;
        complete += 1;
        if options.check_crcs {
            header
                .verify_crc(&batch)
                .map_err(|error| unreadable(topic, partition, header.base_offset, &error))?;
        }
        let open = || {
            BatchRecords::of(header, batch.slice(BatchHeader::SIZE..), options.inflated_limit)
                .map_err(|error| unreadable(topic, partition, header.base_offset, &error))
        };
        transactions.reach(header.base_offset);
        if header.is_control() {
            transactions.end(&header, &open()?);
        } else if header.next_offset() > position
            && !(options.read_committed && transactions.is_aborted(&header))
        {
            let (topic, offsets, records) = (topic.clone(), position.0..i64::MAX, open()?);
            inflated += records.body().len();
            fetched.push(Fetched {
                topic,
                partition,
                high_watermark,
                delivery_count: None,
                offsets,
                records,
            });
        }
        position = position.max(header.next_offset());
        if inflated >= options.inflated_at_once() {
            break;
        }
    }
    if complete == 0 && !bytes.is_empty() {
        return Err(unreadable(
            topic,
            partition,
            position,
            &"the answer holds only a part of the first batch",
        ));
    }
    Ok((fetched, position.0))
}

/// Which producers are within an aborted transaction.
struct Transactions {
    /// Aborted transactions not reached yet, by first offset.
    aborted: VecDeque<(Offset, ProducerId)>,
    current: HashSet<i64>,
}

impl Transactions {
    fn new(aborted: Vec<AbortedTransaction>) -> Self {
        let mut aborted: Vec<_> =
            aborted.into_iter().map(|it| (Offset(it.first_offset), ProducerId(it.producer_id))).collect();
        aborted.sort();
        Self { aborted: aborted.into(), current: HashSet::new() }
    }

    fn reach(&mut self, offset: Offset) {
        while let Some((_, producer)) = self.aborted.pop_front_if(|(first, _)| *first <= offset) {
            self.current.insert(producer.0);
        }
    }

    fn end(&mut self, header: &BatchHeader, records: &BatchRecords) {
        for record in records.iter().map_while(Result::ok) {
            let marker = ControlRecord::parse(record.key, record.value);
            if let Some(ControlRecord::EndTransaction { result: TransactionResult::Abort, .. }) = marker {
                self.current.remove(&header.producer_id.0);
            }
        }
    }

    fn is_aborted(&self, header: &BatchHeader) -> bool {
        header.is_transactional() && self.current.contains(&header.producer_id.0)
    }
}

#[cfg(test)]
#[path = "fetched_tests.rs"]
mod tests;
