//! What brokers have found by verifying their files.

use serde::{Deserialize, Serialize};

/// Begins a [`ScrubReport::damage`] that is about the members of a Raft group. All brokers report the same text.
pub const STATES_DIFFER: &str = "the nodes differ in the Raft group";

/// A step of `milena cluster verify`.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum VerifyRequest {
    /// Starts to verify the logs of a topic, or all. The answer is the [`Verification`] that runs, which may be an
    /// earlier one.
    Start(Option<String>),
    /// The latest [`Verification`].
    Progress,
    /// A finished [`Verification`] of the Raft groups on all their members.
    Quorum,
}

/// One verification that an operator has asked for.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Verification {
    /// When it began; 0 if this process has had none.
    pub began_ms: i64,
    /// `None` for all topics.
    pub topic: Option<String>,
    /// Whether it has ended.
    pub is_done: bool,
    /// Bytes verified so far.
    pub bytes: u64,
    /// Bytes of the logs when it began.
    pub total_bytes: u64,
    /// The damage that it has repaired.
    pub repaired: Vec<String>,
    /// The damage that remains.
    pub damage: Vec<String>,
    /// What it could not verify, and why.
    pub unchecked: Vec<String>,
}

/// The state of a broker's scrubber.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ScrubReport {
    /// When the last complete pass over its logs began; `None` if there was none.
    pub verified_ms: Option<i64>,
    /// The damage that remains: of segments, and of Raft groups as [`STATES_DIFFER`].
    pub damage: Vec<String>,
    /// Segments repaired since the broker's start.
    pub repaired: u64,
}
