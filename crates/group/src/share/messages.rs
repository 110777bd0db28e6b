//! ShareGroupHeartbeat, AlterShareGroupOffsets and DeleteShareGroupOffsets.

use crate::epochs::messages::{HeartbeatRefused, JOIN_EPOCH, LEAVE_EPOCH};
use crate::refusal::Refusal;
use crate::stored::{self, MemberProfile};
use crate::topic::TopicId;

/// ShareGroupHeartbeat. A field that is `None` has not changed since the member's last heartbeat.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ShareHeartbeat {
    pub group: String,
    /// Chosen by the client.
    pub member_id: String,
    /// The member's last epoch, [`JOIN_EPOCH`] or [`LEAVE_EPOCH`].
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
            () if is_blank(&self.group) => "GroupId can't be empty.",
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

    /// The member's profile after this heartbeat; `None` if it equals `before`.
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
            topics: Vec::new(),
        }
    }
}
