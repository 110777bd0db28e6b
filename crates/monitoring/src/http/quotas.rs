//! Metrics of client quotas. The number of series does not grow with the number of clients.

use milena_quotas::{Entity, EntityType, QuotaKind};
use milena_requests::api::services::Services;

use super::exposition::{Kind, Page};

/// Number of clients that are named for each kind of quota.
const NAMED: usize = 10;

pub(super) fn render(page: &mut Page, services: &Services) {
    let quotas = &services.quotas;
    let help = "Responses with a throttle time, and connections refused for a while.";
    let mut family = page.family("milena_quota_throttles_total", Kind::Counter, help);
    for kind in QuotaKind::ALL {
        family.sample(&[("quota", &kind.name())], quotas.throttles(kind).count.get());
    }
    let help = "Sum of the times that clients were throttled for.";
    let mut family = page.family("milena_quota_throttle_seconds_total", Kind::Counter, help);
    for kind in QuotaKind::ALL {
        let seconds = quotas.throttles(kind).milliseconds.get() as f64 / 1000.0;
        family.sample(&[("quota", &kind.name())], seconds);
    }
    let help =
        "Part of its quota that a client has used lately, for the busiest clients; above 1 it is throttled.";
    let mut family = page.family("milena_quota_used_ratio", Kind::Gauge, help);
    for kind in QuotaKind::ALL {
        for (share, part) in quotas.busiest(kind, NAMED) {
            let [user, client_id, ip] = names(&share);
            let labels: [(&str, &dyn std::fmt::Display); 4] =
                [("quota", &kind.name()), ("user", &user), ("client_id", &client_id), ("ip", &ip)];
            family.sample(&labels, format_args!("{part:.3}"));
        }
    }
    rates(page, services);
}

/// The busiest clients that have a quota, under Apache Kafka's names.
fn rates(page: &mut Page, services: &Services) {
    for (kind, subject, rate) in [
        (QuotaKind::ProducerByteRate, "produce", "byte_rate"),
        (QuotaKind::ConsumerByteRate, "fetch", "byte_rate"),
        (QuotaKind::RequestPercentage, "request", "request_time"),
    ] {
        let clients = services.quotas.rates(kind, NAMED);
        for (metric, help, is_rate) in [
            (rate, "What a client has used lately, in the unit of its quota.", true),
            ("throttle_time", "Milliseconds that a client must wait now.", false),
        ] {
            let mut family = page.family(&format!("kafka_server_{subject}_{metric}"), Kind::Gauge, help);
            for (share, rate, wait) in &clients {
                let [user, client_id, _] = names(share);
                let value = if is_rate { *rate } else { wait.as_millis() as f64 };
                family.sample(&[("user", &user), ("client_id", &client_id)], format_args!("{value:.3}"));
            }
        }
    }
}

/// User, client id and address; empty where the quota does not tell them apart.
fn names(share: &Entity) -> [String; 3] {
    EntityType::ALL
        .map(|of_type| share.part(of_type).and_then(|name| name.get()).unwrap_or_default().to_owned())
}
