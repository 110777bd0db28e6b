//! OffsetCommit and OffsetDelete.

use crate::topic::TopicId;

/// OffsetCommit of one group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CommitOffsets {
    /// Group id; may be empty.
    pub group: String,
    /// Empty for a simple consumer.
    pub member_id: String,
    /// `group.instance.id` of a static member.
    pub instance_id: Option<String>,
    /// -1 for a simple consumer.
    pub generation: i32,
    /// v2 to v4 may name their own retention; `None` for -1.
    pub retention_ms: Option<i64>,
    /// v9 and up; older clients get ILLEGAL_GENERATION for an unknown group.
    pub knows_group_id_not_found: bool,
    /// Of partitions that exist; the reply answers in this order.
    pub offsets: Vec<OffsetToCommit>,
}

/// One partition's offset.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OffsetToCommit {
    pub topic_id: TopicId,
    pub topic: String,
    pub partition: i32,
    /// Next offset to read.
    pub offset: i64,
    /// Leader epoch of the record before it; -1 if the client sent none.
    pub leader_epoch: i32,
    /// Comes back unchanged; empty for null.
    pub metadata: String,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeleteOffsets {
    pub group: String,
    /// Topic id, topic name and partition; the reply answers in this order.
    pub partitions: Vec<(TopicId, String, i32)>,
}
