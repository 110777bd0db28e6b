//! The inputs of a coordinator: requests, outcomes of its proposals, and time.
//!
//! Requests carry named facts instead of API versions; the broker decodes them once.

use crate::catalog::SharedCatalog;
use crate::classic::messages::{Heartbeat, Join, Leave, Sync};
use crate::consumer::messages::ConsumerHeartbeat;
use crate::groups::Answer;
use crate::offsets::earlier::EarlierOffsets;
use crate::offsets::messages::{CommitOffsets, DeleteOffsets};
use crate::share::messages::{ChangeShareOffsets, ShareHeartbeat};
use crate::streams::messages::{DescriptionUpdate, StreamsHeartbeat};
use crate::topic::TopicId;

/// The two clocks at one moment.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Now {
    /// Milliseconds from any fixed start. Time-outs use this clock, so that setting the wall clock expires no member.
    pub monotonic_ms: u64,
    /// Milliseconds since 1970. Commit times use this clock.
    pub unix_ms: i64,
}

/// Chosen by the caller, unique among the requests not yet answered.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestId(pub u64);

/// A command on its way through Raft. Carries the term, so that no outcome of another term can complete it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ProposalId {
    /// Raft term of the coordinator that proposed.
    pub term: u64,
    /// Counts up within the term.
    pub number: u64,
}

/// One event. Those with a [`RequestId`] are answered with one [`Reply`](crate::Reply).
#[derive(Debug, Clone, PartialEq)]
pub enum Event {
    Join(RequestId, Join),
    Sync(RequestId, Sync),
    Heartbeat(RequestId, Heartbeat),
    /// ConsumerGroupHeartbeat.
    ConsumerHeartbeat(RequestId, Box<ConsumerHeartbeat>),
    /// ShareGroupHeartbeat. It is answered as a ConsumerGroupHeartbeat is.
    ShareHeartbeat(RequestId, Box<ShareHeartbeat>),
    /// StreamsGroupHeartbeat.
    StreamsHeartbeat(RequestId, Box<StreamsHeartbeat>),
    /// StreamsGroupTopologyDescriptionUpdate.
    DescriptionUpdate(RequestId, Box<DescriptionUpdate>),
    /// The broker could not create the [missing topics](crate::StreamsUpdate::missing_topics) of a streams group.
    TopicsNotCreated {
        group: String,
        /// For operators.
        reason: String,
    },
    /// AlterShareGroupOffsets or DeleteShareGroupOffsets.
    ChangeShareOffsets(RequestId, ChangeShareOffsets),
    /// The cluster's metadata has changed. A new coordinator knows no topic until it gets its first catalog.
    CatalogChanged(SharedCatalog),
    Leave(RequestId, Leave),
    /// OffsetCommit, of the partitions that exist.
    CommitOffsets(RequestId, CommitOffsets),
    DeleteOffsets(RequestId, DeleteOffsets),
    /// DeleteGroups, one group of it.
    DeleteGroup(RequestId, DeleteGroup),
    /// The next request replaces these offsets. They are kept for an undo.
    KeepOffsets(EarlierOffsets),
    /// These topics are gone from the cluster's metadata; their offsets go too. At most a few thousand at
    /// once.
    TopicsDeleted(Vec<TopicId>),
    /// A deleted topic is back under this name.
    TopicRestored(String),
    /// The proposal was committed and applied. The `groups` of this step include it.
    Committed {
        /// As in [`Effect::Propose`](crate::Effect::Propose).
        proposal: ProposalId,
        /// What `apply` returned.
        answer: Answer,
    },
    /// The proposal was not committed, or its outcome is unknown.
    ProposalFailed {
        /// As in [`Effect::Propose`](crate::Effect::Propose).
        proposal: ProposalId,
        /// Which error the waiting clients get.
        failure: Failure,
    },
    /// The connection of these requests has closed, so they get no reply. A new member that has not learned its id yet
    /// is removed. Commits stay in their queue, as in Kafka, so that none can overtake the client's next attempt.
    Disconnected(Vec<RequestId>),
    /// A deadline has passed.
    Tick,
}

/// Why a proposal has failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Failure {
    /// This broker is no longer the leader.
    LeadershipLost,
    /// The entry exceeds the size limit of the log. Nothing was written, and a retry fails too.
    TooLarge,
    /// It took too long, or the log refused it; it may still be applied.
    Indeterminate,
}

/// One group of a DeleteGroups request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeleteGroup {
    /// Group id; may be empty.
    pub group: String,
}
