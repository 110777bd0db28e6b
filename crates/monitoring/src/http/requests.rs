//! Metrics of requests: their number, and how long they take.

use std::fmt::Display;

use milena_host::Instant;
use milena_requests::api::services::Services;
use milena_server_common::latencies::{Buckets, RequestTimes, Summary, bound, quantile};
use milena_server_common::meters;
use milena_wire::{ApiKey, ErrorCode};

use super::exposition::{Family, Kind, Page};

/// Shares as Prometheus' JMX exporter writes them, with the values.
const QUANTILES: [(&str, f64); 6] =
    [("0.50", 0.5), ("0.75", 0.75), ("0.95", 0.95), ("0.98", 0.98), ("0.99", 0.99), ("0.999", 0.999)];
/// Every so many buckets are one in the histogram: two for each doubling would be too many series.
const JOINED: usize = 8;

pub(super) fn render(page: &mut Page, services: &Services) {
    let now = Instant::now();
    let of_apis = ApiKey::ALL.iter().map(|api| (api.name(), services.latencies.of(*api)));
    let all = of_apis.chain([("FetchFollower", &services.partitions.follower_latency)]);
    let summaries: Vec<_> = all.filter_map(|(api, latency)| Some((api, latency.summary(now)?))).collect();
    counts(page, services);
    recent_times(page, &summaries);
    histogram(page, &summaries);
    idle_share(page, services, now);
    page.gauge(
        "milena_scheduler_threads",
        "Threads that serve requests now: 1 while the load of a cluster's node is light, otherwise all.",
        milena_scheduler::threads(&tokio::runtime::Handle::current()),
    );
}

/// Adds the quantiles of some times, in milliseconds.
pub(super) fn quantiles(family: &mut Family<'_>, labels: &[(&str, &dyn Display)], times: &Buckets) {
    for (label, share) in &QUANTILES {
        let labels = [labels, &[("quantile", label)]].concat();
        family.sample(&labels, format_args!("{:.3}", quantile(times, *share) * 1000.0));
    }
}

/// The values of the label `request` for an API. Apache Kafka reports the fetches of consumers under two.
fn names(api: &str, both: bool) -> impl Iterator<Item = &str> {
    [api].into_iter().chain((both && api == "Fetch").then_some("FetchConsumer"))
}

fn counts(page: &mut Page, services: &Services) {
    let (help, confluent) = ("Requests of clients by API.", page.scrape.confluent);
    let mut family = page.family("kafka_network_requestmetrics_requests_total", Kind::Counter, help);
    for (api, count) in services.meters.requests() {
        names(api.name(), confluent).for_each(|api| family.sample(&[("request", &api)], count));
    }
    let help = "Error codes in responses: one for each topic, partition or group that failed.";
    let mut family = page.family("kafka_network_requestmetrics_errors_total", Kind::Counter, help);
    for ((api, code), count) in meters::errors() {
        if let Some(error) = ErrorCode::from_code(code) {
            family.sample(&[("request", &api), ("error", &error.name())], count);
        }
    }
    let help = "Requests that took longer than milena.slow.request.ms.";
    page.counter("milena_slow_requests_total", help, services.meters.slow_requests.get());
}

fn recent_times(page: &mut Page, summaries: &[(&str, Summary)]) {
    let help =
        "Milliseconds until the response was sent, in the last minute. Fetch includes the wait for records.";
    let mut family = page.family("kafka_network_requestmetrics_totaltimems", Kind::Gauge, help);
    for (api, it) in summaries {
        // The first bucket stands for no time at all, which only a part of a request can take.
        let mut times = it.recent;
        times[1] += std::mem::take(&mut times[0]);
        names(api, true).for_each(|api| quantiles(&mut family, &[("request", &api)], &times));
    }
    for (at, part) in RequestTimes::PARTS.iter().enumerate() {
        let name = format!("kafka_network_requestmetrics_{part}timems");
        let mut family = page.family(&name, Kind::Gauge, "One of the five parts of totaltimems.");
        for (api, it) in summaries {
            names(api, true).for_each(|api| quantiles(&mut family, &[("request", &api)], &it.parts[at]));
        }
    }
}

/// One pool of threads does the work of Kafka's network threads and of its request handlers; the caller is one of them.
fn idle_share(page: &mut Page, services: &Services, now: Instant) {
    let runtime = tokio::runtime::Handle::current().metrics();
    let threads = runtime.num_workers();
    let busy_us = (0..threads).map(|at| runtime.worker_total_busy_duration(at).as_micros() as u64).sum();
    let idle =
        services.meters.rates.of("busy", busy_us, now).map(|us| (1.0 - us / 1e6 / threads as f64).max(0.0));
    for name in [
        "kafka_network_socketserver_networkprocessoravgidle_percent",
        "kafka_server_kafkarequesthandlerpool_requesthandleravgidle_percent",
    ] {
        page.known_gauge(
            name,
            "Share of the last minute in which the threads for clients were idle, 0 to 1.",
            idle,
        );
    }
}

fn histogram(page: &mut Page, summaries: &[(&str, Summary)]) {
    let help = "Time until the response was sent. Fetch includes the wait for records.";
    let mut family = page.family("milena_request_seconds", Kind::Histogram, help);
    for (api, it) in summaries {
        let mut below = 0;
        for (at, count) in it.all.iter().enumerate() {
            below += count;
            let bound = bound(at);
            if bound.is_infinite() {
                family.sample_of("_bucket", &[("request", api), ("le", &"+Inf")], below);
            } else if at % JOINED == 0 {
                family.sample_of("_bucket", &[("request", api), ("le", &format_args!("{bound:.6}"))], below);
            }
        }
        family.sample_of("_sum", &[("request", api)], it.total_seconds);
        family.sample_of("_count", &[("request", api)], below);
    }
}
