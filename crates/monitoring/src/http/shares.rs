//! Metrics of share groups, for the partitions that this broker leads.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use milena_share::{AcknowledgeType, InFlight};
use milena_share_manager::Shares;

use super::exposition::{Kind, Page};

/// Most topics of groups that have series; those with the highest lag.
const MAX_TOPICS: usize = 1_000;
/// Most partitions of groups in each series by partition; those with the highest values.
const MAX_PARTITIONS: usize = 1_000;

/// The sums of one group in one topic.
#[derive(Default)]
struct Sums {
    lag: i64,
    in_flight: InFlight,
    stuck_ms: u64,
    blocked: i64,
    delayed: i64,
}

type OfSums = fn(&Sums) -> f64;

pub(super) fn render(page: &mut Page, shares: &Shares) {
    let meters = &shares.meters;
    let name = "kafka_server_sharegroupmetrics_recordacknowledgements_total";
    let mut family = page.family(name, Kind::Counter, "Records that share consumers have acknowledged.");
    for (ack_type, counter) in AcknowledgeType::ALL.iter().zip(&meters.acknowledged) {
        family.sample(&[("ack_type", &ack_type.name())], counter.get());
    }
    for (name, help, counter) in [
        ("milena_share_expired_locks_total", "Records whose lock has expired.", &meters.expired),
        ("milena_share_dead_letters_total", "Records written to dead letter queues.", &meters.dead_letters),
        (
            "milena_share_unreadable_delivery_times_total",
            "Records whose header milena-deliver-at could not be read.",
            &meters.unreadable_times,
        ),
        (
            "milena_share_deleted_waiting_records_total",
            "Records that were deleted while they waited for their keys, pauses or times.",
            &meters.deleted_waiting,
        ),
        (
            "milena_share_state_writes_total",
            "Entries of this broker in the Raft group share.",
            &meters.commands,
        ),
    ] {
        page.counter(name, help, counter.get());
    }
    page.gauge(
        "kafka_server_sharesessioncache_sharesessionscount",
        "Open share sessions.",
        shares.sessions().count(),
    );
    groups(page, shares);
    partitions(page, shares);
}

/// Only partitions that need attention have series.
fn partitions(page: &mut Page, shares: &Shares) {
    let (mut stuck, mut kept) = (Vec::from_iter(shares.stuck_keys()), Vec::from_iter(shares.kept_logs()));
    stuck.sort_by_key(|it| Reverse(it.waiting));
    kept.sort_by_key(|it| Reverse(it.bytes));
    let omitted = stuck.len().saturating_sub(MAX_PARTITIONS) + kept.len().saturating_sub(MAX_PARTITIONS);
    page.gauge(
        "milena_sharegroup_omitted_partitions",
        "Stuck keys and kept logs that have no series.",
        omitted,
    );
    let help = "Records behind a key that fails, is slow or is delayed.";
    let mut family = page.family("milena_sharegroup_stuck_key_records", Kind::Gauge, help);
    for it in stuck.iter().take(MAX_PARTITIONS) {
        family
            .sample(&[("group", &it.group), ("topic", &it.topic), ("partition", &it.partition)], it.waiting);
    }
    let help = "Size of a log that is kept beyond its retention for a share group with delays.";
    let mut family = page.family("milena_sharegroup_kept_bytes", Kind::Gauge, help);
    for it in kept.iter().take(MAX_PARTITIONS) {
        family.sample(&[("group", &it.group), ("topic", &it.topic), ("partition", &it.partition)], it.bytes);
    }
}

fn groups(page: &mut Page, shares: &Shares) {
    let mut topics: BTreeMap<_, Sums> = BTreeMap::new();
    for partition in shares.all() {
        let Some((lag, in_flight)) = partition.backlog() else { continue };
        let sums = topics.entry((partition.id.group.clone(), partition.replica().topic.clone())).or_default();
        sums.lag += lag;
        let waiting = partition.waiting().unwrap_or_default();
        sums.blocked += waiting.blocked;
        sums.delayed += waiting.delayed;
        sums.in_flight.acquired += in_flight.acquired;
        sums.in_flight.dead_letters += in_flight.dead_letters;
        sums.stuck_ms = sums.stuck_ms.max(partition.stuck_ms());
    }
    let mut topics = Vec::from_iter(topics);
    topics.sort_by_key(|(_, sums)| Reverse(sums.lag));
    let help = "Topics of share groups that have no series; those with the highest lag are there.";
    page.gauge("milena_sharegroup_omitted_topics", help, topics.len().saturating_sub(MAX_TOPICS));
    topics.truncate(MAX_TOPICS);
    let families: [(&str, &str, OfSums); 6] = [
        ("milena_sharegroup_lag", "Records that the share group has not finished.", |it| it.lag as f64),
        ("milena_sharegroup_acquired_records", "Records that its members hold.", |it| {
            it.in_flight.acquired as f64
        }),
        ("milena_sharegroup_waiting_dead_letters", "Records that wait for its dead letter queue.", |it| {
            it.in_flight.dead_letters as f64
        }),
        ("milena_sharegroup_blocked_records", "Records that wait for their keys.", |it| it.blocked as f64),
        ("milena_sharegroup_delayed_records", "Records that wait for their times.", |it| it.delayed as f64),
        (
            "milena_sharegroup_stuck_seconds",
            "Longest time for which a partition has waited for its first unfinished record.",
            |it| it.stuck_ms as f64 / 1000.0,
        ),
    ];
    for (name, help, of) in families {
        let mut family = page.family(name, Kind::Gauge, help);
        for ((group, topic), sums) in &topics {
            family.sample(&[("group", group), ("topic", topic)], of(sums));
        }
    }
}
