//! `milena cluster health`

use std::time::{Duration, Instant};

use clap::Args;
use milena_admin::failure::{Failure, Outcome};
use milena_admin::health::Health;
use milena_tool_common::connection::ConnectionArgs;
use milena_tool_common::output::{self, Align, Format, Table};

/// The pause between two checks with `--wait`.
const PAUSE: Duration = Duration::from_millis(200);
/// The maximum number of partitions named under each heading.
const NAMED: usize = 10;

/// Arguments of `milena cluster health`.
#[derive(Debug, Args)]
pub struct HealthArgs {
    /// Wait until the cluster is healthy, at most for --timeout. A cluster that does not answer yet is waited for too.
    #[arg(short, long)]
    wait: bool,
    /// Brokers that there must be; fewer are unhealthy.
    #[arg(long = "expect-brokers", value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..))]
    brokers: Option<u32>,
    /// How the result is printed.
    #[arg(long, value_enum, default_value_t)]
    format: Format,
    #[command(flatten)]
    connection: ConnectionArgs,
}

impl HealthArgs {
    pub async fn run(self) -> Outcome {
        let deadline = Instant::now() + self.connection.timeout;
        loop {
            let checked = self.check_once(deadline.saturating_duration_since(Instant::now())).await;
            let is_over = !self.wait || Instant::now() + PAUSE >= deadline;
            match checked {
                Ok(health) if health.healthy || is_over => return self.tell(&health),
                Err(failure) if is_over => return Err(failure),
                _ => tokio::time::sleep(PAUSE).await,
            }
        }
    }

    async fn check_once(&self, timeout: Duration) -> Outcome<Health> {
        let checking = async {
            let client = self.connection.open().await?;
            Health::of(&client, self.brokers).await
        };
        let late = |_| Err(Failure::new("the cluster does not answer in time"));
        tokio::time::timeout(timeout.max(PAUSE), checking).await.unwrap_or_else(late)
    }

    fn tell(&self, health: &Health) -> Outcome {
        output::print(self.format, health, tables)?;
        if health.healthy { Ok(()) } else { Err(Failure::Reported) }
    }
}

fn tables(health: &Health) -> Vec<Table> {
    let mut summary = Table::new([("HEALTH", Align::Left), ("BROKERS", Align::Right), ("WHY", Align::Left)]);
    let verdict = if health.healthy { "healthy" } else { "unhealthy" };
    summary.row([verdict.to_owned(), health.brokers.to_string(), health.reasons.join(", ")]);
    let mut partitions = Table::new([("STATE", Align::Left), ("PARTITIONS", Align::Left)]);
    let mut is_empty = true;
    for (state, names) in [
        ("offline", &health.offline),
        ("under-min-isr", &health.under_min_isr),
        ("at-min-isr", &health.at_min_isr),
        ("under-replicated", &health.under_replicated),
        ("single-replica", &health.single_replica),
    ] {
        if names.is_empty() {
            continue;
        }
        is_empty = false;
        let more = names.len().saturating_sub(NAMED);
        let rest = if more > 0 { format!(" and {more} more") } else { String::new() };
        partitions.row([state.to_owned(), names[..names.len().min(NAMED)].join(",") + &rest]);
    }
    let deleted =
        health.deleted_topics.filter(|it| *it > 0).zip(health.deleted_bytes).map(|(count, bytes)| {
            let mut table = Table::new([("DELETED-TOPICS", Align::Right), ("ON-LIVE-BROKERS", Align::Right)]);
            table.row([count.to_string(), super::balance::size(bytes as i64)]);
            table
        });
    let different = (!health.different_settings.is_empty()).then(|| {
        let mut table = Table::new([("SETTINGS-THAT-DIFFER", Align::Left)]);
        table.row([health.different_settings.join(",")]);
        table
    });
    [summary].into_iter().chain((!is_empty).then_some(partitions)).chain(different).chain(deleted).collect()
}
