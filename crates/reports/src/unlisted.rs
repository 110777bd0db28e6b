//! The positions of groups that Kafka's requests do not list, for a mirror.

use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum UnlistedQuery {
    /// The groups after this id.
    After(Option<String>),
    Group(String),
}

/// Those of a range of group ids.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct UnlistedPage {
    pub groups: Vec<UnlistedGroup>,
    /// The last id of the range, unless that has no end.
    pub last: Option<String>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct UnlistedGroup {
    pub id: String,
    /// Whether it has had members.
    pub subscribes: bool,
    pub offsets: Vec<UnlistedOffset>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct UnlistedOffset {
    pub topic: String,
    pub partition: i32,
    pub offset: i64,
    pub leader_epoch: i32,
    pub metadata: String,
    /// Whether the group has never committed. Otherwise the offset has expired.
    pub is_start: bool,
}
