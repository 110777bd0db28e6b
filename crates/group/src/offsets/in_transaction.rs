//! TxnOffsetCommit: offsets that count only if a transaction commits.
//!
//! It does not pass the [`Coordinator`](crate::Coordinator), because it never waits and does not extend a member's
//! session. Its command is proposed in one entry with the transaction's command, and is fenced when that entry is
//! applied.

use crate::command::Command;
use crate::offsets::commit_queue::is_longer;
use crate::offsets::messages::OffsetToCommit;
use crate::refusal::Refusal;
use crate::stored;
use crate::stored::command::Kind;

/// One TxnOffsetCommit.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CommitInTransaction {
    /// Group id; may be empty.
    pub group: String,
    /// Empty before v3, and if the client is not a member. The commit is not fenced then.
    pub member_id: String,
    /// `group.instance.id` of a static member.
    pub instance_id: Option<String>,
    /// -1 as for `member_id`.
    pub generation: i32,
    pub producer_id: i64,
    pub producer_epoch: i16,
    /// Of partitions that exist; the outcomes are in this order.
    pub offsets: Vec<OffsetToCommit>,
}

impl Command {
    /// Returns the command and a preliminary result for each offset. An offset whose metadata has more than
    /// `max_offset_metadata` UTF-16 units is refused and left out. The others get the result of the command.
    pub fn commit_in_transaction(
        commit: CommitInTransaction,
        leader_time_ms: i64,
        max_offset_metadata: usize,
    ) -> (Self, Vec<Result<(), Refusal>>) {
        let mut outcomes = Vec::with_capacity(commit.offsets.len());
        let mut offsets = Vec::with_capacity(commit.offsets.len());
        for it in commit.offsets {
            if is_longer(&it.metadata, max_offset_metadata) {
                outcomes.push(Err(Refusal::OffsetMetadataTooLarge));
            } else {
                outcomes.push(Ok(()));
                offsets.push(it.into());
            }
        }
        let command = stored::TxnCommitOffsets {
            leader_time_ms,
            producer_id: commit.producer_id,
            producer_epoch: commit.producer_epoch.into(),
            group: commit.group,
            member_id: commit.member_id,
            instance_id: commit.instance_id,
            generation: commit.generation,
            offsets,
        };
        (Self(Kind::TxnCommitOffsets(command)), outcomes)
    }
}

impl From<OffsetToCommit> for stored::OffsetToCommit {
    fn from(it: OffsetToCommit) -> Self {
        Self {
            topic_id: it.topic_id.to_stored(),
            topic: it.topic,
            partition: it.partition,
            offset: it.offset,
            leader_epoch: it.leader_epoch,
            metadata: it.metadata,
        }
    }
}
