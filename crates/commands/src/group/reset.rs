//! `milena group reset-offsets`

use std::collections::BTreeMap;
use std::num::NonZeroUsize;
use std::path::PathBuf;

use clap::Args;
use milena_admin::failure::{Failure, Outcome};
use milena_admin::group_offsets::OffsetKind;
use milena_admin::groups::{self, GroupType};
use milena_admin::offset_spec::OffsetSpec;
use milena_admin::partitions::{self, TopicSelection};
use milena_admin::{TopicPartition, counted, some_of, streams};
use milena_client::Client;
use milena_tool_common::connection::ConnectionArgs;
use milena_tool_common::output::{self, Align, Format, Table, complain, printable};
use serde::Serialize;

use super::offsets::read_csv;
use super::undo::Undo;
use crate::candidates;

/// Arguments of `milena group reset-offsets`.
#[derive(Debug, Args)]
pub struct ResetArgs {
    /// Group id; it is created if it does not exist.
    #[arg(value_name = "GROUP", add = candidates::groups())]
    group: String,
    /// Topic, or topic:0,1 for some of its partitions; may be repeated. All that is committed if left out, but for
    /// the internal topics of a streams group.
    #[arg(short, long, value_name = "TOPIC[:PARTITIONS]")]
    topic: Vec<TopicSelection>,
    /// Where to: start, end, an offset, @2026-01-31T12:00:00Z, @-1h, +10 (after the start), -10 (before the end).
    #[arg(long, value_name = "OFFSET", allow_hyphen_values = true, required_unless_present_any = ["shift", "from_file", "undo"])]
    to: Option<OffsetSpec>,
    /// Move by so many records, forward or back.
    #[arg(long, value_name = "COUNT", allow_hyphen_values = true, conflicts_with = "to")]
    shift: Option<i64>,
    /// To the offsets of a CSV file with lines of topic,partition,offset, as export-offsets writes them.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["to", "shift", "topic"])]
    from_file: Option<PathBuf>,
    /// Back to the offsets before the latest reset or deletion, or before the latest COUNT. --dry-run lists them.
    #[arg(long, value_name = "COUNT", require_equals = true)]
    #[arg(conflicts_with_all = ["to", "shift", "from_file", "share"])]
    undo: Option<Option<NonZeroUsize>>,
    /// Create a share group if the group does not exist. An existing share group needs no flag.
    #[arg(long)]
    share: bool,
    /// Only show what would be committed.
    #[arg(long)]
    dry_run: bool,
    /// How the result is printed.
    #[arg(long, value_enum, default_value_t)]
    format: Format,
    #[command(flatten)]
    connection: ConnectionArgs,
}

type PresentOffsets = BTreeMap<TopicPartition, Option<i64>>;

#[derive(Debug, Serialize)]
struct Reset {
    topic: String,
    partition: i32,
    old_offset: Option<i64>,
    new_offset: i64,
}

impl ResetArgs {
    pub async fn run(self) -> Outcome {
        let client = self.connection.open().await?;
        let (kind, old) = self.present_offsets(&client).await?;
        if let Some(count) = self.undo {
            return self.undo(&client, count.map(NonZeroUsize::get), &old).await;
        }
        let of_file = match &self.from_file {
            Some(path) => read_csv(path, &self.group)?,
            None => BTreeMap::new(),
        };
        let wanted: Vec<TopicPartition> = match self.topic.is_empty() {
            true if self.from_file.is_some() => of_file.keys().cloned().collect(),
            true => old.keys().cloned().collect(),
            false => partitions::select(&client, &self.topic).await?,
        };
        if let (Some(path), true) = (&self.from_file, wanted.is_empty()) {
            return Err(Failure::new(format!("{} has no offset of group {}", path.display(), self.group)));
        }
        if wanted.is_empty() {
            return Err(Failure::new(format!("group {} {}", self.group, kind.has_none()))
                .hint("name the topics with --topic TOPIC"));
        }
        let new = self.plan(&client, kind, &wanted, &old, &of_file).await?;
        if old.is_empty() {
            complain!(
                "note: group {} has had no offsets; check its name if it should",
                printable(&self.group)
            );
        }
        if !self.dry_run {
            kind.write(&client, &self.group, &new).await?;
        }
        self.print(&old, new)
    }

    async fn undo(&self, client: &Client, count: Option<usize>, old: &PresentOffsets) -> Outcome {
        let only =
            if self.topic.is_empty() { Vec::new() } else { partitions::select(client, &self.topic).await? };
        let undo = Undo::plan(client, &self.group, count, &only).await?;
        let new = undo.numbers();
        if !self.dry_run {
            undo.write(client, &self.group).await?;
        }
        self.print(old, new)
    }

    fn print(&self, old: &PresentOffsets, new: BTreeMap<TopicPartition, i64>) -> Outcome {
        let reset = |(it, new_offset): (TopicPartition, i64)| Reset {
            old_offset: old.get(&it).copied().flatten(),
            new_offset,
            topic: it.topic,
            partition: it.partition,
        };
        let resets: Vec<Reset> = new.into_iter().map(reset).collect();
        output::print(self.format, &resets, |resets| vec![table(resets)])
    }

    /// Fails for a group with members, because it accepts offsets only from them.
    async fn present_offsets(&self, client: &Client) -> Outcome<(OffsetKind, PresentOffsets)> {
        let group = &self.group;
        let kind = match groups::find(client, group).await? {
            None if self.share => return Ok((OffsetKind::ShareStart, PresentOffsets::new())),
            None => OffsetKind::Committed,
            Some(it) if self.share && it.kind != GroupType::Share => {
                let what = format!("group {group} is a {} group, not a share group", it.kind.name());
                return Err(Failure::new(what).hint("leave out --share, or choose another name"));
            }
            Some(it) if it.members.is_empty() || (self.dry_run && self.undo.is_some()) => match it.kind {
                GroupType::Streams
                    if self.topic.is_empty() && self.from_file.is_none() && self.undo.is_none() =>
                {
                    let mut offsets = OffsetKind::Committed.read(client, group).await?;
                    streams::retain_sources(client, group, &mut offsets).await?;
                    return Ok((OffsetKind::Committed, offsets));
                }
                GroupType::Classic | GroupType::Consumer | GroupType::Streams => OffsetKind::Committed,
                GroupType::Share => OffsetKind::ShareStart,
            },
            Some(it) => {
                let what =
                    format!("group {group} has {} and is {}", counted(it.members.len(), "member"), it.state);
                return Err(Failure::new(what).hint("stop its consumers first"));
            }
        };
        Ok((kind, kind.read(client, group).await?))
    }

    async fn plan(
        &self,
        client: &Client,
        kind: OffsetKind,
        wanted: &[TopicPartition],
        old: &PresentOffsets,
        of_file: &BTreeMap<TopicPartition, i64>,
    ) -> Outcome<BTreeMap<TopicPartition, i64>> {
        let shifted = |partition: &TopicPartition, count: i64| match old.get(partition).copied().flatten() {
            Some(offset) => Ok((partition.clone(), OffsetSpec::Exact(offset.saturating_add(count).max(0)))),
            None => Err(Failure::new(format!("group {} {} in {partition}", self.group, kind.has_none()))
                .hint("--shift moves what is committed; use --to")),
        };
        let specs = match (self.to, self.shift) {
            (Some(spec), _) => wanted.iter().map(|it| (it.clone(), spec)).collect(),
            (None, Some(count)) => wanted.iter().map(|it| shifted(it, count)).collect::<Outcome<Vec<_>>>()?,
            (None, None) => of_file.iter().map(|(it, at)| (it.clone(), OffsetSpec::Exact(*at))).collect(),
        };
        let found = BTreeMap::from_iter(partitions::resolve(client, &specs).await?);
        let is_outside = |(at, spec): &&(TopicPartition, OffsetSpec)| matches!(spec, OffsetSpec::Exact(asked) if found.get(at) != Some(asked));
        if let outside @ [_, ..] = &Vec::from_iter(specs.iter().filter(is_outside).map(|it| &it.0))[..] {
            complain!(
                "warning: the offset is outside the log of {}, so its start or end is taken",
                some_of(outside)
            );
        }
        Ok(found)
    }
}

fn table(resets: &[Reset]) -> Table {
    let mut table = Table::new([
        ("TOPIC", Align::Left),
        ("PARTITION", Align::Right),
        ("OLD-OFFSET", Align::Right),
        ("NEW-OFFSET", Align::Right),
    ]);
    for it in resets {
        let old = it.old_offset.map(|offset| offset.to_string()).unwrap_or_default();
        table.row([it.topic.clone(), it.partition.to_string(), old, it.new_offset.to_string()]);
    }
    table
}
