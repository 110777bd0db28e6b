//! `milena mirror status`

use clap::Args;
use milena_admin::failure::Outcome;
use milena_admin::mirrors::{self, MirrorLag, state};
use milena_reports::mirrors::MirrorStatus;
use milena_tool_common::connection::ConnectionArgs;
use milena_tool_common::output::Align::{Left, Right};
use milena_tool_common::output::{self, Format, Table, printable, say};
use serde_json::{Value, json};

use crate::cluster::balance::size;

const UNKNOWN: &str = "unknown";

/// Arguments of `milena mirror status`.
#[derive(Debug, Args)]
pub struct StatusArgs {
    /// The mirror; all if none is given.
    name: Option<String>,
    /// Show every partition.
    #[arg(long)]
    partitions: bool,
    /// How the result is printed.
    #[arg(long, value_enum, default_value_t)]
    format: Format,
    #[command(flatten)]
    connection: ConnectionArgs,
}

impl StatusArgs {
    pub(super) async fn run(self) -> Outcome {
        let all = mirrors::status(&self.connection.open().await?, self.name.as_deref()).await?;
        if all.is_empty() && self.format == Format::Table {
            return say(format_args!("there is no mirror; `milena mirror create` makes one"));
        }
        let document: Value = all.iter().map(with_lags).collect();
        output::print(self.format, &document, |_| {
            all.iter().flat_map(|it| tables(it, self.partitions)).collect()
        })
    }
}

/// Records and seconds. `>=` marks a lower bound.
pub(super) fn lag_cells(lag: MirrorLag) -> [String; 2] {
    let bound = if lag.is_current { "" } else { ">=" };
    [lag.records.map(|it| format!("{bound}{it}")), lag.seconds.map(|it| format!("{it:.1}"))]
        .map(|cell| cell.unwrap_or_else(|| UNKNOWN.to_owned()))
}

fn with_lags(mirror: &MirrorStatus) -> Value {
    let mut document = json!(mirror);
    document["failover"] =
        json!(mirror.failover_obstacles().map(|it| json!({"is_ready": it.is_empty(), "obstacles": it})));
    for (at, topic) in mirror.topics.iter().enumerate() {
        document["topics"][at]["lag"] =
            json!(mirrors::is_mirrored(topic).then(|| MirrorLag::of(&topic.partitions)));
    }
    document
}

fn tables(mirror: &MirrorStatus, shows_partitions: bool) -> Vec<Table> {
    let mut tables = vec![summary(mirror), topics(mirror)];
    tables.extend(shows_partitions.then(|| partitions(mirror)));
    let notes = mirrors::notes(mirror);
    if !notes.is_empty() {
        let mut table = Table::new([("ABOUT", Left), ("NOTE", Left)]);
        notes.iter().for_each(|it| table.row([&it.about, &it.text].map(|cell| printable(cell))));
        tables.push(table);
    }
    tables
}

fn summary(mirror: &MirrorStatus) -> Table {
    let names = ["MIRROR", "STATE", "SOURCE", "ACLS"].map(|name| (name, Left));
    let mut table = Table::new(names.into_iter().chain([("LIMIT/S", Right), ("OFFSETS-AGE", Right)]));
    let age = mirrors::offsets_age(mirror, mirror.topics.iter());
    table.row([
        mirror.name.clone(),
        mirror.state.clone(),
        printable(&mirror.bootstrap),
        match &mirror.supervision {
            _ if !mirror.copies_acls => "",
            None => UNKNOWN,
            Some(known) if known.acls_error.is_some() => "incomplete",
            Some(_) => "copied",
        }
        .to_owned(),
        i64::try_from(mirror.bytes_per_second).ok().filter(|it| *it > 0).map(size).unwrap_or_default(),
        match age {
            _ if mirror.state == state::PROMOTED => String::new(),
            Some(seconds) => format!("{seconds:.1}"),
            None => UNKNOWN.to_owned(),
        },
    ]);
    table
}

fn topics(mirror: &MirrorStatus) -> Table {
    let mut table = Table::new([
        ("TOPIC", Left),
        ("STATE", Left),
        ("PARTITIONS", Right),
        ("LAG", Right),
        ("SECONDS", Right),
    ]);
    for it in &mirror.topics {
        let lag = mirrors::is_mirrored(it).then(|| lag_cells(MirrorLag::of(&it.partitions)));
        let cells = [it.name.clone(), it.state.clone(), it.partitions.len().to_string()];
        table.row(cells.into_iter().chain(lag.unwrap_or_default()));
    }
    table
}

fn partitions(mirror: &MirrorStatus) -> Table {
    let numbers = ["PARTITION", "END", "SOURCE-END", "LAG", "SECONDS"].map(|name| (name, Right));
    let mut table = Table::new([("TOPIC", Left)].into_iter().chain(numbers));
    for topic in mirror.topics.iter().filter(|it| mirrors::is_mirrored(it)) {
        for it in &topic.partitions {
            let progress = it.progress.as_ref();
            let ends = [progress.map(|it| it.high_watermark), progress.and_then(|it| it.source_end)];
            let ends = ends.map(|end| end.map_or(UNKNOWN.to_owned(), |end| end.to_string()));
            let lag = lag_cells(MirrorLag::of(std::slice::from_ref(it)));
            table.row([[topic.name.clone(), it.index.to_string()], ends, lag].concat());
        }
    }
    table
}
