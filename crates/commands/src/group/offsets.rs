//! `milena group export-offsets` and `milena group delete-offsets`.

use std::collections::BTreeMap;
use std::io::Write;
use std::path::Path;

use clap::Args;
use milena_admin::failure::{Failure, Outcome};
use milena_admin::group_offsets::{self, OffsetKind};
use milena_admin::partitions::{self, TopicSelection};
use milena_admin::{TopicPartition, groups, share_offsets};
use milena_client::Client;
use milena_tool_common::connection::ConnectionArgs;
use milena_tool_common::outside::read_text;
use milena_tool_common::{offset_file, output};

use crate::candidates;
use crate::each::Each;

/// Arguments of `milena group export-offsets`.
#[derive(Debug, Args)]
pub struct ExportArgs {
    /// Group id.
    #[arg(value_name = "GROUP", add = candidates::groups())]
    group: String,
    #[command(flatten)]
    connection: ConnectionArgs,
}

impl ExportArgs {
    pub async fn run(self) -> Outcome {
        let client = self.connection.open().await?;
        let is_share = groups::is_share(&client, &self.group).await;
        let kind = if is_share { OffsetKind::ShareStart } else { OffsetKind::Committed };
        let mut out = output::stdout();
        for (TopicPartition { topic, partition }, offset) in kind.read(&client, &self.group).await? {
            if let Some(offset) = offset {
                writeln!(out, "{topic},{partition},{offset}")?;
            }
        }
        Ok(out.flush()?)
    }
}

/// Arguments of `milena group delete-offsets`.
#[derive(Debug, Args)]
pub struct DeleteOffsetsArgs {
    /// Group id.
    #[arg(value_name = "GROUP", add = candidates::groups())]
    group: String,
    /// Topic, or topic:0,1 for some of its partitions; may be repeated.
    #[arg(short, long, value_name = "TOPIC[:PARTITIONS]", required = true)]
    topic: Vec<TopicSelection>,
    #[command(flatten)]
    connection: ConnectionArgs,
}

impl DeleteOffsetsArgs {
    pub async fn run(self) -> Outcome {
        let client = self.connection.open().await?;
        if groups::is_share(&client, &self.group).await {
            return self.of_share_group(&client).await;
        }
        let wanted = partitions::select(&client, &self.topic).await?;
        let mut each = Each::new();
        for (partition, result) in group_offsets::delete(&client, &self.group, &wanted).await? {
            each.result(result, &format!("offset of group {} in {partition} deleted", self.group))?;
        }
        each.outcome()
    }

    async fn of_share_group(&self, client: &Client) -> Outcome {
        if self.topic.iter().any(|it| !it.partitions.is_empty()) {
            return Err(Failure::new(format!("share group {} forgets only whole topics", self.group))
                .hint("leave out the partitions, or move them with `milena group reset-offsets`"));
        }
        let topics: Vec<String> = self.topic.iter().map(|it| it.topic.clone()).collect();
        let mut each = Each::new();
        for (topic, result) in share_offsets::delete(client, &self.group, &topics).await? {
            each.result(result, &format!("offsets of group {} in {topic} deleted", self.group))?;
        }
        each.outcome()
    }
}

/// The offsets of `group` in a file, see [`offset_file`].
pub fn read_csv(path: &Path, group: &str) -> Outcome<BTreeMap<TopicPartition, i64>> {
    let text = read_text(path).map_err(|error| Failure::new(format!("read {}: {error}", path.display())))?;
    let entries = offset_file::parse(&text).map_err(|line| {
        Failure::new(format!("{}: line {line} is not topic,partition,offset", path.display()))
            .hint("`milena group export-offsets` writes such files")
    })?;
    Ok(entries.into_iter().filter(|it| it.is_of(group)).map(|it| (it.partition, it.offset)).collect())
}
