//! What the heartbeats of all types of groups have in common: special epochs, responses, refusals.

use crate::GroupType;
use crate::refusal::Refusal;
use crate::topic::PartitionSet;

/// The member epoch with which a member joins, or joins again.
pub const JOIN_EPOCH: i32 = 0;

/// The member epoch with which a member leaves.
pub const LEAVE_EPOCH: i32 = -1;

/// The member epoch with which a static member leaves and keeps its partitions for the rest of its session.
pub const PAUSE_EPOCH: i32 = -2;

/// A ConsumerGroupHeartbeat that only names its member. Clients send it while nothing changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BareHeartbeat<'a> {
    pub group: &'a str,
    pub member_id: &'a str,
    /// The last epoch that the member received.
    pub member_epoch: i32,
    /// `group.instance.id` of a static member.
    pub instance_id: Option<&'a str>,
}

/// A successful ConsumerGroupHeartbeat or ShareGroupHeartbeat.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberUpdate {
    /// Id of the answered member.
    pub member_id: String,
    pub member_epoch: i32,
    /// When to send the next heartbeat; 0 after leaving.
    pub heartbeat_interval_ms: i32,
    /// The partitions that it may read; `None` if it knows them.
    pub assignment: Option<PartitionSet>,
}

impl MemberUpdate {
    /// The answer to a member that has left with this epoch.
    pub(crate) fn left(member_id: &str, member_epoch: i32) -> Self {
        Self { member_id: member_id.to_owned(), member_epoch, heartbeat_interval_ms: 0, assignment: None }
    }
}

/// A refused request of a member of a group with epochs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HeartbeatRefused {
    /// Why.
    pub refusal: Refusal,
    /// For the client's user.
    pub message: String,
}

impl Refusal {
    /// This refusal of a heartbeat, with a more specific message.
    pub fn because(self, message: impl Into<String>) -> HeartbeatRefused {
        HeartbeatRefused { refusal: self, message: message.into() }
    }
}

impl From<Refusal> for HeartbeatRefused {
    fn from(refusal: Refusal) -> Self {
        refusal.because(refusal.to_string())
    }
}

/// The refusal of a heartbeat with an epoch that its member must not use.
pub(crate) fn fenced(group_type: GroupType, sent: i32, epoch: i32) -> HeartbeatRefused {
    let (group_type, relation) = (group_type.name(), if sent > epoch { "greater" } else { "smaller" });
    let message = format!(
        "The {group_type} group member has a {relation} member epoch ({sent}) than the one known by the group \
         coordinator ({epoch}). The member must abandon all its partitions and rejoin."
    );
    Refusal::FencedMemberEpoch.because(message)
}

/// The refusal of a heartbeat that is meant for another type of group.
pub(crate) fn wrong_type(group: &str, found: GroupType, wanted: GroupType) -> HeartbeatRefused {
    let (found, wanted) = (found.name(), wanted.name());
    Refusal::GroupIdNotFound.because(format!(
        "Group {group:.250} is not a {wanted} group. It is a {found} group; use another group.id, or delete it first"
    ))
}
