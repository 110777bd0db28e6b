//! The replicated state: every transactional id, and the effect of each command.

mod begin;
mod end;
mod expiry;
mod import;
mod init;
mod markers;
mod reads;
mod records;

use std::collections::{BTreeMap, BTreeSet};

use milena_state_machine::Changes;

pub use import::ImportedTransaction;
pub use markers::{MarkersDue, MarkersOutcome};
pub use reads::Listing;
pub use records::{KEY_PREFIX, Record, RestoreError};

use crate::command::Command;
use crate::refusal::Refusal;
use crate::transaction::{ProducerIdAndEpoch, Transaction};

/// State of all transactional ids, a function of the log alone.
///
/// Reads do not lock and do not change anything. A read that a client must be able to rely on must follow a
/// confirmation of leadership (ReadIndex): this value may be that of a leader that was replaced.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Transactions {
    entries: BTreeMap<String, Transaction>,
    /// The ids whose transactions are decided and lack markers. Derived from `entries`.
    prepared: BTreeSet<String>,
    /// The deadlines of the open transactions. Derived from `entries`.
    deadlines: BTreeSet<(i64, String)>,
}

/// The result of applying a command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Applied {
    /// The reply.
    pub answer: Answer,
    /// A transaction with offsets was decided: in the same entry, the groups must make them visible or drop
    /// them.
    pub settled: Option<Settled>,
}

/// Offsets of groups whose transaction was decided.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Settled {
    /// The id and epoch with which the producer committed the offsets, before any epoch bump.
    pub producer: ProducerIdAndEpoch,
    /// Groups that were part of the transaction.
    pub groups: Vec<String>,
    /// Visible, or dropped.
    pub commit: bool,
}

/// The reply to a command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Answer {
    /// InitProducerId: the client's new producer id and epoch.
    Initialized(Result<ProducerIdAndEpoch, Refusal>),
    /// AddPartitionsToTxn, AddOffsetsToTxn, or a Produce that added its partition: the same for all partitions.
    Added(Result<(), Refusal>),
    /// TxnOffsetCommit: on success, the embedded group command must be applied at the same index.
    OffsetsAdmitted(Result<(), Refusal>),
    /// EndTxn: the transaction is decided. Holds the client's next id and epoch, which EndTxn v5 and up returns.
    Ended(Result<ProducerIdAndEpoch, Refusal>),
    /// Whether a transaction was aborted because it timed out.
    TimedOut(bool),
    /// What the markers completed.
    Markers(MarkersOutcome),
    /// Transactions that became complete because nothing is left to mark in deleted topics.
    TopicsDeleted {
        /// How many.
        completed: usize,
    },
    /// Transactional ids that were forgotten.
    Expired {
        /// How many.
        removed: usize,
    },
}

impl From<Answer> for Applied {
    fn from(answer: Answer) -> Self {
        Self { answer, settled: None }
    }
}

impl Transactions {
    /// Applies the committed command at log position `index`, which grows from call to call and is never 0. A command
    /// that does not fit the state changes nothing, and the answer says so.
    pub fn apply(&mut self, index: u64, command: &Command, changes: &mut Changes) -> Applied {
        match command {
            Command::InitProducerId(it) => self.init_producer_id(index, it, changes),
            Command::AddPartitions(it) => Answer::Added(self.add_partitions(index, it, changes)).into(),
            Command::AddOffsets(it) => Answer::Added(self.add_offsets(index, it, changes)).into(),
            Command::CommitOffsets(it) => {
                Answer::OffsetsAdmitted(self.admit_offsets(index, it, changes)).into()
            }
            Command::EndTransaction(it) => self.end_transaction(index, it, changes),
            Command::TimeOut(it) => self.time_out(index, it, changes),
            Command::MarkersWritten(it) => Answer::Markers(self.markers_written(it, changes)).into(),
            Command::DeleteTopics { now_ms, topic_ids } => {
                let completed = self.delete_topics(*now_ms, topic_ids, changes);
                Answer::TopicsDeleted { completed }.into()
            }
            Command::Expire(idle) => Answer::Expired { removed: self.expire(idle, changes) }.into(),
        }
    }

    /// Makes this the state of the transactional id, here and in the stored pairs.
    fn put(&mut self, transactional_id: &str, transaction: Transaction, changes: &mut Changes) {
        changes.put(records::key(transactional_id), records::value(&transaction));
        self.set(transactional_id, transaction);
    }

    /// As [`Self::put`], but only in memory.
    fn set(&mut self, transactional_id: &str, transaction: Transaction) {
        if transaction.state.is_prepared() {
            self.prepared.insert(transactional_id.to_owned());
        } else {
            self.prepared.remove(transactional_id);
        }
        let deadline = transaction.deadline_ms();
        let before = self.entries.insert(transactional_id.to_owned(), transaction);
        let deadline_before = before.and_then(|it| it.deadline_ms());
        if deadline != deadline_before {
            if let Some(before) = deadline_before {
                self.deadlines.remove(&(before, transactional_id.to_owned()));
            }
            if let Some(deadline) = deadline {
                self.deadlines.insert((deadline, transactional_id.to_owned()));
            }
        }
    }
}
