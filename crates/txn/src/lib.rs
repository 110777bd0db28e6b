//! The transaction coordinator as replicated state. No I/O, no clock, no random source.
//!
//! [`Transactions`] is the same on every voter of the `coordination` Raft group; only [`Transactions::apply`] changes
//! it, and every decision is made there: requests become [`Command`]s that carry the time and fresh producer ids, and
//! the reply is the result of applying them. There is no leader-only state to load: a new Raft leader continues from
//! the applied state.
//!
//! # The end of a transaction
//!
//! The entry that moves a transaction to PrepareCommit or PrepareAbort is the decision. From then on only markers are
//! missing: [`Transactions::markers_due`] names them on any voter, the Raft leader sends them, and
//! [`Command::MarkersWritten`] takes them off the list. Without partitions to mark, the deciding entry completes the
//! transaction as well. Offsets of groups need no marker: groups live in the same log, and [`Applied::settled`] tells
//! the combined state machine to make them visible, or drop them, in the same entry.
//!
//! TxnOffsetCommit is also a single entry. The combined state machine applies [`CommitOffsets`] here and, if that
//! succeeds, applies the embedded group command at the same index.
//!
//! # Which epoch a marker carries
//!
//! A transaction whose records carry producer epoch `e` ends with markers that carry
//!
//! | ended by | marker's epoch | `transaction_version` |
//! |---|---|---|
//! | EndTxn v5 and up (KIP-890, `transaction.version` 2) | `e + 1` | 2 |
//! | EndTxn before v5 | `e` | 0 |
//! | the coordinator: time-out, or InitProducerId on an ongoing transaction | `e + 1` | 2 |
//!
//! The producer continues at the marker's epoch. If that is 32767, the last one, it continues under a new producer id
//! at epoch 0, while the markers still carry the old id at 32767. So an open transaction at epoch `e` is closed by a
//! marker of version 0 with an epoch `>= e`, or by one of version 2 with an epoch `> e`. A lower epoch belongs to a
//! transaction that has ended (KIP-1228).
//!
//! # Invariants
//!
//! - A decision never changes, and is in the log before it is reported.
//! - `(producer id, epoch)` of a transactional id never goes back; a producer id is never used again.
//! - A transaction is named by its *sequence*, the log index that began it. Time-outs and written markers name
//!   it, so that a late one cannot hit the next transaction.
//! - Requests name `(producer id, epoch)`. A request for a finished transaction is refused or recognized as a retry.
//!   Clients before KIP-890 use one epoch for many transactions, so a late EndTxn of theirs can end the next one
//!   (KAFKA-17754); that is inherent in their protocol.

mod command;
mod refusal;
mod state;
mod stored;
#[cfg(test)]
mod tests;
mod transaction;
mod transactions;

pub use command::{
    AddOffsets, AddPartitions, Command, CommitOffsets, DecodeError, EndTransaction, Idle, InitProducerId,
    MarkersWritten, TimeOut,
};
pub use refusal::Refusal;
pub use state::{State, TopicId, TransactionVersion};
pub use transaction::{Partitions, ProducerIdAndEpoch, Transaction};
pub use transactions::{
    Answer, Applied, ImportedTransaction, KEY_PREFIX, Listing, MarkersDue, MarkersOutcome, Record,
    RestoreError, Settled, Transactions,
};
