//! Streams groups (KIP-1071): their tasks, topics and processors. Their offsets are those of any group.

mod processors;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use milena_client::{Client, Error, Target};
use milena_wire::streams_group_describe::{
    self as wire, DescribedGroup, StreamsGroupDescribeRequest, StreamsGroupDescribeResponse,
};
use milena_wire::{ErrorCode, Text};
use serde::Serialize;

use crate::groups::{GroupDescription, GroupType, Member};
use crate::{TopicPartition, check, topics};

pub use processors::{Node, NodeKind, ProcessorGraph, Processors};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StreamsGroup {
    /// What it has in common with all groups. A member's partitions are the inputs of its active tasks.
    pub group: GroupDescription,
    /// The tasks of each member, in the order of `group.members`.
    threads: Vec<StreamThread>,
    pub topology_epoch: i32,
    /// The parts of the topology, by number.
    pub subtopologies: Vec<Subtopology>,
    /// Why the group does not run. Apache Kafka reports nothing: there it names only the missing topics.
    pub statuses: Vec<String>,
    /// The processors, from [`describe_with_processors`].
    pub processors: Processors,
}

/// What a member of a streams group has beyond [`Member`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct StreamThread {
    /// The instance of the application that runs this thread.
    pub process_id: String,
    /// Where the instance answers interactive queries, as `host:port`.
    pub endpoint: Option<String>,
    pub tasks: Tasks,
    pub target_tasks: Tasks,
}

/// Tasks by role, each list ascending.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Tasks {
    /// Those that process records.
    pub active: Vec<Task>,
    /// Those that keep a copy of the state.
    pub standby: Vec<Task>,
    /// Those that restore the state before they become active.
    pub warmup: Vec<Task>,
}

/// One partition of a subtopology. It prints as in the log of Kafka Streams: `1_0`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Task {
    pub subtopology: String,
    pub partition: i32,
}

impl fmt::Display for Task {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}_{}", self.subtopology, self.partition)
    }
}

/// A part of a topology, joined to the others only through topics.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Subtopology {
    pub id: String,
    /// Topics of the user that it reads.
    pub source_topics: Vec<String>,
    /// Internal topics that it reads.
    pub repartition_source_topics: Vec<String>,
    /// Internal topics that it writes.
    pub repartition_sink_topics: Vec<String>,
    /// Topics that hold its state.
    pub changelog_topics: Vec<String>,
}

impl Subtopology {
    /// All topics that it reads.
    pub fn inputs(&self) -> impl Iterator<Item = &String> {
        self.source_topics.iter().chain(&self.repartition_source_topics)
    }

    fn of(it: &wire::Subtopology) -> Self {
        Self {
            id: it.subtopology_id.to_string(),
            source_topics: sorted(&it.source_topics),
            repartition_source_topics: sorted(it.repartition_source_topics.iter().map(|it| &it.name)),
            repartition_sink_topics: sorted(&it.repartition_sink_topics),
            changelog_topics: sorted(it.state_changelog_topics.iter().map(|it| &it.name)),
        }
    }
}

impl StreamsGroup {
    /// The members with their tasks, by process.
    pub fn members(&self) -> impl Iterator<Item = (&Member, &StreamThread)> {
        self.group.members.iter().zip(&self.threads)
    }

    /// Whether `topic` is a topic of the user that the application reads.
    pub fn has_source(&self, topic: &str) -> bool {
        self.subtopologies.iter().flat_map(|it| &it.source_topics).any(|it| it == topic)
    }

    /// The repartition topics and changelogs: those that may be deleted with the group, and those whose names say
    /// that Kafka Streams has not made them for it. A source topic that serves as a changelog is in neither list.
    pub fn internal_topics(&self) -> (Vec<String>, Vec<String>) {
        let all = self.subtopologies.iter();
        let all = all.flat_map(|it| it.repartition_source_topics.iter().chain(&it.changelog_topics));
        let all: BTreeSet<_> = all.filter(|it| !self.has_source(it)).cloned().collect();
        all.into_iter().partition(|it| looks_internal(&self.group.id, it))
    }
}

/// Whether Kafka Streams gives such a name to an internal topic of the application `group`.
pub fn looks_internal(group: &str, topic: &str) -> bool {
    const ENDS: [&str; 4] =
        ["-changelog", "-repartition", "-subscription-registration-topic", "-subscription-response-topic"];
    const NUMBERED: [&str; 2] =
        ["-KTABLE-FK-JOIN-SUBSCRIPTION-REGISTRATION", "-KTABLE-FK-JOIN-SUBSCRIPTION-RESPONSE"];
    let Some(rest) = topic.strip_prefix(group).filter(|it| it.starts_with('-')) else { return false };
    let numbered = rest.strip_suffix("-topic").and_then(|it| it.rsplit_once('-'));
    ENDS.iter().any(|end| rest.ends_with(end))
        || numbered.is_some_and(|(name, number)| {
            number.parse::<u64>().is_ok() && NUMBERED.iter().any(|end| name.ends_with(end))
        })
}

/// One streams group.
pub async fn describe(client: &Client, group: &str) -> Result<StreamsGroup, Error> {
    complete(client, ask(client, group, false).await?).await
}

/// One streams group, with its processors if the cluster has them.
pub async fn describe_with_processors(client: &Client, group: &str) -> Result<StreamsGroup, Error> {
    complete(client, ask(client, group, true).await?).await
}

/// Keeps the offsets in source topics. A reset of repartition topics too would process their records twice.
pub async fn retain_sources<T>(
    client: &Client,
    group: &str,
    offsets: &mut BTreeMap<TopicPartition, T>,
) -> Result<(), Error> {
    let group = describe(client, group).await?;
    offsets.retain(|it, _| group.has_source(&it.topic));
    Ok(())
}

async fn ask(client: &Client, group: &str, with_processors: bool) -> Result<DescribedGroup, Error> {
    let request = StreamsGroupDescribeRequest {
        group_ids: vec![group.into()],
        include_authorized_operations: false,
        include_topology_description: with_processors,
        include_statuses: true,
    };
    let code_of = |it: &StreamsGroupDescribeResponse| it.groups.first().map_or(0, |it| it.error_code);
    let answer = client.send_retrying(Target::Group(group), request, i16::MAX, code_of).await?;
    let what = || format!("describe group {group}");
    let it = answer.groups.into_iter().next();
    let it = it.ok_or_else(|| Error::refused(what(), ErrorCode::GroupIdNotFound.code(), None))?;
    check(what, it.error_code, it.error_message.as_deref())?;
    Ok(it)
}

async fn complete(client: &Client, mut it: DescribedGroup) -> Result<StreamsGroup, Error> {
    let described = it.topology.iter().flat_map(|it| it.subtopologies.iter().flatten());
    let mut subtopologies: Vec<_> = described.map(Subtopology::of).collect();
    subtopologies.sort_by_cached_key(|it| by_number(&it.id));
    let counts = partition_counts(client, &subtopologies).await?;
    let mut statuses: Vec<String> = it.statuses.iter().map(Text::to_string).collect();
    if statuses.is_empty() && it.group_state.as_str() == "NotReady" {
        let missing = counts.iter().filter(|(_, count)| **count == 0);
        statuses.extend(missing.map(|(topic, _)| format!("topic {topic} does not exist")));
    }
    // A subtopology has as many tasks as its largest input has partitions.
    let exists = |it: &TopicPartition| counts.get(&it.topic).is_none_or(|count| it.partition < *count);
    let inputs =
        |tasks: &Tasks| inputs_of(&tasks.active, &subtopologies).into_iter().filter(exists).collect();
    it.members.sort_by_cached_key(|it| (it.process_id.to_string(), it.client_id.to_string()));
    let threads: Vec<_> = it.members.iter().map(thread).collect();
    let member = |(it, thread): (&wire::Member, &StreamThread)| Member {
        id: it.member_id.to_string(),
        instance: it.instance_id.as_ref().map(Text::to_string),
        client: it.client_id.to_string(),
        host: it.client_host.to_string(),
        assignment: inputs(&thread.tasks),
        target: inputs(&thread.target_tasks),
        epoch: Some(it.member_epoch),
        upgraded: None,
    };
    let group = GroupDescription {
        id: it.group_id.to_string(),
        kind: GroupType::Streams,
        state: it.group_state.to_string(),
        assignor: it.assignor_name.as_deref().unwrap_or_default().to_owned(),
        coordinator: client.coordinator(Target::Group(&it.group_id)).await?,
        epochs: Some((it.group_epoch, it.assignment_epoch)),
        members: it.members.iter().zip(&threads).map(member).collect(),
    };
    let topology_epoch = it.topology.as_ref().map_or(-1, |it| it.epoch);
    Ok(StreamsGroup {
        group,
        threads,
        topology_epoch,
        subtopologies,
        statuses,
        processors: Processors::of(&it),
    })
}

/// 0 for a topic that does not exist. A topic that cannot be described for another reason is left out.
async fn partition_counts(client: &Client, all: &[Subtopology]) -> Result<BTreeMap<String, i32>, Error> {
    let names: BTreeSet<_> =
        all.iter().flat_map(|it| it.inputs().chain(&it.changelog_topics)).cloned().collect();
    let names = Vec::from_iter(names);
    let described = topics::describe(client, &names, i32::MAX).await?;
    let counts = names.into_iter().zip(described).filter_map(|(name, it)| match it {
        Ok(topic) => Some((topic.name, topic.partitions.len() as i32)),
        Err(error) => (error.code() == Some(ErrorCode::UnknownTopicOrPartition)).then_some((name, 0)),
    });
    Ok(counts.collect())
}

fn inputs_of(tasks: &[Task], subtopologies: &[Subtopology]) -> BTreeSet<TopicPartition> {
    let inputs = tasks.iter().flat_map(|task| {
        let topics =
            subtopologies.iter().filter(|it| it.id == task.subtopology).flat_map(Subtopology::inputs);
        topics.map(|topic| TopicPartition::new(topic, task.partition))
    });
    inputs.collect()
}

fn thread(it: &wire::Member) -> StreamThread {
    let by_role = |it: &wire::Assignment| Tasks {
        active: tasks(&it.active_tasks),
        standby: tasks(&it.standby_tasks),
        warmup: tasks(&it.warmup_tasks),
    };
    StreamThread {
        process_id: it.process_id.to_string(),
        endpoint: it.user_endpoint.as_ref().map(|it| format!("{}:{}", it.host, it.port)),
        tasks: by_role(&it.assignment),
        target_tasks: by_role(&it.target_assignment),
    }
}

fn tasks(ids: &[wire::TaskIds]) -> Vec<Task> {
    let tasks = ids.iter().flat_map(|it| {
        it.partitions.iter().map(|&partition| Task { subtopology: it.subtopology_id.to_string(), partition })
    });
    let mut tasks: Vec<_> = tasks.collect();
    tasks.sort_by_cached_key(|it| (by_number(&it.subtopology), it.partition));
    tasks
}

/// Kafka Streams numbers its subtopologies, and 10 comes after 9.
fn by_number(id: &str) -> (usize, String) {
    (id.len(), id.to_owned())
}

fn sorted<'a>(names: impl IntoIterator<Item = &'a Text>) -> Vec<String> {
    Vec::from_iter(names.into_iter().map(Text::to_string).collect::<BTreeSet<_>>())
}
