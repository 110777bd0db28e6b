//! Metrics of client connections by listener and by software.

use milena_host::Instant;
use milena_server_common::meters::Meters;

use crate::http::exposition::{Kind, Page};

pub(super) fn render(page: &mut Page, meters: &Meters) {
    let name = |metric: &str| format!("kafka_server_socketservermetrics_{metric}");
    let (listeners, now) = (meters.listeners(), Instant::now());
    let mut family = page.family(&name("connection_count"), Kind::Gauge, "Connections of a listener.");
    for (listener, counts) in &listeners {
        family.sample(&[("listener", listener)], counts.accepted - counts.closed);
    }
    for (metric, of_closed) in [("connection_creation_rate", false), ("connection_close_rate", true)] {
        let mut family =
            page.family(&name(metric), Kind::Gauge, "Connections per second in the last minute.");
        for (listener, counts) in &listeners {
            let count = if of_closed { counts.closed } else { counts.accepted };
            if let Some(rate) = meters.rates.of(&format!("{metric} {listener}"), count, now) {
                family.sample(&[("listener", listener)], format_args!("{rate:.3}"));
            }
        }
    }
    let mut family =
        page.family(&name("connections"), Kind::Gauge, "Connections of clients that name their software.");
    for ([listener, name, version], count) in &meters.software() {
        family.sample(
            &[("listener", listener), ("client_software_name", name), ("client_software_version", version)],
            count,
        );
    }
}
