//! A share group in `milena group describe`.

use std::collections::BTreeMap;

use milena_admin::failure::Outcome;
use milena_admin::groups::{GroupDescription, Member};
use milena_admin::offsets::{self, at};
use milena_admin::share_offsets::{self, InFlight, ShareOffset};
use milena_admin::{TopicPartition, lag, time};
use milena_client::Client;
use milena_tool_common::output::{self, Align, Table, complain};
use serde::Serialize;

use super::cells::{number, seconds};
use super::members::{self, PartitionsOfTopic};
use super::waiting::{self, ShownWaiting};

#[derive(Debug, Serialize)]
pub(super) struct ShownShareGroup {
    group: String,
    state: String,
    assignor: String,
    coordinator: i32,
    lag: Option<i64>,
    lag_seconds: Option<f64>,
    members: Vec<ShareMember>,
    partitions: Vec<SharePartition>,
    #[serde(rename = "type")]
    kind: &'static str,
    group_epoch: i32,
    assignment_epoch: i32,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    waiting: Vec<ShownWaiting>,
}

#[derive(Debug, Serialize)]
struct ShareMember {
    member_id: String,
    client_id: String,
    host: String,
    partitions: usize,
    epoch: Option<i32>,
    assignment: Vec<PartitionsOfTopic>,
}

#[derive(Debug, Serialize)]
struct SharePartition {
    topic: String,
    partition: i32,
    start_offset: Option<i64>,
    log_end_offset: Option<i64>,
    lag: Option<i64>,
    /// Age of the record at the start offset; 0 without lag.
    lag_seconds: Option<f64>,
    in_flight: Option<InFlight>,
    /// How many members it is assigned to.
    members: usize,
}

impl ShownShareGroup {
    /// Adds the group's progress, and how old its oldest unfinished records are.
    pub(super) async fn complete(client: &Client, group: GroupDescription) -> Outcome<Self> {
        let (described, waiting) = share_offsets::describe_with_waiting(client, &group.id).await?;
        let total_lag = share_offsets::total_lag(&described);
        let mut progress: BTreeMap<TopicPartition, (ShareOffset, usize)> = BTreeMap::new();
        for (partition, offset) in described {
            let offset = offset.inspect_err(|error| complain!("warning: {error}")).unwrap_or_default();
            progress.insert(partition, (offset, 0));
        }
        for partition in group.members.iter().flat_map(|it| &it.assignment) {
            progress.entry(partition.clone()).or_default().1 += 1;
        }
        let all: Vec<TopicPartition> = progress.keys().cloned().collect();
        let ends = offsets::list_at(client, &all, at::LATEST).await?;
        let end = |it: &TopicPartition| Some(ends.get(it)?.as_ref().ok()?.offset);
        let behind =
            progress.iter().filter(|(partition, (it, _))| it.lag > Some(0) && end(partition).is_some());
        let behind = behind.filter_map(|(partition, (it, _))| Some((partition.clone(), it.start?))).collect();
        // The ages are optional, because they need the permission to read the topics.
        let timestamps = lag::timestamps(client, &behind).await.unwrap_or_default();
        let now = time::now_ms();
        let shown = |(partition, (it, members)): (TopicPartition, (ShareOffset, usize))| SharePartition {
            start_offset: it.start,
            log_end_offset: end(&partition),
            lag: it.lag,
            lag_seconds: match it.lag {
                Some(0) => Some(0.0),
                _ => timestamps.get(&partition).map(|at| (now - at).max(0) as f64 / 1000.0),
            },
            in_flight: it.in_flight,
            members,
            topic: partition.topic,
            partition: partition.partition,
        };
        let partitions: Vec<SharePartition> = progress.into_iter().map(shown).collect();
        let ages: Option<Vec<f64>> =
            partitions.iter().filter(|it| it.start_offset.is_some()).map(|it| it.lag_seconds).collect();
        let (group_epoch, assignment_epoch) = group.epochs.unwrap_or_default();
        Ok(Self {
            lag: total_lag,
            lag_seconds: total_lag.and(ages).and_then(|ages| ages.into_iter().reduce(f64::max)),
            members: group.members.iter().map(ShareMember::of).collect(),
            partitions,
            kind: group.kind.name(),
            group_epoch,
            assignment_epoch,
            waiting: waiting::with_keys(client, waiting).await,
            group: group.id,
            state: group.state,
            assignor: group.assignor,
            coordinator: group.coordinator,
        })
    }

    /// The group, then its partitions and members if it has any.
    pub(super) fn tables(&self) -> Vec<Table> {
        let mut summary = table(
            &[
                "GROUP",
                "STATE",
                "ASSIGNOR",
                "COORDINATOR",
                "MEMBERS",
                "LAG",
                "LAG-SECONDS",
                "TYPE",
                "EPOCH",
                "TARGET-EPOCH",
            ],
            &["GROUP", "STATE", "ASSIGNOR", "TYPE"],
        );
        summary.row([
            output::printable(&self.group),
            self.state.clone(),
            self.assignor.clone(),
            self.coordinator.to_string(),
            self.members.len().to_string(),
            number(self.lag),
            seconds(self.lag_seconds),
            self.kind.to_owned(),
            self.group_epoch.to_string(),
            self.assignment_epoch.to_string(),
        ]);
        let mut tables = vec![summary];
        tables.extend((!self.partitions.is_empty()).then(|| partitions_table(&self.partitions)));
        tables.extend(waiting::tables(&self.waiting));
        tables.extend((!self.members.is_empty()).then(|| members_table(&self.members)));
        tables
    }
}

impl ShareMember {
    fn of(member: &Member) -> Self {
        Self {
            member_id: member.id.clone(),
            client_id: member.client.clone(),
            host: member.host.clone(),
            partitions: member.assignment.len(),
            epoch: member.epoch,
            assignment: members::by_topic(&member.assignment),
        }
    }
}

/// The columns named in `texts` are aligned to the left.
pub(super) fn table(columns: &[&'static str], texts: &[&str]) -> Table {
    Table::new(
        columns.iter().map(|name| (*name, if texts.contains(name) { Align::Left } else { Align::Right })),
    )
}

fn partitions_table(partitions: &[SharePartition]) -> Table {
    let mut table = table(
        &[
            "TOPIC",
            "PARTITION",
            "START",
            "END",
            "LAG",
            "LAG-SECONDS",
            "ACQUIRED",
            "RELEASED",
            "DEAD-LETTERS",
            "MEMBERS",
        ],
        &["TOPIC"],
    );
    for it in partitions {
        table.row([
            it.topic.clone(),
            it.partition.to_string(),
            number(it.start_offset),
            number(it.log_end_offset),
            number(it.lag),
            seconds(it.lag_seconds),
            number(it.in_flight.map(|it| it.acquired)),
            number(it.in_flight.map(|it| it.released)),
            number(it.in_flight.map(|it| it.dead_letters)),
            it.members.to_string(),
        ]);
    }
    table
}

fn members_table(members: &[ShareMember]) -> Table {
    let mut table = table(
        &["MEMBER", "CLIENT", "HOST", "EPOCH", "ASSIGNMENT"],
        &["MEMBER", "CLIENT", "HOST", "ASSIGNMENT"],
    );
    for it in members {
        table.row([
            output::printable(&it.member_id),
            output::printable(&it.client_id),
            it.host.clone(),
            number(it.epoch.map(i64::from)),
            members::cell(&it.assignment),
        ]);
    }
    table
}
