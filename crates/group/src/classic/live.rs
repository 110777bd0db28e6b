//! A classic group on its coordinator: the applied record, and the state that is not in the log.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;

use crate::classic::messages::{Join, JoinedMember, Leave, Protocol, Sync};
use crate::coordinator::timers::Deadline;
use crate::effect::Reply;
use crate::event::RequestId;
use crate::fence::MemberLookup;
use crate::{GroupState, stored};

/// The states that a classic group can be in.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ClassicState {
    Empty,
    PreparingRebalance,
    CompletingRebalance,
    Stable,
}

impl From<ClassicState> for GroupState {
    fn from(state: ClassicState) -> Self {
        match state {
            ClassicState::Empty => Self::Empty,
            ClassicState::PreparingRebalance => Self::PreparingRebalance,
            ClassicState::CompletingRebalance => Self::CompletingRebalance,
            ClassicState::Stable => Self::Stable,
        }
    }
}

/// A group with members or with pending requests.
#[derive(Debug)]
pub(crate) struct LiveClassicGroup {
    pub id: Arc<str>,
    /// Revision of the applied record; 0 if it has none.
    pub revision: u64,
    pub state: ClassicState,
    pub generation: i32,
    pub protocol_type: Option<String>,
    pub protocol_name: Option<String>,
    pub leader: Option<Arc<str>>,
    pub members: BTreeMap<Arc<str>, Member>,
    /// Group instance id to member id.
    pub statics: BTreeMap<String, Arc<str>>,
    /// Member ids given out with MEMBER_ID_REQUIRED and not yet used.
    pub pending_joins: BTreeMap<Arc<str>, Deadline>,
    /// Members of the generation that have not yet asked for their assignment.
    pub pending_syncs: BTreeSet<Arc<str>>,
    /// Set while the first rebalance of an empty group waits for more members.
    pub initial: Option<InitialDelay>,
    /// End of the join phase, or of the wait for syncs; the two exclude each other.
    pub deadline: Deadline,
    pub in_flight: Option<InFlight>,
    /// The changes that wait for `in_flight`, in order of arrival.
    pub deferred: VecDeque<Deferred>,
}

#[derive(Debug)]
pub(crate) struct Member {
    pub id: Arc<str>,
    pub instance_id: Option<String>,
    pub client_id: String,
    pub client_host: String,
    pub session_timeout_ms: i32,
    pub rebalance_timeout_ms: i32,
    pub protocols: Vec<Protocol>,
    pub assignment: Bytes,
    pub awaiting_join: Option<RequestId>,
    pub awaiting_sync: Option<RequestId>,
    /// In no generation yet.
    pub is_new: bool,
    /// Whether the member got its id before it joined. Otherwise it learns the id only from the JoinGroup response.
    pub knows_its_id: bool,
    pub deadline: Deadline,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct InitialDelay {
    /// Length of the present wait.
    pub delay_ms: u64,
    /// The time by which the delay may still be extended.
    pub remaining_ms: u64,
    /// Whether a member has joined since the current delay began.
    pub extended: bool,
}

/// The group's proposal on its way through Raft.
#[derive(Debug)]
pub(crate) struct InFlight {
    pub purpose: Purpose,
    /// Sent once it is committed.
    pub replies: Vec<(RequestId, Reply)>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Purpose {
    Generation { generation: i32, protocol_name: String },
    Assignment(BTreeMap<Arc<str>, Bytes>),
    Replacement,
    Emptying,
    Deletion(RequestId),
}

#[derive(Debug)]
pub(crate) enum Deferred {
    Join(RequestId, Join),
    Sync(RequestId, Sync),
    Leave(RequestId, Leave),
    Delete(RequestId),
    MemberTimer(Arc<str>),
    GroupTimer,
    Rebalance,
}

impl LiveClassicGroup {
    /// A group that the log does not know.
    pub fn empty(id: &str) -> Self {
        Self::from_record(id, &stored::Group::default())
    }

    /// The group as it was last applied. Deadlines are for the caller to set.
    pub fn from_record(id: &str, record: &stored::Group) -> Self {
        let members: BTreeMap<_, _> = record
            .members
            .iter()
            .map(|stored| (Arc::from(stored.member_id.as_str()), Member::from_stored(stored)))
            .collect();
        let statics = members
            .iter()
            .filter_map(|(id, member)| Some((member.instance_id.clone()?, Arc::clone(id))))
            .collect();
        let state = record.state();
        let pending_syncs = match state {
            ClassicState::CompletingRebalance => members.keys().cloned().collect(),
            _ => BTreeSet::new(),
        };
        Self {
            id: Arc::from(id),
            revision: record.revision,
            state,
            generation: record.generation,
            protocol_type: record.protocol_type.clone(),
            protocol_name: record.protocol_name.clone(),
            leader: record.leader.as_deref().map(Arc::from),
            members,
            statics,
            pending_joins: BTreeMap::new(),
            pending_syncs,
            initial: None,
            deadline: Deadline::default(),
            in_flight: None,
            deferred: VecDeque::new(),
        }
    }

    /// Whether the group has no state beyond its applied record.
    pub fn is_idle(&self) -> bool {
        self.state == ClassicState::Empty
            && self.members.is_empty()
            && self.pending_joins.is_empty()
            && self.in_flight.is_none()
            && self.deferred.is_empty()
    }

    pub fn is_leader(&self, member_id: &str) -> bool {
        self.leader.as_deref() == Some(member_id)
    }

    pub fn has_all_joined(&self) -> bool {
        self.pending_joins.is_empty() && self.members.values().all(|it| it.awaiting_join.is_some())
    }

    /// The longest rebalance time-out among the members.
    pub fn rebalance_timeout_ms(&self) -> u64 {
        let longest = self.members.values().map(|it| it.rebalance_timeout_ms).max();
        longest.map_or(0, |it| u64::try_from(it).unwrap_or(0))
    }

    /// Whether a member with this protocol type and these protocols may join.
    pub fn supports(&self, protocol_type: &str, protocols: &[Protocol]) -> bool {
        if self.state == ClassicState::Empty {
            return !protocol_type.is_empty() && !protocols.is_empty();
        }
        self.protocol_type.as_deref() == Some(protocol_type)
            && protocols.iter().any(|it| self.is_common(&it.name))
    }

    fn is_common(&self, protocol: &str) -> bool {
        self.members.values().all(|it| it.supports(protocol))
    }

    /// The protocol with the most votes. Each member votes for its first protocol that all members support. On a tie
    /// the first name wins.
    pub fn select_protocol(&self) -> Option<String> {
        let mut votes: BTreeMap<&str, usize> = BTreeMap::new();
        let first = self.members.values().next()?;
        let common: BTreeSet<&str> =
            first.protocols.iter().map(|it| it.name.as_str()).filter(|it| self.is_common(it)).collect();
        for member in self.members.values() {
            let vote = member.protocols.iter().find(|it| common.contains(it.name.as_str()))?;
            *votes.entry(&vote.name).or_default() += 1;
        }
        let most = votes.values().copied().max()?;
        votes.into_iter().find(|(_, count)| *count == most).map(|(name, _)| name.to_owned())
    }

    /// The members as the leader gets them, with their metadata for the chosen protocol.
    pub fn joined_members(&self) -> Vec<JoinedMember> {
        let protocol = self.protocol_name.as_deref().unwrap_or_default();
        self.members
            .values()
            .map(|it| JoinedMember {
                member_id: it.id.to_string(),
                instance_id: it.instance_id.clone(),
                metadata: it.metadata(protocol),
            })
            .collect()
    }

    /// Keeps the leader if it has rejoined, and otherwise elects a member that has. Returns `false` if no member has.
    pub fn elect_joined_leader(&mut self) -> bool {
        let has_joined = |it: &Member| it.awaiting_join.is_some();
        match self.leader.as_ref().and_then(|leader| self.members.get(leader)) {
            Some(leader) if has_joined(leader) => true,
            Some(_) => match self.members.values().find(|it| has_joined(it)) {
                Some(member) => {
                    self.leader = Some(Arc::clone(&member.id));
                    true
                }
                None => false,
            },
            None => false,
        }
    }
}

/// The maximum size of a message with fields of these lengths, within a command.
pub(crate) fn framed_bytes(fields: impl IntoIterator<Item = usize>) -> usize {
    /// Each field, and the message itself, has a tag and a length that fits into four bytes.
    const FRAMING: usize = 6;
    FRAMING + fields.into_iter().map(|len| FRAMING + len).sum::<usize>()
}

/// The maximum size in a command of a member with these names, without its assignment.
pub(crate) fn member_bytes(names: &[&str], protocols: &[Protocol]) -> usize {
    /// Both time-outs.
    const NUMBERS: usize = 22;
    let protocols = protocols.iter().map(|it| framed_bytes([it.name.len(), it.metadata.len()]));
    framed_bytes(names.iter().map(|it| it.len())) + NUMBERS + protocols.sum::<usize>()
}

impl MemberLookup for LiveClassicGroup {
    fn has_member(&self, member_id: &str) -> bool {
        self.members.contains_key(member_id)
    }

    fn static_member(&self, instance_id: &str) -> Option<&str> {
        self.statics.get(instance_id).map(|it| &**it)
    }
}

impl Member {
    /// The maximum size of the member in a command, without its assignment.
    pub fn stored_bytes(&self) -> usize {
        let instance = self.instance_id.as_deref().unwrap_or_default();
        member_bytes(&[&self.id, instance, &self.client_id, &self.client_host], &self.protocols)
    }

    pub fn supports(&self, protocol: &str) -> bool {
        self.protocols.iter().any(|it| it.name == protocol)
    }

    /// Empty if the member does not have the protocol.
    pub fn metadata(&self, protocol: &str) -> Bytes {
        let offered = self.protocols.iter().find(|it| it.name == protocol);
        offered.map_or_else(Bytes::new, |it| it.metadata.clone())
    }

    /// A member sends no heartbeats while it waits for a response. This does not protect a new member, which may have
    /// given up long ago.
    pub fn is_session_suspended(&self) -> bool {
        !self.is_new && (self.awaiting_join.is_some() || self.awaiting_sync.is_some())
    }

    fn from_stored(stored: &stored::Member) -> Self {
        Self {
            id: Arc::from(stored.member_id.as_str()),
            instance_id: stored.instance_id.clone(),
            client_id: stored.client_id.clone(),
            client_host: stored.client_host.clone(),
            session_timeout_ms: stored.session_timeout_ms,
            rebalance_timeout_ms: stored.rebalance_timeout_ms,
            protocols: stored
                .protocols
                .iter()
                .map(|it| Protocol { name: it.name.clone(), metadata: it.metadata.clone() })
                .collect(),
            assignment: stored.assignment.clone(),
            awaiting_join: None,
            awaiting_sync: None,
            is_new: false,
            knows_its_id: true,
            deadline: Deadline::default(),
        }
    }

    pub fn to_stored(&self) -> stored::Member {
        stored::Member {
            member_id: self.id.to_string(),
            instance_id: self.instance_id.clone(),
            client_id: self.client_id.clone(),
            client_host: self.client_host.clone(),
            session_timeout_ms: self.session_timeout_ms,
            rebalance_timeout_ms: self.rebalance_timeout_ms,
            protocols: self
                .protocols
                .iter()
                .map(|it| stored::Protocol { name: it.name.clone(), metadata: it.metadata.clone() })
                .collect(),
            assignment: self.assignment.clone(),
        }
    }
}
