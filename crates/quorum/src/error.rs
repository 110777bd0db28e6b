//! Errors of the operations of this crate.

use crate::machine::Unreadable;
use crate::wal::Damage;
use milena_state_machine::NodeId;
use std::io;
use std::path::PathBuf;
use thiserror::Error;

/// Why a command was not applied.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum ProposeError {
    /// This node does not lead; nothing was written. `leader` is the last known leader.
    #[error("this node is not the leader of the group (leader: {leader:?})")]
    NotLeader {
        /// The node to ask instead, if known.
        leader: Option<NodeId>,
    },
    /// Leadership was lost after the command was written to the log: it may or may not take effect, now or later. Only
    /// an idempotent command may be sent again.
    #[error("leadership was lost before the command was committed; it may still take effect")]
    Indeterminate,
    /// The group has stopped on this node; the command may or may not take effect.
    #[error("the group has stopped: {reason}")]
    Stopped {
        /// The fault, or `shutdown`.
        reason: String,
    },
    /// The command is longer than [`crate::MAX_COMMAND`]; nothing was written.
    #[error("command of {size} bytes is longer than {max}")]
    TooLarge {
        /// Its length in bytes.
        size: usize,
        /// [`crate::MAX_COMMAND`].
        max: usize,
    },
}

/// Why a linearizable read could not be served here.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum ReadError {
    /// This node does not lead. `leader` is the last known leader.
    #[error("this node is not the leader of the group (leader: {leader:?})")]
    NotLeader {
        /// The node to ask instead, if known.
        leader: Option<NodeId>,
    },
    /// A quorum did not confirm the leadership in time.
    #[error("no quorum confirmed the leadership in time")]
    NoQuorum,
    /// The group has stopped on this node.
    #[error("the group has stopped: {reason}")]
    Stopped {
        /// The fault, or `shutdown`.
        reason: String,
    },
}

/// Why the membership was not changed.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum ChangeError {
    /// This node does not lead. `leader` is the last known leader.
    #[error("this node is not the leader of the group (leader: {leader:?})")]
    NotLeader {
        /// The node to ask instead, if known.
        leader: Option<NodeId>,
    },
    /// Another change is not finished; this one may be repeated.
    #[error("another change of the group's members is in progress")]
    InProgress,
    /// The change is impossible.
    #[error("membership change refused: {0}")]
    Refused(String),
    /// Leadership was lost during the change; read the membership before trying again.
    #[error("leadership was lost during the membership change; it may still take effect")]
    Indeterminate,
    /// The group has stopped on this node.
    #[error("the group has stopped: {reason}")]
    Stopped {
        /// The fault, or `shutdown`.
        reason: String,
    },
}

/// Why a node or a group did not start. A retry does not help for any of these.
#[derive(Debug, Error)]
pub enum OpenError {
    /// A file operation failed.
    #[error("{doing} {path}: {source}")]
    Io {
        /// What was attempted, such as `create`.
        doing: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The error of the operating system.
        source: io::Error,
    },
    /// The Raft log is damaged in a part that had been durable. The node must not start with it: acknowledged commands
    /// could be missing.
    #[error("{0}; restore the directory from this node's own copy, or see `milena cluster recover --rejoin`")]
    Damaged(#[from] Damage),
    /// The log was purged up to a snapshot that is missing, and the applied state does not reach that far.
    #[error(
        "group {group}: the log starts after index {purged}, but applied state and snapshot reach only index {have}"
    )]
    StateMissing {
        group: String,
        /// Last index that was purged from the log.
        purged: u64,
        /// Last index that the state covers.
        have: u64,
    },
    /// The log or a snapshot was written by a later release. Nothing was changed.
    #[error(
        "{path}: written in format {found}, this release knows formats up to {known}: start a later release here"
    )]
    LaterFormat {
        /// The file.
        path: PathBuf,
        /// The format it is in.
        found: u16,
        /// The newest format of this release.
        known: u16,
    },
    /// The state machine cannot read what is stored or committed. Nothing was changed.
    #[error(transparent)]
    Unreadable(#[from] Unreadable),
    /// The group was started twice.
    #[error("group {0} is already running")]
    AlreadyRunning(String),
    /// The configuration contradicts itself.
    #[error("invalid quorum configuration: {0}")]
    Config(String),
    /// Consensus did not start or stopped at once.
    #[error("group {group} did not start: {reason}")]
    Group {
        group: String,
        /// The reason that openraft gives.
        reason: String,
    },
}

impl OpenError {
    pub(crate) fn io(doing: &'static str, path: impl Into<PathBuf>) -> impl FnOnce(io::Error) -> OpenError {
        let path = path.into();
        move |source| OpenError::Io { doing, path, source }
    }
}
