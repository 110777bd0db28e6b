//! Raft groups: commands in, one agreed order out, applied state that survives a restart.
//!
//! A [`Node`] holds this process's part of every group: one log on disk for all of them (`wal`), their applied
//! key/value pairs in sled (`state`), and a snapshot file each. A [`GroupHandle`] proposes commands and serves
//! linearizable reads. Only the [`StateMachine`] knows the meaning of commands; this crate does not depend on Kafka.
//!
//! openraft implements the consensus and is hidden by this crate: none of its types is in the public interface, and
//! [`Network`] and [`Inbound`] use the messages of `proto/raft.proto`.
#![cfg_attr(test, allow(clippy::disallowed_methods))]

mod answered;
mod candidacy;
mod commit_delay;
mod config;
mod convert;
mod disk;
mod elections;
mod error;
#[cfg(test)]
mod fault_tests;
mod group;
mod history;
mod inbound;
mod joint_consensus;
mod leadership;
mod log_store;
mod machine;
mod maintenance;
mod network;
mod node;
mod outbound;
mod overdue;
mod reads;
mod runtime;
mod state;
mod status;
mod stored;
#[cfg(test)]
mod suite;
#[cfg(test)]
mod test_disk;
mod types;
mod wal;

/// Messages of `proto/raft.proto`, sent between nodes and stored on disk.
pub mod message {
    include!("generated/milena.raft.rs");
}

pub use config::{NodeConfig, Timers};
pub use error::{ChangeError, OpenError, ProposeError, ReadError};
pub use group::{Applied, GroupHandle, Proposer, Submitted};
pub use history::copies::{delete_expired_copies, has_replaced_history};
pub use inbound::{Inbound, Refused};
pub use machine::{StateMachine, Unreadable};
pub use milena_state_machine::Changes;
pub use milena_state_machine::{Founding, GroupId, NodeId};
pub use network::{Network, Unreachable};
pub use node::Node;
pub use status::{BriefStatus, GroupStatus, LeaderInfo, ReplicaStatus};
pub use stored::{LogEnd, StoredLog};
pub use wal::{Damage, Recovery};

/// Target of the traced votes, leaderships, applied entries and reads, by which the simulator judges Raft.
const STEPS: &str = "raft_steps";

/// Longest command that can be proposed, in bytes. Longer ones are refused with [`ProposeError::TooLarge`]; split them.
/// This limits the length of a log record and of a network message.
pub const MAX_COMMAND: usize = 8 << 20;
