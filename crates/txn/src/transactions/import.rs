//! Transactional ids that are taken over from an Apache Kafka.

use std::collections::BTreeSet;

use milena_state_machine::Changes;

use super::{Transactions, records};
use crate::state::{State, TransactionVersion};
use crate::transaction::{Partitions, ProducerIdAndEpoch, Transaction};

/// The sequence of an imported transaction. Every later one begins at a higher log index.
const FIRST_SEQUENCE: u64 = 1;

/// A transactional id as Apache Kafka stores it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ImportedTransaction {
    /// In the Prepare states, what the markers carry.
    pub producer: ProducerIdAndEpoch,
    /// The producer id before the epochs were used up.
    pub previous_producer_id: Option<i64>,
    /// The producer id from the end of this transaction on.
    pub next_producer_id: Option<i64>,
    pub state: State,
    /// Whether its end has bumped the epoch.
    pub version: TransactionVersion,
    /// Its partitions. Those of a decided transaction all get a marker again: Kafka does not store which have one.
    pub partitions: Partitions,
    /// `transaction.timeout.ms` of its producer.
    pub timeout_ms: i32,
    /// When its last transaction began.
    pub start_time_ms: Option<i64>,
    /// When it last changed.
    pub update_time_ms: i64,
}

impl ImportedTransaction {
    /// Key and value that store it. A decided transaction stays so until [`Transactions::complete_imported`].
    pub fn into_pair(self, transactional_id: &str) -> (Vec<u8>, Vec<u8>) {
        let ended = self.state.decision().and_then(|_| self.ended_by());
        let transaction = Transaction {
            producer: self.producer,
            last: ended.filter(|_| self.version == TransactionVersion::V2),
            next_producer_id: self.next_producer_id.filter(|_| self.state.is_prepared()),
            ended,
            timeout_ms: self.timeout_ms,
            state: self.state,
            version: self.version,
            partitions: self.partitions,
            groups: BTreeSet::new(),
            start_time_ms: self.start_time_ms,
            update_time_ms: self.update_time_ms,
            sequence: if self.state == State::Empty { 0 } else { FIRST_SEQUENCE },
        };
        (records::key(transactional_id), records::value(&transaction))
    }

    /// The id and epoch with which the client repeats the EndTxn of a decided transaction.
    fn ended_by(&self) -> Option<ProducerIdAndEpoch> {
        match (self.version, self.producer.epoch) {
            (TransactionVersion::V0, _) => Some(self.producer),
            (TransactionVersion::V2, 0) => self
                .previous_producer_id
                .map(|producer_id| ProducerIdAndEpoch { producer_id, epoch: ProducerIdAndEpoch::LAST_EPOCH }),
            (TransactionVersion::V2, epoch) => Some(ProducerIdAndEpoch { epoch: epoch - 1, ..self.producer }),
        }
    }
}

impl Transactions {
    /// Ties offsets that `group` has pending from a producer to its transaction. Returns `None` if that is open and now
    /// includes the group, else whether the offsets are committed. Without a decided transaction they are not.
    pub fn adopt_pending(
        &mut self,
        group: &str,
        producer: ProducerIdAndEpoch,
        changes: &mut Changes,
    ) -> Option<bool> {
        let found = self.entries.iter().find(|(_, it)| it.producer.producer_id == producer.producer_id);
        let Some((id, mut transaction)) = found.map(|(id, it)| (id.clone(), it.clone())) else {
            return Some(false);
        };
        if transaction.state != State::Ongoing {
            return Some(transaction.state == State::PrepareCommit && transaction.ended == Some(producer));
        }
        transaction.groups.insert(group.to_owned());
        self.put(&id, transaction, changes);
        None
    }

    /// Completes the decided transactions that have no partition to mark.
    pub fn complete_imported(&mut self, changes: &mut Changes) {
        for id in self.prepared.clone() {
            let mut transaction = self.entries[&id].clone();
            if transaction.partitions.is_empty() {
                transaction.complete();
                self.put(&id, transaction, changes);
            }
        }
    }
}
