//! The state of brokers, and whether one may be stopped. Brokers decide both; tools only show them.

use serde::{Deserialize, Serialize};

/// One broker, by the metadata and by its heartbeats.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct BrokerReport {
    pub id: i32,
    /// What it does.
    pub condition: BrokerCondition,
    /// Whether an operator has drained it, and it holds no replica any more.
    pub drained: bool,
}

impl BrokerReport {
    /// Whether the cluster is complete without this broker: it is drained and no longer runs.
    pub fn is_retired(&self) -> bool {
        self.drained && matches!(self.condition, BrokerCondition::Stopped | BrokerCondition::Down)
    }

    /// The label `condition` of the metric `milena_broker_condition`.
    pub fn metric_label(&self) -> &'static str {
        match self.condition {
            _ if self.is_retired() => "drained",
            BrokerCondition::Up => "up",
            BrokerCondition::Starting => "starting",
            BrokerCondition::DiskFull => "disk-full",
            BrokerCondition::DiskStandsStill => "disk-stands-still",
            BrokerCondition::ShuttingDown => "shutting-down",
            BrokerCondition::Stopped => "stopped",
            BrokerCondition::Down => "down",
            BrokerCondition::Unknown => "unknown",
        }
    }
}

/// What a broker does.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum BrokerCondition {
    /// It runs and is not fenced.
    Up,
    /// It runs, and is fenced until it has started and caught up with the metadata.
    Starting,
    /// It runs, and is fenced because the disk with its metadata log is full.
    DiskFull,
    /// It runs, but its disk finishes no write. It is fenced if that lasts.
    DiskStandsStill,
    /// It was told to stop, and hands its partitions over.
    ShuttingDown,
    /// It was told to stop, and has ended.
    Stopped,
    /// It has ended without notice, or cannot be reached.
    Down,
    /// The broker that reports has no verdict on it yet, or is of a later release.
    #[default]
    #[serde(other)]
    Unknown,
}

impl BrokerCondition {
    /// Two or three words for a table.
    pub fn label(self) -> &'static str {
        match self {
            Self::Up => "up",
            Self::Starting => "starting",
            Self::DiskFull => "disk full",
            Self::DiskStandsStill => "disk stands still",
            Self::ShuttingDown => "shutting down",
            Self::Stopped => "stopped",
            Self::Down => "down",
            Self::Unknown => "fenced",
        }
    }
}

/// The answer of `/safe-to-stop`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct StopReport {
    /// Why the broker should not be stopped now; empty if it may be.
    pub wait_for: Vec<String>,
    /// Names of the Raft groups that have no majority without it, also those in which waiting does not help.
    pub raft_groups_lost: Vec<String>,
}
