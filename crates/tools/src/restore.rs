//! `milena cluster restore` and `milena topic restore`

use clap::Args;
use milena_admin::failure::Outcome;
use milena_admin::{tiers, time};
use milena_reports::tiers::{Restored, TierRequest};
use milena_tool_common::connection::ConnectionArgs;
use milena_tool_common::output::Align::{Left, Right};
use milena_tool_common::output::{self, Format, Table, printable};

/// Arguments of `milena cluster restore`.
#[derive(Debug, Args)]
pub struct RestoreClusterArgs {
    /// The value of milena.tier.store; with `/STORE-ID` if several clusters have written there.
    #[arg(long, value_name = "URL")]
    from: String,
    /// Only show what would be restored.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    common: CommonArgs,
}

/// Arguments of `milena topic restore`.
#[derive(Debug, Args)]
pub struct RestoreTopicArgs {
    /// The name that the topic had.
    #[arg(value_name = "TOPIC")]
    name: String,
    /// Another name for it.
    #[arg(long = "as", value_name = "TOPIC")]
    new_name: Option<String>,
    #[command(flatten)]
    common: CommonArgs,
}

#[derive(Debug, Args)]
struct CommonArgs {
    /// How the result is printed.
    #[arg(long, value_enum, default_value_t)]
    format: Format,
    #[command(flatten)]
    connection: ConnectionArgs,
}

impl RestoreClusterArgs {
    pub(crate) async fn run(self) -> Outcome {
        self.common.run(TierRequest::RestoreCluster { from: self.from, dry_run: self.dry_run }).await
    }
}

impl RestoreTopicArgs {
    pub(crate) async fn run(self) -> Outcome {
        let new_name = self.new_name.unwrap_or_else(|| self.name.clone());
        self.common.run(TierRequest::RestoreTopic { name: self.name, new_name }).await
    }
}

impl CommonArgs {
    async fn run(self, request: TierRequest) -> Outcome {
        output::print(self.format, &tiers::restore(&self.connection.open().await?, request).await?, tables)
    }
}

fn tables(restored: &Restored) -> Vec<Table> {
    let summary = restored.backup_ms.map(|backup_ms| {
        let mut table = Table::new([("BACKUP", Left), ("ACLS", Right), ("GROUPS", Right)]);
        table.row([time::rfc3339(backup_ms), restored.acls.to_string(), restored.groups.to_string()]);
        table
    });
    let mut partitions = Table::new([
        ("TOPIC", Left),
        ("PARTITION", Right),
        ("START", Right),
        ("END", Right),
        ("LAST-RECORD", Left),
    ]);
    for it in &restored.partitions {
        let last = it.last_time_ms.map(time::rfc3339).unwrap_or_default();
        partitions.row([
            it.topic.clone(),
            it.index.to_string(),
            it.start.to_string(),
            it.end.to_string(),
            last,
        ]);
    }
    let mut missing = Table::new([("MISSING", Left)]);
    missing.row(["any records from END on, which were not uploaded".to_owned()]);
    restored.missing.iter().for_each(|it| missing.row([printable(it)]));
    summary.into_iter().chain([partitions, missing]).collect()
}
