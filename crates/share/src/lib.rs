//! Delivery of records to share groups (KIP-932). No I/O, no clock, no random source.
//!
//! Members and their assignments belong to `milena-group`. This crate has the rest:
//!
//! - [`Window`] is the state of each record that a group is working on, on the leader of the partition.
//! - [`ShareStates`] is the replicated copy of all windows. [`LeaderState`] ties a window to it.
//! - [`Sessions`] are the share sessions of one broker.
//!
//! Invariants:
//!
//! - At most one member holds a record.
//! - Only an ordered group stores its locks. In another, a new leader finds every held record available.
//! - An acknowledgement is confirmed only after it is stored, and a stored acceptance is never undone, except by an
//!   operator or by the loss of the record.
//! - In an ordered group, a record is delivered only when the ends of all earlier ones with its key are stored.

mod acknowledgement;
mod dead_letter;
mod key;
mod label;
mod leader;
mod refusal;
mod session;
mod states;
mod window;

/// Messages of `proto/share_state.proto`.
pub mod message {
    include!("generated/milena.share_state.v1.rs");
}

pub use acknowledgement::{AcknowledgeType, Acknowledgement, AcknowledgementBatch};
pub use dead_letter::{DeadLetterFormat, DeadLetters, MAX_DECOMPRESSED};
pub use key::SharePartitionId;
pub use label::{KeyHash, Label, delivery_time};
pub use leader::LeaderState;
pub use refusal::Refusal;
pub use session::{CLOSE_EPOCH, ConnectionId, Member, OPEN_EPOCH, Sessions};
pub use states::{ShareStates, UnreadableState};
pub use window::{
    Acquired, Acquisition, Batch, BlockingKey, Cause, Full, GivenUp, InFlight, Limits, Notices, QueueRules,
    Waiting, Window,
};
