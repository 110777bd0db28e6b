//! The types of groups, and what committed offsets need to know of each. A new type begins with a variant here.

use crate::consumer::ConsumerGroup;
use crate::fence::{Claim, check_commit, check_txn_commit};
use crate::refusal::Refusal;
use crate::share::ShareGroup;
use crate::stored::{self, Phase};
use crate::topic::TopicId;
use crate::{CONSUMER_PROTOCOL_TYPE, GroupState, GroupType};

/// The members of a group. Its offsets stay when its type changes.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Membership {
    Classic(stored::Group),
    Consumer(ConsumerGroup),
    /// It has no committed offsets, and never changes its type.
    Share(ShareGroup),
}

impl Default for Membership {
    fn default() -> Self {
        Self::Classic(stored::Group::default())
    }
}

impl Membership {
    pub fn group_type(&self) -> GroupType {
        match self {
            Self::Classic(_) => GroupType::Classic,
            Self::Consumer(_) => GroupType::Consumer,
            Self::Share(_) => GroupType::Share,
        }
    }

    /// Empty if the group never had members.
    pub fn protocol_type(&self) -> &str {
        match self {
            Self::Classic(record) => record.protocol_type(),
            Self::Consumer(_) => CONSUMER_PROTOCOL_TYPE,
            Self::Share(_) => GroupType::Share.name(),
        }
    }

    /// Log index of the last change; 0 if there was none.
    pub fn revision(&self) -> u64 {
        match self {
            Self::Classic(record) => record.revision,
            Self::Consumer(group) | Self::Share(ShareGroup { members: group, .. }) => group.header.revision,
        }
    }

    /// The coordinator's clock at the last change.
    pub fn time_ms(&self) -> i64 {
        match self {
            Self::Classic(record) => record.phase_time_ms,
            Self::Consumer(group) | Self::Share(ShareGroup { members: group, .. }) => group.header.time_ms,
        }
    }

    pub fn state(&self) -> GroupState {
        match self {
            Self::Classic(record) => record.state().into(),
            Self::Consumer(group) | Self::Share(ShareGroup { members: group, .. }) => group.state(),
        }
    }

    pub fn len(&self) -> usize {
        match self {
            Self::Classic(record) => record.members.len(),
            Self::Consumer(group) | Self::Share(ShareGroup { members: group, .. }) => group.len(),
        }
    }

    pub fn is_empty(&self) -> bool {
        match self {
            Self::Classic(record) => record.phase() == Phase::Empty,
            Self::Consumer(group) | Self::Share(ShareGroup { members: group, .. }) => group.is_empty(),
        }
    }

    /// Whether the group takes offsets of these partitions from this claim.
    pub fn check_commit(
        &self,
        claim: &Claim<'_>,
        partitions: impl Iterator<Item = (TopicId, i32)>,
    ) -> Result<(), Refusal> {
        match self {
            Self::Classic(record) => check_commit(record, record.state(), record.generation, claim),
            Self::Consumer(group) => group.check_commit(claim, partitions),
            Self::Share(_) => Err(Refusal::GroupIdNotFound),
        }
    }

    /// The same for a transaction. Producers do not know STALE_MEMBER_EPOCH.
    pub fn check_txn_commit(
        &self,
        claim: &Claim<'_>,
        partitions: impl Iterator<Item = (TopicId, i32)>,
    ) -> Result<(), Refusal> {
        match self {
            Self::Classic(record) => check_txn_commit(record, record.state(), record.generation, claim),
            Self::Consumer(_) if !claim.names_member() => Ok(()),
            Self::Consumer(group) => match group.check_commit(claim, partitions) {
                Err(Refusal::StaleMemberEpoch) => Err(Refusal::IllegalGeneration),
                verdict => verdict,
            },
            Self::Share(_) => Err(Refusal::IllegalGeneration),
        }
    }
}

impl stored::OffsetToCommit {
    pub(super) fn place(&self) -> (TopicId, i32) {
        (TopicId::from_stored(&self.topic_id).unwrap_or_default(), self.partition)
    }
}
