//! JoinGroup, SyncGroup, Heartbeat and LeaveGroup, and their responses.

use bytes::Bytes;

use crate::refusal::Refusal;

/// One protocol that a joining member offers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Protocol {
    /// Name of the assignor, for consumers.
    pub name: String,
    /// Opaque; for consumers a subscription.
    pub metadata: Bytes,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Join {
    pub group: String,
    /// Empty when the member has none yet.
    pub member_id: String,
    /// `group.instance.id` of a static member.
    pub instance_id: Option<String>,
    /// From the request's header; empty if null.
    pub client_id: String,
    /// The peer's address with a leading slash.
    pub client_host: String,
    /// Milliseconds without a heartbeat after which the member is removed.
    pub session_timeout_ms: i32,
    /// Milliseconds that the member needs at most to rejoin; `None` in v0, which uses the session timeout.
    pub rebalance_timeout_ms: Option<i32>,
    /// `consumer`, `connect`, ...
    pub protocol_type: String,
    /// In order of preference.
    pub protocols: Vec<Protocol>,
    /// v4 and up: a dynamic member without an id must ask for one first (KIP-394).
    pub requires_known_member_id: bool,
    /// v9 and up: a returning static leader may be asked to keep the assignment (KIP-814).
    pub supports_skip_assignment: bool,
    /// A fresh random uuid as text; a member id made from it is `<client or instance id>-<uuid>`.
    pub fresh_uuid: String,
}

impl Join {
    /// The id for a member that has none.
    pub(crate) fn fresh_member_id(&self) -> String {
        format!("{}-{}", self.instance_id.as_deref().unwrap_or(&self.client_id), self.fresh_uuid)
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Sync {
    pub group: String,
    /// From the JoinGroup response.
    pub member_id: String,
    /// `group.instance.id` of a static member.
    pub instance_id: Option<String>,
    /// From the JoinGroup response.
    pub generation: i32,
    /// v5 and up: must be the group's.
    pub protocol_type: Option<String>,
    /// v5 and up: must be the generation's.
    pub protocol_name: Option<String>,
    /// Member id and its assignment; from the leader only.
    pub assignments: Vec<(String, Bytes)>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Heartbeat {
    pub group: String,
    /// From the JoinGroup response.
    pub member_id: String,
    /// `group.instance.id` of a static member.
    pub instance_id: Option<String>,
    /// From the JoinGroup response.
    pub generation: i32,
}

/// LeaveGroup; before v3 with one member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Leave {
    pub group: String,
    pub members: Vec<LeavingMember>,
}

/// One member that leaves, or is removed by an administrator.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeavingMember {
    /// Empty with an instance id: administrative removal.
    pub member_id: String,
    /// `group.instance.id` of a static member.
    pub instance_id: Option<String>,
}

/// A successful JoinGroup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Joined {
    pub generation: i32,
    /// Null before v7.
    pub protocol_type: Option<String>,
    /// The protocol that the group uses.
    pub protocol_name: Option<String>,
    /// Member id of the leader.
    pub leader: String,
    /// The leader shall not compute an assignment (KIP-814).
    pub skip_assignment: bool,
    /// Id of the answered member.
    pub member_id: String,
    /// All members, to the leader only.
    pub members: Vec<JoinedMember>,
}

/// One member as the leader sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JoinedMember {
    pub member_id: String,
    /// `group.instance.id` of a static member.
    pub instance_id: Option<String>,
    /// For the chosen protocol.
    pub metadata: Bytes,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JoinRefused {
    /// Why.
    pub refusal: Refusal,
    /// The member id to answer with: the assigned one for MEMBER_ID_REQUIRED, else the request's or empty.
    pub member_id: String,
}

/// A successful SyncGroup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Synced {
    pub protocol_type: Option<String>,
    pub protocol_name: Option<String>,
    /// Empty if the leader did not name the member.
    pub assignment: Bytes,
}

/// One member of a LeaveGroup answer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeftMember {
    /// As in the request.
    pub member_id: String,
    /// As in the request.
    pub instance_id: Option<String>,
    /// Whether it left.
    pub outcome: Result<(), Refusal>,
}
