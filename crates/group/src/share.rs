//! A share group (KIP-932) as a value, and its requests. Its members are kept as those of a consumer group.
//!
//! The group knows where it *starts* in each partition. How far it has come since is not here: the leaders of the
//! partitions keep that in the Raft group `share`, under the state epoch of the start. So one entry of this log deletes a
//! group or moves its offsets, and any progress of an earlier state epoch is void.

use std::collections::BTreeMap;

use milena_bugs::{Bug, is_on};

use crate::GroupState;
use crate::consumer::{ConsumerGroup, HeartbeatRefused, JOIN_EPOCH, LEAVE_EPOCH};
use crate::refusal::Refusal;
use crate::stored::{self, MemberProfile};
use crate::topic::{PartitionSet, TopicId};

/// The name of the only assignor of share groups.
pub const SHARE_ASSIGNOR: &str = "simple";

#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct ShareGroup {
    pub members: ConsumerGroup,
    pub topics: BTreeMap<TopicId, stored::ShareTopic>,
}

/// Where a share group starts in a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ShareStart {
    /// Log index of the entry that chose it.
    pub state_epoch: u64,
    /// The offset.
    pub from: StartFrom,
}

/// How the leader of a partition finds a group's start offset.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StartFrom {
    /// By `share.auto.offset.reset`.
    Setting,
    /// At the log start: the partition was added while the group read the topic, and `latest` would skip its first records.
    Beginning,
    /// An operator has chosen it.
    Offset(i64),
}

impl stored::ShareTopic {
    pub(crate) fn start(&self, partition: i32) -> Option<ShareStart> {
        if let Ok(at) = self.position(partition) {
            let stored::ChosenStart { state_epoch, offset, .. } = self.chosen[at];
            return Some(ShareStart { state_epoch, from: StartFrom::Offset(offset) });
        }
        let is_added = partition >= self.first_partitions && !is_on(Bug::StartAddedPartitionAtLatest);
        let from = if is_added { StartFrom::Beginning } else { StartFrom::Setting };
        (self.state_epoch > 0).then_some(ShareStart { state_epoch: self.state_epoch, from })
    }

    pub(crate) fn choose(&mut self, start: stored::ChosenStart) {
        match self.position(start.partition) {
            Ok(at) => self.chosen[at] = start,
            Err(at) => self.chosen.insert(at, start),
        }
    }

    fn position(&self, partition: i32) -> Result<usize, usize> {
        self.chosen.binary_search_by_key(&partition, |it| it.partition)
    }
}

/// ShareGroupHeartbeat. A field that is `None` has not changed since the member's last heartbeat.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ShareHeartbeat {
    /// Group id.
    pub group: String,
    /// Chosen by the client.
    pub member_id: String,
    /// The last one that the member heard, [`JOIN_EPOCH`] or [`LEAVE_EPOCH`].
    pub member_epoch: i32,
    /// `client.rack`.
    pub rack_id: Option<String>,
    /// From the request's header; empty if null.
    pub client_id: String,
    /// The peer's address with a leading slash.
    pub client_host: String,
    /// Subscribed names.
    pub topics: Option<Vec<String>>,
}

impl ShareHeartbeat {
    /// Checks that the fields fit together.
    pub(crate) fn check(&self) -> Result<(), HeartbeatRefused> {
        let is_blank = |text: &String| text.trim().is_empty();
        let fault = match () {
            () if is_blank(&self.member_id) => "the member id is empty",
            () if is_blank(&self.group) => "the group id is empty; set group.id",
            () if self.rack_id.as_ref().is_some_and(is_blank) => {
                "the rack is empty; set client.rack or remove it"
            }
            () if self.member_epoch == JOIN_EPOCH && self.topics.as_ref().is_none_or(Vec::is_empty) => {
                "a joining member must send topic names"
            }
            () if self.member_epoch < LEAVE_EPOCH => "the member epoch is below -1",
            () => return Ok(()),
        };
        Err(Refusal::InvalidRequest.because(fault))
    }

    /// What the member is after this heartbeat; `None` if it is as `before`.
    pub(crate) fn profile(&self, before: &MemberProfile) -> Option<MemberProfile> {
        if self.topics.is_none() && self.rack_id.is_none() {
            return None;
        }
        let mut topics = self.topics.as_ref().unwrap_or(&before.topics).clone();
        topics.sort();
        topics.dedup();
        let profile = MemberProfile {
            rack_id: self.rack_id.clone().or_else(|| before.rack_id.clone()),
            client_id: self.client_id.clone(),
            client_host: self.client_host.clone(),
            topics,
            ..MemberProfile::default()
        };
        (profile != *before).then_some(profile)
    }
}

/// AlterShareGroupOffsets or DeleteShareGroupOffsets, of the topics that exist.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ChangeShareOffsets {
    /// Group id.
    pub group: String,
    /// Whether a group that does not exist is created.
    pub creates_group: bool,
    /// Topic, partition and new start offset.
    pub altered: Vec<(TopicId, i32, i64)>,
    /// Topics that the group forgets.
    pub deleted: Vec<TopicId>,
}

impl ChangeShareOffsets {
    pub(crate) fn into_stored(self, time_ms: i64) -> stored::ChangeShareOffsets {
        let start = |(topic, partition, offset): (TopicId, _, _)| stored::StartOffset {
            topic_id: topic.to_stored(),
            partition,
            offset,
        };
        stored::ChangeShareOffsets {
            group: self.group,
            time_ms,
            creates_group: self.creates_group,
            altered: self.altered.into_iter().map(start).collect(),
            deleted_topic_ids: self.deleted.into_iter().map(TopicId::to_stored).collect(),
        }
    }
}

/// One group for ShareGroupDescribe.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShareDescription {
    /// Empty or Stable.
    pub state: GroupState,
    /// Rises with each reason for a new target.
    pub group_epoch: i32,
    /// The group epoch for which the target was computed. It is the epoch of every member.
    pub assignment_epoch: i32,
    /// In the order of member ids.
    pub members: Vec<DescribedShareMember>,
}

/// One member for ShareGroupDescribe.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DescribedShareMember {
    /// Member id.
    pub member_id: String,
    /// `client.rack`.
    pub rack_id: Option<String>,
    /// Client id.
    pub client_id: String,
    /// Peer address with a leading slash.
    pub client_host: String,
    /// Subscribed names.
    pub topics: Vec<String>,
    /// The partitions that it is to fetch.
    pub assignment: PartitionSet,
}

impl ShareGroup {
    pub fn describe(&self) -> ShareDescription {
        let members = self.members.members().map(|(id, it)| DescribedShareMember {
            member_id: id.to_string(),
            rack_id: it.profile.rack_id.clone(),
            client_id: it.profile.client_id.clone(),
            client_host: it.profile.client_host.clone(),
            topics: it.profile.topics.clone(),
            assignment: it.ownership.target.clone(),
        });
        let stored::ConsumerGroupHeader { group_epoch, assignment_epoch, .. } = self.members.header;
        ShareDescription {
            state: self.members.state(),
            group_epoch,
            assignment_epoch,
            members: members.collect(),
        }
    }
}

/// The header of a share group before its first member.
pub(crate) fn first_header() -> stored::ConsumerGroupHeader {
    let epoch = crate::consumer::FIRST_EPOCH;
    stored::ConsumerGroupHeader {
        group_epoch: epoch,
        assignment_epoch: epoch,
        is_share_group: true,
        ..Default::default()
    }
}
