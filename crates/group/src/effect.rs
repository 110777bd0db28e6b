//! The effects and responses of a coordinator. The fields of a reply are those of Kafka's response.

use crate::GroupType;
use crate::classic::messages::{JoinRefused, Joined, LeftMember, Synced};
use crate::command::Command;
use crate::epochs::messages::{HeartbeatRefused, MemberUpdate};
use crate::event::{ProposalId, RequestId};
use crate::refusal::Refusal;
use crate::streams::messages::{StreamsStatus, StreamsUpdate};

/// To be performed in order.
#[derive(Debug, Clone, PartialEq)]
pub enum Effect {
    /// Propose to Raft, in this order; the outcome comes back as
    /// [`Event::Committed`](crate::Event::Committed) or
    /// [`Event::ProposalFailed`](crate::Event::ProposalFailed).
    Propose(ProposalId, Command),
    /// Answer this request.
    Reply(RequestId, Reply),
    /// Report a committed change of this group to operators.
    Report(String, GroupChange),
}

/// What has happened to a group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum GroupChange {
    /// It has a new target assignment.
    Assigned {
        /// The assignment epoch.
        epoch: i32,
        members: usize,
        /// Number of members whose target has changed.
        changed_members: usize,
        /// The latest reason for it.
        cause: &'static str,
    },
    /// The coordinator has removed a member after a time-out.
    MemberExpired {
        member_id: String,
        client_id: String,
        /// Which time ran out.
        cause: &'static str,
    },
    /// It is of this type now.
    Converted(GroupType),
    /// A streams group gets no tasks, for this reason.
    NotReady(StreamsStatus),
    /// The internal topics of a streams group could not be created, for this reason.
    TopicsNotCreated(String),
    /// This member of a streams group has asked all instances to shut down.
    ShutdownRequested(String),
    /// Its members are removed, because this topic was created again.
    TopicCreatedAgain(String),
    /// Its expired offsets, given as text, have made room for those of other groups.
    Forgotten(String),
}

impl Effect {
    pub(crate) fn is_proposal(&self) -> bool {
        matches!(self, Self::Propose(..))
    }
}

/// The answer to one request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reply {
    Join(Result<Joined, JoinRefused>),
    Sync(Result<Synced, Refusal>),
    Heartbeat(Result<(), Refusal>),
    /// ConsumerGroupHeartbeat or ShareGroupHeartbeat.
    ConsumerHeartbeat(Result<MemberUpdate, HeartbeatRefused>),
    /// StreamsGroupHeartbeat.
    StreamsHeartbeat(Result<Box<StreamsUpdate>, HeartbeatRefused>),
    /// StreamsGroupTopologyDescriptionUpdate.
    DescriptionUpdate(Result<(), HeartbeatRefused>),
    /// AlterShareGroupOffsets or DeleteShareGroupOffsets.
    ShareOffsets(Result<(), Refusal>),
    /// LeaveGroup; members in the request's order.
    Leave(Result<Vec<LeftMember>, Refusal>),
    /// OffsetCommit: for the whole request, or per offset in the request's order.
    CommitOffsets(Result<Vec<Result<(), Refusal>>, Refusal>),
    /// OffsetDelete: for the whole request, or per partition in the request's order.
    DeleteOffsets(Result<Vec<Result<(), Refusal>>, Refusal>),
    /// DeleteGroups, one group.
    DeleteGroup(Result<(), Refusal>),
}
