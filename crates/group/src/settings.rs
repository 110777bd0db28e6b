//! The broker's settings that the coordinator uses.

use crate::assign::Assignor;

/// Bounds and delays; the defaults are Kafka's.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Settings {
    /// `group.min.session.timeout.ms`.
    pub min_session_timeout_ms: i32,
    /// `group.max.session.timeout.ms`.
    pub max_session_timeout_ms: i32,
    /// `group.initial.rebalance.delay.ms`: how long the first rebalance of an empty group waits for more members.
    pub initial_rebalance_delay_ms: i32,
    /// `group.max.size`: the maximum number of members of one group.
    pub max_group_size: usize,
    /// `group.consumer.max.size`: the maximum number of members of one consumer group.
    pub max_consumer_group_size: usize,
    /// `group.share.max.size`: the maximum number of members of one share group.
    pub max_share_group_size: usize,
    /// `group.streams.max.size`: the maximum number of members of one streams group.
    pub max_streams_group_size: usize,
    /// `group.consumer.assignors`; the first is the default.
    pub consumer_assignors: Vec<Assignor>,
    /// `group.consumer.migration.policy`.
    pub migration: Migration,
    /// `offset.metadata.max.bytes`: in UTF-16 units, as Kafka counts.
    pub max_offset_metadata: usize,
    /// `offsets.retention.minutes`, in milliseconds.
    pub offsets_retention_ms: i64,
    pub offsets_retention_check_interval_ms: u64,
    /// How long a join of a member that the group has not seen before may wait. Kafka has it fixed at five
    /// minutes.
    pub new_member_join_timeout_ms: u64,
    /// The maximum number of requests waiting for an answer, over all groups. Kafka has no such limit.
    pub max_waiting_requests: usize,
    /// The maximum number of member ids given out and not yet used, over all groups. Kafka has no such limit.
    pub max_pending_members: usize,
    /// The maximum number of bytes in one entry of the log for the members of a group, for their assignments, or for one OffsetCommit.
    /// The group's names and the framing are not counted. This is not a setting of Kafka.
    pub max_entry_bytes: usize,
    /// The maximum number of bytes of offset commits that wait for the log. Kafka has no such limit.
    pub max_queued_commit_bytes: usize,
    /// The maximum number of OffsetCommit requests in one entry of the log.
    pub max_batch_commits: usize,
    /// The maximum number of batches of commits in flight. Further commits wait, so their batch grows. A change of membership sends them
    /// regardless, because it must not overtake them.
    pub max_batches_in_flight: usize,
    /// The maximum number of bytes of a batch of commits, unless it is a single one.
    pub max_batch_bytes: usize,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            min_session_timeout_ms: 6_000,
            max_session_timeout_ms: 1_800_000,
            initial_rebalance_delay_ms: 3_000,
            max_group_size: i32::MAX as usize,
            max_consumer_group_size: i32::MAX as usize,
            max_share_group_size: 200,
            max_streams_group_size: i32::MAX as usize,
            consumer_assignors: vec![Assignor::Uniform, Assignor::Range],
            migration: Migration { upgrades: true, downgrades: true },
            max_offset_metadata: 4_096,
            offsets_retention_ms: 7 * 24 * 60 * 60 * 1_000,
            offsets_retention_check_interval_ms: 600_000,
            new_member_join_timeout_ms: 300_000,
            max_waiting_requests: 100_000,
            max_pending_members: 50_000,
            max_entry_bytes: 7 * 1024 * 1024,
            max_queued_commit_bytes: 64 * 1024 * 1024,
            max_batch_commits: 4_096,
            max_batches_in_flight: 8,
            max_batch_bytes: 512 * 1024,
        }
    }
}

/// How a group with members may change its type.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Migration {
    /// From classic to consumer.
    pub upgrades: bool,
    /// From consumer to classic.
    pub downgrades: bool,
}

impl Migration {
    /// Whether a classic member may join a consumer group.
    pub(crate) fn mixes_protocols(self) -> bool {
        self.upgrades || self.downgrades
    }
}

/// The settings of one streams group beside its [`GroupTimings`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StreamsSettings {
    /// `streams.num.standby.replicas`.
    pub standby_replicas: u32,
    /// `streams.rack.aware.assignment.tags`.
    pub rack_tags: Vec<String>,
    /// `streams.initial.rebalance.delay.ms`.
    pub initial_delay_ms: i32,
    /// `streams.task.offset.interval.ms`.
    pub task_offset_interval_ms: i32,
    /// `streams.acceptable.recovery.lag`.
    pub acceptable_recovery_lag: i64,
}

/// The settings of one consumer group. Other types have the same, with `share.` or `streams.` in their names.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct GroupTimings {
    /// `consumer.session.timeout.ms`.
    pub session_timeout_ms: i32,
    /// `consumer.heartbeat.interval.ms`: the longest interval that a member gets.
    pub heartbeat_interval_ms: i32,
    /// Whether an operator has set that interval. Members with a stable assignment then never get a shorter one.
    pub is_interval_set: bool,
    /// `consumer.assignment.interval.ms`: shortest time between two targets.
    pub assignment_interval_ms: i32,
}

impl Default for GroupTimings {
    fn default() -> Self {
        Self {
            session_timeout_ms: 45_000,
            heartbeat_interval_ms: 5_000,
            is_interval_set: false,
            assignment_interval_ms: 1_000,
        }
    }
}
