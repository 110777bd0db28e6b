//! Metrics of consumer groups, under the names of each exporter that dashboards were made for.

use std::collections::BTreeMap;

use milena_cluster::raft_leadership::is_followed;
use milena_group::{GroupState, GroupType, Groups};
use milena_requests::api::services::Services;

use super::exposition::{Kind, Page};
use crate::group_lag::{LagReport, LagSum, MOST_GROUPS, PartitionLag};
use crate::monitor::BrokerMonitor;

/// Partitions of groups that are repeated under other exporters' names. Their dashboards show the highest few.
const REPEATED: usize = 500;

type OfPartition = fn(&PartitionLag) -> f64;
type OfSum = fn(&LagSum) -> f64;

pub(super) fn render(page: &mut Page, monitor: &BrokerMonitor) {
    let services = &monitor.services;
    let Some(report) = monitor.group_lags.newest() else { return };
    let image = services.cluster.view.image();
    let cluster = image.cluster_id().unwrap_or_default();
    let highest = &report.partitions[..report.partitions.len().min(REPEATED)];
    partitions(page, &report);
    lag_exporter(page, highest, cluster);
    groups(page, &report, cluster);
    if page.scrape.confluent {
        mixin_and_open_telemetry(page, &report, highest);
    }
    members(page, services, &report);
}

/// As `kafka_exporter` reports them.
fn partitions(page: &mut Page, report: &LagReport) {
    let families: [(&str, &str, OfPartition); 3] = [
        ("kafka_consumergroup_current_offset", "Committed offset.", |it| it.committed as f64),
        ("kafka_consumergroup_lag", "Records that the group has not consumed.", |it| it.records as f64),
        (
            "milena_consumergroup_lag_seconds",
            "Age of the first record that the group has not consumed.",
            |it| it.seconds,
        ),
    ];
    for (name, help, of) in families {
        let mut family = page.family(name, Kind::Gauge, help);
        for it in &report.partitions {
            let labels: [(&str, &dyn std::fmt::Display); 3] =
                [("consumergroup", &it.group), ("topic", &it.topic), ("partition", &it.partition)];
            family.sample(&labels, of(it));
        }
    }
    let help = "Partitions of groups left out above; those with the highest lag are there.";
    page.gauge("milena_consumergroup_omitted_partitions", help, report.omitted);
}

/// Partitions as `kafka-lag-exporter` reports them.
fn lag_exporter(page: &mut Page, partitions: &[PartitionLag], cluster: &str) {
    let families: [(&str, &str, OfPartition); 3] = [
        ("kafka_consumergroup_group_offset", "Committed offset.", |it| it.committed as f64),
        ("kafka_consumergroup_group_lag", "Lag in records.", |it| it.records as f64),
        ("kafka_consumergroup_group_lag_seconds", "Lag in seconds.", |it| it.seconds),
    ];
    for (name, help, of) in families {
        let mut family = page.family(name, Kind::Gauge, help);
        for it in partitions {
            family.sample(
                &[
                    ("cluster_name", &cluster),
                    ("group", &it.group),
                    ("topic", &it.topic),
                    ("partition", &it.partition),
                ],
                of(it),
            );
        }
    }
    let ends: BTreeMap<_, _> = partitions.iter().map(|it| ((&it.topic, it.partition), it.end)).collect();
    let mut family =
        page.family("kafka_partition_latest_offset", Kind::Gauge, "High watermark of these partitions.");
    for ((topic, partition), end) in ends {
        family.sample(&[("cluster_name", &cluster), ("topic", topic), ("partition", &partition)], end);
    }
}

/// For Grafana's mixin, and for Confluent's dashboard of OpenTelemetry's metrics.
fn mixin_and_open_telemetry(page: &mut Page, report: &LagReport, partitions: &[PartitionLag]) {
    let families: [(&str, &str, OfSum); 3] = [
        ("kafka_consumergroup_uncommitted_offsets", "consumergroup", |it| it.records as f64),
        ("kafka_consumer_lag_millis", "consumergroup", |it| (it.max_seconds * 1000.0).round()),
        ("kafka_consumer_group_lag_sum_ratio", "group", |it| it.records as f64),
    ];
    for (name, label, of) in families {
        let mut family =
            page.family(name, Kind::Gauge, "Lag of a group in the partitions of a topic that are led here.");
        for ([group, topic], sum) in &report.topics {
            family.sample(&[(label, group), ("topic", topic)], of(sum));
        }
    }
    let help = "Topics of reported groups that are left out above.";
    page.gauge("milena_consumergroup_omitted_topics", help, report.omitted_topics);
    let mut family = page.family("kafka_consumer_group_lag_ratio", Kind::Gauge, "Lag in records.");
    for it in partitions {
        family
            .sample(&[("group", &it.group), ("topic", &it.topic), ("partition", &it.partition)], it.records);
    }
}

/// Whole groups, as `kafka-lag-exporter` reports them.
fn groups(page: &mut Page, report: &LagReport, cluster: &str) {
    let families: [(&str, &str, OfSum); 5] = [
        ("kafka_consumergroup_group_sum_lag", "Sum over the partitions led here.", |it| it.records as f64),
        ("kafka_consumergroup_group_max_lag", "Highest lag of a partition led here.", |it| {
            it.max_records as f64
        }),
        ("kafka_consumergroup_group_max_lag_seconds", "The same in seconds.", |it| it.max_seconds),
        (
            "milena_consumergroup_catch_up_seconds",
            "Time until the lag is gone, at the speed of the last minutes; +Inf if it does not shrink.",
            |it| it.catch_up_seconds().unwrap_or(f64::INFINITY),
        ),
        (
            "milena_consumergroup_seconds_until_loss",
            "Time until retention overtakes the group at its present pace; +Inf below half of the retention.",
            |it| it.loss_seconds.map_or(f64::INFINITY, f64::round),
        ),
    ];
    for (name, help, of) in families {
        let mut family = page.family(name, Kind::Gauge, help);
        for (group, lag) in &report.groups {
            family.sample(&[("cluster_name", &cluster), ("group", group)], number(of(lag)));
        }
    }
    let help =
        "Records that the group has missed in the partitions led here, because its next ones were deleted.";
    let mut family = page.family("milena_consumergroup_missed_records_total", Kind::Counter, help);
    let others = report.missed.keys().filter(|it| !report.groups.contains_key(*it)).take(MOST_GROUPS);
    for group in report.groups.keys().chain(others) {
        let missed = report.missed.get(group).map_or(0, |it| it.0);
        family.sample(&[("cluster_name", &cluster), ("group", group)], missed);
    }
    let help = "Groups whose lag is left out; those with consumers are there.";
    page.gauge("milena_consumergroup_omitted_groups", help, report.omitted_groups);
    page.gauge("milena_consumergroup_omitted_lag", "Lag of these groups in records.", report.omitted_records);
}

/// The groups of the coordinator, counted in one pass.
#[derive(Default)]
struct Census<'a> {
    /// A list, because there are at most 28 such pairs.
    counts: Vec<(GroupType, GroupState, usize)>,
    /// The groups that have a series, with the number of their members.
    members: Vec<(&'a str, usize)>,
}

impl<'a> Census<'a> {
    /// Groups with members get a series first, then those whose lag this broker reports.
    fn of(groups: &'a Groups, report: &LagReport) -> Self {
        let (mut counts, mut ranks) = (Vec::new(), [const { Vec::new() }; 3]);
        // All three are in the order of group ids.
        let (mut reported, mut preparing) =
            (report.groups.keys().peekable(), report.preparing.iter().peekable());
        for group in groups.views() {
            while reported.next_if(|it| ***it < *group.id()).is_some() {}
            while preparing.next_if(|it| it.as_str() < group.id()).is_some() {}
            let is_preparing = preparing.peek().is_some_and(|it| *it == group.id());
            let state = if is_preparing { GroupState::PreparingRebalance } else { group.state() };
            match counts.iter_mut().find(|(of, at, _)| (*of, *at) == (group.group_type(), state)) {
                Some((.., count)) => *count += 1,
                None => counts.push((group.group_type(), state, 1)),
            }
            let rank = match group.members() {
                0 if reported.peek().is_some_and(|it| ***it == *group.id()) => 1,
                0 => 2,
                _ => 0,
            };
            if ranks[rank].len() < MOST_GROUPS {
                ranks[rank].push((group.id(), group.members()));
            }
        }
        Self { counts, members: ranks.into_iter().flatten().take(MOST_GROUPS).collect() }
    }

    /// The groups of a type and in a state; `None` stands for all.
    fn count(&self, group_type: Option<GroupType>, state: Option<GroupState>) -> usize {
        let is_wanted = |of, at| group_type.is_none_or(|it| it == of) && state.is_none_or(|it| it == at);
        self.counts.iter().filter(|(of, at, _)| is_wanted(*of, *at)).map(|(.., count)| count).sum()
    }
}

/// Reported by the coordinator alone; others have no groups.
fn members(page: &mut Page, services: &Services, report: &LagReport) {
    let groups = is_followed(&services.cluster.coordination_raft).then(|| services.coordination.snapshot());
    let census = groups.as_ref().map(|groups| Census::of(groups, report)).unwrap_or_default();
    let (all, in_state) = (census.count(None, None), |wanted| census.count(None, Some(wanted)));
    for (suffix, help, count) in [
        ("", "Groups that this broker coordinates.", all),
        ("empty", "Those without members.", in_state(GroupState::Empty)),
        ("stable", "Those whose members have their partitions.", in_state(GroupState::Stable)),
        (
            "preparingrebalance",
            "Those that wait for members to join.",
            in_state(GroupState::PreparingRebalance),
        ),
        (
            "completingrebalance",
            "Those that wait for an assignment.",
            in_state(GroupState::CompletingRebalance),
        ),
    ] {
        page.gauge(&format!("kafka_coordinator_group_groupmetadatamanager_numgroups{suffix}"), help, count);
    }
    let mut family =
        page.family("kafka_server_group_coordinator_metrics_group_count", Kind::Gauge, "Groups by protocol.");
    for group_type in [GroupType::Classic, GroupType::Consumer, GroupType::Share, GroupType::Streams] {
        family.sample(&[("protocol", &group_type.name())], census.count(Some(group_type), None));
    }
    let name = "kafka_server_group_coordinator_metrics_consumer_group_count";
    let mut family = page.family(name, Kind::Gauge, "Groups of the consumer protocol by state.");
    for wanted in [GroupState::Empty, GroupState::Assigning, GroupState::Reconciling, GroupState::Stable] {
        let count = census.count(Some(GroupType::Consumer), Some(wanted));
        family.sample(&[("state", &wanted.name().to_lowercase())], count);
    }
    let name = "kafka_server_group_coordinator_metrics_streams_group_count";
    let mut family = page.family(name, Kind::Gauge, "Streams groups by state.");
    for (label, wanted) in [
        ("empty", GroupState::Empty),
        ("not_ready", GroupState::NotReady),
        ("assigning", GroupState::Assigning),
        ("reconciling", GroupState::Reconciling),
        ("stable", GroupState::Stable),
    ] {
        family.sample(&[("state", &label)], census.count(Some(GroupType::Streams), Some(wanted)));
    }
    page.counter(
        "kafka_server_group_coordinator_metrics_streams_group_rebalance_count",
        "Assignments of streams groups that this broker has made.",
        services.coordination.streams_rebalances(),
    );
    let mut family = page.family("kafka_consumergroup_members", Kind::Gauge, "Members of a group.");
    for (group, count) in &census.members {
        family.sample(&[("consumergroup", group)], count);
    }
    let help = "Groups left out of kafka_consumergroup_members; those with members are there.";
    page.gauge("milena_consumergroup_omitted_member_counts", help, all - census.members.len());
}

/// As Prometheus writes it.
fn number(value: f64) -> String {
    if value.is_infinite() { "+Inf".to_owned() } else { value.to_string() }
}
