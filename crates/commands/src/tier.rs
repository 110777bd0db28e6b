//! `milena tier`

use clap::{Args, Subcommand};
use milena_admin::failure::{Failure, Outcome};
use milena_admin::tiers::{self, TierStatus};
use milena_admin::{cluster, time};
use milena_reports::tiers::{TierReport, TierRequest};
use milena_tool_common::connection::ConnectionArgs;
use milena_tool_common::consent;
use milena_tool_common::output::Align::{Left, Right};
use milena_tool_common::output::{self, Format, Table, complain, printable, say};

use crate::cluster::balance::size;
use crate::take_over;

/// Tiered storage and backups: status, repair, take-over, adopt.
#[derive(Debug, Subcommand)]
pub enum TierCommand {
    /// Show what is in the store, what waits for its upload, and what fails.
    Status(StatusArgs),
    /// Upload lost and damaged objects again, as far as the disks have their records.
    Repair {
        /// Damaged objects that `milena backup verify --deep` has named. Others are found by their size.
        #[arg(value_name = "KEY")]
        keys: Vec<String>,
        /// The cluster.
        #[command(flatten)]
        connection: ConnectionArgs,
    },
    /// Let a copy or a snapshot of a cluster, or a cluster whose store was lost, upload again.
    ///
    /// The command names the offsets that no disk and no object has any more, asks, and drops exactly those.
    ///
    /// The cluster goes on with its own records below a new store id, and changes nothing below the old one. To get the
    /// newest records of the store instead, run `milena cluster restore` on empty brokers.
    #[command(mut_arg("yes", |it| it.long("accept-loss").visible_alias("yes").help("Do not ask")))]
    TakeOver(OwnershipArgs),
    /// After a restore or a take-over, own the objects of the old cluster, and delete them as they expire.
    ///
    /// This is refused while the old cluster answers through the store, which takes 15 seconds to find out.
    Adopt {
        /// Do not ask, and also delete the records that were not restored.
        #[arg(long)]
        accept_loss: bool,
        /// The common arguments.
        #[command(flatten)]
        args: OwnershipArgs,
    },
}

/// Arguments of `milena tier take-over` and `milena tier adopt`.
#[derive(Debug, Args)]
pub struct OwnershipArgs {
    /// Do not ask, but still refuse to delete records that were not restored.
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    connection: ConnectionArgs,
}

async fn send(connection: &ConnectionArgs, request: TierRequest) -> Outcome {
    let done: String = tiers::send(&connection.open().await?, request).await?;
    say(format_args!("{}", printable(&done)))
}

async fn adopt(args: &OwnershipArgs, accepts_loss: bool) -> Outcome {
    let client = args.connection.open().await?;
    let mut is_confirmed = args.yes || accepts_loss;
    if !is_confirmed {
        let report: TierReport = tiers::send(&client, TierRequest::Status).await?;
        for (id, _) in report.earlier_store_ids.iter().filter(|(_, is_adopted)| !**is_adopted) {
            complain!(
                "this deletes the backups below {}, and all records there that this cluster does not need",
                printable(id)
            );
            is_confirmed = true;
        }
        if is_confirmed {
            consent::ask()?;
        }
    }
    let done: String = tiers::send(&client, TierRequest::Adopt { is_confirmed, accepts_loss }).await?;
    say(format_args!("{}", printable(&done)))
}

/// Arguments of `milena tier status`.
#[derive(Debug, Args)]
pub struct StatusArgs {
    /// What the store charges for a GiB and a month, for the column COST/MONTH.
    #[arg(long, value_name = "PRICE")]
    price: Option<f64>,
    /// How the result is printed.
    #[arg(long, value_enum, default_value_t)]
    format: Format,
    #[command(flatten)]
    connection: ConnectionArgs,
}

impl TierCommand {
    pub async fn run(self) -> Outcome {
        let args = match self {
            Self::Status(args) => args,
            Self::Repair { keys, connection } => return send(&connection, TierRequest::Repair(keys)).await,
            Self::TakeOver(args) => return take_over::run(&args.connection.open().await?, args.yes).await,
            Self::Adopt { accept_loss, args } => return adopt(&args, accept_loss).await,
        };
        let client = args.connection.open().await?;
        let live = Vec::from_iter(
            cluster::members(&client).await?.brokers.iter().filter(|it| !it.fenced).map(|it| it.id),
        );
        let status = TierStatus::of(&client, &live).await;
        if let Some((id, why)) = status.unanswered.first_key_value().filter(|_| status.store.is_none()) {
            return Err(Failure::new(format!("broker {id} gives no report: {why}")));
        }
        if status.store.is_none() && status.problems.is_empty() && args.format == Format::Table {
            return say(format_args!("there is no store; the broker setting milena.tier.store names one"));
        }
        output::print(args.format, &status, |it| {
            [summary(it), topics(it, args.price)]
                .into_iter()
                .chain(deleted(it))
                .chain(notes(it))
                .chain(problems(it))
                .collect()
        })
    }
}

fn summary(status: &TierStatus) -> Table {
    let mut table =
        Table::new([("STORE", Left), ("STORE-ID", Left), ("BACKUP-AGE", Right), ("REQUESTS", Left)]);
    let requests =
        Vec::from_iter(status.requests.iter().map(|(operation, count)| format!("{count} {operation}")));
    table.row([
        printable(status.store.as_deref().unwrap_or_default()),
        status.store_id.clone().unwrap_or_default(),
        status.backup_age_seconds.map_or("unknown".to_owned(), |it| format!("{it:.0} s")),
        requests.join(", "),
    ]);
    table
}

fn topics(status: &TierStatus, price: Option<f64>) -> Table {
    let figures =
        ["REMOTE", "OBJECTS", "LOCAL", "PENDING", "WAITING"].into_iter().chain(price.map(|_| "COST/MONTH"));
    let mut table =
        Table::new([("TOPIC", Left), ("MODE", Left)].into_iter().chain(figures.map(|it| (it, Right))));
    for (name, it) in &status.topics {
        let [remote, local, pending] =
            [it.remote_bytes, it.local_bytes, it.pending_bytes].map(|it| size(it as i64));
        let cost = price.map(|price| format!("{:.2}", price * it.remote_bytes as f64 / f64::from(1 << 30)));
        let figures =
            [remote, it.objects.to_string(), local, pending, format!("{:.0} s", it.pending_seconds)];
        let bound = if it.unknown_partitions > 0 { ">=" } else { "" };
        let figures = figures.into_iter().chain(cost).map(|it| format!("{bound}{it}"));
        table.row([name.clone(), it.mode.clone()].into_iter().chain(figures));
    }
    table
}

fn deleted(status: &TierStatus) -> Option<Table> {
    let mut table = Table::new([("DELETED-TOPIC", Left), ("REMOTE", Right), ("KEPT-UNTIL", Left)]);
    status
        .deleted
        .iter()
        .for_each(|it| table.row([it.name.clone(), size(it.bytes as i64), time::rfc3339(it.kept_until_ms)]));
    (!status.deleted.is_empty()).then_some(table)
}

fn notes(status: &TierStatus) -> Option<Table> {
    let earlier = status.earlier_store_ids.iter().map(|(id, is_adopted)| match is_adopted {
        true => format!("the earlier store id {id} is adopted: its objects are deleted as they expire"),
        false => format!(
            "the earlier store id {id} keeps all its objects, also expired ones, until `milena tier adopt`"
        ),
    });
    let recalled =
        status.recalled_topics.iter().map(|it| format!("the backup of {it} is being copied to the disks"));
    let (all, mut table) = (Vec::from_iter(earlier.chain(recalled)), Table::new([("NOTE", Left)]));
    all.iter().for_each(|it| table.row([printable(it)]));
    (!all.is_empty()).then_some(table)
}

fn problems(status: &TierStatus) -> Option<Table> {
    let unanswered = status.unanswered.iter().map(|(id, why)| format!("broker {id} gives no report: {why}"));
    let (all, mut table) =
        (Vec::from_iter(status.problems.iter().cloned().chain(unanswered)), Table::new([("PROBLEM", Left)]));
    all.iter().for_each(|it| table.row([printable(it)]));
    (!all.is_empty()).then_some(table)
}
