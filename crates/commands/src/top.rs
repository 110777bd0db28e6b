//! `milena top`

use std::collections::BTreeMap;

use clap::{Args, ValueEnum};
use milena_admin::cluster;
use milena_admin::failure::{Failure, Outcome};
use milena_admin::time::rfc3339;
use milena_admin::usage::{TopicUsage, Usage, UserRow};
use milena_tool_common::connection::ConnectionArgs;
use milena_tool_common::output::{self, Align, Format, Table, complain};
use serde::Serialize;

use crate::cluster::balance::size;

/// Show the users with the most load. Clients without a login go by their address.
#[derive(Debug, Args)]
pub struct TopArgs {
    /// The figure by which users are sorted.
    #[arg(long, value_enum, default_value_t)]
    sort: Figure,
    /// Most users that are shown.
    #[arg(short = 'n', long, default_value_t = 50)]
    limit: usize,
    /// How the result is printed.
    #[arg(long, value_enum, default_value_t)]
    format: Format,
    #[command(flatten)]
    connection: ConnectionArgs,
}

#[derive(Debug, Clone, Copy, Default, ValueEnum)]
enum Figure {
    #[default]
    Bytes,
    Requests,
    Errors,
    Connections,
    ProducerIds,
    Groups,
}

impl Figure {
    fn of(self, row: &UserRow) -> f64 {
        match self {
            Self::Bytes => row.bytes_per_second(),
            Self::Requests => row.requests_per_second,
            Self::Errors => row.errors_per_second,
            Self::Connections => row.connections as f64,
            Self::ProducerIds => row.producer_ids.last_hour as f64,
            Self::Groups => row.groups.last_hour as f64,
        }
    }
}

#[derive(Serialize)]
struct Top {
    users: Vec<UserRow>,
    /// Users beyond the limit.
    left_out: usize,
    /// The brokers whose clients are missing, with the reason.
    unknown: BTreeMap<i32, String>,
}

impl TopArgs {
    /// Runs the command. It fails if the figures of a broker are missing.
    pub async fn run(self) -> Outcome {
        let client = self.connection.open().await?;
        let brokers = cluster::members(&client).await?.brokers;
        let live = Vec::from_iter(brokers.iter().filter(|it| !it.fenced).map(|it| it.id));
        let mut usage = Usage::of(&client, &live).await;
        usage
            .missing
            .extend(brokers.iter().filter(|it| it.fenced).map(|it| (it.id, "it is fenced".to_owned())));
        usage
            .missing
            .iter()
            .for_each(|(id, why)| complain!("error: the clients of broker {id} are not known: {why}"));
        if usage.reports.is_empty() {
            return Err(Failure::Reported);
        }
        let mut users = usage.users();
        users.sort_by(|one, other| self.sort.of(other).total_cmp(&self.sort.of(one)));
        let left_out = users.drain(self.limit.min(users.len())..).len();
        let top = Top { users, left_out, unknown: usage.missing };
        output::print(self.format, &top, |top| vec![table(&top.users)])?;
        if left_out > 0 {
            complain!("{left_out} more with --limit {}", self.limit + left_out);
        }
        if top.unknown.is_empty() { Ok(()) } else { Err(Failure::Reported) }
    }
}

fn table(users: &[UserRow]) -> Table {
    let figures = ["IN/S", "OUT/S", "REQUESTS/S", "ERRORS/S", "CONNECTIONS", "PRODUCER-IDS/H", "GROUPS/H"];
    let figures = figures.map(|name| (name, Align::Right));
    let mut table =
        Table::new([("USER", Align::Left)].into_iter().chain(figures).chain([("LAST-ERROR", Align::Left)]));
    for it in users {
        table.row([
            output::printable(&it.user),
            size(it.bytes_in_per_second.ceil() as i64),
            size(it.bytes_out_per_second.ceil() as i64),
            format!("{:.1}", it.requests_per_second),
            format!("{:.1}", it.errors_per_second),
            it.connections.to_string(),
            it.producer_ids.last_hour.to_string(),
            it.groups.last_hour.to_string(),
            it.last_error.clone().unwrap_or_default(),
        ]);
    }
    table
}

/// The part of `milena topic describe` that names writers and readers.
pub(crate) fn topic_table(usage: &TopicUsage) -> Table {
    let mut table = Table::new(["USER", "LAST-WRITE", "LAST-READ"].map(|name| (name, Align::Left)));
    let time = |ms: Option<i64>| ms.map(rfc3339).unwrap_or_default();
    for it in &usage.users {
        table.row([output::printable(&it.user), time(it.last_write_ms), time(it.last_read_ms)]);
    }
    if usage.since_ms.is_some() {
        let others = if usage.users.is_empty() { "(none)" } else { "(no others)" };
        let since = format!("since {}", time(usage.since_ms));
        table.row([others.to_owned(), since.clone(), since]);
    }
    for (id, why) in &usage.unknown {
        table.row([
            "(unknown)".to_owned(),
            output::printable(&format!("on broker {id}: {why}")),
            String::new(),
        ]);
    }
    table
}
