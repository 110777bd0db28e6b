//! State of the idempotent producers of a partition, and which batches are accepted from them.
//!
//! The state depends only on the log: the leader checks a batch before the append ([`Producers::check`]), and every
//! replica records appended batches ([`Producers::record`]). After a restart it is rebuilt from the latest snapshot and
//! the batches after it. See KIP-98, KIP-360.

use std::collections::{BTreeMap, VecDeque};

use milena_bug_switches::{Bug, is_on};
use milena_records::{BatchHeader, Offset, ProducerEpoch, ProducerId};

use crate::transactions::OpenTransactions;
use crate::verification::Verification;

/// Batches kept per producer id: the number of requests that a client may have in flight. Each of them can be sent
/// again, and is then answered with the offset of the first one.
pub const BATCHES_KEPT: usize = 5;

/// Sequence numbers continue with zero after this value.
const LAST_SEQUENCE: i32 = i32::MAX;

/// One remembered batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BatchMetadata {
    /// Sequence of the first record.
    pub first_sequence: i32,
    /// Sequence of the last record, inclusive.
    pub last_sequence: i32,
    /// Offset of the last record, inclusive.
    pub last_offset: Offset,
    /// Last offset minus base offset; never negative.
    pub offset_delta: i32,
    /// Largest timestamp of the batch, in milliseconds; returned again for a repeated batch on topics with
    /// LogAppendTime.
    pub timestamp: i64,
}

impl BatchMetadata {
    fn of(batch: &BatchHeader) -> Self {
        Self {
            first_sequence: batch.base_sequence,
            last_sequence: batch.last_sequence(),
            last_offset: batch.last_offset(),
            offset_delta: batch.last_offset_delta,
            timestamp: batch.max_timestamp,
        }
    }

    /// Offset of the first record.
    pub fn base_offset(&self) -> Offset {
        Offset(self.last_offset.0 - i64::from(self.offset_delta))
    }
}

/// A producer in Kafka's `.snapshot` file, which contains only its last batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ProducerEntry {
    pub producer_id: ProducerId,
    pub epoch: ProducerEpoch,
    /// Sequence of its last record, -1 if none is known.
    pub last_sequence: i32,
    /// Offset of its last record, -1 if none is known.
    pub last_offset: Offset,
    /// Last offset minus base offset of its last batch.
    pub offset_delta: i32,
    /// Timestamp of its last batch, in milliseconds.
    pub timestamp: i64,
    /// Epoch of the transaction coordinator that wrote its last marker, -1 if none.
    pub coordinator_epoch: i32,
    /// First offset of its open transaction, -1 if none.
    pub current_transaction_first_offset: Offset,
}

impl ProducerEntry {
    /// The producer's last batch, if one is known.
    pub fn last_batch(&self) -> Option<BatchMetadata> {
        (self.last_sequence >= 0).then(|| BatchMetadata {
            first_sequence: sequence_before(self.last_sequence, self.offset_delta),
            last_sequence: self.last_sequence,
            last_offset: self.last_offset,
            offset_delta: self.offset_delta,
            timestamp: self.timestamp,
        })
    }
}

/// What to do with a valid batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SequenceVerdict {
    /// Append it: it is new.
    Accept,
    /// Do not append it: it is already in the log. Return the earlier result.
    Duplicate(BatchMetadata),
}

/// Why a batch of an idempotent producer is refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum SequenceRefusal {
    /// OUT_OF_ORDER_SEQUENCE_NUMBER: there is a gap, or the batch repeats one that is no longer remembered.
    #[error("producer {producer_id}: sequence {got} does not follow {expected_after}")]
    OutOfOrder {
        producer_id: i64,
        /// Last sequence number in the log, -1 at the start of an epoch.
        expected_after: i32,
        /// First sequence number of the refused batch.
        got: i32,
    },
    /// INVALID_PRODUCER_EPOCH: the producer already has a later epoch.
    #[error("producer {producer_id}: epoch {got} is older than {current}")]
    FencedEpoch {
        producer_id: i64,
        /// Latest known epoch.
        current: i16,
        /// Epoch of the refused batch.
        got: i16,
    },
    /// INVALID_TXN_STATE: a batch without a transaction, while a transaction of the same producer is open.
    #[error("producer {producer_id}: a transaction is open since offset {first_offset}")]
    TransactionOpen {
        producer_id: i64,
        /// First offset of the open transaction.
        first_offset: i64,
    },
    /// INVALID_TXN_STATE: the transaction was not verified with the coordinator.
    #[error("producer {producer_id}: the batch is not part of an ongoing transaction")]
    NotVerified { producer_id: i64 },
    /// NOT_ENOUGH_REPLICAS, so that the client sends the batch again and it is verified again: since the verification a
    /// marker was written, or the leader epoch has changed.
    #[error("producer {producer_id}: the coordinator's answer is about an earlier transaction or leader")]
    Outdated { producer_id: i64 },
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Producer {
    pub(crate) epoch: ProducerEpoch,
    batches: VecDeque<BatchMetadata>,
    pub(crate) timestamp: i64,
    pub(crate) coordinator_epoch: i32,
}

impl Producer {
    /// A producer whose first known batch is `batch`.
    pub(crate) fn new(batch: &BatchHeader) -> Self {
        Self {
            epoch: batch.producer_epoch,
            batches: VecDeque::new(),
            timestamp: batch.max_timestamp,
            coordinator_epoch: -1,
        }
    }

    /// Changes the epoch; the sequence numbers then start again.
    pub(crate) fn enter_epoch(&mut self, epoch: ProducerEpoch) {
        if self.epoch != epoch {
            self.epoch = epoch;
            self.batches.clear();
        }
    }

    /// The remembered batch that `batch` repeats.
    fn repeated(&self, batch: &BatchHeader) -> Option<&BatchMetadata> {
        let (first, last) = (batch.base_sequence, batch.last_sequence());
        self.batches.iter().find(|known| known.first_sequence == first && known.last_sequence == last)
    }

    /// Offset of its last record; -1 if a marker began its epoch.
    pub(crate) fn last_offset(&self) -> Offset {
        self.batches.back().map_or(Offset::NONE, |batch| batch.last_offset)
    }

    fn last_sequence(&self) -> i32 {
        self.batches.back().map_or(-1, |batch| batch.last_sequence)
    }
}

/// All idempotent producers of one partition.
///
/// As in Apache Kafka there is no limit on their number; [`Producers::expire`] removes idle ones.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Producers {
    pub(crate) by_id: BTreeMap<i64, Producer>,
    /// Transactions without a marker.
    pub(crate) open: OpenTransactions,
    /// Ended transactions whose marker may still be lost: first offset, and offset of the marker.
    pub(crate) unreplicated: BTreeMap<Offset, Offset>,
    /// Pending verifications of transactions that are not open here. Not part of the log.
    pub(crate) verifications: BTreeMap<i64, Verification>,
    /// For each producer, the last transaction that ended in this leader epoch. Not part of the log.
    pub(crate) ended: BTreeMap<i64, u64>,
    /// Number of verifications so far, used as the id of the latest.
    pub(crate) questions: u64,
    /// Producers that are about to expire by their timestamps, and since when that is known. Not part of the log.
    pub(crate) idle: BTreeMap<i64, i64>,
    /// Lowest refused sequence numbers of producers that have no batch in the log. Not part of the log.
    pub(crate) refused: BTreeMap<i64, Refused>,
}

/// The lowest refused sequence number of an unknown producer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Refused {
    epoch: ProducerEpoch,
    lowest: i32,
    at_ms: i64,
}

/// How long refusals and verifications are remembered, in milliseconds: longer than a client retries a batch by
/// default.
const REFUSAL_KEPT_MS: i64 = 300_000;

/// Most refusals remembered per partition.
const REFUSALS_KEPT: usize = 1000;

impl Producers {
    /// Checks a batch from a producer without changing anything. Batches without a producer id are accepted.
    pub fn check(&self, batch: &BatchHeader) -> Result<SequenceVerdict, SequenceRefusal> {
        let id = batch.producer_id.0;
        if id < 0 {
            return Ok(SequenceVerdict::Accept);
        }
        // The producer has expired, or all its records were deleted. Any sequence number is accepted, unless an earlier
        // batch was refused a moment ago: that one will be sent again.
        let Some(producer) = self.by_id.get(&id) else {
            return match self.refused.get(&id).filter(|_| !is_on(Bug::OvertakeRefusedBatch)) {
                Some(it) if it.epoch == batch.producer_epoch && batch.base_sequence > it.lowest => {
                    Err(SequenceRefusal::OutOfOrder {
                        producer_id: id,
                        expected_after: it.lowest - 1,
                        got: batch.base_sequence,
                    })
                }
                _ => Ok(SequenceVerdict::Accept),
            };
        };
        if batch.producer_epoch < producer.epoch {
            return Err(SequenceRefusal::FencedEpoch {
                producer_id: id,
                current: producer.epoch.0,
                got: batch.producer_epoch.0,
            });
        }
        let first = batch.base_sequence;
        if batch.producer_epoch > producer.epoch {
            self.check_outside_transaction(batch)?;
            return if first == 0 {
                Ok(SequenceVerdict::Accept)
            } else {
                Err(SequenceRefusal::OutOfOrder { producer_id: id, expected_after: -1, got: first })
            };
        }
        if let Some(known) = producer.repeated(batch) {
            return Ok(SequenceVerdict::Duplicate(*known));
        }
        self.check_outside_transaction(batch)?;
        // -1 if a marker began the epoch; the next sequence number is then 0.
        let expected_after = producer.last_sequence();
        if first == next_sequence(expected_after) {
            Ok(SequenceVerdict::Accept)
        } else {
            Err(SequenceRefusal::OutOfOrder { producer_id: id, expected_after, got: first })
        }
    }

    /// Refuses a batch without a transaction while a transaction of its producer is open.
    fn check_outside_transaction(&self, batch: &BatchHeader) -> Result<(), SequenceRefusal> {
        match self.open_since(batch.producer_id) {
            Some(open) if !batch.is_transactional() => Err(SequenceRefusal::TransactionOpen {
                producer_id: batch.producer_id.0,
                first_offset: open.0,
            }),
            _ => Ok(()),
        }
    }

    /// The remembered batch of the same epoch that `batch` repeats.
    pub(crate) fn repeated(&self, batch: &BatchHeader) -> Option<&BatchMetadata> {
        let producer = self.by_id.get(&batch.producer_id.0)?;
        if producer.epoch == batch.producer_epoch { producer.repeated(batch) } else { None }
    }

    /// Records a batch that was refused with a retriable error, such as NOT_ENOUGH_REPLICAS. A later batch of the same
    /// producer, sent at the same time, must not be appended first. Apache Kafka would accept it as the first batch of
    /// an unknown producer, out of order.
    pub fn refused(&mut self, batch: &BatchHeader, now_ms: i64) {
        let id = batch.producer_id.0;
        if id < 0 || self.by_id.contains_key(&id) {
            return;
        }
        let new = Refused { epoch: batch.producer_epoch, lowest: batch.base_sequence, at_ms: now_ms };
        if let Some(known) = self.refused.get_mut(&id) {
            let is_lower = known.epoch == new.epoch && new.lowest < known.lowest;
            if new.epoch > known.epoch || is_lower { *known = new } else { known.at_ms = now_ms }
        } else if self.refused.len() < REFUSALS_KEPT {
            self.refused.insert(id, new);
        }
    }

    /// Call this on the state that was rebuilt after a truncation to `log_end`. A producer that has lost all its batches
    /// sends them again, so they count as [refused](Self::refused). Ids below `first_id` are left out.
    pub fn expect_truncated(&mut self, before: &Self, log_end: Offset, first_id: i64, now_ms: i64) {
        self.refused.clone_from(&before.refused);
        for (id, producer) in
            before.by_id.iter().filter(|(id, _)| **id >= first_id && !self.by_id.contains_key(id))
        {
            if let Some(first) = producer.batches.iter().find(|it| it.last_offset >= log_end)
                && self.refused.len() < REFUSALS_KEPT
            {
                self.refused.insert(
                    *id,
                    Refused { epoch: producer.epoch, lowest: first.first_sequence, at_ms: now_ms },
                );
            }
        }
    }

    /// Records a batch of data from the log, with its final offsets; markers go to [`Self::record_marker`]. It cannot
    /// refuse, because the batch is already in the log.
    pub fn record(&mut self, batch: &BatchHeader) {
        let id = batch.producer_id.0;
        if id < 0 || batch.is_control() {
            return;
        }
        self.refused.remove(&id);
        self.idle.remove(&id);
        let producer = self.by_id.entry(id).or_insert_with(|| Producer::new(batch));
        producer.enter_epoch(batch.producer_epoch);
        let kept = if is_on(Bug::RememberOneBatch) { 1 } else { BATCHES_KEPT };
        if producer.batches.len() >= kept {
            producer.batches.pop_front();
        }
        producer.batches.push_back(BatchMetadata::of(batch));
        producer.timestamp = batch.max_timestamp;
        if batch.is_transactional() {
            self.open.begin(batch.producer_id, batch.base_offset);
            self.verifications.remove(&id);
        }
    }

    /// Removes producers whose latest batch is older than `expiration_ms` at `now_ms`, except those with an open
    /// transaction. Returns the number of removed producers.
    ///
    /// A producer that writes records with old timestamps is not idle: a batch whose response was lost must still be
    /// recognised when it is sent again. So each producer is kept for as long as its client may retry, counted from the
    /// first call that found its latest batch near the limit.
    pub fn expire(&mut self, now_ms: i64, expiration_ms: i64) -> usize {
        self.refused.retain(|_, refused| now_ms.saturating_sub(refused.at_ms) < REFUSAL_KEPT_MS);
        self.verifications.retain(|_, asked| now_ms.saturating_sub(asked.asked_at_ms) < REFUSAL_KEPT_MS);
        let before = self.by_id.len();
        let grace_ms = REFUSAL_KEPT_MS.min(expiration_ms);
        self.by_id.retain(|id, producer| {
            let age_ms = now_ms.saturating_sub(producer.timestamp);
            if self.open.first_offset_of(ProducerId(*id)).is_some() || age_ms < expiration_ms - grace_ms {
                self.idle.remove(id);
                return true;
            }
            let since = *self.idle.entry(*id).or_insert(now_ms);
            age_ms < expiration_ms || now_ms.saturating_sub(since) < grace_ms
        });
        self.idle.retain(|id, _| self.by_id.contains_key(id));
        before - self.by_id.len()
    }

    /// An empty state, to be rebuilt from the log. Guards issued before stay invalid.
    pub fn emptied(&self) -> Self {
        Self { questions: self.questions, ..Self::default() }
    }

    /// Replaces the state by that of a snapshot.
    pub fn restore(&mut self, entries: &[ProducerEntry]) {
        *self = self.emptied();
        for entry in entries {
            let mut batches =
                self.by_id.remove(&entry.producer_id.0).map(|it| it.batches).unwrap_or_default();
            batches.extend(entry.last_batch());
            let open = entry.current_transaction_first_offset;
            if open.0 >= 0 && !is_on(Bug::DropOpenTxnsFromSnapshot) {
                self.open.begin(entry.producer_id, open);
            }
            self.by_id.insert(
                entry.producer_id.0,
                Producer {
                    epoch: entry.epoch,
                    batches,
                    timestamp: entry.timestamp,
                    coordinator_epoch: entry.coordinator_epoch,
                },
            );
        }
    }

    /// Restores remembered batches that a snapshot does not contain. `newest` are the headers at the end of the log,
    /// oldest first. A batch is restored if it directly precedes the known ones.
    pub fn recall(&mut self, newest: &[BatchHeader]) {
        for batch in newest.iter().rev() {
            let Some(producer) = self.by_id.get_mut(&batch.producer_id.0) else { continue };
            let Some(first) = producer.batches.front() else { continue };
            let leads_up = batch.producer_epoch == producer.epoch
                && batch.last_offset() < first.base_offset()
                && next_sequence(batch.last_sequence()) == first.first_sequence;
            if leads_up && !batch.is_control() && producer.batches.len() < BATCHES_KEPT {
                producer.batches.push_front(BatchMetadata::of(batch));
            }
        }
    }

    /// The state for a snapshot or for DescribeProducers, by ascending producer id.
    pub fn entries(&self) -> Vec<ProducerEntry> {
        self.by_id
            .iter()
            .map(|(&id, producer)| {
                let last = producer.batches.back();
                let open = self.open.first_offset_of(ProducerId(id));
                ProducerEntry {
                    producer_id: ProducerId(id),
                    epoch: producer.epoch,
                    last_sequence: producer.last_sequence(),
                    last_offset: last.map_or(Offset(-1), |batch| batch.last_offset),
                    offset_delta: last.map_or(0, |batch| batch.offset_delta),
                    timestamp: producer.timestamp,
                    coordinator_epoch: producer.coordinator_epoch,
                    current_transaction_first_offset: open.unwrap_or(Offset(-1)),
                }
            })
            .collect()
    }

    /// As [`Self::entries`], with an entry for each remembered batch, oldest first. Apache Kafka and earlier releases
    /// take the last entry of a producer.
    pub fn entries_of_all_batches(&self) -> Vec<ProducerEntry> {
        let mut all = Vec::new();
        for (last, producer) in self.entries().into_iter().zip(self.by_id.values()) {
            all.extend(producer.batches.iter().rev().skip(1).rev().map(|batch| {
                let BatchMetadata { last_sequence, last_offset, offset_delta, timestamp, .. } = *batch;
                ProducerEntry { last_sequence, last_offset, offset_delta, timestamp, ..last }
            }));
            all.push(last);
        }
        all
    }

    /// Number of known producers.
    pub fn len(&self) -> usize {
        self.by_id.len()
    }

    /// Whether no producer is known.
    pub fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }
}

fn next_sequence(last: i32) -> i32 {
    if last == LAST_SEQUENCE { 0 } else { last + 1 }
}

/// The sequence number `back` records before `last`, with wrap-around.
fn sequence_before(last: i32, back: i32) -> i32 {
    if last >= back { last - back } else { LAST_SEQUENCE - (back - last - 1) }
}

#[cfg(test)]
#[path = "producers_tests.rs"]
mod tests;
