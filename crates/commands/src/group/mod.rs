//! `milena group`

mod cells;
mod members;
mod offsets;
mod reset;
mod share;
mod streams;
mod undo;
mod waiting;

use std::collections::BTreeMap;

use clap::{Args, Subcommand};
use milena_admin::failure::Outcome;
use milena_admin::groups::{self, GroupDescription, GroupType};
use milena_admin::offsets::{at, list_at};
use milena_admin::{TopicPartition, group_offsets, lag, reports, share_offsets, time};
use milena_client::Client;
use milena_reports::GroupLag;
use milena_tool_common::connection::ConnectionArgs;
use milena_tool_common::output::{self, Align, Format, Table};
use serde::Serialize;

use crate::candidates;
use crate::each::Each;
use cells::{number, seconds};
use members::ShownMember;
use offsets::{DeleteOffsetsArgs, ExportArgs};
use reset::ResetArgs;
use share::ShownShareGroup;
use streams::ShownTopology;

/// Consumer, share and streams groups: list, describe, reset offsets, delete.
#[derive(Debug, Subcommand)]
pub enum GroupCommand {
    /// List groups with their lag.
    #[command(visible_alias = "ls")]
    List(ListArgs),
    /// Show members, offsets and lag of groups.
    Describe(DescribeArgs),
    /// Move the offsets of a group without members, or undo that.
    #[command(visible_alias = "seek")]
    ResetOffsets(ResetArgs),
    /// Print the offsets as CSV, for reset-offsets --from-file.
    ExportOffsets(ExportArgs),
    /// Forget the offsets of topics that no member reads.
    DeleteOffsets(DeleteOffsetsArgs),
    /// Delete groups without members. `reset-offsets --undo` brings their offsets back for a day.
    #[command(visible_alias = "rm")]
    Delete(DeleteArgs),
}

impl GroupCommand {
    pub async fn run(self) -> Outcome {
        match self {
            GroupCommand::List(it) => it.run().await,
            GroupCommand::Describe(it) => it.run().await,
            GroupCommand::ResetOffsets(it) => it.run().await,
            GroupCommand::ExportOffsets(it) => it.run().await,
            GroupCommand::DeleteOffsets(it) => it.run().await,
            GroupCommand::Delete(it) => it.run().await,
        }
    }
}

/// Arguments of `milena group list`.
#[derive(Debug, Args)]
pub struct ListArgs {
    /// Only groups in this state, such as stable or empty; may be repeated.
    #[arg(long)]
    state: Vec<String>,
    /// How the result is printed.
    #[arg(long, value_enum, default_value_t)]
    format: Format,
    #[command(flatten)]
    connection: ConnectionArgs,
}

#[derive(Debug, Serialize)]
struct Listed {
    group: String,
    state: String,
    #[serde(rename = "type")]
    kind: String,
    protocol: String,
    lag: Option<i64>,
    lag_seconds: Option<f64>,
    #[serde(flatten)]
    catch_up: CatchUp,
}

/// When a group will have no lag. Both are `None` if the brokers do not report it.
#[derive(Debug, Serialize)]
struct CatchUp {
    catches_up: Option<bool>,
    catch_up_seconds: Option<f64>,
}

impl CatchUp {
    fn of(lag: Option<&GroupLag>) -> Self {
        let seconds = lag.map(|it| it.catch_up_seconds);
        Self { catches_up: seconds.map(|it| it.is_some()), catch_up_seconds: seconds.flatten() }
    }

    fn cell(&self) -> String {
        if self.catches_up == Some(false) { "never".to_owned() } else { seconds(self.catch_up_seconds) }
    }
}

impl ListArgs {
    async fn run(self) -> Outcome {
        let client = self.connection.open().await?;
        let mut found = groups::list(&client, &[], &[]).await?;
        found.retain(|it| {
            self.state.is_empty() || self.state.iter().any(|state| state.eq_ignore_ascii_case(&it.state))
        });
        let lags = reports::lags(&client, None).await.unwrap_or_default();
        let mut listed = Vec::new();
        for it in found {
            let lag = lags.get(&it.id);
            let records = match it.is_share() {
                // A user that may list a group need not be allowed to describe it.
                true => share_offsets::describe(&client, &it.id)
                    .await
                    .ok()
                    .as_ref()
                    .and_then(share_offsets::total_lag),
                false => lag.map(|it| it.records),
            };
            listed.push(Listed {
                group: it.id,
                state: it.state,
                kind: it.kind,
                protocol: it.protocol,
                lag: records,
                lag_seconds: lag.map(|it| it.seconds),
                catch_up: CatchUp::of(lag),
            });
        }
        output::print(self.format, &listed, |listed| {
            let columns = ["GROUP", "STATE", "TYPE", "PROTOCOL"].map(|name| (name, Align::Left));
            let lags = ["LAG", "LAG-SECONDS", "CATCH-UP-SECONDS"].map(|name| (name, Align::Right));
            let mut table = Table::new(columns.into_iter().chain(lags));
            for it in listed {
                let texts =
                    [&it.group, &it.state, &it.kind, &it.protocol].map(|text| output::printable(text));
                table.row(texts.into_iter().chain([
                    number(it.lag),
                    seconds(it.lag_seconds),
                    it.catch_up.cell(),
                ]));
            }
            vec![table]
        })
    }
}

/// Arguments of `milena group describe`.
#[derive(Debug, Args)]
pub struct DescribeArgs {
    /// Group ids.
    #[arg(required = true, value_name = "GROUP", add = candidates::groups())]
    groups: Vec<String>,
    /// How the result is printed.
    #[arg(long, value_enum, default_value_t)]
    format: Format,
    #[command(flatten)]
    connection: ConnectionArgs,
}

#[derive(Debug, Serialize)]
#[serde(untagged)]
enum ShownGroup {
    OfConsumers(Described),
    Share(ShownShareGroup),
}

impl ShownGroup {
    async fn complete(client: &Client, group: GroupDescription) -> Outcome<Self> {
        Ok(match group.kind {
            GroupType::Classic | GroupType::Consumer => Self::OfConsumers(complete(client, group).await?),
            GroupType::Streams => {
                let it = milena_admin::streams::describe(client, &group.id).await?;
                let described = complete(client, it.group.clone()).await?;
                let members = it.members().map(ShownMember::with_tasks).collect();
                Self::OfConsumers(Described { members, topology: Some(ShownTopology::of(it)), ..described })
            }
            GroupType::Share => Self::Share(ShownShareGroup::complete(client, group).await?),
        })
    }

    fn tables(&self) -> Vec<Table> {
        match self {
            Self::OfConsumers(it) => tables(it),
            Self::Share(it) => it.tables(),
        }
    }
}

#[derive(Debug, Serialize)]
struct Described {
    group: String,
    state: String,
    assignor: String,
    coordinator: i32,
    /// `None` if the known lags are 0, and a partition that may hold records has no known lag.
    lag: Option<i64>,
    lag_seconds: Option<f64>,
    members: Vec<ShownMember>,
    partitions: Vec<Partition>,
    #[serde(flatten)]
    catch_up: CatchUp,
    #[serde(rename = "type")]
    kind: &'static str,
    /// Not of a classic group.
    #[serde(flatten)]
    epochs: Option<GroupEpochs>,
    /// Only of a streams group.
    #[serde(flatten)]
    topology: Option<ShownTopology>,
}

#[derive(Debug, Serialize)]
struct GroupEpochs {
    group_epoch: i32,
    assignment_epoch: i32,
}

#[derive(Debug, Serialize)]
struct Partition {
    topic: String,
    partition: i32,
    committed_offset: Option<i64>,
    log_end_offset: Option<i64>,
    lag: Option<i64>,
    /// Age of the first record that is not consumed; 0 without lag.
    lag_seconds: Option<f64>,
    member_id: Option<String>,
    host: Option<String>,
}

impl DescribeArgs {
    async fn run(self) -> Outcome {
        let client = self.connection.open().await?;
        let mut each = Each::new();
        let mut described = Vec::new();
        for group in &self.groups {
            match groups::describe_any(&client, group).await {
                Ok(group) => described.push(ShownGroup::complete(&client, group).await?),
                Err(error) => each.failed(error.into()),
            }
        }
        output::print(self.format, &described, |described| {
            described.iter().flat_map(ShownGroup::tables).collect()
        })?;
        each.outcome()
    }
}

/// Adds the committed offsets, with the lag in records and in seconds.
async fn complete(client: &Client, group: GroupDescription) -> Outcome<Described> {
    let committed = group_offsets::committed(client, &group.id).await?;
    let mut owners: BTreeMap<TopicPartition, Option<&groups::Member>> =
        committed.keys().map(|it| (it.clone(), None)).collect();
    for member in &group.members {
        owners.extend(member.assignment.iter().map(|it| (it.clone(), Some(member))));
    }
    let all: Vec<TopicPartition> = owners.keys().cloned().collect();
    let ends = list_at(client, &all, at::LATEST).await?;
    let end = |it: &TopicPartition| ends.get(it).and_then(|found| Some(found.as_ref().ok()?.offset));
    let reported = reports::lags(client, Some(&group.id)).await.and_then(|mut all| all.remove(&group.id));
    let ages = reported.iter().flat_map(|it| &it.partitions);
    let ages: BTreeMap<_, _> =
        ages.map(|it| ((TopicPartition::new(&it.topic, it.partition), it.offset), it.seconds)).collect();
    // Records are only read where no broker reports their age.
    let behind: BTreeMap<TopicPartition, i64> = committed
        .iter()
        .filter(|(partition, it)| end(partition).is_some_and(|end| end > it.offset))
        .map(|(partition, it)| (partition.clone(), it.offset))
        .filter(|it| !ages.contains_key(it))
        .collect();
    let timestamps = lag::timestamps(client, &behind).await?;
    let now = time::now_ms();
    let partitions: Vec<Partition> = owners
        .into_iter()
        .map(|(partition, owner)| {
            let offset = committed.get(&partition).map(|it| it.offset);
            let lag = offset.zip(end(&partition)).map(|(offset, end)| (end - offset).max(0));
            let age = offset.and_then(|offset| ages.get(&(partition.clone(), offset)).copied());
            Partition {
                lag_seconds: match lag {
                    Some(0) => Some(0.0),
                    _ => age.or(timestamps.get(&partition).map(|at| (now - at).max(0) as f64 / 1000.0)),
                },
                committed_offset: offset,
                log_end_offset: end(&partition),
                lag,
                member_id: owner.map(|it| it.id.clone()),
                host: owner.map(|it| it.host.clone()),
                topic: partition.topic,
                partition: partition.partition,
            }
        })
        .collect();
    let is_complete = partitions.iter().all(|it| it.lag.is_some() || it.log_end_offset == Some(0));
    let lag = Some(partitions.iter().filter_map(|it| it.lag).sum()).filter(|sum| *sum > 0 || is_complete);
    Ok(Described {
        lag,
        lag_seconds: lag.and(partitions.iter().filter_map(|it| it.lag_seconds).reduce(f64::max)),
        members: group.members.iter().map(ShownMember::of).collect(),
        partitions,
        catch_up: CatchUp::of(lag.and(reported.as_ref())),
        kind: group.kind.name(),
        topology: None,
        epochs: group
            .epochs
            .map(|(group_epoch, assignment_epoch)| GroupEpochs { group_epoch, assignment_epoch }),
        group: group.id,
        state: group.state,
        assignor: group.assignor,
        coordinator: group.coordinator,
    })
}

fn tables(group: &Described) -> Vec<Table> {
    let mut columns = vec![
        ("GROUP", Align::Left),
        ("STATE", Align::Left),
        ("ASSIGNOR", Align::Left),
        ("COORDINATOR", Align::Right),
        ("MEMBERS", Align::Right),
        ("LAG", Align::Right),
        ("LAG-SECONDS", Align::Right),
        ("CATCH-UP-SECONDS", Align::Right),
    ];
    let mut cells = vec![
        output::printable(&group.group),
        group.state.clone(),
        group.assignor.clone(),
        group.coordinator.to_string(),
        group.members.len().to_string(),
        group.lag.map_or("unknown".to_owned(), |lag| lag.to_string()),
        seconds(group.lag_seconds),
        group.catch_up.cell(),
    ];
    if let Some(epochs) = &group.epochs {
        columns.extend([("TYPE", Align::Left), ("EPOCH", Align::Right), ("TARGET-EPOCH", Align::Right)]);
        cells.extend([
            group.kind.to_owned(),
            epochs.group_epoch.to_string(),
            epochs.assignment_epoch.to_string(),
        ]);
    }
    let mut summary = Table::new(columns);
    summary.row(cells);
    let mut tables = vec![summary];
    tables.extend(group.topology.as_ref().and_then(ShownTopology::statuses));
    if !group.partitions.is_empty() {
        let mut partitions = Table::new([
            ("TOPIC", Align::Left),
            ("PARTITION", Align::Right),
            ("COMMITTED", Align::Right),
            ("END", Align::Right),
            ("LAG", Align::Right),
            ("LAG-SECONDS", Align::Right),
            ("MEMBER", Align::Left),
            ("HOST", Align::Left),
        ]);
        for it in &group.partitions {
            partitions.row([
                it.topic.clone(),
                it.partition.to_string(),
                number(it.committed_offset),
                number(it.log_end_offset),
                number(it.lag),
                seconds(it.lag_seconds),
                output::printable(it.member_id.as_deref().unwrap_or_default()),
                it.host.clone().unwrap_or_default(),
            ]);
        }
        tables.push(partitions);
    }
    tables.extend(members::table(&group.members));
    tables.extend(members::tasks_table(&group.members));
    tables.extend(group.topology.as_ref().map(ShownTopology::topics));
    tables
}

/// Arguments of `milena group delete`.
#[derive(Debug, Args)]
pub struct DeleteArgs {
    /// Group ids.
    #[arg(required = true, value_name = "GROUP", add = candidates::groups())]
    groups: Vec<String>,
    /// Also delete the repartition topics and changelogs of these streams groups, and with them the state.
    #[arg(long)]
    internal_topics: bool,
    #[command(flatten)]
    connection: ConnectionArgs,
}

impl DeleteArgs {
    async fn run(self) -> Outcome {
        let client = self.connection.open().await?;
        let mut each = Each::new();
        if self.internal_topics {
            for group in &self.groups {
                if let Err(failure) = streams::delete_with_topics(&client, group, &mut each).await {
                    each.failed(failure);
                }
            }
            return each.outcome();
        }
        for (group, result) in groups::delete(&client, &self.groups).await {
            each.result(result, &format!("group {group} deleted"))?;
        }
        each.outcome()
    }
}
