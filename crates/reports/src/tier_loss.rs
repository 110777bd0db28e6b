//! The records that a store has lost, for `milena tier take-over`.

use std::ops::Range;

use serde::{Deserialize, Serialize};

/// A query in place of a [`crate::ReportQuery`].
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TierLossRequest {
    /// Answered with a [`TierCopy`] for each partition that has uploaded records.
    TierCopies,
    /// Answered with the sentences that a take-over needs consent to.
    TakeOverEffects,
    /// Lets each partition begin where this copy can be read, with its broker as the leader.
    KeepTierCopies(Vec<TierCopy>),
}

/// What one broker can read of a partition, from its disk and its store.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TierCopy {
    /// The topic's folder in the store.
    pub folder: String,
    /// The partition's number.
    pub index: i32,
    /// The partition's name in messages.
    pub name: String,
    /// The broker; `None` if its disk must not be relied on, because it has no replica that is in sync.
    pub broker: Option<i32>,
    pub leader: Option<i32>,
    /// The brokers with a replica.
    pub replicas: Vec<i32>,
    /// The first offsets, as far as they are unreadable. Empty if the first record can be read.
    pub lost: Range<i64>,
    /// Unreadable offsets after readable ones.
    pub holes: Vec<Range<i64>>,
}
