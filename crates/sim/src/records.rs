//! The batches that producers send, and the records that the oracles find in a log.

use std::ops::Range;

use bytes::Bytes;
use milena_records::{BatchBuilder, Compression, LeaderEpoch, Offset, ProducerEpoch, ProducerId};
use milena_replica::Replica;

use crate::message::Produce;

/// No batch of one record is larger.
const RECORD_BYTES: usize = 80;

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
pub(crate) fn batch(request: &Produce, timestamp: i64) -> Bytes {
    let producer = ProducerId(request.producer.into());
    let mut batch =
        BatchBuilder::new(Compression::None).producer(producer, ProducerEpoch(0), request.sequence);
    for _ in 0..request.count {
        batch.push(timestamp, None, None, &[]);
    }
    batch.build().to_bytes()
}

/// The records of these batches, each with its offset.
pub(crate) fn decode(batches: &Bytes) -> impl Iterator<Item = (i64, Record)> {
    milena_records::batches(batches).flat_map(|batch| {
        let (header, _) = batch.expect("a log returns whole batches");
        let (producer, epoch) = (header.producer_id.0 as u32, header.partition_leader_epoch);
        (0..header.record_count).map(move |at| {
            (
                header.base_offset.0 + i64::from(at),
                Record { producer, sequence: header.base_sequence + at, epoch },
            )
        })
    })
}

/// The records that a replica's files have at these offsets.
///
/// # Panics
/// If the log cannot be read there, or has a gap.
pub(crate) fn stored(replica: &Replica, offsets: Range<i64>) -> Vec<Record> {
    let mut records = Vec::with_capacity(offsets.clone().count());
    let mut at = offsets.start;
    while at < offsets.end {
        let max_bytes = (offsets.end - at) as usize * RECORD_BYTES;
        let slice =
            replica.log().read(Offset(at), max_bytes, replica.log_end(), true).expect("the log is readable");
        assert!(slice.next_offset.0 > at, "{} has no record at {at}", replica.log().dir().display());
        let wanted = at..offsets.end;
        for (offset, record) in decode(&slice.bytes).filter(|(offset, _)| wanted.contains(offset)) {
            assert_eq!(offset, at, "{} has a gap", replica.log().dir().display());
            records.push(record);
            at += 1;
        }
    }
    records
}
