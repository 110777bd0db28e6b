//! A checker of histories. It compares what clients sent, read and committed with the guarantees of a log.
//!
//! It knows no broker and does no I/O. A client in any language can write a [`History`] as JSON lines. The result is a
//! list of [`Anomaly`]s, named as in Jepsen's Kafka workload. Each anomaly is a contradiction between responses, never
//! a guess from timing. A write without a known outcome cannot be checked, and is counted as unknown.
//!
//! Left out: cycles of dependencies between transactions (Elle's G0 and G1c), logs from which retention or
//! compaction removed something while they were watched.
#![allow(
    clippy::disallowed_types,
    reason = "a history has millions of values to look up, and no replicated state depends on the order"
)]

mod anomaly;
mod commits;
mod event;
mod groups;
mod history;
mod order;
mod owners;
mod polls;
mod sends;
mod transactions;
mod verdict;
mod windows;

#[cfg(test)]
mod tests;

pub use anomaly::{Anomaly, Kind};
pub use event::{
    Assigned, Commit, Driven, EndOffset, Event, Fault, FetchedCommit, Isolation, Micros, Outcome, Poll, Send,
    Settled, Transaction, Value,
};
pub use history::{History, NotAHistory};
pub use verdict::{HistoryCheck, check};
pub use windows::{Window, longest_window, windows};
