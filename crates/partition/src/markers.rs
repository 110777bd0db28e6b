//! Transaction markers: control batches by which the coordinator ends a producer's transaction in a partition.
//!
//! The leader checks a marker before it is appended ([`Producers::check_marker`]); every replica records it once it is
//! in the log ([`Producers::record_marker`]). See KIP-98, KIP-890, KIP-1228.

use milena_records::{BatchHeader, Offset, ProducerEpoch, ProducerId, TransactionResult};

use crate::producers::{Producer, Producers};
use crate::transactions::CompletedTransaction;

/// The coordinator's decision about a producer's transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Marker {
    pub producer_id: ProducerId,
    /// The epoch of the marker. With `transaction.version` 2 it is the one after the transaction's epoch, which it
    /// fences.
    pub producer_epoch: ProducerEpoch,
    /// Epoch of the coordinator; an older one is that of a former coordinator.
    pub coordinator_epoch: i32,
    /// Commit or abort.
    pub result: TransactionResult,
    /// Feature level `transaction.version` of the transaction. From 2 on, the marker's epoch must be higher than the
    /// transaction's (KIP-1228).
    pub transaction_version: i8,
}

/// What to do with a valid marker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MarkerVerdict {
    Append,
    /// Nothing: an earlier delivery is already in the log.
    AlreadyWritten,
}

/// Why a marker is refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum MarkerFence {
    /// INVALID_PRODUCER_EPOCH: the marker's transaction has ended, and another one has begun.
    #[error("producer {producer_id}: marker epoch {got}, producer epoch {current}")]
    ProducerEpoch {
        producer_id: i64,
        /// Latest known epoch.
        current: i16,
        /// Epoch of the marker.
        got: i16,
    },
    /// TRANSACTION_COORDINATOR_FENCED: a later coordinator has already written a marker.
    #[error("producer {producer_id}: coordinator epoch {got} is older than {current}")]
    CoordinatorEpoch {
        producer_id: i64,
        /// Latest known epoch.
        current: i32,
        /// Epoch of the marker.
        got: i32,
    },
}

impl Producers {
    /// Checks a marker. A marker of an unknown producer is appended, because its epoch fences batches that may still
    /// arrive.
    pub fn check_marker(&self, marker: &Marker) -> Result<MarkerVerdict, MarkerFence> {
        let Some(producer) = self.by_id.get(&marker.producer_id.0) else { return Ok(MarkerVerdict::Append) };
        let is_open = self.open.first_offset_of(marker.producer_id).is_some();
        let least = match is_open && marker.transaction_version >= 2 {
            true => producer.epoch.0.saturating_add(1),
            false => producer.epoch.0,
        };
        if marker.producer_epoch.0 < least {
            return Err(MarkerFence::ProducerEpoch {
                producer_id: marker.producer_id.0,
                current: producer.epoch.0,
                got: marker.producer_epoch.0,
            });
        }
        if marker.coordinator_epoch < producer.coordinator_epoch {
            return Err(MarkerFence::CoordinatorEpoch {
                producer_id: marker.producer_id.0,
                current: producer.coordinator_epoch,
                got: marker.coordinator_epoch,
            });
        }
        // The marker of a new coordinator is written even if no transaction is open: its epoch must be known before the
        // next transaction, which the old coordinator could otherwise end.
        let is_repeat = !is_open
            && marker.producer_epoch == producer.epoch
            && marker.coordinator_epoch == producer.coordinator_epoch;
        Ok(if is_repeat { MarkerVerdict::AlreadyWritten } else { MarkerVerdict::Append })
    }

    /// The marker that aborts the producer's open transaction, if that has an epoch before `epoch`. The coordinator
    /// begins no epoch before all markers are written, so this log has lost the transaction's own marker.
    pub fn abort_before(&self, producer_id: ProducerId, epoch: ProducerEpoch) -> Option<Marker> {
        self.open_since(producer_id)?;
        let producer = self.by_id.get(&producer_id.0).filter(|it| it.epoch < epoch)?;
        Some(Marker {
            producer_id,
            producer_epoch: producer.epoch,
            coordinator_epoch: producer.coordinator_epoch.max(0),
            result: TransactionResult::Abort,
            transaction_version: 0,
        })
    }

    /// Records a marker from the log and returns the transaction that it ended. It cannot refuse, because the marker is
    /// already in the log.
    pub fn record_marker(
        &mut self,
        batch: &BatchHeader,
        result: TransactionResult,
        coordinator_epoch: i32,
    ) -> Option<CompletedTransaction> {
        let id = batch.producer_id;
        if !id.is_some() {
            return None;
        }
        self.refused.remove(&id.0);
        self.take_back_up_to(id, batch.producer_epoch);
        let producer = self.by_id.entry(id.0).or_insert_with(|| Producer::new(batch));
        producer.enter_epoch(batch.producer_epoch);
        producer.timestamp = batch.max_timestamp;
        producer.coordinator_epoch = coordinator_epoch;
        let completed = self.open.complete(id, batch.last_offset(), result)?;
        self.unreplicated.insert(completed.first_offset, completed.last_offset);
        Some(completed)
    }

    /// Whether a known producer has an open transaction, or has got a marker.
    pub fn has_transactions(&self) -> bool {
        !self.open.is_empty() || self.by_id.values().any(|it| it.coordinator_epoch >= 0)
    }

    /// First offset of the oldest undecided transaction: one without a marker, or one whose marker is not below
    /// `high_watermark` yet and may be lost with the leader.
    pub fn first_unstable_offset(&self, high_watermark: Offset) -> Option<Offset> {
        let mut unreplicated = self.unreplicated.iter();
        let undecided = unreplicated.find(|(_, marker)| **marker >= high_watermark).map(|(first, _)| *first);
        [undecided, self.open.first_offset()].into_iter().flatten().min()
    }

    /// Forgets ended transactions whose markers are below the high watermark; they mattered only for the last stable
    /// offset.
    pub fn committed_to(&mut self, high_watermark: Offset) {
        if !self.unreplicated.is_empty() {
            self.unreplicated.retain(|_, marker| *marker >= high_watermark);
        }
    }
}

#[cfg(test)]
#[path = "markers_tests.rs"]
mod tests;
