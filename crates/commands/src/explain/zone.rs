//! `milena explain zone`

use std::io::Write;

use clap::Args;
use milena_admin::cluster;
use milena_admin::diagnosis::Examination;
use milena_admin::failure::{Failure, Outcome};
use milena_admin::zones::{self, Loss, Zones};
use milena_reports::words::listed;
use milena_tool_common::connection::ConnectionArgs;
use milena_tool_common::output::{self, Format};
use serde::Serialize;

/// Arguments of `milena explain zone`.
#[derive(Debug, Args)]
pub struct ZoneArgs {
    /// Name of the zone: the broker.rack of its nodes.
    #[arg(value_name = "NAME")]
    zone: String,
    /// How the result is printed.
    #[arg(long, value_enum, default_value_t)]
    format: Format,
    #[command(flatten)]
    connection: ConnectionArgs,
}

#[derive(Debug, Serialize)]
struct Report {
    zone: String,
    nodes: Vec<i32>,
    /// Whether nothing stops and nothing is unknown.
    can_be_lost: bool,
    #[serde(flatten)]
    loss: Loss,
    unknown: Vec<String>,
}

impl ZoneArgs {
    pub(super) async fn run(self) -> Outcome {
        let client = self.connection.open().await?;
        let members = cluster::members(&client).await?;
        let live = Vec::from_iter(members.brokers.iter().filter(|it| !it.fenced).map(|it| it.id));
        let answer = zones::ask(&client, &live).await;
        let found = Examination::brief(&client, members, &[]).await;
        let zones = Zones::new(&found, &answer);
        let nodes = zones.nodes(&self.zone);
        if nodes.is_empty() {
            let hint = listed(zones.names())
                .map_or("set broker.rack on every node".to_owned(), |names| format!("the zones are {names}"));
            return Err(Failure::new(format!("no node is known to be in zone {}", self.zone)).hint(hint));
        }
        let (loss, unknown) = (zones.loss(&nodes), [zones.unknown(), found.unchecked.clone()].concat());
        let can_be_lost = loss.stops.is_empty() && unknown.is_empty();
        let report = Report { zone: self.zone, nodes, can_be_lost, loss, unknown };
        match self.format {
            Format::Json => output::print(Format::Json, &report, |_| Vec::new()),
            Format::Table => print(&report),
        }
    }
}

fn print(report: &Report) -> Outcome {
    let mut out = output::stdout();
    writeln!(out, "zone {}: nodes {}\n\nif it is lost:", report.zone, super::list(&report.nodes))?;
    if report.can_be_lost {
        writeln!(
            out,
            "  nothing stops: every Raft group keeps a majority, and every partition takes acks=all"
        )?;
    }
    for stop in &report.loss.stops {
        writeln!(out, "  {}\n    fix: {}", stop.problem, stop.fix)?;
    }
    for what in &report.unknown {
        writeln!(out, "  unknown: {what}")?;
    }
    Ok(out.flush()?)
}
