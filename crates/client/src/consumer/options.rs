//! How a consumer reads; defaults are those of Kafka 4's Java client unless a reason is given.

use std::time::{Duration, UNIX_EPOCH};

/// A place in a partition to start from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetSpec {
    /// The log start offset.
    Earliest,
    /// The end of what consumers may read.
    Latest,
    /// The first record whose time is this or later, in milliseconds since 1970; the end if there is none.
    Timestamp(i64),
    /// The record with the greatest timestamp.
    MaxTimestamp,
    At(i64),
}

/// What to do where there is no position, or where it is out of range.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OffsetReset {
    /// Continue at the start of the log.
    Earliest,
    /// Continue at the end of the log.
    #[default]
    Latest,
    /// Continue at the first record that is no older than this (KIP-1106).
    ByDuration(Duration),
    /// Fail.
    None,
}

impl OffsetReset {
    /// Where to continue without a valid position; `None` to fail.
    pub fn start(self) -> Option<OffsetSpec> {
        match self {
            Self::Earliest => Some(OffsetSpec::Earliest),
            Self::Latest => Some(OffsetSpec::Latest),
            Self::ByDuration(ago) => {
                let now = milena_host::clock::wall().duration_since(UNIX_EPOCH).unwrap_or_default();
                Some(OffsetSpec::Timestamp(now.saturating_sub(ago).as_millis() as i64))
            }
            Self::None => None,
        }
    }
}

/// How a [`Consumer`](crate::Consumer) behaves.
#[derive(Clone, Debug)]
pub struct ConsumerOptions {
    /// Bytes for which the broker waits before it answers.
    pub min_bytes: usize,
    /// The longest time that it waits for them.
    pub max_wait: Duration,
    /// The maximum number of bytes in one answer, unless the first batch is larger.
    pub max_bytes: usize,
    /// The maximum number of bytes of one partition in one answer, unless the first batch is larger.
    pub partition_max_bytes: usize,
    /// Leaves out records of aborted transactions and does not read past open ones.
    pub read_committed: bool,
    /// What to do without a position.
    pub reset: OffsetReset,
    /// Goes on at the log start if that has passed a position, whatever `reset` says.
    pub keeps_what_is_left: bool,
    /// Verifies the checksum of each batch.
    pub check_crcs: bool,
    /// The maximum number of bytes that one batch may inflate to.
    pub inflated_limit: usize,
}

impl ConsumerOptions {
    /// Once an answer has inflated to so many bytes, the rest of it is fetched again later.
    pub(crate) fn inflated_at_once(&self) -> usize {
        self.max_bytes.saturating_mul(16).max(1)
    }
}

impl Default for ConsumerOptions {
    fn default() -> Self {
        Self {
            min_bytes: 1,
            max_wait: Duration::from_millis(500),
            max_bytes: 50 << 20,
            partition_max_bytes: 1 << 20,
            read_committed: false,
            reset: OffsetReset::Latest,
            keeps_what_is_left: false,
            check_crcs: true,
            inflated_limit: 256 << 20,
        }
    }
}

/// How a consumer belongs to a group (the classic protocol, range assignor).
#[derive(Clone, Debug)]
pub struct GroupOptions {
    pub group_id: String,
    /// Name of a static member, which keeps its partitions over a restart (KIP-345).
    pub instance_id: Option<String>,
    /// Time without a heartbeat after which the group removes this member.
    pub session_timeout: Duration,
    /// Time between two heartbeats.
    pub heartbeat_interval: Duration,
    /// The longest time that a rebalance waits for this member (`max.poll.interval.ms`).
    pub rebalance_timeout: Duration,
    /// Commits what was returned by earlier polls this often; `None` leaves it to [`commit`](crate::Consumer::commit).
    pub auto_commit: Option<Duration>,
}

impl GroupOptions {
    /// Kafka's defaults for a group of this name.
    pub fn new(group_id: impl Into<String>) -> Self {
        Self {
            group_id: group_id.into(),
            instance_id: None,
            session_timeout: Duration::from_secs(45),
            heartbeat_interval: Duration::from_secs(3),
            rebalance_timeout: Duration::from_secs(300),
            auto_commit: Some(Duration::from_secs(5)),
        }
    }
}
