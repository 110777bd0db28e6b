//! `milena topic copy`

pub(crate) mod copier;
pub(crate) mod journal;
pub(crate) mod log;
pub(crate) mod partitioner;
mod saving;
pub(crate) mod target;

use std::collections::BTreeSet;
use std::ops::ControlFlow::{Break, Continue};
use std::time::Duration;

use clap::Args;
use milena_admin::failure::{Failure, Outcome};
use milena_admin::offset_spec::OffsetSpec;
use milena_admin::partitions::{self, TopicSelection};
use milena_admin::{TopicPartition, counted, time, topics};
use milena_filter::Filter;
use milena_records::{BatchHeader, Record};
use milena_reports::words::listed;
use milena_tool_common::connection::ConnectionArgs;
use milena_tool_common::output::Align::Right;
use milena_tool_common::output::{self, Format, Table, complain};
use milena_tool_common::progress::Progress;
use serde::Serialize;
use tokio::time::{Instant, sleep};

use crate::candidates;
use crate::search::{self, FILTER_HELP, Search, Undecodable};
use copier::{Copier, Route, Span, State};
use journal::Journal;
use log::Log;
use partitioner::{Partitioner, crc32};
pub(crate) use saving::save;
use target::TargetArgs;

/// Longest wait for the transactions that are open within the range.
const TRANSACTION_WAIT: Duration = Duration::from_secs(10);

/// Copy committed records to another topic, also in another cluster.
///
/// The same command again goes on where it has stopped, and repeats no record.
#[derive(Debug, Args)]
pub struct CopyArgs {
    /// The topic to read, or some of its partitions: orders or orders:0,2.
    #[arg(value_name = "FROM[:PARTITIONS]", add = candidates::topics())]
    from: TopicSelection,
    /// The topic to write. If it is missing, it is created like the other.
    #[arg(value_name = "TO", add = candidates::topics())]
    to: String,
    /// Where to begin in each partition: start, 42, +10, -10, @-1h or @2026-01-31T12:00:00Z.
    #[arg(short, long, default_value = "start", allow_hyphen_values = true, value_parser = position)]
    offset: (String, OffsetSpec),
    /// Stop before this offset, in the same notation.
    #[arg(long, value_name = "OFFSET", default_value = "end", allow_hyphen_values = true, value_parser = position)]
    until: (String, OffsetSpec),
    /// Only the records that match, such as "@.value.id == 42".
    #[arg(long, value_name = "EXPRESSION", value_parser = search::parse, long_help = FILTER_HELP)]
    filter: Option<(String, Filter)>,
    /// What to do at a record that the filter cannot judge, such as one whose schema is missing.
    #[arg(long, value_enum, value_name = "ACTION", default_value = "stop", requires = "filter")]
    undecodable: Undecodable,
    /// Choose partitions by key, as these clients do. Otherwise a record keeps the number of its partition.
    #[arg(long, value_enum)]
    partitioner: Option<Partitioner>,
    /// Only read and count the records.
    #[arg(long)]
    dry_run: bool,
    /// How the result is printed.
    #[arg(long, value_enum, default_value_t)]
    format: Format,
    #[command(flatten)]
    target: TargetArgs,
    #[command(flatten)]
    connection: ConnectionArgs,
}

/// Keeps the text, which names the copy: `@-1h` is another time in each run.
fn position(text: &str) -> Result<(String, OffsetSpec), String> {
    Ok((text.to_owned(), text.parse()?))
}

/// One text for all ways to write a position.
fn canonical((text, spec): &(String, OffsetSpec)) -> String {
    match (spec, text.strip_prefix("@-").map(time::parse_span)) {
        (_, Some(Ok(span))) => format!("@-{}ms", span.as_millis()),
        (OffsetSpec::Exact(0) | OffsetSpec::AfterStart(0), _) => OffsetSpec::Start.to_string(),
        (OffsetSpec::BeforeEnd(0), _) => OffsetSpec::End.to_string(),
        _ => spec.to_string(),
    }
}

/// The texts by which an earlier run may have named this position.
fn spellings(position: &(String, OffsetSpec)) -> Vec<String> {
    let canonical = canonical(position);
    let synonyms: &[&str] = match &*canonical {
        "start" => &["earliest", "beginning", "0"],
        "end" => &["latest"],
        _ => &[],
    };
    let others = synonyms.iter().copied().chain([&*canonical]).filter(|it| *it != position.0);
    [&*position.0].into_iter().chain(others).map(str::to_owned).collect()
}

/// Takes every record.
struct Selection {
    partitioner: Option<Partitioner>,
    /// Those of the target.
    partitions: i32,
}

impl Route for Selection {
    fn target(&self, _: usize, partition: i32, _: &BatchHeader, record: &Record<'_>) -> Option<i32> {
        let by_key = self.partitioner.zip(record.key).map(|(it, key)| it.partition(key, self.partitions));
        Some(by_key.unwrap_or(partition % self.partitions))
    }
}

/// The range that the flags give now, without the offsets that belong to earlier runs.
#[derive(Default)]
struct NewRange {
    spans: Vec<Span>,
    /// Whether earlier runs have taken a part of the range, or have to finish.
    has_begun: bool,
    /// The partitions in which an open transaction makes the span shorter than was asked for.
    held_back: Vec<TopicPartition>,
}

/// What one run has done.
#[derive(Debug, Serialize)]
struct Copied {
    records: u64,
    dry_run: bool,
    partitions: Vec<CopiedPartition>,
}

#[derive(Debug, Serialize)]
struct CopiedPartition {
    partition: i32,
    start: i64,
    end: i64,
}

impl CopyArgs {
    pub async fn run(self) -> Outcome {
        let source = Log::present(&self.connection.open().await?, &self.from.topic, true).await?;
        let (client, chosen) = (self.target.open(&source.client).await?, self.chosen(&source)?);
        let found = target::find(&client, &self.to).await?;
        let (mut state, mut journal) = (State::default(), None);
        if let Some(target) = &found {
            self.check_target(&source, target, &chosen)?;
            match self.find_earlier(&source, target, &chosen).await? {
                Some(earlier) => (journal, state) = (Some(earlier.0), earlier.1),
                None => tell_if_used(target).await?,
            }
        }
        let NewRange { spans, has_begun, held_back } = self.range(&source, &chosen, &state).await?;
        self.check_order(&source, &spans, has_begun).await?;
        tell_of_earlier_runs(&state);
        let all = joined(state.left(), &spans);
        if self.undecodable == Undecodable::Copy && !state.spans.is_empty() {
            complain!(
                "note: records that an earlier run has left out with --undecodable skip stay behind; a copy to another topic takes them"
            );
        }
        let target = match found {
            Some(target) => Some(target),
            None if self.dry_run => {
                topics::create(&client, &target::design(&client, &self.to, &source).await?, true).await?;
                complain!("note: topic {} would be created", self.to);
                None
            }
            None => Some(target::create(&client, &target::design(&client, &self.to, &source).await?).await?),
        };
        let (records, missed) = match target {
            Some(target) if !self.dry_run => self.copy((source, target), journal, state, spans).await?,
            target => (self.count(&source, target, &all).await?, 0),
        };
        self.print(records, &all)?;
        if missed > 0 {
            let (name, offsets) = (&self.from.topic, counted(missed as usize, "offset"));
            return Err(Failure::new(format!("topic {name} has removed {offsets} before they were copied")));
        }
        listed(held_back).map_or(Ok(()), |names| {
            Err(Failure::new(format!("an open transaction holds back the last records of {names}"))
                .hint("run this again when it has ended; `milena txn list` shows it"))
        })
    }

    fn chosen(&self, source: &Log) -> Outcome<BTreeSet<i32>> {
        let (all, named) = (0..source.partitions, &self.from.partitions);
        match named.iter().find(|it| !all.contains(it)) {
            Some(missing) => Err(Failure::new(format!("topic {} has no partition {missing}", source.name))),
            None => Ok(all.filter(|it| named.is_empty() || named.contains(it)).collect()),
        }
    }

    fn check_target(&self, source: &Log, target: &Log, chosen: &BTreeSet<i32>) -> Outcome {
        if identity(source) == identity(target) {
            return Err(Failure::new(format!("topic {} cannot be copied to itself", self.to)));
        }
        if self.partitioner.is_none() && source.partitions != target.partitions {
            let has = format!("topic {} has {}", self.to, counted(target.partitions as usize, "partition"));
            let hint =
                "--partitioner places records by their keys: murmur2 as Java does, crc32 as librdkafka does";
            if let Some(missing) = chosen.range(target.partitions..).next() {
                return Err(Failure::new(format!(
                    "{has}, so the records of partition {missing} have no place"
                ))
                .hint(hint));
            }
            complain!("note: {has}, and records keep the numbers of theirs; {hint}");
        }
        Ok(())
    }

    /// The progress of an earlier run with the same range. Release 0.11.0 names a copy by the flags as they were typed,
    /// so those come first.
    async fn find_earlier(
        &self,
        source: &Log,
        target: &Log,
        chosen: &BTreeSet<i32>,
    ) -> Outcome<Option<(Journal, State<i32>)>> {
        let mut selections = vec![BTreeSet::from_iter(self.from.partitions.iter().copied())];
        if chosen.len() == source.partitions as usize {
            selections.push(if selections[0].is_empty() { chosen.clone() } else { BTreeSet::new() });
        }
        for partitions in &selections {
            for offset in spellings(&self.offset) {
                for until in spellings(&self.until) {
                    let journal = self.journal(source, target, (partitions, &offset, &until))?;
                    if let Some(state) = journal.load().await? {
                        return Ok(Some((journal, state)));
                    }
                }
            }
        }
        Ok(None)
    }

    fn journal(&self, source: &Log, target: &Log, range: (&BTreeSet<i32>, &str, &str)) -> Outcome<Journal> {
        let (partitions, offset, until) = range;
        let words = (identity(source), partitions, offset, until, self.partitioner.map(|it| it as u8));
        match &self.filter {
            Some((text, _)) => journal(target, &(words, text)),
            None => journal(target, &words),
        }
    }

    fn search(&self, source: &Log) -> Option<Search> {
        self.filter.as_ref().map(|it| Search::new(&it.1, &source.client, self.undecodable))
    }

    async fn range(&self, source: &Log, chosen: &BTreeSet<i32>, state: &State<i32>) -> Outcome<NewRange> {
        let all =
            |spec| Vec::from_iter(chosen.iter().map(|it| (TopicPartition::new(&source.name, *it), spec)));
        let firsts = partitions::resolve(&source.client, &all(self.offset.1)).await?;
        let ends = partitions::resolve(&source.client, &all(self.until.1)).await?;
        let deadline = Instant::now() + TRANSACTION_WAIT.min(self.connection.timeout);
        let mut range = NewRange { has_begun: state.is_unfinished(), ..NewRange::default() };
        for ((at, first), (_, end)) in firsts.into_iter().zip(ends) {
            let readable = loop {
                let readable = source.bounds(at.partition).await?;
                if readable.end >= end || Instant::now() >= deadline {
                    break readable;
                }
                sleep(source.client.options().retry_backoff).await;
            };
            let taken = state.spans.iter().find(|it| it.0 == at.partition).map(|it| it.2);
            if taken.is_none() && matches!(self.offset.1, OffsetSpec::Exact(asked) if asked != first) {
                complain!("warning: {at} has no offset {}; the copy begins at {first}", self.offset.0);
            }
            range.has_begun |= taken.is_some_and(|it| it > first);
            let first = taken.map_or(first, |it| it.max(self.lowest(first, readable.start)));
            range.spans.push(Span(at.partition, first, end.min(readable.end).max(first)));
            range.held_back.extend((readable.end < end).then_some(at));
        }
        Ok(range)
    }

    /// The lowest offset that `--offset` admits, if it gives `first` now. A fixed position also admits offsets that
    /// retention has removed since the last run, so that the copy reports their loss.
    fn lowest(&self, first: i64, log_start: i64) -> i64 {
        let (text, spec) = &self.offset;
        match *spec {
            OffsetSpec::Start => 0,
            OffsetSpec::Exact(asked) => asked.min(first),
            OffsetSpec::Timestamp(at)
                if first <= log_start && time::parse_instant(&text[1..], 0).ok() == Some(at) =>
            {
                0
            }
            _ => first,
        }
    }

    /// A time in `--until` ends a span at the first record that is not older. Older records may follow that one.
    async fn check_order(&self, source: &Log, spans: &[Span], has_begun: bool) -> Outcome {
        let OffsetSpec::Timestamp(until) = self.until.1 else { return Ok(()) };
        let since = if let OffsetSpec::Timestamp(since) = self.offset.1 { since } else { 0 };
        let progress = Progress::start("later records checked", true);
        for &Span(partition, _, end) in spans {
            let find = |_: &BatchHeader, it: &Record<'_>| {
                progress.count();
                if (since..until).contains(&it.timestamp) { Break(()) } else { Continue(()) }
            };
            let log_end = source.bounds(partition).await?.end;
            let (found, _) = source.scan(partition, end..log_end, find).await?;
            if found < log_end {
                let why = format!(
                    "--until leaves out offset {found} of {}-{partition}, which is old enough but follows a newer record",
                    source.name
                );
                // A copy that has begun must be able to finish.
                if !has_begun {
                    return Err(Failure::new(why)
                        .hint(format!("replace --until with --filter '@.timestamp < {until}'")));
                }
                progress.hidden_for(|| complain!("warning: {why}"));
            }
        }
        Ok(())
    }

    /// Returns the numbers of copied records and of missed offsets. The plan is the number of the target's partitions.
    async fn copy(
        &self,
        (source, target): (Log, Log),
        earlier: Option<Journal>,
        state: State<i32>,
        spans: Vec<Span>,
    ) -> Outcome<(u64, i64)> {
        let partitions = BTreeSet::from_iter(self.from.partitions.iter().copied());
        let range = (&partitions, &*canonical(&self.offset), &*canonical(&self.until));
        let journal = earlier.map_or_else(|| self.journal(&source, &target, range), Ok)?;
        let before = state.records;
        let batch_bytes = target::examine(&source, &target).await;
        let mut copier = Copier::start((source, target), journal, state, batch_bytes).await?;
        copier.search = self.search(&copier.source);
        let route = |partitions| Selection { partitioner: self.partitioner, partitions };
        let stopped = |failure: Failure| failure.at("the copy has stopped, and the same command goes on");
        copier.finish(&route(copier.state.plan)).await.map_err(stopped)?;
        copier.state.plan = copier.target.partitions;
        copier.state.begin(spans);
        copier.finish(&route(copier.state.plan)).await.map_err(stopped)?;
        Ok((copier.state.records - before, copier.missed))
    }

    async fn count(&self, source: &Log, target: Option<Log>, spans: &[Span]) -> Outcome<u64> {
        if let Some(target) = &target {
            target::examine(source, target).await;
        }
        let route = Selection {
            partitioner: self.partitioner,
            partitions: target.map_or(source.partitions, |it| it.partitions),
        };
        let mut search = self.search(source);
        let (mut records, progress) = (0, Progress::start("records read", search.is_none()));
        for span in spans {
            let count = |batch: &BatchHeader, record: &Record<'_>| {
                records += u64::from(route.target(0, span.0, batch, record).is_some());
                progress.count();
                Continue(())
            };
            source.scan_matches(span.0, span.offsets(), search.as_mut(), count).await?;
        }
        Ok(records)
    }

    fn print(&self, records: u64, spans: &[Span]) -> Outcome {
        let partitions =
            spans.iter().map(|&Span(partition, start, end)| CopiedPartition { partition, start, end });
        output::print(
            self.format,
            &Copied { records, dry_run: self.dry_run, partitions: partitions.collect() },
            |it| {
                let mut table = Table::new([("PARTITION", Right), ("START", Right), ("END", Right)]);
                for it in &it.partitions {
                    table.row([it.partition.to_string(), it.start.to_string(), it.end.to_string()]);
                }
                vec![table]
            },
        )?;
        let verb = if self.dry_run { "would be copied" } else { "copied" };
        complain!("{} {verb} from {} to {}", counted(records as usize, "record"), self.from.topic, self.to);
        Ok(())
    }
}

fn tell_of_earlier_runs(state: &State<i32>) {
    let records = counted(state.records as usize, "record");
    if state.is_unfinished() {
        complain!(
            "note: this goes on after the {records} of earlier runs, and first finishes the interrupted one"
        );
    } else if !state.spans.is_empty() {
        complain!(
            "note: earlier runs have finished with {records}; this run takes only what is new in its range"
        );
    }
}

/// All spans of a run, by partition. A partition has two if the range has moved past the end of an interrupted run.
fn joined(mut left: Vec<Span>, new: &[Span]) -> Vec<Span> {
    left.extend(new);
    left.sort_by_key(|it| it.0);
    left.dedup_by(|later, earlier| {
        let is_one = (later.0, later.1) == (earlier.0, earlier.2);
        earlier.2 = if is_one { later.2 } else { earlier.2 };
        is_one
    });
    left
}

/// The journal of the copy that `words` describe.
fn journal(target: &Log, words: &impl Serialize) -> Outcome<Journal> {
    let sum = crc32(&serde_json::to_vec(&(target.id(), words)).expect("it has no maps"));
    Journal::new(target, format!("milena-copy-{}-{sum:08x}", target.name))
}

fn identity(topic: &Log) -> (Option<String>, String, &str) {
    (topic.client.metadata().cluster_id.clone(), topic.id(), &topic.name)
}

async fn tell_if_used(target: &Log) -> Outcome {
    for partition in 0..target.partitions {
        if !target.bounds(partition).await?.is_empty() {
            complain!(
                "note: topic {} has records already; this is a new copy, which follows them",
                target.name
            );
            break;
        }
    }
    Ok(())
}
