//! The types of groups. Code outside a type's folder asks here, so a new type begins with a variant of [`Membership`].
//! If its members send heartbeats with epochs, it also implements [`EpochRules`].

use crate::consumer::rules::ConsumerRules;
use crate::epochs::group::EpochGroup;
use crate::epochs::rules::EpochRules;
use crate::fence::{Committer, check_commit, check_txn_commit};
use crate::offsets::expiry::Subscription;
use crate::refusal::Refusal;
use crate::share::group::ShareGroup;
use crate::share::rules::ShareRules;
use crate::stored::{self, Phase};
use crate::streams::rules::StreamsRules;
use crate::topic::TopicId;
use crate::{CONSUMER_PROTOCOL_TYPE, GroupState, GroupType};

/// The members of a group. Its offsets stay when its type changes.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Membership {
    Classic(stored::Group),
    Consumer(EpochGroup),
    /// It has no committed offsets, and never changes its type.
    Share(ShareGroup),
    Streams(EpochGroup),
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
            Self::Streams(_) => GroupType::Streams,
        }
    }

    /// Empty if the group never had members.
    pub fn protocol_type(&self) -> &str {
        match self {
            Self::Classic(record) => record.protocol_type(),
            Self::Consumer(_) => CONSUMER_PROTOCOL_TYPE,
            Self::Share(_) | Self::Streams(_) => self.group_type().name(),
        }
    }

    /// Log index of the last change; 0 if there was none.
    pub fn revision(&self) -> u64 {
        match self {
            Self::Classic(record) => record.revision,
            Self::Consumer(group) | Self::Streams(group) | Self::Share(ShareGroup { members: group, .. }) => {
                group.header.revision
            }
        }
    }

    /// The coordinator's clock at the last change.
    pub fn time_ms(&self) -> i64 {
        match self {
            Self::Classic(record) => record.phase_time_ms,
            Self::Consumer(group) | Self::Streams(group) | Self::Share(ShareGroup { members: group, .. }) => {
                group.header.time_ms
            }
        }
    }

    pub fn state(&self) -> GroupState {
        match self {
            Self::Classic(record) => record.state().into(),
            Self::Consumer(group) | Self::Streams(group) | Self::Share(ShareGroup { members: group, .. }) => {
                group.state()
            }
        }
    }

    pub fn len(&self) -> usize {
        match self {
            Self::Classic(record) => record.members.len(),
            Self::Consumer(group) | Self::Streams(group) | Self::Share(ShareGroup { members: group, .. }) => {
                group.len()
            }
        }
    }

    pub fn is_empty(&self) -> bool {
        match self {
            Self::Classic(record) => record.phase() == Phase::Empty,
            Self::Consumer(group) | Self::Streams(group) | Self::Share(ShareGroup { members: group, .. }) => {
                group.is_empty()
            }
        }
    }

    /// The generation, or the group epoch.
    pub fn generation(&self) -> i32 {
        match self {
            Self::Classic(record) => record.generation,
            _ => self.epoch_group().map_or(0, |group| group.header.group_epoch),
        }
    }

    /// The client id and address of each member.
    pub fn clients(&self) -> impl Iterator<Item = (&str, &str)> {
        let classic = if let Self::Classic(record) = self { &record.members[..] } else { &[] };
        let others = self.epoch_group().into_iter().flat_map(EpochGroup::members).map(|(_, it)| &it.profile);
        let classic = classic.iter().map(|it| (&*it.client_id, &*it.client_host));
        classic.chain(others.map(|it| (&*it.client_id, &*it.client_host)))
    }

    /// Whether its members are or were consumers.
    pub fn had_consumers(&self) -> bool {
        matches!(self, Self::Streams(_)) || self.protocol_type() == CONSUMER_PROTOCOL_TYPE
    }

    /// The members, if the coordinator computes their assignment.
    pub fn epoch_group(&self) -> Option<&EpochGroup> {
        match self {
            Self::Classic(_) => None,
            Self::Consumer(members) | Self::Streams(members) | Self::Share(ShareGroup { members, .. }) => {
                Some(members)
            }
        }
    }

    pub fn epoch_group_mut(&mut self) -> Option<&mut EpochGroup> {
        match self {
            Self::Classic(_) => None,
            Self::Consumer(members) | Self::Streams(members) | Self::Share(ShareGroup { members, .. }) => {
                Some(members)
            }
        }
    }

    /// Whether a group with this header may replace this one. A share group never changes its type.
    pub fn accepts(&self, header: &stored::ConsumerGroupHeader) -> bool {
        matches!(self, Self::Share(_)) == header.is_share_group
    }

    /// Gives the group the header's type. A classic group must have been replaced before, unless by a share group.
    pub fn adopt_type_of(&mut self, header: &stored::ConsumerGroupHeader) {
        *self = match std::mem::take(self) {
            Self::Share(group) => Self::Share(group),
            _ if header.is_share_group => Self::Share(ShareGroup::default()),
            Self::Consumer(group) if header.is_streams_group => Self::Streams(group),
            Self::Streams(group) if !header.is_streams_group => Self::Consumer(group),
            other => other,
        };
    }

    /// Whether expiry removes the group once it is unused. A share group stays until it is deleted, as in Kafka.
    pub fn can_expire(&self) -> bool {
        !matches!(self, Self::Share(_))
    }

    /// The time from which retention counts, and the topics whose offsets are kept; `None` if nothing expires.
    ///
    /// Retention never counts from before an offset's commit. Kafka removes the offsets of an empty group however new
    /// they are, so it forgets within minutes the reset of a group that was idle for a week.
    pub fn expiry_rule(&self) -> Option<(i64, Subscription)> {
        match self {
            Self::Classic(record) => record.expiry_rule(),
            Self::Consumer(group) | Self::Streams(group) if group.is_empty() => {
                Some((group.header.time_ms, Subscription::none()))
            }
            // The topics of a new regular expression are not in the target yet.
            Self::Consumer(group) if group.is_assigning() => None,
            Self::Consumer(group) => Some((i64::MIN, Subscription::of_consumers(group))),
            Self::Streams(group) => Some((i64::MIN, group.input_topics())),
            Self::Share(_) => None,
        }
    }

    /// The topics whose offsets OffsetDelete must keep, or the refusal of the whole request.
    pub fn protected_topics(&self) -> Result<Subscription, Refusal> {
        match self {
            Self::Classic(record) => record.protected_topics(),
            Self::Consumer(group) => Ok(Subscription::of_consumers(group)),
            Self::Streams(group) => Ok(group.input_topics()),
            Self::Share(_) => Err(Refusal::GroupIdNotFound),
        }
    }

    /// Whether the group accepts offsets of these partitions from this committer.
    pub fn check_commit<'a>(
        &self,
        committer: &Committer<'_>,
        partitions: impl Iterator<Item = (TopicId, &'a str, i32)>,
    ) -> Result<(), Refusal> {
        match self {
            Self::Classic(record) => check_commit(record, record.state(), record.generation, committer),
            Self::Consumer(group) => {
                group.check_commit(committer, partitions.map(|(id, _, index)| (id, index)))
            }
            Self::Streams(group) => {
                group.check_task_commit(committer, partitions.map(|(_, name, index)| (name, index)))
            }
            Self::Share(_) => Err(Refusal::GroupIdNotFound),
        }
    }

    /// As [`Self::check_commit`], for a transaction.
    pub fn check_txn_commit<'a>(
        &self,
        committer: &Committer<'_>,
        partitions: impl Iterator<Item = (TopicId, &'a str, i32)>,
    ) -> Result<(), Refusal> {
        match self {
            Self::Classic(record) => check_txn_commit(record, record.state(), record.generation, committer),
            Self::Consumer(_) | Self::Streams(_) if !committer.names_member() => Ok(()),
            Self::Consumer(_) | Self::Streams(_) => self.check_commit(committer, partitions),
            Self::Share(_) => Err(Refusal::GroupIdNotFound),
        }
    }
}

/// The rules of the group with this header.
pub(crate) fn rules_of(header: &stored::ConsumerGroupHeader) -> &'static dyn EpochRules {
    match () {
        () if header.is_share_group => &ShareRules,
        () if header.is_streams_group => &StreamsRules,
        () => &ConsumerRules,
    }
}
