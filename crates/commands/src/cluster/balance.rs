//! `milena cluster balance`

use std::time::Duration;

use clap::{Args, Subcommand};
use indicatif::BinaryBytes;
use milena_admin::drain::{check_on, find_broker};
use milena_admin::failure::Outcome;
use milena_admin::{balance, counted, time};
use milena_metadata::decide::broker_lists::BrokerList;
use milena_tool_common::connection::ConnectionArgs;
use milena_tool_common::output::Align::{Left, Right};
use milena_tool_common::output::{self, Format, Table, say};
use milena_wire::describe_cluster::{BalanceBroker, BalanceMove, BalanceReport};
use serde::Serialize;

/// Arguments of `milena cluster balance`.
#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true)]
pub struct BalanceArgs {
    #[command(subcommand)]
    command: Option<BalanceCommand>,
    /// Show the plan as if this broker were drained.
    #[arg(long, value_name = "BROKER")]
    if_drained: Vec<i32>,
    /// How the result is printed.
    #[arg(long, value_enum, default_value_t)]
    format: Format,
    #[command(flatten)]
    connection: ConnectionArgs,
}

#[derive(Debug, Subcommand)]
enum BalanceCommand {
    /// Start no more moves; running ones are completed.
    Pause {
        /// Resume after this time, such as 2h.
        #[arg(long = "for", value_name = "SPAN", value_parser = time::parse_span)]
        span: Option<Duration>,
        #[command(flatten)]
        connection: ConnectionArgs,
    },
    /// End a pause.
    Resume {
        #[command(flatten)]
        connection: ConnectionArgs,
    },
    /// Even out replicas, bytes and traffic over all brokers, once.
    Even {
        #[command(flatten)]
        connection: ConnectionArgs,
    },
}

#[derive(Debug, Serialize)]
struct BalanceOutput<'a> {
    state: &'a str,
    waiting: Vec<String>,
    brokers: Vec<BrokerLoadRow<'a>>,
    moves: Vec<MoveRow<'a>>,
}

#[derive(Debug, Serialize)]
struct BrokerLoadRow<'a> {
    id: i32,
    state: &'a str,
    replicas: i32,
    leaders: i32,
    bytes: i64,
    disk_percent: Option<i32>,
    leader_bytes_per_second: i64,
    copy_bytes_per_second: i64,
}

#[derive(Debug, Serialize)]
struct MoveRow<'a> {
    stage: &'a str,
    step: &'a str,
    topic: &'a str,
    partition: i32,
    from: i32,
    to: i32,
    bytes: i64,
    cause: &'a str,
    why: &'a str,
}

impl BalanceArgs {
    pub async fn run(self) -> Outcome {
        use BalanceCommand::{Even, Pause, Resume};
        let connection = match &self.command {
            Some(Pause { connection, .. } | Resume { connection } | Even { connection }) => connection,
            None => &self.connection,
        };
        let client = connection.open().await?;
        // Also before a change: a broker without a balancer would store the setting and ignore it.
        let report = balance::report(&client, &self.if_drained).await?;
        match self.command {
            None => {
                self.if_drained.iter().try_for_each(|id| find_broker(&report, *id).map(drop))?;
                output::print(self.format, &BalanceOutput::new(&report), tables)
            }
            Some(Pause { span, .. }) => {
                let until_ms =
                    span.and_then(|it| time::now_ms().checked_add(it.as_millis().try_into().ok()?));
                balance::pause(&client, Some(until_ms.unwrap_or(i64::MAX))).await?;
                let until =
                    until_ms.map_or_else(|| "`milena cluster balance resume`".to_owned(), time::rfc3339);
                say(format_args!("the balancer starts no move until {until}"))
            }
            Some(Resume { .. }) => {
                balance::pause(&client, None).await?;
                say(format_args!("the balancer is not paused"))
            }
            Some(Even { .. }) => {
                check_on(&report)?;
                let staying = report
                    .brokers
                    .iter()
                    .filter(|it| matches!(&*it.state, "up" | "filling" | "down" | "full"));
                let ids: Vec<i32> = staying.map(|it| it.broker_id).collect();
                if ids.len() < 2 {
                    return say(format_args!("there is nothing to even out with one broker"));
                }
                balance::put_on(&client, Some(BrokerList::Fill), &ids).await?;
                say(format_args!(
                    "the balancer evens out {}; `milena cluster balance` shows how",
                    counted(ids.len(), "broker")
                ))
            }
        }
    }
}

pub(crate) fn size(bytes: i64) -> String {
    BinaryBytes(bytes.max(0) as u64).to_string().replace(' ', "")
}

impl<'a> BalanceOutput<'a> {
    fn new(report: &'a BalanceReport) -> Self {
        let mut waiting: Vec<String> = report.waiting.iter().map(ToString::to_string).collect();
        for BalanceBroker { broker_id, obstacles, .. } in &report.brokers {
            waiting.extend(obstacles.iter().map(|it| format!("broker {broker_id} keeps {it}")));
        }
        let broker = |it: &'a BalanceBroker| BrokerLoadRow {
            id: it.broker_id,
            state: &it.state,
            replicas: it.replicas,
            leaders: it.leaders,
            bytes: it.size_bytes,
            disk_percent: Some(it.disk_percent).filter(|percent| *percent >= 0),
            leader_bytes_per_second: it.leader_rate,
            copy_bytes_per_second: it.copy_rate,
        };
        let row = |it: &'a BalanceMove| MoveRow {
            stage: &it.stage,
            step: &it.step,
            topic: &it.topic,
            partition: it.partition,
            from: it.from_broker,
            to: it.to_broker,
            bytes: it.size_bytes,
            cause: &it.cause,
            why: &it.why,
        };
        let brokers = report.brokers.iter().map(broker).collect();
        Self { state: &report.state, waiting, brokers, moves: report.moves.iter().map(row).collect() }
    }
}

fn tables(output: &BalanceOutput<'_>) -> Vec<Table> {
    let mut summary = Table::new([("BALANCER", Left), ("RUNNING", Right), ("PLANNED", Right)]);
    let count = |stage| output.moves.iter().filter(|it| it.stage == stage).count().to_string();
    summary.row([output.state.to_owned(), count("running"), count("planned")]);
    let mut tables = vec![summary, broker_table(&output.brokers)];
    if !output.moves.is_empty() {
        tables.push(move_table(&output.moves));
    }
    if !output.waiting.is_empty() {
        let mut waiting = Table::new([("WAITING", Left)]);
        output.waiting.iter().for_each(|reason| waiting.row([reason.clone()]));
        tables.push(waiting);
    }
    tables
}

fn broker_table(brokers: &[BrokerLoadRow<'_>]) -> Table {
    let numbers =
        ["REPLICAS", "LEADERS", "SIZE", "DISK", "TRAFFIC/S", "COPY-LIMIT/S"].map(|name| (name, Right));
    let mut table = Table::new([("BROKER", Right), ("STATE", Left)].into_iter().chain(numbers));
    for it in brokers {
        let if_sampled = |bytes| it.disk_percent.map(|_| size(bytes)).unwrap_or_default();
        table.row([
            it.id.to_string(),
            it.state.to_owned(),
            it.replicas.to_string(),
            it.leaders.to_string(),
            if_sampled(it.bytes),
            it.disk_percent.map(|percent| format!("{percent}%")).unwrap_or_default(),
            if_sampled(it.leader_bytes_per_second),
            if_sampled(it.copy_bytes_per_second),
        ]);
    }
    table
}

fn move_table(moves: &[MoveRow<'_>]) -> Table {
    let mut table = Table::new([
        ("STAGE", Left),
        ("MOVE", Left),
        ("PARTITION", Left),
        ("FROM", Right),
        ("TO", Right),
        ("SIZE", Right),
        ("CAUSE", Left),
        ("WHY", Left),
    ]);
    for it in moves {
        table.row([
            it.stage.to_owned(),
            it.step.to_owned(),
            format!("{}-{}", it.topic, it.partition),
            it.from.to_string(),
            it.to.to_string(),
            size(it.bytes),
            it.cause.to_owned(),
            it.why.to_owned(),
        ]);
    }
    table
}
