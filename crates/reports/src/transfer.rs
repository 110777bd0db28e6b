//! The plan of an import, an export, a mirror or a restore.

use serde::{Deserialize, Serialize};

/// What happens to a kind of state, or to a part of it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlanRow {
    pub kind: String,
    /// What happens.
    pub verdict: TransferOutcome,
    /// A phrase that names the state, with the reason or the remedy.
    pub what: String,
}

/// Whether state reaches the target.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum TransferOutcome {
    /// It does.
    Copied,
    /// The transfer goes on without it.
    LeftOut,
    /// It prevents the transfer.
    Refused,
}

impl TransferOutcome {
    /// Its word in tables.
    pub fn name(self) -> &'static str {
        match self {
            Self::Copied => "copied",
            Self::LeftOut => "left-out",
            Self::Refused => "problem",
        }
    }
}
