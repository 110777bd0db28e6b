//! What keeps a broker from writing or deleting records.

use serde::{Deserialize, Serialize};

/// What keeps a broker from writing or deleting records.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct StorageReport {
    /// What cannot be written.
    pub write_faults: Vec<WriteFault>,
    /// Each data directory with the lengths of its long standstills in the last minutes.
    pub standstills_ms: Vec<(String, Vec<u64>)>,
    /// Each data directory with the bytes that leave it when it runs low: of uploaded segments, and of deleted topics.
    pub spare_bytes: Vec<(String, u64, u64)>,
    /// A jump of the clock that deletion by age leaves out, and for how much longer.
    pub clock_delay_ms: Option<(i64, i64)>,
    /// Topic, partition and path of each file with records that were set aside.
    pub files_aside: Vec<(String, i32, String)>,
    /// Topic and partition of each assigned replica whose log is not open.
    pub closed_logs: Vec<(String, i32)>,
    /// Some groups, each with a topic in which its committed offset lies after the end of a log that is led here.
    pub offsets_after_end: Vec<(String, String)>,
    /// Some groups that are or lately were behind the start of a log led here, with the records that they have missed.
    pub missed_records: Vec<(String, i64)>,
    /// Some groups that retention is about to overtake here.
    pub seconds_until_loss: Vec<(String, u64)>,
    /// Topic, former setting as `name=value`, and the time until which that still keeps its records.
    pub omitted_settings: Vec<(String, String, i64)>,
    /// The lines that the broker's own log has lost since the start; zero if it has lost none in the last hour.
    pub dropped_log_lines: u64,
    pub progress: crate::progress::ProgressReport,
}

/// A log or a data directory that cannot be written.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct WriteFault {
    /// As `topic-index`; `None` for a data directory.
    pub partition: Option<String>,
    /// The path, and the error of the operating system.
    pub error: String,
}

impl WriteFault {
    /// A fault with these fields.
    pub fn new(partition: Option<String>, error: String) -> Self {
        Self { partition, error }
    }
}
