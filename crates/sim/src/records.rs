//! The batches that producers send, and the records that the oracles find in a log.

use std::ops::Range;

use bytes::Bytes;
use milena_records::{
    BatchBuilder, BatchRecords, Compression, LeaderEpoch, Offset, ProducerEpoch, ProducerId,
};
use milena_replica::Replica;

use crate::message::Produce;

/// No batch of one record is larger.
const RECORD_BYTES: usize = 80;
/// A producer uses a key again after so many records. It has had the answer for the earlier one by then.
pub(crate) const KEYS: i32 = 32;

/// One record. Producer and sequence identify it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Record {
    pub(crate) producer: u32,
    pub(crate) sequence: i32,
    pub(crate) epoch: LeaderEpoch,
}

impl Record {
    /// What the client sent, whichever leader stored it.
    pub(crate) fn value(&self) -> (u32, i32) {
        (self.producer, self.sequence)
    }
}

/// The batch of a request, as a client encodes it.
pub(crate) fn batch(request: &Produce, timestamp: i64, has_keys: bool) -> Bytes {
    let producer = ProducerId(request.producer.into());
    let mut batch =
        BatchBuilder::new(Compression::None).producer(producer, ProducerEpoch(0), request.sequence);
    for sequence in request.sequence..request.sequence + request.count {
        let key = (request.producer * KEYS as u32 + (sequence % KEYS) as u32).to_be_bytes();
        batch.push(timestamp, has_keys.then_some(&key[..]), has_keys.then_some(&[]), &[]);
    }
    batch.build().to_bytes()
}

/// What these batches have at each offset from `from` on; `None` where compaction has removed a record.
pub(crate) fn decode(batches: &Bytes, from: i64) -> Vec<Option<Record>> {
    let mut records = Vec::new();
    for batch in milena_records::batches(batches) {
        let (header, bytes) = batch.expect("a log returns whole batches");
        let (producer, epoch) = (header.producer_id.0 as u32, header.partition_leader_epoch);
        let (base, end) = (header.base_offset.0, header.next_offset().0);
        records.resize(records.len().max((end - from).max(0) as usize), None);
        let mut put = |offset: i64| {
            if offset >= from {
                let sequence = header.base_sequence + (offset - base) as i32;
                records[(offset - from) as usize] = Some(Record { producer, sequence, epoch });
            }
        };
        if i64::from(header.record_count) == end - base {
            (base..end).for_each(put);
        } else {
            let left = BatchRecords::open(&bytes, usize::MAX).expect("it is sound");
            left.iter().for_each(|it| put(it.expect("it is sound").offset.0));
        }
    }
    records
}

/// The batches that a replica's files have at these offsets.
///
/// # Panics
/// If the log cannot be read there.
pub(crate) fn stored_batches(replica: &Replica, offsets: Range<i64>) -> Bytes {
    let (mut at, mut batches) = (offsets.start, Vec::new());
    while at < offsets.end {
        let max_bytes = (offsets.end - at) as usize * RECORD_BYTES;
        let slice =
            replica.log().read(Offset(at), max_bytes, replica.log_end(), true).expect("the log is readable");
        assert!(slice.next_offset.0 > at, "{} has no record at {at}", replica.log().dir().display());
        batches.extend_from_slice(&slice.bytes);
        at = slice.next_offset.0;
    }
    batches.into()
}

/// What a replica's files have at each of these offsets.
pub(crate) fn stored(replica: &Replica, offsets: Range<i64>) -> Vec<Option<Record>> {
    let mut records = decode(&stored_batches(replica, offsets.clone()), offsets.start);
    records.resize(offsets.count(), None);
    records
}
