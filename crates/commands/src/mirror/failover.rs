//! `milena mirror failover`

use std::collections::BTreeSet;
use std::time::Duration;

use clap::Args;
use milena_admin::failure::{Failure, Outcome};
use milena_admin::mirrors::{self, MirrorLag};
use milena_admin::{counted, some_of, undo};
use milena_reports::mirrors::{MirrorChange, MirrorStatus, PartitionProgress, TopicStatus};
use milena_tool_common::output::Align::{Left, Right};
use milena_tool_common::output::{self, Format, Table, complain, printable, say};
use serde::Serialize;

use super::Selection;
use super::promote::{until_promoted, warn_of_left_out};
use super::status::lag_cells;
use crate::skips;

/// Arguments of `milena mirror failover`.
#[derive(Debug, Args)]
pub struct FailoverArgs {
    /// Only show what would be missing.
    #[arg(long)]
    dry_run: bool,
    /// Go back to the last point at which offsets and transactions agree, for applications with exactly once.
    /// Transactions that ended later are deleted here.
    #[arg(long, conflicts_with = "topics")]
    consistent: bool,
    /// How the result is printed.
    #[arg(long, value_enum, default_value_t)]
    format: Format,
    #[command(flatten)]
    selection: Selection,
}

#[derive(Debug, Serialize)]
struct Failover<'a> {
    topics: Vec<FailedOver<'a>>,
    /// `None` if it is not known.
    offsets_age_seconds: Option<f64>,
    aborted: Vec<Aborted>,
    /// Where the records of this cluster begin, and those that only the source has.
    ends: Vec<End>,
    /// What `--consistent` has deleted; in a dry run, the most that it would.
    cut: Vec<Span>,
    /// Results of transactions that may be newer than the offsets of groups.
    repeated: Vec<Span>,
    /// Why `--consistent` is not possible.
    no_consistent_point: Option<&'a str>,
}

#[derive(Debug, Serialize)]
struct End {
    topic: String,
    partition: i32,
    offset: i64,
    /// `None` if the leader has not heard of the source.
    source_end: Option<i64>,
}

/// The last records of a partition.
#[derive(Debug, Serialize)]
struct Span {
    topic: String,
    partition: i32,
    /// `None` if it is not known.
    first_offset: Option<i64>,
    last_offset: i64,
}

/// A topic as it was last seen before the failover.
#[derive(Debug, Serialize)]
struct FailedOver<'a> {
    name: &'a str,
    state: &'a str,
    lag: MirrorLag,
    lost: Vec<String>,
}

#[derive(Debug, Serialize)]
struct Aborted {
    topic: String,
    partition: i32,
    producer_id: i64,
    first_offset: i64,
    last_offset: i64,
}

impl FailoverArgs {
    pub(super) async fn run(self) -> Outcome {
        let (selection, client) = (&self.selection, self.selection.connection.open().await?);
        let before = mirrors::describe(&client, &selection.name).await?;
        self.warn(&before);
        if let Some(why) =
            before.no_consistent_point.as_ref().filter(|_| self.consistent && !before.is_failing_over)
        {
            return Err(Failure::new(format!("the mirror has no consistent point: {}", printable(why)))
.hint("without --consistent the failover names the partitions whose last transactions are repeated"));
        }
        let (mut failover, mut waited) = (self.foresee(&before), Ok(()));
        if !self.dry_run {
            let change = match self.consistent {
                true => MirrorChange::ConsistentFailover,
                false => MirrorChange::Failover { topics: selection.topics.clone() },
            };
            mirrors::change(&client, &selection.name, change).await?;
            // The lag is printed even if a partition has no leader: it cannot be asked for again.
            let after = until_promoted(&client, selection, &before, Duration::ZERO, false).await;
            waited = after.map(|after| failover.complete(selection, &after));
        }
        output::print(self.format, &failover, tables)?;
        waited?;
        skips::warn(&client, failover.topics.iter().map(|it| it.name).collect()).await;
        let kept = undo::topics_in_brief(&client).await.unwrap_or_default().topics;
        if !kept.is_empty() {
            let names = some_of(BTreeSet::from_iter(kept.iter().map(|it| &it.name)));
            complain!(
                "note: deleted topics are kept here for a while ({names}); `milena topic restore TOPIC --as OTHER` brings one back"
            );
        }
        let topics = counted(failover.topics.len(), "topic");
        match (self.format, self.dry_run) {
            (Format::Json, _) => Ok(()),
            (Format::Table, true) => say(format_args!("\n{topics} would be promoted; nothing was changed")),
            (Format::Table, false) => say(format_args!("\n{topics} promoted; producers may write here")),
        }
    }

    fn warn(&self, mirror: &MirrorStatus) {
        warn_of_left_out(&self.selection, mirror);
        if let Some(why) = mirror.supervision.as_ref().and_then(|it| it.acls_error.as_ref()) {
            complain!("warning: the ACLs here are incomplete: {}", printable(why));
        }
        if mirror.copies_acls && !self.selection.topics.is_empty() {
            complain!("warning: the ACLs go on following the source, also those of these topics");
        }
        let stopped = self.selection.of(mirror).filter(|it| it.state == mirrors::state::FAILED);
        let stopped = some_of(stopped.map(|it| &it.name));
        if !stopped.is_empty() && self.selection.of(mirror).any(mirrors::is_copying) {
            complain!(
                "warning: the offsets of groups may not have waited for {stopped}; check the groups that write there"
            );
        }
    }

    fn foresee<'a>(&'a self, mirror: &'a MirrorStatus) -> Failover<'a> {
        let mirrored = || self.selection.of(mirror).filter(|it| mirrors::is_mirrored(it));
        let partitions = || {
            mirrored()
                .flat_map(|it| &it.partitions)
                .filter_map(|it| Some((it.consistent_end, it.progress.as_ref()?)))
        };
        let later = partitions().filter(|(end, it)| it.has_transactions && *end < Some(it.high_watermark));
        let later = later.map(|(first_offset, it)| Span {
            topic: it.topic.clone(),
            partition: it.index,
            first_offset,
            last_offset: it.high_watermark - 1,
        });
        let (cut, repeated) = later.partition(|_| self.consistent);
        let topics = mirrored().map(|it| FailedOver {
            name: &it.name,
            state: &it.state,
            lag: MirrorLag::of(&it.partitions),
            lost: mirrors::lost_ranges(it),
        });
        Failover {
            topics: topics.collect(),
            offsets_age_seconds: mirrors::offsets_age(mirror, self.selection.of(mirror)),
            aborted: Vec::new(),
            ends: partitions().map(|(_, it)| End::of(it)).collect(),
            cut,
            repeated,
            no_consistent_point: mirror.no_consistent_point.as_deref(),
        }
    }
}

impl Failover<'_> {
    /// Replaces what was foreseen by what the leaders have done.
    fn complete(&mut self, selection: &Selection, after: &MirrorStatus) {
        self.aborted = selection.of(after).flat_map(aborted).collect();
        self.cut.clear();
        for end in &mut self.ends {
            let topic =
                after.topics.binary_search_by(|it| it.name.cmp(&end.topic)).ok().map(|at| &after.topics[at]);
            let start =
                topic.and_then(|it| it.partitions.get(end.partition as usize)?.progress.as_ref()?.own_start);
            if start.is_some_and(|start| start < end.offset) {
                self.cut.push(Span {
                    topic: end.topic.clone(),
                    partition: end.partition,
                    first_offset: start,
                    last_offset: end.offset - 1,
                });
            }
            end.offset = start.unwrap_or(end.offset);
        }
    }
}

impl End {
    fn of(it: &PartitionProgress) -> Self {
        Self {
            topic: it.topic.clone(),
            partition: it.index,
            offset: it.high_watermark,
            source_end: it.source_end,
        }
    }
}

impl Span {
    fn text(&self) -> String {
        let Self { topic, partition, first_offset, last_offset } = self;
        match first_offset {
            Some(first) => format!("offsets {first} to {last_offset} of {topic}-{partition}"),
            None => format!("the last transactions of {topic}-{partition}, up to offset {last_offset}"),
        }
    }
}

fn aborted(topic: &TopicStatus) -> impl Iterator<Item = Aborted> {
    topic.partitions.iter().filter_map(|it| it.progress.as_ref()).flat_map(|it| {
        it.aborted.iter().map(|&[producer_id, first_offset, last_offset]| Aborted {
            topic: it.topic.clone(),
            partition: it.index,
            producer_id,
            first_offset,
            last_offset,
        })
    })
}

fn tables(failover: &Failover<'_>) -> Vec<Table> {
    let mut topics = Table::new([("TOPIC", Left), ("WAS", Left), ("LAST-LAG", Right), ("SECONDS", Right)]);
    let mut notes = Table::new([("ABOUT", Left), ("NOTE", Left)]);
    let offsets = match failover.offsets_age_seconds {
        Some(age) => {
            format!("the offsets of groups are {age:.1} s old; consumers repeat what they did since")
        }
        None => {
            "the offsets of groups are of unknown age, or missing; without any, auto.offset.reset decides"
                .to_owned()
        }
    };
    notes.row(["offsets".to_owned(), offsets]);
    for it in &failover.topics {
        topics.row([it.name.to_owned(), it.state.to_owned()].into_iter().chain(lag_cells(it.lag)));
        it.lost.iter().for_each(|range| notes.row(["lost".to_owned(), format!("offsets {range}")]));
    }
    for Aborted { topic, partition, producer_id, first_offset, last_offset } in &failover.aborted {
        let range = format!("offsets {first_offset} to {last_offset} of {topic}-{partition}");
        notes.row([
            "aborted".to_owned(),
            format!("the open transaction of producer {producer_id} in {range}"),
        ]);
    }
    for End { topic, partition, offset, source_end } in &failover.ends {
        if let Some(end) = source_end.filter(|end| end > offset) {
            notes.row([
                "missing".to_owned(),
                format!("only the source has the offsets {offset} to {} of {topic}-{partition}", end - 1),
            ]);
        }
    }
    failover.cut.iter().for_each(|it| notes.row(["cut".to_owned(), it.text()]));
    failover.repeated.iter().for_each(|it| notes.row(["repeated".to_owned(), it.text()]));
    if !failover.repeated.is_empty() {
        let remedy = match failover.no_consistent_point {
            Some(why) => format!("there is no consistent point: {}", printable(why)),
            None => "a failover with --consistent avoids that".to_owned(),
        };
        notes.row([
            "repeated".to_owned(),
            format!("applications with exactly once write these results again, and count twice; {remedy}"),
        ]);
    }
    vec![topics, notes]
}
