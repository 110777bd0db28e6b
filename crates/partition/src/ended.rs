//! Late markers, for producers that keep their epoch.
//!
//! A client before KIP-890 uses one epoch for many transactions. A marker may be delayed, and its repetition may have
//! ended its transaction long ago. When it arrives, it looks like a marker of the transaction that is open now, and
//! would end that one: commit half of it, or abort what the client commits (KIP-1228). Apache Kafka cannot distinguish
//! the two. Milena's coordinator sends with each marker the transaction that it ends and the leader epoch that it is
//! meant for. A leader remembers the transactions that ended in its epoch, and refuses markers for an earlier epoch.

use milena_bug_switches::{Bug, is_on};
use milena_records::{LeaderEpoch, ProducerId};

use crate::markers::Marker;
use crate::producers::Producers;

/// Information that the coordinator sends with a marker. It is not written to the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MarkerAddress {
    /// Identifies the transaction: greater for a later one of the same producer. Never 0.
    pub sequence: u64,
    /// The leader epoch for which the coordinator sends the marker.
    pub leader_epoch: LeaderEpoch,
}

/// Most producers whose last ended transaction is remembered; further ones replace the oldest.
const ENDED_KEPT: usize = 10_000;

impl Producers {
    /// Whether the marker belongs to a transaction that already ended in this leader epoch, while another one is open
    /// or the coordinator is not newer. Then nothing must be written.
    pub fn is_late(&self, marker: &Marker, address: &MarkerAddress) -> bool {
        let id = marker.producer_id;
        let ended = self.ended.get(&id.0).is_some_and(|last| address.sequence <= *last);
        // The epoch of a newer coordinator must be written to the log, see `check_marker`.
        let is_known =
            self.by_id.get(&id.0).is_some_and(|it| marker.coordinator_epoch <= it.coordinator_epoch);
        ended && (is_known || self.open_since(id).is_some()) && !is_on(Bug::AcceptLateMarker)
    }

    /// Records that the marker with this address is in the log: it was just written, or already there, perhaps from an
    /// earlier leader.
    pub fn ended(&mut self, producer_id: ProducerId, address: &MarkerAddress) {
        if self.ended.len() >= ENDED_KEPT && !self.ended.contains_key(&producer_id.0) {
            let first = self.ended.iter().min_by_key(|(_, sequence)| **sequence).map(|(id, _)| *id);
            first.map(|first| self.ended.remove(&first));
        }
        let last = self.ended.entry(producer_id.0).or_default();
        *last = address.sequence.max(*last);
    }
}

#[cfg(test)]
mod tests {
    use milena_records::{BatchHeader, Offset, ProducerEpoch, TransactionResult};

    use super::*;

    fn marker(coordinator_epoch: i32) -> Marker {
        Marker {
            producer_id: ProducerId(7),
            producer_epoch: ProducerEpoch(0),
            coordinator_epoch,
            result: TransactionResult::Commit,
            transaction_version: 0,
        }
    }

    /// A marker of producer 7 in the log.
    fn batch() -> BatchHeader {
        BatchHeader {
            base_offset: Offset(0),
            batch_length: 66,
            partition_leader_epoch: LeaderEpoch(3),
            magic: 2,
            crc: 0,
            attributes: 0x30,
            last_offset_delta: 0,
            base_timestamp: 0,
            max_timestamp: 0,
            producer_id: ProducerId(7),
            producer_epoch: ProducerEpoch(0),
            base_sequence: -1,
            record_count: 1,
        }
    }

    #[test]
    fn what_ended_in_this_leader_epoch_does_not_end_again() {
        let at = |sequence| MarkerAddress { sequence, leader_epoch: LeaderEpoch(3) };
        let mut producers = Producers::default();
        assert!(!producers.is_late(&marker(1), &at(5)));
        producers.record_marker(&batch(), TransactionResult::Commit, 1);
        producers.ended(ProducerId(7), &at(5));
        for (coordinator_epoch, sequence, want) in
            [(1, 4, true), (1, 5, true), (1, 6, false), (2, 5, false), (2, 6, false)]
        {
            let late = producers.is_late(&marker(coordinator_epoch), &at(sequence));
            assert_eq!(late, want, "coordinator {coordinator_epoch} sequence {sequence}");
        }
        producers.ended(ProducerId(7), &at(2));
        assert!(producers.is_late(&marker(1), &at(5)));
        producers.forget_verifications();
        assert!(!producers.is_late(&marker(1), &at(5)));
    }

    #[test]
    fn what_is_remembered_is_bounded() {
        let mut producers = Producers::default();
        for id in 0..ENDED_KEPT as i64 + 10 {
            let address = MarkerAddress { sequence: id as u64 + 1, leader_epoch: LeaderEpoch(0) };
            producers.ended(ProducerId(id), &address);
        }
        assert_eq!(producers.ended.len(), ENDED_KEPT);
        assert!(!producers.ended.contains_key(&9) && producers.ended.contains_key(&10));
    }
}
