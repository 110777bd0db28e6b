//! The requests of a streams group's members, the checks of their fields, and the answers.

use std::collections::{BTreeMap, BTreeSet};

use prost::Message;

use crate::epochs::messages::{HeartbeatRefused, JOIN_EPOCH, PAUSE_EPOCH};
use crate::refusal::Refusal;
use crate::stored::{Endpoint, InternalTopic, KeyValue, MemberProfile, StreamsProfile, TopologyDescription};
use crate::streams::endpoints::EndpointPartitions;
use crate::streams::topology::Topology;

const MAX_DESCRIPTION_BYTES: usize = 1 << 20;

/// Tasks: the partitions of each subtopology, by its id.
pub type TasksById = BTreeMap<String, BTreeSet<i32>>;

/// The tasks of a member. Warm-up tasks are never assigned, and a reported one counts as a standby task.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TaskLists {
    /// It processes their records.
    pub active: TasksById,
    /// It keeps a copy of their state.
    pub standby: TasksById,
}

/// The sum of the changelog offsets of a task's state stores.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TaskOffset {
    /// Id of the task's subtopology.
    pub subtopology: String,
    pub partition: i32,
    /// The sum.
    pub offset: i64,
}

/// StreamsGroupHeartbeat. A field that is `None` has not changed since the member's last heartbeat.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct StreamsHeartbeat {
    /// Group id: the `application.id`.
    pub group: String,
    /// Chosen by the client.
    pub member_id: String,
    /// The member's last epoch, or `JOIN_EPOCH`, `LEAVE_EPOCH` or `PAUSE_EPOCH`.
    pub member_epoch: i32,
    /// Of the table of endpoints that the member has.
    pub endpoint_epoch: i32,
    /// `group.instance.id` of a static member.
    pub instance_id: Option<String>,
    /// `client.rack`.
    pub rack_id: Option<String>,
    /// From the request's header; empty if null.
    pub client_id: String,
    /// The peer's address with a leading slash.
    pub client_host: String,
    /// How long the member may take to give tasks up.
    pub rebalance_timeout_ms: Option<i32>,
    /// Only with a join.
    pub topology: Option<Topology>,
    /// The tasks that the member has. Lists without the revoked ones acknowledge the revocation.
    pub owned: Option<TaskLists>,
    /// Shared by all threads of an instance.
    pub process_id: Option<String>,
    /// `application.server`.
    pub endpoint: Option<Endpoint>,
    /// `client.tag.*`.
    pub tags: Option<Vec<KeyValue>>,
    /// The state that the member has, also on disk.
    pub task_offsets: Option<Vec<TaskOffset>>,
    /// The ends of the changelogs.
    pub task_end_offsets: Option<Vec<TaskOffset>>,
    /// Whether all instances are to shut down.
    pub requests_shutdown: bool,
    /// Whether the client knows [`StatusCode::MissingClientTags`]. An unknown code ends it.
    pub knows_missing_tags: bool,
}

/// A successful StreamsGroupHeartbeat.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct StreamsUpdate {
    pub member_epoch: i32,
    /// When to send the next heartbeat; 0 after leaving.
    pub heartbeat_interval_ms: i32,
    /// `streams.task.offset.interval.ms`.
    pub task_offset_interval_ms: i32,
    /// `streams.acceptable.recovery.lag`.
    pub acceptable_recovery_lag: i64,
    /// Empty if all is well.
    pub statuses: Vec<StreamsStatus>,
    /// The member's tasks; `None` if it knows them.
    pub tasks: Option<TaskLists>,
    /// Whether the member is to send a [`DescriptionUpdate`].
    pub wants_description: bool,
    /// Of the present table of endpoints.
    pub endpoint_epoch: i32,
    /// That table; `None` if the member has it.
    pub endpoints: Option<Vec<EndpointPartitions>>,
    /// The broker creates these with the member's permissions.
    pub missing_topics: Vec<InternalTopic>,
}

// The generated messages in it hold no floating-point number.
impl Eq for StreamsUpdate {}

/// A condition that a member must know of.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StreamsStatus {
    /// It decides what the client does.
    pub code: StatusCode,
    /// For the client's log.
    pub detail: String,
}

/// With the numbers of the wire.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StatusCode {
    /// The member has an earlier topology than its group, and gets no tasks.
    StaleTopology = 0,
    /// The client fails if this lasts for two heartbeat intervals.
    MissingSourceTopics = 1,
    /// The client fails at once.
    IncorrectlyPartitionedTopics = 2,
    /// The client waits.
    MissingInternalTopics = 3,
    /// The client shuts down.
    ShutdownApplication = 4,
    /// The client waits, and does not process the tasks that it has.
    AssignmentDelayed = 5,
    /// The member lacks a tag of `streams.rack.aware.assignment.tags`.
    MissingClientTags = 6,
}

/// StreamsGroupTopologyDescriptionUpdate.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct DescriptionUpdate {
    pub group: String,
    pub member_id: String,
    /// Of the described topology.
    pub topology_epoch: i32,
    /// It replaces the stored one.
    pub description: TopologyDescription,
}

impl StatusCode {
    pub(crate) fn because(self, detail: impl Into<String>) -> StreamsStatus {
        StreamsStatus { code: self, detail: detail.into() }
    }
}

impl StreamsHeartbeat {
    /// Checks that the fields fit together.
    pub(crate) fn check(&self) -> Result<(), HeartbeatRefused> {
        let joins = self.member_epoch == JOIN_EPOCH;
        let has_doubled_tag =
            |tags: &Vec<KeyValue>| BTreeSet::from_iter(tags.iter().map(|it| &it.key)).len() < tags.len();
        first_fault([
            (is_blank(&self.member_id), "the member id is empty"),
            (is_blank(&self.group), "GroupId can't be empty."),
            (
                self.instance_id.as_deref().is_some_and(is_blank),
                "the instance id is empty; set group.instance.id or remove it",
            ),
            (
                self.rack_id.as_deref().is_some_and(is_blank),
                "the rack is empty; set client.rack or remove it",
            ),
            (self.member_epoch < PAUSE_EPOCH, "the member epoch is below -2"),
            (
                self.member_epoch == PAUSE_EPOCH && self.instance_id.is_none(),
                "member epoch -2 needs an instance id",
            ),
            (
                joins && self.rebalance_timeout_ms.is_none(),
                "a joining member must send its rebalance timeout",
            ),
            (
                joins && self.owned != Some(TaskLists::default()),
                "a joining member must send three empty lists of tasks",
            ),
            (
                joins != self.topology.is_some(),
                "a member must send its topology when it joins, and only then",
            ),
            (self.process_id.as_deref().is_some_and(is_blank), "the process id is empty"),
            (self.tags.as_ref().is_some_and(has_doubled_tag), "a client tag is sent twice"),
        ])
    }

    /// The member's profile after this heartbeat; `None` if it equals `before`.
    pub(crate) fn profile(&self, before: &MemberProfile) -> Option<MemberProfile> {
        let names_process = self.process_id.is_some() || self.endpoint.is_some() || self.tags.is_some();
        if !names_process && self.rebalance_timeout_ms.is_none() && self.rack_id.is_none() {
            return None;
        }
        // A member that names no process is a process of its own.
        let alone = || StreamsProfile { process_id: self.member_id.clone(), ..StreamsProfile::default() };
        let process = before.streams.clone().unwrap_or_else(alone);
        let mut tags = self.tags.clone().unwrap_or(process.tags);
        tags.sort_by(|a, b| a.key.cmp(&b.key));
        let profile = MemberProfile {
            instance_id: self.instance_id.clone().or_else(|| before.instance_id.clone()),
            rack_id: self.rack_id.clone().or_else(|| before.rack_id.clone()),
            client_id: self.client_id.clone(),
            client_host: self.client_host.clone(),
            rebalance_timeout_ms: self.rebalance_timeout_ms.unwrap_or(before.rebalance_timeout_ms),
            streams: Some(StreamsProfile {
                process_id: self.process_id.clone().unwrap_or(process.process_id),
                endpoint: self.endpoint.clone().or(process.endpoint),
                tags,
                topology_epoch: self.topology.as_ref().map_or(process.topology_epoch, |it| it.epoch),
            }),
            ..MemberProfile::default()
        };
        (profile != *before).then_some(profile)
    }
}

impl DescriptionUpdate {
    pub(crate) fn check(&self) -> Result<(), HeartbeatRefused> {
        first_fault([
            (is_blank(&self.member_id), "the member id is empty"),
            (is_blank(&self.group), "GroupId can't be empty."),
            (
                self.description.encoded_len() > MAX_DESCRIPTION_BYTES,
                "the description exceeds 1 MiB and is not stored; the application runs without it",
            ),
        ])
    }

    /// The refusal where there is no streams group.
    pub(crate) fn without_group(&self) -> HeartbeatRefused {
        self.check().err().unwrap_or_else(no_such_group)
    }
}

pub(super) fn no_such_group() -> HeartbeatRefused {
    Refusal::GroupIdNotFound.because("there is no streams group with this id")
}

fn is_blank(text: &str) -> bool {
    text.trim().is_empty()
}

fn first_fault<const N: usize>(faults: [(bool, &str); N]) -> Result<(), HeartbeatRefused> {
    let found = faults.into_iter().find(|(is_so, _)| *is_so);
    found.map_or(Ok(()), |(_, fault)| Err(Refusal::InvalidRequest.because(fault)))
}
