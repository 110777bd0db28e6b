//! Metrics of tiered storage. Leaders report the sizes of their partitions, so that sums over all brokers are correct.

use milena_reports::tiers::{TierReport, TopicTier};

use super::exposition::Kind::{Counter, Gauge};
use super::exposition::{Kind, Page};

/// Most topics that have series; those with the most bytes that are not uploaded.
const MAX_TOPICS: usize = 1_000;

type OfTopic = (&'static str, Kind, &'static str, fn(&TopicTier) -> u64);

/// Under Kafka's names.
const OF_TOPICS: [OfTopic; 11] = [
    ("remotecopybytes_total", Counter, "Bytes of records that were uploaded.", |it| it.copies.bytes),
    ("remotecopyrequests_total", Counter, "Objects with records that were uploaded.", |it| {
        it.copies.successes
    }),
    ("remotecopyerrors_total", Counter, "Failed uploads and deletions.", |it| it.copies.failures),
    ("remotefetchbytes_total", Counter, "Bytes of tiered records that were read.", |it| it.fetches.bytes),
    ("remotefetchrequests_total", Counter, "Reads of tiered records.", |it| it.fetches.successes),
    ("remotefetcherrors_total", Counter, "Reads of tiered records that got an error.", |it| {
        it.fetches.failures
    }),
    ("remotedeleterequests_total", Counter, "Objects that were deleted.", |it| it.deletions),
    ("remotecopylagbytes", Gauge, "Bytes that are not uploaded, the active segment's too.", |it| {
        it.pending_bytes
    }),
    ("remotecopylagsegments", Gauge, "Closed segments that are not uploaded.", |it| it.pending_segments),
    ("remotelogsizebytes", Gauge, "Bytes of records in the store.", |it| it.remote_bytes),
    ("remotelogmetadatacount", Gauge, "Objects with records in the store.", |it| it.objects),
];

pub(super) fn render(page: &mut Page, report: &TierReport) {
    if report.store.is_none() && report.problems.is_empty() {
        return;
    }
    let mut topics = Vec::from_iter(&report.topics);
    topics.sort_by_key(|(_, it)| std::cmp::Reverse(it.pending_bytes));
    for (name, kind, help, value) in OF_TOPICS {
        let mut family = page.family(&format!("kafka_server_brokertopicmetrics_{name}"), kind, help);
        topics.iter().take(MAX_TOPICS).for_each(|(topic, it)| family.sample(&[("topic", topic)], value(it)));
    }
    page.gauge("milena_tier_problems", "Activities of tiered storage that fail.", report.problems.len());
    let oldest = topics.iter().map(|(_, it)| it.pending_seconds).fold(0.0, f64::max);
    page.gauge(
        "milena_tier_oldest_pending_seconds",
        "The longest that records have waited for their upload.",
        oldest,
    );
    page.known_gauge(
        "milena_tier_disk_full_in_seconds",
        "While uploads fail: when a disk is full.",
        report.disk_full_in_seconds,
    );
    page.known_gauge(
        "milena_tier_backup_age_seconds",
        "Age of the backup of settings and offsets.",
        report.backup_age_seconds,
    );
    page.counter("milena_tier_orphans_total", "Objects that were found in no manifest.", report.orphans);
    page.counter(
        "milena_tier_cache_hits_total",
        "Chunks that were read from the cache on the disk.",
        report.cache_hits,
    );
    requests(page, report);
}

fn requests(page: &mut Page, report: &TierReport) {
    let mut family = page.family("milena_tier_requests_total", Counter, "Operations on the store.");
    for (op, it) in &report.requests {
        family.sample(&[("op", op), ("result", &"ok")], it.successes);
        family.sample(&[("op", op), ("result", &"error")], it.failures);
    }
    let mut family =
        page.family("milena_tier_bytes_total", Counter, "Bytes written to and read from the store.");
    report.requests.iter().for_each(|(op, it)| family.sample(&[("op", op)], it.bytes));
    let mut family =
        page.family("milena_tier_seconds_total", Counter, "Time of the operations on the store.");
    report
        .requests
        .iter()
        .filter_map(|(op, it)| Some((op, it.seconds?)))
        .for_each(|(op, it)| family.sample(&[("op", op)], it));
}
