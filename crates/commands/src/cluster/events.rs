//! `milena cluster events`

use clap::Args;
use jiff::ZonedDateTime;
use milena_admin::conditions::Fenced;
use milena_admin::failure::{Failure, Outcome};
use milena_admin::{cluster, incidents, live_brokers, reports, time};
use milena_reports::{EventFilter, EventList, TimelineEvent};
use milena_tool_common::connection::ConnectionArgs;
use milena_tool_common::output::{self, Align, Format, Table, complain};

/// Arguments of `milena cluster events`.
#[derive(Debug, Args)]
pub struct EventsArgs {
    /// Earliest time: today, yesterday, a span before now such as 2h, or 2026-01-31T12:00:00Z.
    #[arg(long, value_name = "TIME", default_value = "24h", allow_hyphen_values = true)]
    since: String,
    /// Latest time, in the same forms.
    #[arg(long, value_name = "TIME", allow_hyphen_values = true)]
    until: Option<String>,
    /// Only events of these kinds, such as election, fencing, isr, setting, login or slow-request.
    #[arg(long, value_delimiter = ',')]
    kind: Vec<String>,
    /// Most events; the newest are shown.
    #[arg(long, value_name = "COUNT", default_value_t = 1000)]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=EventFilter::MOST as i64))]
    limit: u32,
    /// Show the departure or return of a broker as one entry, with its cause and its effects.
    #[arg(long)]
    incidents: bool,
    /// How the result is printed.
    #[arg(long, value_enum, default_value_t)]
    format: Format,
    #[command(flatten)]
    connection: ConnectionArgs,
}

impl EventsArgs {
    pub async fn run(self) -> Outcome {
        let now = ZonedDateTime::now();
        let filter = EventFilter {
            since_ms: time::parse_past(&self.since, &now)?,
            until_ms: self.until.map_or(Ok(i64::MAX), |until| time::parse_past(&until, &now))?,
            kinds: self.kind,
            limit: self.limit as usize,
        };
        let client = self.connection.open().await?;
        let members = cluster::members(&client).await?;
        // A broker that is fenced for a full disk still has its events.
        Fenced::of(&client, &members, &live_brokers(&client)).await;
        let brokers: Vec<_> = members.brokers.iter().map(|it| it.id).collect();
        let mut list = reports::events(&client, &brokers, filter).await.map_err(Failure::new)?;
        if self.incidents {
            list.events = incidents::of(&list.events).into_iter().map(|it| it.summary).collect();
        }
        output::print(self.format, &list, tables)?;
        list.warnings.iter().for_each(|warning| complain!("warning: {warning}"));
        if list.truncated {
            complain!("warning: older events are left out; use --limit, --until or --kind");
        }
        Ok(())
    }
}

fn tables(list: &EventList) -> Vec<Table> {
    let mut table = Table::new([
        ("TIME", Align::Left),
        ("NODE", Align::Right),
        ("KIND", Align::Left),
        ("EVENT", Align::Left),
    ]);
    for it in &list.events {
        let node = if it.metadata_index.is_some() { "all".to_owned() } else { it.node.to_string() };
        table.row([
            time::rfc3339(it.time_ms),
            node,
            output::printable(&it.kind),
            output::printable(&sentence(it)),
        ]);
    }
    vec![table]
}

fn sentence(event: &TimelineEvent) -> String {
    let cause = event.cause.as_ref().map(|cause| format!(": {cause}")).unwrap_or_default();
    let details: Vec<_> = event.details.iter().map(|(name, value)| format!("{name}={value}")).collect();
    let details = if details.is_empty() { String::new() } else { format!(" ({})", details.join(" ")) };
    format!("{}{cause}{details}", event.message)
}
