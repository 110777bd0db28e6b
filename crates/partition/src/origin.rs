//! Where the records of a partition come from: its producers, or another cluster.
//!
//! Copied batches keep the source's leader epochs, so that consumers validate their positions as before. The leader epoch
//! of this cluster is above them all, and only fences until the promotion. Epoch and offset still name one record on
//! all replicas, so followers truncate as always.

use milena_bug_switches::{Bug, is_on};
use milena_records::{LeaderEpoch, Offset, ProducerId};

use crate::{EpochCache, EpochEnd, Producers, ReplicaState};

/// Where the records of a partition come from.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Origin {
    /// Producers write it.
    #[default]
    Own,
    /// Its leader copies it from a source.
    Mirrored,
    /// It was copied, and producers write it now.
    Promoted {
        /// Batches of earlier epochs are the source's.
        first_own_epoch: LeaderEpoch,
        /// Both clusters may have given out the producer ids below this one.
        shared_ids_below: i64,
        /// A replica may have begun its log anew at offsets up to this one.
        skipped_to: Offset,
    },
}

impl Origin {
    /// Where this cluster's own records begin, if `producer` may be a producer of either cluster.
    pub fn own_start_for(self, producer: ProducerId, epochs: &EpochCache) -> Option<Offset> {
        let Self::Promoted { first_own_epoch, shared_ids_below, .. } = self else { return None };
        if !(0..shared_ids_below).contains(&producer.0) || is_on(Bug::KeepProducerOfSource) {
            return None;
        }
        epochs.entries().iter().find(|it| it.epoch >= first_own_epoch).map(|it| it.start_offset)
    }
}

impl Producers {
    /// Forgets a producer whose last batch is below `own_start`, unless its transaction is open. Otherwise the first
    /// batches of this cluster's producer with that id would be taken for repeats, and acknowledged without being stored.
    pub fn forget_copied(&mut self, producer: ProducerId, own_start: Offset) {
        let is_copied = |known: &crate::producers::Producer| known.last_offset() < own_start;
        if self.open_since(producer).is_none() && self.by_id.get(&producer.0).is_some_and(is_copied) {
            self.by_id.remove(&producer.0);
        }
    }
}

impl ReplicaState {
    /// Where its records come from.
    pub fn origin(&self) -> Origin {
        self.origin
    }

    /// Call this before [`Self::lead`]. A promotion always comes with a new leader epoch.
    pub fn set_origin(&mut self, origin: Origin) {
        self.origin = origin;
    }

    /// The end of an epoch that a mirrored log has not reached: a follower, or a consumer that comes from the source, may
    /// know it already. Without an answer the follower would retry for ever, and the consumer would reset its offset.
    pub fn end_of_uncopied_epoch(&self, epoch: LeaderEpoch, epochs: &EpochCache) -> Option<EpochEnd> {
        let is_uncopied = self.origin == Origin::Mirrored && epoch > epochs.latest();
        let latest = epochs.entries().last().map_or(epoch, |it| it.epoch);
        (is_uncopied && !is_on(Bug::RefuseUncopiedEpoch))
            .then_some(EpochEnd { epoch: latest, end_offset: self.log_end })
    }
}
