//! `milena cluster`

pub(crate) mod balance;
mod drain;
mod events;
mod health;
mod members;
mod upgrade;
mod verify;

use clap::{Args, Subcommand};
use milena_admin::cluster::{self, Members, Quorum, QuorumMember, UnhealthyPartitions};
use milena_admin::failure::Outcome;
use milena_admin::topics::{self, PartitionDescription, TopicDescription};
use milena_admin::{time, zones};
use milena_reports::zones::RaftGroup;
use milena_tool_common::connection::ConnectionArgs;
use milena_tool_common::output::{self, Align, Format, Table};
use serde::Serialize;

use crate::restore::RestoreClusterArgs;
use balance::BalanceArgs;
use drain::{DrainArgs, ReplaceArgs, UndrainArgs};
use events::EventsArgs;
use health::HealthArgs;
use members::MemberArgs;
use upgrade::UpgradeCommand;
use verify::VerifyArgs;

/// The cluster: describe, health, events, upgrade, add-voter, remove-voter, unregister.
#[derive(Debug, Subcommand)]
pub enum ClusterCommand {
    /// Show brokers, the metadata quorum, and how many partitions are healthy.
    Describe(DescribeArgs),
    /// Say whether the cluster is healthy, and if not, why: exit code 0 or 1.
    Health(HealthArgs),
    /// Read all logs from their disks, repair damage, and compare the replicas: exit code 0 if all is sound.
    Verify(VerifyArgs),
    /// Show what happened and why: elections, fencing, settings, refused logins, slow requests.
    Events(EventsArgs),
    /// Show how far a rolling upgrade is, and finish it.
    #[command(subcommand)]
    Upgrade(UpgradeCommand),
    /// Have a broker vote in the metadata quorum; it was an observer.
    AddVoter(MemberArgs),
    /// Have a broker vote no longer; it stays as an observer.
    RemoveVoter(MemberArgs),
    /// Forget a broker that will not come back.
    #[command(mut_arg("accept_loss", |it| it.hide(false)))]
    Unregister(MemberArgs),
    /// Show what the balancer does and why; pause or resume it.
    Balance(BalanceArgs),
    /// Move everything off a broker, and say when it may be switched off.
    Drain(DrainArgs),
    /// End the drain of a broker; it takes its share again.
    Undrain(UndrainArgs),
    /// Create the replicas of a lost broker on the others now, pass its vote on, and forget it.
    Replace(ReplaceArgs),
    /// Give an empty cluster the topics, settings, ACLs and offsets of a backup.
    Restore(RestoreClusterArgs),
}

impl ClusterCommand {
    pub async fn run(self) -> Outcome {
        match self {
            ClusterCommand::Describe(it) => it.run().await,
            ClusterCommand::Health(it) => it.run().await,
            ClusterCommand::Verify(it) => it.run().await,
            ClusterCommand::Events(it) => it.run().await,
            ClusterCommand::Upgrade(it) => it.run().await,
            ClusterCommand::AddVoter(it) => it.add_voter().await,
            ClusterCommand::RemoveVoter(it) => it.remove_voter().await,
            ClusterCommand::Unregister(it) => it.unregister().await,
            ClusterCommand::Balance(it) => it.run().await,
            ClusterCommand::Drain(it) => it.run().await,
            ClusterCommand::Undrain(it) => it.run().await,
            ClusterCommand::Replace(it) => it.run().await,
            ClusterCommand::Restore(it) => it.run().await,
        }
    }
}

/// Arguments of `milena cluster describe`.
#[derive(Debug, Args)]
pub struct DescribeArgs {
    /// How the result is printed.
    #[arg(long, value_enum, default_value_t)]
    format: Format,
    #[command(flatten)]
    connection: ConnectionArgs,
}

#[derive(Debug, Serialize)]
struct Cluster {
    cluster_id: Option<String>,
    controller: Option<i32>,
    topics: usize,
    partitions: usize,
    under_replicated: usize,
    offline: usize,
    under_min_isr: usize,
    at_min_isr: usize,
    /// By how many percent the broker with the most leaderships is above the average of the brokers that may lead.
    leader_skew_percent: usize,
    brokers: Vec<Broker>,
    quorum: Option<QuorumReport>,
    /// Empty for a single node, and if no broker tells.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    raft_groups: Vec<RaftGroup>,
}

#[derive(Debug, Serialize)]
struct Broker {
    id: i32,
    host: String,
    port: i32,
    rack: Option<String>,
    controller: bool,
    fenced: bool,
    leaders: usize,
    replicas: usize,
    in_sync: usize,
}

#[derive(Debug, Serialize)]
struct QuorumReport {
    leader: Option<i32>,
    epoch: i32,
    high_watermark: i64,
    /// Whether enough voters answer for anything to be decided and acknowledged.
    majority: bool,
    members: Vec<MemberReport>,
}

#[derive(Debug, Serialize)]
struct MemberReport {
    id: i32,
    voter: bool,
    leader: bool,
    /// A voter that has not contacted its leader for a while.
    silent: bool,
    log_end: Option<i64>,
    lag: Option<i64>,
    last_fetch_ms_ago: Option<i64>,
}

impl DescribeArgs {
    async fn run(self) -> Outcome {
        let client = self.connection.open().await?;
        let mut members = cluster::members(&client).await?;
        let topics = topics::list(&client).await?;
        let min_isr = cluster::min_isr(&client, &topics).await?;
        let quorum = cluster::quorum(&client).await?;
        // Every broker accepts requests for the controller, and so names itself. The real controller is the quorum's
        // leader.
        members.controller = quorum.as_ref().map_or(members.controller, Quorum::controller);
        let unhealthy = UnhealthyPartitions::of(&topics, &min_isr, &topics::reassignments(&client).await?);
        let mut report = Cluster::new(members, &topics, &unhealthy, quorum);
        if report.quorum.as_ref().is_some_and(|it| it.members.len() > 1) {
            let live = Vec::from_iter(report.brokers.iter().filter(|it| !it.fenced).map(|it| it.id));
            report.raft_groups = zones::ask(&client, &live).await.ok().flatten().unwrap_or_default().groups;
        }
        output::print(self.format, &report, tables)
    }
}

impl Cluster {
    fn new(
        members: Members,
        topics: &[TopicDescription],
        unhealthy: &UnhealthyPartitions,
        quorum: Option<Quorum>,
    ) -> Self {
        let partitions: Vec<&PartitionDescription> = topics.iter().flat_map(|it| &it.partitions).collect();
        let count = |matches: &dyn Fn(&PartitionDescription) -> bool| {
            partitions.iter().filter(|it| matches(it)).count()
        };
        let brokers: Vec<_> = members
            .brokers
            .into_iter()
            .map(|it| Broker {
                controller: members.controller == Some(it.id),
                leaders: count(&|partition| partition.leader == Some(it.id)),
                replicas: count(&|partition| partition.replicas.contains(&it.id)),
                in_sync: count(&|partition| partition.isr.contains(&it.id)),
                id: it.id,
                host: it.host,
                port: it.port,
                rack: it.rack,
                fenced: it.fenced,
            })
            .collect();
        let leaders: Vec<usize> = brokers.iter().filter(|it| !it.fenced).map(|it| it.leaders).collect();
        Cluster {
            cluster_id: members.cluster_id,
            controller: members.controller,
            topics: topics.len(),
            partitions: partitions.len(),
            under_replicated: unhealthy.under_replicated.len(),
            offline: unhealthy.offline.len(),
            under_min_isr: unhealthy.under_min_isr.len(),
            at_min_isr: unhealthy.at_min_isr.len(),
            leader_skew_percent: skew_percent(&leaders),
            brokers,
            quorum: quorum.map(|it| QuorumReport::new(&it, time::now_ms())),
            raft_groups: Vec::new(),
        }
    }
}

/// How many percent the largest is above the average; 0 for none.
fn skew_percent(counts: &[usize]) -> usize {
    let sum: usize = counts.iter().sum();
    match counts.iter().max() {
        Some(most) if sum > 0 => (most * counts.len() * 100 / sum).saturating_sub(100),
        _ => 0,
    }
}

impl QuorumReport {
    fn new(quorum: &Quorum, now_ms: i64) -> Self {
        // Only the leader knows the progress of the others. An offset of 0 means unknown.
        let leader_end = quorum.leading().map_or(0, |it| it.log_end);
        let now_ms = quorum.response_time_ms().unwrap_or(now_ms);
        let silent = quorum.silent_voters();
        let member = |it: &QuorumMember, voter| {
            let log_end = Some(it.log_end).filter(|end| *end > 0);
            MemberReport {
                id: it.id,
                voter,
                leader: Some(it.id) == quorum.leader,
                silent: silent.contains(&it.id),
                log_end,
                lag: log_end.map(|end| (leader_end - end).max(0)),
                last_fetch_ms_ago: Some(it.last_fetch_ms)
                    .filter(|at| *at >= 0)
                    .map(|at| (now_ms - at).max(0)),
            }
        };
        let voters = quorum.voters.iter().map(|it| member(it, true));
        let observers = quorum.observers.iter().map(|it| member(it, false));
        Self {
            leader: quorum.leader,
            epoch: quorum.epoch,
            high_watermark: quorum.high_watermark,
            majority: quorum.has_majority_without(None),
            members: voters.chain(observers).collect(),
        }
    }
}

fn tables(cluster: &Cluster) -> Vec<Table> {
    let mut summary = Table::new([
        ("CLUSTER", Align::Left),
        ("CONTROLLER", Align::Right),
        ("TOPICS", Align::Right),
        ("PARTITIONS", Align::Right),
        ("UNDER-REPLICATED", Align::Right),
        ("OFFLINE", Align::Right),
        ("UNDER-MIN-ISR", Align::Right),
        ("AT-MIN-ISR", Align::Right),
        ("LEADER-SKEW", Align::Right),
    ]);
    let controller = cluster.controller.map(|id| id.to_string()).unwrap_or_default();
    let counts = [
        cluster.topics,
        cluster.partitions,
        cluster.under_replicated,
        cluster.offline,
        cluster.under_min_isr,
        cluster.at_min_isr,
    ];
    let id = cluster.cluster_id.clone().unwrap_or_default();
    let skew = format!("{}%", cluster.leader_skew_percent);
    summary.row([id, controller].into_iter().chain(counts.map(|count| count.to_string())).chain([skew]));
    let mut tables = vec![summary, brokers(cluster)];
    tables.extend(cluster.quorum.as_ref().map(quorum));
    tables.extend((!cluster.raft_groups.is_empty()).then(|| raft_groups(&cluster.raft_groups)));
    tables
}

fn raft_groups(groups: &[RaftGroup]) -> Table {
    let mut table = Table::new(["RAFT-GROUP", "LEADER", "VOTERS", "SILENT"].map(|name| (name, Align::Left)));
    let list = |ids: &[i32]| Vec::from_iter(ids.iter().map(i32::to_string)).join(",");
    for it in groups {
        table.row([it.name.clone(), list(it.leader.as_slice()), list(&it.voters), list(&it.silent)]);
    }
    table
}

fn brokers(cluster: &Cluster) -> Table {
    let mut table = Table::new([
        ("BROKER", Align::Right),
        ("ADDRESS", Align::Left),
        ("RACK", Align::Left),
        ("ROLE", Align::Left),
        ("LEADERS", Align::Right),
        ("REPLICAS", Align::Right),
        ("IN-SYNC", Align::Right),
    ]);
    for it in &cluster.brokers {
        let role = match (it.fenced, it.controller) {
            (true, _) => "fenced",
            (false, true) => "controller",
            (false, false) => "broker",
        };
        table.row([
            it.id.to_string(),
            format!("{}:{}", it.host, it.port),
            it.rack.clone().unwrap_or_default(),
            role.to_owned(),
            it.leaders.to_string(),
            it.replicas.to_string(),
            it.in_sync.to_string(),
        ]);
    }
    table
}

fn quorum(quorum: &QuorumReport) -> Table {
    let mut table = Table::new([
        ("QUORUM", Align::Right),
        ("ROLE", Align::Left),
        ("TERM", Align::Right),
        ("LOG-END", Align::Right),
        ("LAG", Align::Right),
        ("SEEN-MS-AGO", Align::Right),
    ]);
    let number = |it: Option<i64>| it.map(|it| it.to_string()).unwrap_or_default();
    for it in &quorum.members {
        let role = match () {
            () if it.leader => "leader",
            () if it.silent => "silent",
            () if it.voter => "voter",
            () => "observer",
        };
        table.row([
            it.id.to_string(),
            role.to_owned(),
            quorum.epoch.to_string(),
            number(it.log_end),
            number(it.lag),
            number(it.last_fetch_ms_ago),
        ]);
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn skew_is_how_far_the_busiest_is_above_the_average() {
        for (counts, want) in
            [(&[][..], 0), (&[0, 0], 0), (&[5], 0), (&[4, 4, 4], 0), (&[6, 3, 3], 50), (&[3, 0, 0], 200)]
        {
            assert_eq!(skew_percent(counts), want, "{counts:?}");
        }
    }
}
