//! Transactions: requests to the coordinator, the markers that end transactions, and requests of partition leaders to
//! the coordinator.
//!
//! The Raft group `coordination` replicates the state, and `milena-txn` decides, so a new coordinator has nothing to
//! load. This module has the parts that need a clock, a channel or a connection:
//!
//! - [`TransactionCoordinator`] answers requests while this broker leads that group; [`proposals`] proposes its commands
//!   to Raft in batches;
//! - [`TermTasks`] is the coordinator's own work: markers, time-outs, expiry;
//! - [`TransactionService`] serves other brokers: it writes markers here, and answers partition leaders;
//! - [`TxnVerifier`] sends the requests of partition leaders to the coordinator.

mod completions;
mod coordinator;
mod forgotten;
mod marker_queues;
mod markers;
mod proposals;
mod service;
mod term;
mod verifier;

pub use completions::{Completions, DueMarkers};
pub use coordinator::TransactionCoordinator;
pub use proposals::{Queue, framed, proposals, run};
pub use service::TransactionService;
pub use term::TermTasks;
pub use verifier::{Retries, Support, Target, TxnVerifier, VerificationRequest};
