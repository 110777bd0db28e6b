//! Classic groups, consumer groups (KIP-848), share groups (KIP-932), streams groups (KIP-1071) and committed offsets.
//! No I/O, no clock, no random source.
//!
//! Two halves, after Kafka's `GroupCoordinator`:
//!
//! - [`Groups`] is the replicated state, the same on every voter: generations, members, assignments and
//!   committed offsets. Only [`Groups::apply`] changes it, with [`Command`]s that came through the Raft log.
//! - [`Coordinator`] lives on the Raft leader alone, for one term: requests that wait, timers, members that
//!   are about to join. It turns [`Event`]s into [`Effect`]s. Heartbeats never enter the log.
//!
//! Each type of group has a folder with its part of both halves: `classic`, `consumer`, `share` and `streams`.
//! `epochs` holds what the last three have in common, and `offsets` the committed offsets of all types.
//! `groups/kinds.rs` tells the types apart.
//!
//! A failover loses what it loses in Kafka: a rebalance that had not formed its generation. The members and the
//! assignment of the last generation stay, so clients need not rejoin.
//!
//! Invariants:
//!
//! - A generation is in the log before any member learns of it, so no generation number is used twice.
//! - A partition of a consumer group has at most one owner. The log names the owner before that member learns of it.
//! - So has an active task of a streams group, and no two threads of a process have the same task in any role.
//! - A commit is fenced when it is *applied*, because it may have become invalid since it was proposed.
//! - Every membership command names the revision it builds on; on another revision it changes nothing.
//! - At most one membership proposal of a group is in flight; other changes wait for its outcome.
//! - Each request is answered at most once. It is answered within its time-outs unless its connection has closed.

mod assign;
mod catalog;
mod classic;
mod command;
mod consumer;
mod coordinator;
mod effect;
mod epochs;
mod event;
mod export;
mod fence;
mod groups;
mod import;
mod offsets;
mod pattern;
mod refusal;
mod settings;
mod share;
mod stored;
mod streams;
#[cfg(test)]
mod tests;
mod topic;

pub use assign::Assignor;
pub use catalog::{Catalog, CatalogTopic, FixedCatalog, SharedCatalog};
pub use classic::consumer_protocol::{
    ClassicSubscription, NamedPartitions, read_assignment, subscribed_topics, write_assignment,
};
pub use classic::describe::{DescribedMember, Description};
pub use classic::messages::{
    Heartbeat, Join, JoinRefused, Joined, JoinedMember, Leave, LeavingMember, LeftMember, Protocol, Sync,
    Synced,
};
pub use command::{Command, DecodeError};
pub use consumer::describe::{ConsumerDescription, DescribedConsumer};
pub use consumer::messages::ConsumerHeartbeat;
pub use coordinator::Coordinator;
pub use coordinator::list::ListedGroup;
pub use effect::{Effect, GroupChange, Reply};
pub use epochs::messages::{
    BareHeartbeat, HeartbeatRefused, JOIN_EPOCH, LEAVE_EPOCH, MemberUpdate, PAUSE_EPOCH,
};
pub use event::{DeleteGroup, Event, Failure, Now, ProposalId, RequestId};
pub use groups::records::{Record, RestoreError, classic_group_of, group_of_offset, is_about_share_starts};
pub use groups::view::GroupView;
pub use groups::{Answer, Groups};
pub use import::{ImportCommand, ImportedPartition};
pub use offsets::committed::Committed;
pub use offsets::earlier::EarlierOffsets;
pub use offsets::in_transaction::CommitInTransaction;
pub use offsets::lookups::{Began, Listing, Lookups, Reader};
pub use offsets::lost_ends::{LostEnds, LoweredOffset};
pub use offsets::messages::{CommitOffsets, DeleteOffsets, OffsetToCommit};
pub use offsets::offsets_topic::{OffsetRecord, OffsetRecords, java_hash, offsets_partition};
pub use offsets::replaced::CommitSource;
pub use offsets::starts::NonCommitters;
pub use pattern::{InvalidPattern, TopicPattern};
pub use refusal::Refusal;
pub use settings::{GroupTimings, Migration, Settings, StreamsSettings};
pub use share::copied::OffsetKind;
pub use share::describe::{DescribedShareMember, ShareDescription};
pub use share::group::{SHARE_ASSIGNOR, ShareStart, StartFrom};
pub use share::messages::{ChangeShareOffsets, ShareHeartbeat};
pub use share::starts::ShareQuorum;
pub use stored::{
    CopartitionGroup, DescribedSubtopology, Endpoint, GlobalStore, InternalTopic, KeyValue, OffsetChange,
    StreamsProfile, Subtopology, TopologyDescription, TopologyNode,
};
pub use streams::assignor::STREAMS_ASSIGNOR;
pub use streams::describe::{DescribedStreamsMember, StreamsDescription};
pub use streams::endpoints::EndpointPartitions;
pub use streams::messages::{
    DescriptionUpdate, StatusCode, StreamsHeartbeat, StreamsStatus, StreamsUpdate, TaskLists, TaskOffset,
    TasksById,
};
pub use streams::topology::Topology;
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
    /// Topics of a streams group are missing, or have wrong numbers of partitions.
    NotReady,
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
            Self::NotReady => "NotReady",
            Self::Stable => "Stable",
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
    /// StreamsGroupHeartbeat: the coordinator assigns the tasks of a Kafka Streams application (KIP-1071).
    Streams,
}

impl GroupType {
    /// The name on the wire (ListGroups v5).
    pub fn name(self) -> &'static str {
        match self {
            Self::Classic => "classic",
            Self::Consumer => "consumer",
            Self::Share => "share",
            Self::Streams => "streams",
        }
    }
}

/// Protocol type of consumers; others (Connect, Schema Registry) have their own.
pub const CONSUMER_PROTOCOL_TYPE: &str = "consumer";
