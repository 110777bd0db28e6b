//! Classic groups, consumer groups (KIP-848), share groups (KIP-932) and committed offsets. No I/O, no clock, no random source.
//!
//! Two halves, after Kafka's `GroupCoordinator`:
//!
//! - [`Groups`] is the replicated state, the same on every voter: generations, members, assignments and
//!   committed offsets. Only [`Groups::apply`] changes it, with [`Command`]s that came through the Raft log.
//! - [`Coordinator`] lives on the Raft leader alone, for one term: requests that wait, timers, members that
//!   are about to join. It turns [`Event`]s into [`Effect`]s. Heartbeats never enter the log.
//!
//! What a failover may forget is what Kafka forgets: a rebalance that had not formed its generation. Members,
//! generation and assignment of the last generation stay, so clients need not rejoin.
//!
//! Invariants:
//!
//! - A generation is in the log before any member hears of it, so no generation number is used twice.
//! - A partition of a consumer group has at most one owner, and is in the log as its own before that member hears of it.
//! - A commit is fenced when it is *applied*: what was valid when proposed may not be when it lands.
//! - Every membership command names the revision it builds on; on another revision it changes nothing.
//! - At most one membership proposal of a group is in flight; what arrives meanwhile waits its turn.
//! - Each request is answered at most once, and within its time-outs always, unless its connection is gone.
#![warn(missing_docs)]

mod assign;
mod catalog;
mod command;
mod consumer;
mod consumer_protocol;
mod coordinator;
mod effect;
mod event;
mod fence;
mod groups;
mod in_transaction;
mod offsets_topic;
mod pattern;
mod refusal;
mod settings;
mod share;
mod stored;
#[cfg(test)]
mod tests;
mod topic;

pub use assign::Assignor;
pub use catalog::{Catalog, CatalogTopic, FixedCatalog, SharedCatalog};
pub use command::{Command, DecodeError};
pub use consumer::{
    BareHeartbeat, ConsumerHeartbeat, HeartbeatRefused, JOIN_EPOCH, LEAVE_EPOCH, MemberUpdate, PAUSE_EPOCH,
};
pub use consumer_protocol::{
    ClassicSubscription, NamedPartitions, read_assignment, subscribed_topics, write_assignment,
};
pub use coordinator::{
    ConsumerDescription, Coordinator, DescribedConsumer, DescribedMember, Description, ListedGroup,
};
pub use effect::{Effect, GroupChange, JoinRefused, Joined, JoinedMember, LeftMember, Reply, Synced};
pub use event::{
    CommitOffsets, DeleteGroup, DeleteOffsets, Event, Failure, Heartbeat, Join, Leave, LeavingMember, Now,
    OffsetToCommit, ProposalId, Protocol, RequestId, Sync,
};
pub use groups::{
    Answer, Committed, Groups, Record, RestoreError, ShareQuorum, group_of_offset, is_about_share_starts,
};
pub use in_transaction::CommitInTransaction;
pub use offsets_topic::{OffsetRecord, OffsetRecords, java_hash, offsets_partition};
pub use pattern::{InvalidPattern, TopicPattern};
pub use refusal::Refusal;
pub use settings::{GroupTimings, Migration, Settings};
pub use share::{
    ChangeShareOffsets, DescribedShareMember, SHARE_ASSIGNOR, ShareDescription, ShareHeartbeat, ShareStart,
    StartFrom,
};
pub use topic::{PartitionSet, TopicId, by_topic};

/// What a group is doing, under Kafka's names.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum GroupState {
    /// No members; possibly offsets.
    Empty,
    /// Waiting for the members to join.
    PreparingRebalance,
    /// Generation formed; waiting for its leader's assignment.
    CompletingRebalance,
    /// A consumer group waits for its next target assignment.
    Assigning,
    /// Members of a consumer group are on their way to the target assignment.
    Reconciling,
    /// Every member has its assignment.
    Stable,
}

impl GroupState {
    /// The name on the wire, as ListGroups and DescribeGroups give it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::PreparingRebalance => "PreparingRebalance",
            Self::CompletingRebalance => "CompletingRebalance",
            Self::Assigning => "Assigning",
            Self::Reconciling => "Reconciling",
            Self::Stable => "Stable",
        }
    }
}

/// The states that a classic group can be in.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ClassicState {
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

/// The protocol by which a group is coordinated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum GroupType {
    /// JoinGroup and SyncGroup: one member assigns.
    Classic,
    /// ConsumerGroupHeartbeat: the coordinator assigns (KIP-848).
    Consumer,
    /// ShareGroupHeartbeat: the coordinator assigns, and members share partitions (KIP-932).
    Share,
}

impl GroupType {
    /// The name on the wire (ListGroups v5).
    pub fn name(self) -> &'static str {
        match self {
            Self::Classic => "classic",
            Self::Consumer => "consumer",
            Self::Share => "share",
        }
    }
}

/// Protocol type of consumers; others (Connect, Schema Registry) have their own.
pub const CONSUMER_PROTOCOL_TYPE: &str = "consumer";
