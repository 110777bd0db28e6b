//! The members in `milena group describe`.

use milena_admin::streams::StreamThread;
use milena_admin::{TopicPartition, groups};
use milena_tool_common::output::{self, Align, Table};
use serde::Serialize;

use super::cells::number;
use super::streams;

#[derive(Debug, Serialize)]
pub(super) struct ShownMember {
    member_id: String,
    instance_id: Option<String>,
    client_id: String,
    host: String,
    partitions: usize,
    /// Only in a group of the consumer protocol.
    #[serde(flatten)]
    progress: Option<Reconciliation>,
    /// Only in a streams group.
    #[serde(flatten)]
    thread: Option<ShownThread>,
}

#[derive(Debug, Serialize)]
struct ShownThread {
    epoch: Option<i32>,
    #[serde(flatten)]
    thread: StreamThread,
}

/// A member's progress towards its target assignment.
#[derive(Debug, Serialize)]
struct Reconciliation {
    protocol: &'static str,
    epoch: i32,
    assignment: Vec<PartitionsOfTopic>,
    target_assignment: Vec<PartitionsOfTopic>,
}

#[derive(Debug, Serialize)]
pub(super) struct PartitionsOfTopic {
    topic: String,
    partitions: Vec<i32>,
}

impl ShownMember {
    pub(super) fn of(member: &groups::Member) -> Self {
        Self {
            member_id: member.id.clone(),
            instance_id: member.instance.clone(),
            client_id: member.client.clone(),
            host: member.host.clone(),
            partitions: member.assignment.len(),
            progress: member.epoch.map(|epoch| Reconciliation {
                protocol: if member.upgraded == Some(false) { "classic" } else { "consumer" },
                epoch,
                assignment: by_topic(&member.assignment),
                target_assignment: by_topic(&member.target),
            }),
            thread: None,
        }
    }

    pub(super) fn with_tasks((member, thread): (&groups::Member, &StreamThread)) -> Self {
        let thread = Some(ShownThread { epoch: member.epoch, thread: thread.clone() });
        Self { progress: None, thread, ..Self::of(member) }
    }
}

/// The table of a consumer group's members; `None` for an empty group or one of another type.
pub(super) fn table(members: &[ShownMember]) -> Option<Table> {
    members.first()?.progress.as_ref()?;
    let columns = ["MEMBER", "INSTANCE", "CLIENT", "PROTOCOL", "EPOCH", "ASSIGNMENT", "TARGET"];
    let mut table =
        Table::new(columns.map(|name| (name, if name == "EPOCH" { Align::Right } else { Align::Left })));
    for member in members {
        let progress = member.progress.as_ref()?;
        table.row([
            output::printable(&member.member_id),
            output::printable(member.instance_id.as_deref().unwrap_or_default()),
            output::printable(&member.client_id),
            progress.protocol.to_owned(),
            progress.epoch.to_string(),
            cell(&progress.assignment),
            cell(&progress.target_assignment),
        ]);
    }
    Some(table)
}

/// As [`table`], for a streams group.
pub(super) fn tasks_table(members: &[ShownMember]) -> Option<Table> {
    members.first()?;
    let columns = [
        "MEMBER",
        "INSTANCE",
        "PROCESS",
        "ENDPOINT",
        "EPOCH",
        "ACTIVE",
        "STANDBY",
        "TARGET-ACTIVE",
        "TARGET-STANDBY",
    ];
    let mut table =
        Table::new(columns.map(|name| (name, if name == "EPOCH" { Align::Right } else { Align::Left })));
    for member in members {
        let ShownThread { epoch, thread } = member.thread.as_ref()?;
        table.row([
            output::printable(&member.member_id),
            output::printable(member.instance_id.as_deref().unwrap_or_default()),
            output::printable(&thread.process_id),
            output::printable(thread.endpoint.as_deref().unwrap_or_default()),
            number(epoch.map(i64::from)),
            streams::cell(&thread.tasks.active),
            streams::cell(&thread.tasks.standby),
            streams::cell(&thread.target_tasks.active),
            streams::cell(&thread.target_tasks.standby),
        ]);
    }
    Some(table)
}

pub(super) fn by_topic(sorted: &[TopicPartition]) -> Vec<PartitionsOfTopic> {
    let topic = |all: &[TopicPartition]| PartitionsOfTopic {
        topic: all[0].topic.clone(),
        partitions: all.iter().map(|it| it.partition).collect(),
    };
    sorted.chunk_by(|one, other| one.topic == other.topic).map(topic).collect()
}

/// Such as `orders:0,1;payments:2`.
pub(super) fn cell(topics: &[PartitionsOfTopic]) -> String {
    let indexes =
        |it: &PartitionsOfTopic| it.partitions.iter().map(i32::to_string).collect::<Vec<_>>().join(",");
    topics.iter().map(|it| format!("{}:{}", it.topic, indexes(it))).collect::<Vec<_>>().join(";")
}
