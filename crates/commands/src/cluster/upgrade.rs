//! `milena cluster upgrade`

use std::io::Write;

use clap::{Args, Subcommand};
use milena_admin::failure::{Failure, Outcome};
use milena_admin::{time, upgrade};
use milena_levels::Level;
use milena_tool_common::connection::ConnectionArgs;
use milena_tool_common::output::{self, Align, Format, Table};
use milena_wire::describe_cluster::{Upgrade, UpgradeMember};
use serde::Serialize;

/// Rolling upgrades: status, finalize.
#[derive(Debug, Subcommand)]
pub enum UpgradeCommand {
    /// Show the release of every node, the level that the cluster writes at, and what is in the way of the next one.
    Status(StatusArgs),
    /// Write at the newest level from now on: earlier releases cannot be started again afterwards.
    Finalize(FinalizeArgs),
}

/// Arguments of `milena cluster upgrade status`.
#[derive(Debug, Args)]
pub struct StatusArgs {
    /// How the result is printed.
    #[arg(long, value_enum, default_value_t)]
    format: Format,
    #[command(flatten)]
    connection: ConnectionArgs,
}

/// Arguments of `milena cluster upgrade finalize`.
#[derive(Debug, Args)]
pub struct FinalizeArgs {
    #[command(flatten)]
    connection: ConnectionArgs,
}

#[derive(Debug, PartialEq, Serialize)]
struct Status {
    /// The level that the cluster writes at.
    level: i16,
    /// The level that it can be raised to; none at the newest.
    next_level: Option<i16>,
    /// What the next level unlocks.
    unlocks: Vec<String>,
    /// Whether releases that do not know the newest level can still be started.
    way_back: bool,
    /// The first release that knows the cluster's level; `None` if this tool does not know that level.
    earliest_release: Option<&'static str>,
    /// `auto` or `manual`: `milena.upgrade.finalize` of the broker that answered.
    finalize: String,
    /// What keeps the cluster from the next level, each a sentence.
    in_the_way: Vec<String>,
    nodes: Vec<Node>,
}

#[derive(Debug, PartialEq, Serialize)]
struct Node {
    id: i32,
    /// None if the node does not answer.
    release: Option<String>,
    /// The newest level that it can read.
    newest_level: Option<i16>,
    /// Since when its process runs, in RFC 3339; `None` if it does not report that.
    up_since: Option<String>,
}

impl UpgradeCommand {
    pub async fn run(self) -> Outcome {
        match self {
            Self::Status(it) => it.run().await,
            Self::Finalize(it) => it.run().await,
        }
    }
}

fn no_levels() -> Failure {
    Failure::new("no broker tells its level: they run Milena 0.1.0, or another Kafka")
}

impl StatusArgs {
    async fn run(self) -> Outcome {
        let client = self.connection.open().await?;
        let (_, upgrade) = upgrade::status(&client).await?.ok_or_else(no_levels)?;
        output::print(self.format, &Status::new(upgrade, time::now_ms()), tables)
    }
}

impl FinalizeArgs {
    async fn run(self) -> Outcome {
        let client = self.connection.open().await?;
        let (broker, upgrade) = upgrade::status(&client).await?.ok_or_else(no_levels)?;
        let mut out = output::stdout();
        if upgrade.next_level <= upgrade.level {
            writeln!(out, "the cluster writes at level {}, the newest", upgrade.level)?;
            return Ok(out.flush()?);
        }
        if !upgrade.in_the_way.is_empty() {
            let reasons: Vec<&str> = upgrade.in_the_way.iter().map(|reason| &**reason).collect();
            let what = format!("the cluster cannot write at level {} yet", upgrade.next_level);
            return Err(Failure::new(format!("{what}: {}", reasons.join("; "))));
        }
        upgrade::finalize(&client, broker, upgrade.next_level).await?;
        writeln!(
            out,
            "the cluster writes at level {}; earlier releases cannot be started any more",
            upgrade.next_level
        )?;
        Ok(out.flush()?)
    }
}

impl Status {
    fn new(upgrade: Upgrade, now_ms: i64) -> Self {
        let texts = |list: Vec<milena_wire::Text>| list.iter().map(ToString::to_string).collect();
        let node = |it: UpgradeMember| Node {
            id: it.node_id,
            release: it.release.map(|release| release.to_string()),
            newest_level: Some(it.newest_level).filter(|level| *level > 0),
            up_since: Some(it.up_ms).filter(|up_ms| *up_ms >= 0).map(|up_ms| time::rfc3339(now_ms - up_ms)),
        };
        let next_level = Some(upgrade.next_level).filter(|next| *next > upgrade.level);
        Self {
            level: upgrade.level,
            next_level,
            unlocks: texts(upgrade.unlocks),
            way_back: next_level.is_some(),
            earliest_release: Level(upgrade.level).row().map(|row| row.release),
            finalize: upgrade.finalize.to_string(),
            in_the_way: texts(upgrade.in_the_way),
            nodes: upgrade.members.into_iter().map(node).collect(),
        }
    }
}

fn tables(status: &Status) -> Vec<Table> {
    let mut summary = Table::new([
        ("LEVEL", Align::Right),
        ("NEXT", Align::Right),
        ("WAY-BACK", Align::Left),
        ("FINALIZE", Align::Left),
    ]);
    let number = |level: Option<i16>| level.map(|level| level.to_string()).unwrap_or_default();
    let way_back = if status.way_back { "open" } else { "closed" };
    summary.row([
        status.level.to_string(),
        number(status.next_level),
        way_back.to_owned(),
        status.finalize.clone(),
    ]);
    let mut nodes = Table::new([
        ("NODE", Align::Right),
        ("RELEASE", Align::Left),
        ("NEWEST-LEVEL", Align::Right),
        ("UP-SINCE", Align::Left),
    ]);
    for node in &status.nodes {
        nodes.row([
            node.id.to_string(),
            node.release.clone().unwrap_or_else(|| "no answer".to_owned()),
            number(node.newest_level),
            node.up_since.clone().unwrap_or_default(),
        ]);
    }
    let mut tables = vec![summary, nodes];
    let earliest = Vec::from_iter(status.earliest_release.map(str::to_owned));
    for (title, lines) in [
        ("THE NEXT LEVEL UNLOCKS", &status.unlocks),
        ("IN THE WAY", &status.in_the_way),
        ("EARLIEST RELEASE THAT CAN BE STARTED", &earliest),
    ] {
        if !lines.is_empty() {
            let mut table = Table::new([(title, Align::Left)]);
            lines.iter().for_each(|line| table.row([line.clone()]));
            tables.push(table);
        }
    }
    tables
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn status_tells_of_each_node_and_whether_the_way_back_is_open() {
        let member = |node_id, release: Option<&str>, newest_level, up_ms| UpgradeMember {
            node_id,
            release: release.map(Into::into),
            newest_level,
            up_ms,
        };
        let upgrade = |level| Upgrade {
            level,
            next_level: 2,
            unlocks: if level < 2 { vec!["something".into()] } else { Vec::new() },
            in_the_way: Vec::new(),
            finalize: "auto".into(),
            members: vec![
                member(1, Some("0.2.0"), 2, 1_000),
                member(2, Some("0.1.0"), 1, -1),
                member(3, None, 0, -1),
            ],
        };
        let node = |id, release: Option<&str>, newest_level, up_since: Option<&str>| Node {
            id,
            release: release.map(str::to_owned),
            newest_level,
            up_since: up_since.map(str::to_owned),
        };
        let nodes = vec![
            node(1, Some("0.2.0"), Some(2), Some("1970-01-01T00:00:01.000Z")),
            node(2, Some("0.1.0"), Some(1), None),
            node(3, None, None, None),
        ];
        let open = Status::new(upgrade(1), 2_000);
        let want = Status {
            level: 1,
            next_level: Some(2),
            unlocks: vec!["something".to_owned()],
            way_back: true,
            earliest_release: Some("0.1.0"),
            finalize: "auto".to_owned(),
            in_the_way: Vec::new(),
            nodes,
        };
        assert_eq!(open, want);
        let closed = Status::new(upgrade(2), 2_000);
        assert_eq!(
            (closed.way_back, closed.next_level, closed.earliest_release),
            (false, None, Some("0.2.0"))
        );
    }
}
