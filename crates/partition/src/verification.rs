//! Verification of transactions: before a transaction begins in a partition, the leader asks the coordinator (KIP-890).
//!
//! Otherwise a delayed batch could open a transaction that the coordinator has already ended, and it would stay open
//! forever. A [`Guard`] represents one verification. A marker or a new leader epoch invalidates it, so that an answer
//! about the previous transaction does not admit a batch to the next one. If each transaction has its own epoch, a
//! marker of the previous transaction does not invalidate it, since the two can be distinguished.

use milena_bug_switches::{Bug, is_on};
use milena_records::{BatchHeader, Offset, ProducerEpoch, ProducerId};

use crate::markers::Marker;
use crate::producers::{Producers, SequenceRefusal};

/// A verification that is still valid.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Guard {
    /// Ids start at 1.
    id: u64,
    /// Whether the producer uses a new epoch for each transaction, and begins with sequence number 0 in each partition.
    begins_at_zero: bool,
}

impl Guard {
    /// For all batches if verification is off: `transaction.partition.verification.enable=false`.
    pub const WAIVED: Self = Self { id: 0, begins_at_zero: false };
    /// For batches that were not verified: they continue an open transaction, or another broker led the partition at
    /// that time. If such a batch would begin a transaction, it is refused like one with an outdated verification, so
    /// that the client sends it again and it is verified.
    pub const UNASKED: Self = Self { id: u64::MAX, begins_at_zero: false };
}

/// A pending verification.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Verification {
    epoch: ProducerEpoch,
    id: u64,
    begins_at_zero: bool,
    pub(crate) asked_at_ms: i64,
}

/// Most pending verifications per partition; further ones replace the oldest.
const QUESTIONS_KEPT: usize = 10_000;

impl Producers {
    /// The guard to append `batch` with if the coordinator must be asked first. `None` for batches without a
    /// transaction, repeated batches, and batches of an open transaction.
    pub fn verify(&mut self, batch: &BatchHeader, begins_at_zero: bool, now_ms: i64) -> Option<Guard> {
        let (id, epoch) = (batch.producer_id, batch.producer_epoch);
        let is_settled = !batch.is_transactional()
            || !id.is_some()
            || self.is_open(id, epoch)
            || self.by_id.get(&id.0).is_some_and(|known| epoch < known.epoch)
            || self.repeated(batch).is_some();
        if is_settled {
            return None;
        }
        if let Some(asked) = self.verifications.get_mut(&id.0).filter(|asked| asked.epoch == epoch) {
            asked.asked_at_ms = now_ms;
            asked.begins_at_zero &= begins_at_zero;
            return Some(Guard { id: asked.id, begins_at_zero });
        }
        if self.verifications.len() >= QUESTIONS_KEPT {
            let oldest = self.verifications.iter().min_by_key(|(_, asked)| asked.id).map(|(id, _)| *id);
            oldest.map(|oldest| self.verifications.remove(&oldest));
        }
        self.questions += 1;
        let asked = Verification { epoch, id: self.questions, begins_at_zero, asked_at_ms: now_ms };
        self.verifications.insert(id.0, asked);
        Some(Guard { id: asked.id, begins_at_zero })
    }

    /// Whether a batch accepted by [`Producers::check`] may be appended, with regard to transactions. `guard` is that
    /// of its verification, if the coordinator confirmed it.
    pub fn check_transaction(
        &self,
        batch: &BatchHeader,
        guard: Option<Guard>,
    ) -> Result<(), SequenceRefusal> {
        let (id, epoch) = (batch.producer_id, batch.producer_epoch);
        if !batch.is_transactional() || self.is_open(id, epoch) || is_on(Bug::SkipTxnVerification) {
            return Ok(());
        }
        let Some(guard) = guard else { return Err(SequenceRefusal::NotVerified { producer_id: id.0 }) };
        if guard == Guard::WAIVED {
            return Ok(());
        }
        let asked = self.verifications.get(&id.0).filter(|asked| asked.epoch == epoch);
        if asked.is_none_or(|asked| asked.id != guard.id) && !is_on(Bug::ReuseTxnVerification) {
            return Err(SequenceRefusal::Outdated { producer_id: id.0 });
        }
        if guard.begins_at_zero && batch.base_sequence != 0 && !self.by_id.contains_key(&id.0) {
            let got = batch.base_sequence;
            return Err(SequenceRefusal::OutOfOrder { producer_id: id.0, expected_after: -1, got });
        }
        Ok(())
    }

    /// Invalidates verifications after a marker of this epoch. With a new epoch for each transaction, the marker has
    /// the epoch of the next transaction, so a verification of that one stays valid: the marker of the previous
    /// transaction often arrives while the next one is being verified.
    pub(crate) fn take_back_up_to(&mut self, id: ProducerId, epoch: ProducerEpoch) {
        let survives =
            |asked: &Verification| asked.epoch > epoch || asked.epoch == epoch && asked.begins_at_zero;
        if self.verifications.get(&id.0).is_some_and(|asked| !survives(asked)) {
            self.verifications.remove(&id.0);
        }
    }

    /// Called after the leader has written `marker`. Before `transaction.version` 2 a marker has the epoch of the
    /// transaction that it ended, whichever protocol the producer used.
    pub fn marker_written(&mut self, marker: &Marker) {
        let id = marker.producer_id.0;
        let ended = |asked: &Verification| asked.epoch <= marker.producer_epoch;
        if marker.transaction_version < 2 && self.verifications.get(&id).is_some_and(ended) {
            self.verifications.remove(&id);
        }
    }

    /// Called when a new leader epoch begins: pending verifications and the ended transactions of the previous epoch no
    /// longer count.
    pub fn forget_verifications(&mut self) {
        self.verifications.clear();
        self.ended.clear();
    }

    /// Whether a transaction of exactly this epoch is open.
    fn is_open(&self, id: ProducerId, epoch: ProducerEpoch) -> bool {
        self.open_since(id).is_some() && self.by_id.get(&id.0).is_some_and(|known| known.epoch == epoch)
    }

    /// First offset of the open transaction of a producer.
    pub(crate) fn open_since(&self, id: ProducerId) -> Option<Offset> {
        self.open.first_offset_of(id)
    }
}
