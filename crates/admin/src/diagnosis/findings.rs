//! The results of the checks.

use serde::Serialize;

/// What a check is about.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Area {
    /// Process and machine.
    Host,
    /// Of brokers and topics.
    Settings,
    /// Data directories.
    Disk,
    /// Addresses and connections.
    Network,
    /// Members and partitions.
    Cluster,
}

impl Area {
    /// All, with their names.
    pub const ALL: [(Self, &str); 5] = [
        (Self::Host, "host"),
        (Self::Settings, "settings"),
        (Self::Disk, "disk"),
        (Self::Network, "network"),
        (Self::Cluster, "cluster"),
    ];
}

/// The results of all checks.
#[derive(Debug, Serialize)]
pub struct Diagnosis {
    /// What is wrong.
    pub findings: Vec<FailedCheck>,
    /// The requests that failed, with their errors.
    pub unchecked: Vec<String>,
}

/// One finding.
#[derive(Debug, Serialize)]
pub struct FailedCheck {
    pub area: Area,
    /// Name of the check, for programs.
    pub check: &'static str,
    /// What is wrong, and why it matters.
    pub problem: String,
    /// The line to change or the command to run.
    pub fix: String,
}

impl Diagnosis {
    pub(super) fn add(&mut self, area: Area, check: &'static str, problem: String, fix: &str) {
        self.findings.push(FailedCheck { area, check, problem, fix: fix.to_owned() });
    }
}
