//! A model of one partition at the source: producers, elections that may lose records, and retention.

use std::collections::BTreeSet;

use bytes::Bytes;
use milena_partition::EpochCache;
use milena_records::{
    BatchBuilder, Compression, ControlRecord, LeaderEpoch, Offset, ProducerEpoch, ProducerId, StoredBatch,
    TransactionResult,
};
use milena_replica::{SourcePosition, SourceResponse};

use super::SHARED_IDS;
use crate::random::Random;

/// Higher than any epoch of the mirror's coordinator.
const COORDINATOR_EPOCH: i32 = 50;
const TRANSACTIONAL: ProducerId = ProducerId(900);

#[derive(Default)]
pub(super) struct Source {
    pub batches: Vec<StoredBatch>,
    pub log_start: Offset,
    pub epoch: i32,
    /// Its batches have no leader epoch.
    pub has_no_epochs: bool,
    /// Base offset and checksum of every batch that it ever had.
    pub written: BTreeSet<(Offset, u32)>,
    epochs: EpochCache,
    /// The next sequence of each producer with a shared id, then that of the transactional one.
    sequences: [i32; SHARED_IDS as usize + 1],
}

impl Source {
    pub fn end(&self) -> Offset {
        self.batches.last().map_or(Offset::ZERO, |batch| batch.header().next_offset())
    }

    pub fn last_stable_offset(&self) -> Offset {
        let own =
            self.batches.iter().rev().map(|it| it.header()).filter(|it| it.producer_id == TRANSACTIONAL);
        own.take_while(|it| !it.is_control()).last().map_or(self.end(), |it| it.base_offset)
    }

    /// Producers with shared ids stop early, so that their last sequence numbers are a new producer's first.
    pub fn produce(&mut self, random: &mut Random) {
        let (at, mut count) = (random.below(self.sequences.len() + 2), 1);
        let builder = BatchBuilder::new(Compression::None);
        let mut builder = match self.sequences.get(at).copied() {
            Some(sequence) if at == SHARED_IDS as usize => {
                builder.producer(TRANSACTIONAL, ProducerEpoch(3), sequence).transactional()
            }
            Some(sequence @ ..3) => builder.producer(ProducerId(at as i64), ProducerEpoch(0), sequence),
            _ => {
                count += random.below(3);
                builder
            }
        };
        self.sequences.get_mut(at).into_iter().for_each(|sequence| *sequence += 1);
        (0..count).for_each(|_| builder.push(1, None, Some(&random.bits().to_be_bytes()), &[]));
        self.append(builder.build());
    }

    pub fn end_transaction(&mut self, commits: bool) {
        let result = if commits { TransactionResult::Commit } else { TransactionResult::Abort };
        self.append(ControlRecord::end_transaction(
            result,
            COORDINATOR_EPOCH,
            TRANSACTIONAL,
            ProducerEpoch(3),
            1,
        ));
    }

    /// A new leader, which lacks the last `lost` batches.
    pub fn elect(&mut self, epochs: i32, lost: usize) {
        for _ in 0..lost {
            self.batches.pop_if(|batch| batch.header().base_offset >= self.log_start);
        }
        self.epochs.truncate_from_end(self.end());
        self.epoch += epochs;
        if !self.has_no_epochs {
            self.epochs.assign(LeaderEpoch(self.epoch), self.end());
        }
    }

    pub fn delete_records(&mut self, offset: Offset) {
        self.log_start = offset.clamp(self.log_start, self.end());
        self.epochs.truncate_from_start(self.log_start);
    }

    /// Answers a fetch as Apache Kafka does, with at most `count` batches.
    pub fn answer(&self, asked: &SourcePosition, count: usize) -> SourceResponse {
        let (offset, log_start) = (asked.fetch_offset, self.log_start);
        let out_of_range = SourceResponse::OutOfRange { log_start, high_watermark: self.end() };
        if asked.last_fetched_epoch >= LeaderEpoch(0) {
            match self
                .epochs
                .end_offset_of(asked.last_fetched_epoch, self.end())
                .filter(|_| offset >= log_start)
            {
                None => return out_of_range,
                Some(end) if end.epoch < asked.last_fetched_epoch || end.end_offset < offset => {
                    return SourceResponse::Diverging(end);
                }
                Some(_) => {}
            }
        }
        if offset < log_start || offset > self.end() {
            return out_of_range;
        }
        let batches = self.batches.iter().filter(|batch| batch.header().next_offset() > offset).take(count);
        SourceResponse::Batches {
            bytes: Bytes::from_iter(batches.flat_map(StoredBatch::to_bytes)),
            log_start,
        }
    }

    fn append(&mut self, mut batch: StoredBatch) {
        batch.stamp(self.end(), if self.has_no_epochs { LeaderEpoch::NONE } else { LeaderEpoch(self.epoch) });
        self.written.insert((self.end(), batch.header().crc));
        self.batches.push(batch);
    }
}
