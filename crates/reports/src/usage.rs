//! What each user does on a broker. A client without a login goes by its address.

use serde::{Deserialize, Serialize};

/// The queries of this file.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum UsageQuery {
    /// A [`UsageReport`].
    Usage,
    /// The [`TopicUsers`] of the topic with this name.
    TopicUsers(String),
}

/// The users of one broker.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct UsageReport {
    /// The time that [`UserUsage::recent`] covers, up to now.
    pub seconds: f64,
    /// The users since the broker's start.
    pub users: Vec<UserUsage>,
    /// The groups of the cluster.
    pub groups: u64,
    /// What has exceeded a budget lately.
    pub excesses: Vec<ExcessReport>,
    /// The time that the figures of growth cover; 0 right after a start.
    pub growth_seconds: f64,
    /// By how much all logs on this broker have grown.
    pub grown_bytes: i64,
    /// The largest topic on this broker, and the one that has grown most.
    pub topics: Vec<TopicSize>,
}

/// One user on one broker.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct UserUsage {
    /// Its name or address.
    pub user: String,
    pub connections: u64,
    /// Since the broker's start.
    pub total: UserCounts,
    /// In the last seconds.
    pub recent: UserCounts,
    /// The last error code that it has got.
    pub last_error: Option<String>,
    /// New producer ids; the example is a client id.
    pub producer_ids: Creations,
    pub groups: Creations,
    pub topics: Creations,
}

#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct UserCounts {
    /// Answered requests.
    pub requests: u64,
    /// Those of them that were Metadata.
    pub metadata_requests: u64,
    /// Bytes of the requests.
    pub bytes_in: u64,
    /// Bytes of the records that it has read.
    pub bytes_out: u64,
    /// Error codes in the responses.
    pub errors: u64,
}

impl UserCounts {
    /// The growth since `earlier`. Counters that are lower have begun anew.
    pub fn since(self, earlier: Self) -> Self {
        let grown = |now: u64, then: u64| now.checked_sub(then).unwrap_or(now);
        Self {
            requests: grown(self.requests, earlier.requests),
            metadata_requests: grown(self.metadata_requests, earlier.metadata_requests),
            bytes_in: grown(self.bytes_in, earlier.bytes_in),
            bytes_out: grown(self.bytes_out, earlier.bytes_out),
            errors: grown(self.errors, earlier.errors),
        }
    }
}

/// How many producer ids, groups or topics a user has created.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Creations {
    /// Since the broker's start.
    pub total: u64,
    /// In about the last hour: earlier ones fade.
    pub last_hour: u64,
    /// The name of the newest.
    pub example: String,
}

/// A user, prefix or topic that has exceeded a budget.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ExcessReport {
    pub setting: String,
    /// The user, prefix or topic.
    pub subject: String,
    /// The message of the last time.
    pub message: String,
    /// Whether it was refused then, and not only logged.
    pub is_refused: bool,
}

/// The logs of one topic on a broker.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct TopicSize {
    pub topic: String,
    pub bytes: u64,
    /// Their growth.
    pub grown_bytes: i64,
    /// The users that have written to it here, the latest first.
    pub writers: Vec<String>,
}

/// The users that have written or read the records of a topic on one broker.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct TopicUsers {
    /// The list is complete from this time on, in milliseconds since 1970.
    pub since_ms: i64,
    /// In the order of their names.
    pub users: Vec<TopicUser>,
}

/// When a user has last used a topic, in milliseconds since 1970. The times may be a second early.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TopicUser {
    /// Its name or address.
    pub user: String,
    pub last_write_ms: Option<i64>,
    /// Its last read of records.
    pub last_read_ms: Option<i64>,
}
