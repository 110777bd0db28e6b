//! What becomes of the source's producers when a mirrored partition is promoted.

use std::sync::Arc;

use milena_bug_switches::{Bug, is_on};
use milena_log::LogConfig;
use milena_partition::{EpochCache, Marker, Origin, Producers};
use milena_records::{BatchHeader, Offset, ProducerId, TransactionResult};
use tracing::warn;

use crate::open::log_config;
use crate::{Now, Replica};

/// A transaction of the source that was open at a failover, and was aborted here.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AbortedCopy {
    pub producer_id: ProducerId,
    /// Offset of its first record in this partition.
    pub first_offset: Offset,
    pub last_offset: Offset,
}

impl Replica {
    /// Call this before each [`Replica::apply`].
    pub fn set_origin(&mut self, origin: Origin) {
        let before = self.state.origin();
        if origin == before {
            return;
        }
        self.state.set_origin(origin);
        self.apply_log_config();
        // A log that was just opened has replayed its batches without knowing which are the source's.
        let shares_ids = matches!(origin, Origin::Promoted { shared_ids_below: 1.., .. });
        self.producers_are_old |= before == Origin::Own && shares_ids && !is_on(Bug::ReplayProducerOfSource);
    }

    /// The source's transactions that this process has aborted.
    pub fn aborted_copies(&self) -> &[AbortedCopy] {
        self.copy.as_ref().map_or(&[], |it| &it.aborted)
    }

    /// The log start offset of a copy follows the source's, so its own retention rests.
    pub(crate) fn apply_log_config(&mut self) {
        let config = log_config(&self.config);
        let delete = config.delete && self.state.origin() != Origin::Mirrored;
        self.log.set_config(Arc::new(LogConfig { delete, ..config }));
    }

    /// Forgets a producer of the source before a producer of this cluster uses its id.
    pub(crate) fn forget_copied(&mut self, producer: ProducerId) {
        if let Some(start) = self.state.origin().own_start_for(producer, self.log.epochs()) {
            self.producers.forget_copied(producer, start);
        }
    }

    /// Aborts the source's open transactions, for which no coordinator here would ever write a marker. The markers have
    /// each producer's own epochs. Returns whether none is left.
    pub(crate) fn abort_copied_transactions(&mut self, now: Now) -> bool {
        let Origin::Promoted { first_own_epoch, skipped_to, .. } = self.state.origin() else { return true };
        if !self.skip_to(skipped_to, now) {
            self.copy_state().must_abort = true;
            return false;
        }
        // Without an epoch of the source, its records are deleted, and a later leader cannot tell whose a transaction is.
        let epochs = self.log.epochs().entries();
        let knows_start = epochs.first().is_some_and(|it| it.epoch < first_own_epoch);
        let own = epochs.iter().find(|it| it.epoch >= first_own_epoch);
        let own = own.filter(|_| knows_start || self.leader_epoch() == first_own_epoch);
        let own_start =
            own.filter(|_| !is_on(Bug::KeepTxnOfSourceOpen)).map_or(Offset::ZERO, |it| it.start_offset);
        for entry in self.producers.entries() {
            let (producer_id, first_offset) = (entry.producer_id, entry.current_transaction_first_offset);
            // No own record is below a skip. The leaders before may have begun anew, and not known the transaction.
            let is_skipped =
                (Offset::ZERO..skipped_to).contains(&first_offset) && entry.last_offset < skipped_to;
            // Whoever has begun it, an abort loses nothing if all its records are deleted.
            let is_deleted =
                first_offset >= Offset::ZERO && (first_offset..self.log_start()).contains(&entry.last_offset);
            if !is_skipped && !is_deleted && !(Offset::ZERO..own_start).contains(&first_offset) {
                continue;
            }
            let marker = Marker {
                producer_id,
                producer_epoch: entry.epoch,
                coordinator_epoch: entry.coordinator_epoch.max(0),
                result: TransactionResult::Abort,
                transaction_version: 0,
            };
            if self.write_marker(&marker, now).is_none() {
                self.copy_state().must_abort = true;
                return false;
            }
            let last_offset = entry.last_offset;
            warn!(
                dir = %self.log.dir().display(), producer_id = producer_id.0, %first_offset, %last_offset, event = "mirror",
                "aborted a transaction that was open at the source"
            );
            self.copy_state().aborted.push(AbortedCopy { producer_id, first_offset, last_offset });
        }
        self.copy.iter_mut().for_each(|it| it.must_abort = false);
        true
    }

    /// Moves the log end to `offset` with an empty batch. A former leader may have begun anew there: its empty log would
    /// pass for one that has all own records below. Returns false if the batch cannot be written.
    fn skip_to(&mut self, offset: Offset, now: Now) -> bool {
        if self.log_end() >= offset || is_on(Bug::ReuseSkippedOffsets) {
            return true;
        }
        let mut batch = BatchHeader::gap(1);
        batch.stamp(offset + -1, self.leader_epoch());
        self.write(batch, now).is_some()
    }

    /// Whether nothing of the source is open any more. It tries again after a marker could not be written.
    pub(crate) fn has_ended_copied_transactions(&mut self, now: Now) -> bool {
        self.copy.as_ref().is_none_or(|it| !it.must_abort) || self.abort_copied_transactions(now)
    }
}

/// Does for a batch in the log what its leader did before it appended it.
pub(crate) fn forget_copied_before(
    batch: &BatchHeader,
    (origin, epochs): (Origin, &EpochCache),
    producers: &mut Producers,
) {
    let start = origin.own_start_for(batch.producer_id, epochs);
    if let Some(start) = start.filter(|start| batch.base_offset >= *start) {
        producers.forget_copied(batch.producer_id, start);
    }
}
