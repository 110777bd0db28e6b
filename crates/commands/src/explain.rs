//! `milena explain`: why a partition is in its state, and what the loss of a broker or a zone would do.

mod zone;

use std::collections::BTreeMap;
use std::io::Write;

use clap::{Args, Subcommand};
use milena_admin::explained::list;
use milena_admin::explained::{Explained, Facts};
use milena_admin::failure::{Failure, Outcome};
use milena_admin::topics::{self, PartitionDescription};
use milena_admin::{TopicPartition, cluster, conditions, offsets, reports};
use milena_client::Client;
use milena_reports::{HostReport, ReportQuery};
use milena_tool_common::connection::ConnectionArgs;
use milena_tool_common::output::{self, Format};
use serde::Serialize;

use crate::candidates;

/// Partitions asked for at once.
const PAGE: i32 = 2000;

/// Why something is as it is: partition, zone.
#[derive(Debug, Subcommand)]
pub enum ExplainSubject {
    #[command(flatten)]
    Partition(ExplainCommand),
    /// Say what the loss of a zone would stop: Raft groups, partitions, writes with acks=all.
    Zone(zone::ZoneArgs),
}

impl ExplainSubject {
    pub async fn run(self) -> Outcome {
        match self {
            Self::Partition(it) => it.run().await,
            Self::Zone(it) => it.run().await,
        }
    }
}

/// Why something is as it is: partition.
#[derive(Debug, Subcommand)]
pub enum ExplainCommand {
    /// Say why a partition has the leader and the in-sync replicas that it has, and what the loss of each broker would do.
    Partition(PartitionArgs),
}

impl ExplainCommand {
    pub async fn run(self) -> Outcome {
        match self {
            ExplainCommand::Partition(it) => it.run().await,
        }
    }
}

/// Arguments of `milena explain partition`.
#[derive(Debug, Args)]
pub struct PartitionArgs {
    /// Name of the topic.
    #[arg(value_name = "TOPIC", add = candidates::topics())]
    topic: String,
    /// Number of the partition.
    #[arg(value_name = "PARTITION")]
    partition: i32,
    /// How the result is printed.
    #[arg(long, value_enum, default_value_t)]
    format: Format,
    #[command(flatten)]
    connection: ConnectionArgs,
}

#[derive(Debug, Serialize)]
struct Report {
    topic: String,
    partition: i32,
    leader: Option<i32>,
    leader_epoch: Option<i32>,
    replicas: Vec<i32>,
    isr: Vec<i32>,
    elr: Option<Vec<i32>>,
    last_known_elr: Option<Vec<i32>>,
    min_insync_replicas: usize,
    fenced_brokers: Vec<i32>,
    start_offset: Option<i64>,
    end_offset: Option<i64>,
    #[serde(flatten)]
    explained: Explained,
}

impl PartitionArgs {
    async fn run(self) -> Outcome {
        let client = self.connection.open().await?;
        let described = topics::describe(&client, std::slice::from_ref(&self.topic), PAGE).await?;
        let topic =
            described.into_iter().next().ok_or_else(|| Failure::new("no answer about the topic"))??;
        let count = topic.partitions.len();
        let partition = topic.partitions.iter().find(|it| it.index == self.partition).cloned();
        let partition = partition.ok_or_else(|| {
            Failure::new(format!("{} has no partition {}", self.topic, self.partition))
                .hint(format!("it has {count}, numbered from 0"))
        })?;
        let members = cluster::members(&client).await?;
        let min_isr = cluster::min_isr(&client, std::slice::from_ref(&topic)).await?;
        let at = TopicPartition::new(self.topic.as_str(), self.partition);
        let moving = topics::reassignments(&client).await?.remove(&at);
        let needed = min_isr.get(&self.topic).copied().unwrap_or(1);
        // A user without permission to describe the quorum still gets the rest of the explanation.
        let quorum = cluster::quorum(&client).await.ok().flatten();
        let facts = Facts::new(&partition, &members, quorum, needed, moving);
        let hosts = reports::ask::<HostReport>(
            &client,
            &Vec::from_iter(facts.live.iter().copied()),
            &ReportQuery::Host,
        )
        .await;
        let name = Some(format!("{}-{}", self.topic, self.partition));
        let write_errors = hosts.iter().filter_map(|(id, answer)| {
            let faults = &answer.as_ref().ok()?.storage.write_faults;
            Some((*id, &*faults.iter().find(|it| it.partition == name)?.error))
        });
        let log = (self.topic.clone(), self.partition);
        let closed = hosts
            .iter()
            .filter_map(|(id, it)| it.as_ref().ok()?.storage.closed_logs.contains(&log).then_some(*id));
        let reports = hosts.iter().filter_map(|(id, it)| Some((*id, &it.as_ref().ok()?.storage.progress)));
        let mut stalls = Vec::from_iter(reports.flat_map(|(id, it)| it.stalls(id)));
        stalls.retain(|it| {
            it.partitions.is_empty() || it.partitions.iter().any(|it| Some(it) == name.as_ref())
        });
        let mut explained = facts.explain_observed(&write_errors.collect(), &closed.collect(), &stalls);
        explained.now.extend(conditions::broken_links(hosts.values().flatten(), |[_, to]| {
            facts.replicas.contains(to)
        }));
        if partition.isr.len() > 2
            && members.brokers.iter().any(|it| Some(it.id) == partition.leader && it.rack.is_some())
        {
            let rule = "with racks, another in-sync replica takes over instead if it leads fewer partitions";
            explained.what_if.push(rule.to_owned());
        }
        let report = Report {
            start_offset: offset(&client, &partition, &at, offsets::at::EARLIEST).await,
            end_offset: offset(&client, &partition, &at, offsets::at::LATEST).await,
            fenced_brokers: facts.replicas.iter().copied().filter(|id| !facts.live.contains(id)).collect(),
            explained,
            topic: self.topic,
            partition: self.partition,
            leader: partition.leader,
            leader_epoch: partition.leader_epoch,
            replicas: partition.replicas,
            isr: partition.isr,
            elr: partition.elr,
            last_known_elr: partition.last_known_elr,
            min_insync_replicas: needed,
        };
        match self.format {
            Format::Json => output::print(Format::Json, &report, |_| Vec::new()),
            Format::Table => print(&report),
        }
    }
}

/// An offset that only the leader knows; none while there is no leader.
async fn offset(
    client: &Client,
    partition: &PartitionDescription,
    at: &TopicPartition,
    time: i64,
) -> Option<i64> {
    partition.leader?;
    let answers = offsets::list_at(client, std::slice::from_ref(at), time).await;
    let answers: BTreeMap<_, _> = answers.ok()?;
    answers.into_values().next()?.ok().map(|found| found.offset)
}

fn print(report: &Report) -> Outcome {
    let mut out = output::stdout();
    let leader = report.leader.map_or("none".to_owned(), |id| id.to_string());
    let epoch = report.leader_epoch.map_or("-".to_owned(), |epoch| epoch.to_string());
    writeln!(out, "{}-{}: leader {leader}, leader epoch {epoch}", report.topic, report.partition)?;
    let elr = report.elr.as_deref().map_or("-".to_owned(), list);
    writeln!(
        out,
        "replicas {}, in sync {}, eligible {elr}, min.insync.replicas {}",
        list(&report.replicas),
        list(&report.isr),
        report.min_insync_replicas
    )?;
    if let (Some(start), Some(end)) = (report.start_offset, report.end_offset) {
        writeln!(out, "offsets {start} to {end}")?;
    }
    for (title, sentences) in
        [("now", &report.explained.now), ("if a broker dies", &report.explained.what_if)]
    {
        writeln!(out, "\n{title}:")?;
        sentences.iter().try_for_each(|sentence| writeln!(out, "  {sentence}"))?;
    }
    Ok(out.flush()?)
}
