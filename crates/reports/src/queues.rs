//! What leaders report of share groups with order or delays.

use serde::{Deserialize, Serialize};

/// A key that holds back many records. Its name needs the right to read the topic.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct StuckKey {
    /// The share group.
    pub group: String,
    pub topic: String,
    pub partition: i32,
    /// Its first unfinished record.
    pub offset: i64,
    /// The records behind that.
    pub waiting: i64,
}

/// A partition that keeps records beyond its retention for a group with delays.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct KeptLog {
    /// The share group.
    pub group: String,
    pub topic: String,
    pub partition: i32,
    /// The group's first unfinished record.
    pub offset: i64,
    /// About the size of the log from there on.
    pub bytes: u64,
}
