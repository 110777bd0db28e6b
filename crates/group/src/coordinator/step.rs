//! The state that all groups share within a term, and the context of one step.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::catalog::{FixedCatalog, SharedCatalog};
use crate::classic::messages::JoinRefused;
use crate::command::Command;
use crate::coordinator::timers::Timers;
use crate::effect::{Effect, Reply};
use crate::event::{Now, ProposalId, RequestId};
use crate::groups::Groups;
use crate::offsets::added_partitions::AddedPartitions;
use crate::offsets::commit_queue::Batch;
use crate::offsets::topic_sweep::TopicSweep;
use crate::refusal::Refusal;
use crate::settings::Settings;
use crate::stored::command::Kind;

#[derive(Debug)]
pub(crate) struct TermState {
    /// The Raft term.
    pub number: u64,
    pub settings: Settings,
    pub catalog: SharedCatalog,
    pub timers: Timers,
    /// Members of all groups with epochs.
    pub epoch_members: usize,
    /// Member ids given out and not yet used, over all groups.
    pub pending_members: usize,
    pub proposals: BTreeMap<u64, ProposalOwner>,
    /// The requests that are not answered yet. A request that is not listed gets no response.
    pub waiting: BTreeMap<RequestId, PendingRequest>,
    pub sweep: TopicSweep,
    pub added: AddedPartitions,
    next_proposal: u64,
}

/// The part of the coordinator that waits for the outcome of a proposal.
#[derive(Debug)]
pub(crate) enum ProposalOwner {
    ClassicGroup(Arc<str>),
    EpochGroup(Arc<str>),
    /// Of a consumer group.
    DeleteGroup(RequestId),
    ShareOffsets(RequestId),
    Commits(Batch),
    /// The results that are known already; `None` where the log decides.
    DeleteOffsets(RequestId, Vec<Option<Result<(), Refusal>>>),
    AddedPartitions,
    Housekeeping,
}

/// An admitted request: its kind decides the form of a refusal, and its group where it is parked.
#[derive(Debug)]
pub(crate) enum PendingRequest {
    Join { group: Arc<str>, member_id: String },
    Sync { group: Arc<str> },
    Heartbeat,
    ConsumerHeartbeat,
    StreamsHeartbeat,
    DescriptionUpdate,
    Leave,
    CommitOffsets,
    DeleteOffsets,
    DeleteGroup,
    ShareOffsets,
}

impl PendingRequest {
    /// The answer with this refusal.
    ///
    /// Clients do not expect COORDINATOR_NOT_AVAILABLE from a JoinGroup or SyncGroup: sarama and kafka-python 2 end
    /// their session on it. Each of the two requests gets another code, after which all clients join again.
    pub fn refused(&self, refusal: Refusal) -> Reply {
        let instead_of_unavailable = |other| match refusal {
            Refusal::CoordinatorNotAvailable => other,
            refusal => refusal,
        };
        match self {
            Self::Join { member_id, .. } => {
                let refusal = instead_of_unavailable(Refusal::NotCoordinator);
                Reply::Join(Err(JoinRefused { refusal, member_id: member_id.clone() }))
            }
            Self::Sync { .. } => Reply::Sync(Err(instead_of_unavailable(Refusal::RebalanceInProgress))),
            Self::Heartbeat => Reply::Heartbeat(Err(instead_of_unavailable(Refusal::NotCoordinator))),
            Self::ConsumerHeartbeat => Reply::ConsumerHeartbeat(Err(refusal.into())),
            Self::StreamsHeartbeat => Reply::StreamsHeartbeat(Err(refusal.into())),
            Self::DescriptionUpdate => Reply::DescriptionUpdate(Err(refusal.into())),
            Self::Leave => Reply::Leave(Err(refusal)),
            Self::CommitOffsets => Reply::CommitOffsets(Err(refusal)),
            Self::DeleteOffsets => Reply::DeleteOffsets(Err(refusal)),
            Self::DeleteGroup => Reply::DeleteGroup(Err(refusal)),
            Self::ShareOffsets => Reply::ShareOffsets(Err(refusal)),
        }
    }
}

impl TermState {
    pub fn new(term: u64, settings: Settings) -> Self {
        Self {
            number: term,
            settings,
            catalog: FixedCatalog::default().into(),
            timers: Timers::default(),
            epoch_members: 0,
            pending_members: 0,
            proposals: BTreeMap::new(),
            waiting: BTreeMap::new(),
            sweep: TopicSweep::default(),
            added: AddedPartitions::default(),
            next_proposal: 0,
        }
    }

    /// Whether a proposal for which no client waits is in flight.
    pub fn is_housekeeping(&self) -> bool {
        self.proposals.values().any(|owner| matches!(owner, ProposalOwner::Housekeeping))
    }
}

/// The context of one call of `step`: the time, the state, and the list of effects.
pub(crate) struct Step<'a> {
    pub now: Now,
    pub groups: &'a Groups,
    pub term: &'a mut TermState,
    pub effects: &'a mut Vec<Effect>,
}

impl Step<'_> {
    /// Admits a request, or refuses it if too many are waiting.
    pub fn admit(&mut self, request: RequestId, pending: PendingRequest) -> bool {
        if self.term.waiting.len() >= self.term.settings.max_waiting_requests {
            self.effects.push(Effect::Reply(request, pending.refused(Refusal::Busy)));
            return false;
        }
        let before = self.term.waiting.insert(request, pending);
        assert!(before.is_none(), "request id {request:?} is used twice");
        true
    }

    /// Answers a request, unless its connection has closed.
    pub fn reply(&mut self, request: RequestId, reply: Reply) {
        if self.term.waiting.remove(&request).is_some() {
            self.effects.push(Effect::Reply(request, reply));
        }
    }

    pub fn refuse(&mut self, request: RequestId, refusal: Refusal) {
        if let Some(pending) = self.term.waiting.remove(&request) {
            self.effects.push(Effect::Reply(request, pending.refused(refusal)));
        }
    }

    pub fn propose(&mut self, owner: ProposalOwner, kind: Kind) {
        let number = self.term.next_proposal;
        self.term.next_proposal += 1;
        self.term.proposals.insert(number, owner);
        let proposal = ProposalId { term: self.term.number, number };
        self.effects.push(Effect::Propose(proposal, Command(kind)));
    }
}
