//! `milena consume`

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io::{self, BufWriter, IsTerminal, StdoutLock, Write};
use std::time::Duration;

use clap::Args;
use milena_admin::failure::{Failure, Outcome};
use milena_admin::group_offsets::{self, Committed};
use milena_admin::offset_spec::OffsetSpec;
use milena_admin::offsets::{self, at};
use milena_admin::partitions::{self, TopicSelection};
use milena_admin::{TopicPartition, time};
use milena_client::{
    Acknowledgement, Client, Consumer, ConsumerOptions, GroupOptions, OffsetReset, ShareConsumer,
    ShareOptions,
};
use milena_filter::Filter;
use milena_reports::words::listed;
use milena_tool_common::connection::ConnectionArgs;
use milena_tool_common::output::{self, complain};
use milena_tool_common::progress::Progress;
use milena_tool_common::record::Consumed;
use milena_tool_common::record::reading::{self, Limits, SharedSource, Sink, Source, Stopped};
use milena_tool_common::record::template::RecordFormat;

use crate::candidates;
use crate::decoding::RecordWriter;
use crate::group_source::GroupSource;
use crate::search::{self, FILTER_HELP, Search, Undecodable};

/// Read records.
#[derive(Debug, Args)]
pub struct ConsumeArgs {
    /// Topics, each perhaps with partitions: `orders` or `orders:0,2`.
    #[arg(required = true, value_name = "TOPIC[:PARTITIONS]", add = candidates::topics())]
    topics: Vec<TopicSelection>,
    /// Where to begin: start, end, an offset, +10 (after the start), -10 (before the end), @-1h,
    /// @2026-01-31T12:00:00Z. In a group it counts only where nothing is committed.
    #[arg(short, long, value_name = "OFFSET", default_value = "end", allow_hyphen_values = true)]
    offset: OffsetSpec,
    /// As --offset start.
    #[arg(long, conflicts_with = "offset")]
    from_beginning: bool,
    /// Where to stop, in the notation of --offset; `end` is the end as it is now.
    #[arg(long, value_name = "OFFSET", allow_hyphen_values = true, conflicts_with_all = ["group", "exit_at_end"])]
    until: Option<OffsetSpec>,
    /// Partitions of every topic named.
    #[arg(short, long, value_name = "NUMBERS", value_delimiter = ',')]
    partition: Vec<i32>,
    /// Read as a member of this group and commit what was printed.
    #[arg(short, long, value_name = "GROUP", add = candidates::groups())]
    group: Option<String>,
    /// Read as a member of this share group and accept what was printed. The group's settings say where it begins.
    #[arg(long, value_name = "GROUP", add = candidates::groups(), conflicts_with_all = [
        "group", "offset", "from_beginning", "until", "partition", "exit_at_end", "tail", "read_committed",
    ])]
    share_group: Option<String>,
    /// Only the records that match, such as "@.value.id == 42".
    #[arg(long, value_name = "EXPRESSION", value_parser = search::parse, long_help = FILTER_HELP)]
    filter: Option<(String, Filter)>,
    /// Stop after so many records.
    #[arg(short = 'n', long, value_name = "COUNT")]
    count: Option<u64>,
    /// Stop at the end as it is now.
    #[arg(short, long)]
    exit_at_end: bool,
    /// Print the last so many records of all, in the order of their timestamps, and stop.
    #[arg(long, value_name = "COUNT", conflicts_with_all = ["offset", "from_beginning", "group", "count", "until"])]
    tail: Option<u64>,
    /// Stop when no record came for so long.
    #[arg(long, value_name = "SPAN", value_parser = time::parse_span)]
    idle: Option<Duration>,
    /// How a record is printed: text, json, or a template such as '%t %p %o %k %v\n'.
    #[arg(short, long, value_name = "FORMAT", default_value = "text", value_parser = RecordFormat::parse,
          long_help = FORMAT_HELP)]
    format: RecordFormat,
    /// Print keys and values that name a schema of the cluster's registry as JSON.
    #[arg(long)]
    decode: bool,
    /// Leave out records of aborted transactions, and wait for open ones.
    #[arg(long)]
    read_committed: bool,
    #[command(flatten)]
    connection: ConnectionArgs,
}

const FORMAT_HELP: &str = "How a record is printed: text (the value, a line each), json (a line each that `milena \
produce -f json` reads), or a template:\n  %t topic, %p partition, %o offset, %e leader epoch, %d timestamp, \
%d{rfc3339} date\n  %k key, %v value, %h headers; with {hex} or {base64} after it\n  %K %V %H lengths of key and \
value, number of headers; %% a percent sign\n  \\n \\t \\r \\0 \\\\ \\xHH bytes";

impl ConsumeArgs {
    pub async fn run(self) -> Outcome {
        if self.filter.is_some() && (self.group.is_some() || self.share_group.is_some()) {
            return Err(Failure::new("with --filter, the group would lose the records that do not match")
                .hint("search without a group, as with --from-beginning --exit-at-end"));
        }
        let client = self.connection.open().await?;
        if let Some(group) = &self.share_group {
            return self.read_in_share_group(&client, group).await;
        }
        match (&self.group, self.tail) {
            (Some(group), _) => self.read_in_group(&client, group).await,
            (None, Some(count)) => self.read_tail(&client, count).await,
            (None, None) => self.read_alone(&client).await,
        }
    }

    fn consumer_options(&self) -> ConsumerOptions {
        let earliest = matches!(self.begin(), OffsetSpec::Start | OffsetSpec::AfterStart(_));
        ConsumerOptions {
            read_committed: self.read_committed,
            reset: if earliest { OffsetReset::Earliest } else { OffsetReset::Latest },
            ..ConsumerOptions::default()
        }
    }

    fn writer(&self, client: &Client) -> RecordWriter {
        RecordWriter::new(self.format.clone(), self.decode.then_some(client))
    }

    /// Reads into `sink` what matches the filter.
    async fn read_into(
        &self,
        client: &Client,
        source: impl Source,
        limits: &Limits,
        sink: &mut impl Sink,
    ) -> Stopped {
        let Some((_, filter)) = &self.filter else { return reading::read(source, limits, sink).await.1 };
        let search = Search::new(filter, client, Undecodable::Skip);
        let shares_terminal = io::stdout().is_terminal() && self.tail.is_none();
        reading::read(source, limits, &mut Matches { search, sink, shares_terminal, is_match: true }).await.1
    }

    fn begin(&self) -> OffsetSpec {
        if self.from_beginning { OffsetSpec::Start } else { self.offset }
    }

    async fn selected(&self, client: &Client) -> Outcome<Vec<TopicPartition>> {
        let with_partitions = |it: &TopicSelection| TopicSelection {
            topic: it.topic.clone(),
            partitions: it.partitions.iter().chain(&self.partition).copied().collect(),
        };
        partitions::select(client, &self.topics.iter().map(with_partitions).collect::<Vec<_>>()).await
    }

    async fn read_alone(&self, client: &Client) -> Outcome {
        let selected = self.selected(client).await?;
        let at_spec = |spec: OffsetSpec| selected.iter().map(|it| (it.clone(), spec)).collect::<Vec<_>>();
        let starts = partitions::resolve(client, &at_spec(self.begin())).await?;
        let until = self.until.or(self.exit_at_end.then_some(OffsetSpec::End));
        let ends = match until {
            Some(spec) => Some(partitions::resolve(client, &at_spec(spec)).await?),
            None => None,
        };
        if let OffsetSpec::Exact(wanted) = self.begin() {
            warn_moved(wanted, &starts);
        }
        let (starts, ends) = drop_finished(starts, ends);
        if starts.is_empty() {
            if self.begin() == OffsetSpec::End {
                complain!(
                    "hint: reading began at the end, so there is nothing to print; add --from-beginning or --tail 10"
                );
            }
            return Ok(());
        }
        self.read(client, Consumer::assign(client, self.consumer_options(), starts), ends).await
    }

    async fn read_in_group(&self, client: &Client, group: &str) -> Outcome {
        if self.topics.iter().any(|it| !it.partitions.is_empty()) || !self.partition.is_empty() {
            return Err(Failure::new("a member of a group does not choose its partitions")
                .hint("leave out either --group or the partitions"));
        }
        let policy = matches!(self.begin(), OffsetSpec::Start | OffsetSpec::End);
        if !policy {
            return Err(Failure::new(format!("--offset {} means nothing in a group", self.begin()))
                .hint("move the group first: `milena group reset-offsets`"));
        }
        let topics = self.topics.iter().map(|it| it.topic.clone());
        let selected = partitions::select(client, &self.topics).await.unwrap_or_default();
        let committed = group_offsets::committed_in(client, group, Some(&selected)).await?;
        let spared = self.without_offset(client, &committed).await?;
        let (mut ends, mut lacks_offset) = (None, false);
        if self.exit_at_end {
            let (unread, without_offset) = self.unread(client, group, &committed).await?;
            (ends, lacks_offset) = (Some(unread), without_offset.iter().any(|it| !spared.contains_key(it)));
        }
        let options = GroupOptions { auto_commit: None, ..GroupOptions::new(group) };
        let reading = ConsumerOptions { keeps_what_is_left: true, ..self.consumer_options() };
        let consumer = Consumer::subscribe(client, reading, options, topics);
        let source = GroupSource::new(consumer, ends.clone().unwrap_or_default(), spared);
        match ends.as_ref().is_some_and(BTreeMap::is_empty) {
            true if lacks_offset => Ok(source.commit_starts().await?),
            true => Ok(()),
            false => self.read(client, source, ends).await,
        }
    }

    async fn read_in_share_group(&self, client: &Client, group: &str) -> Outcome {
        if self.topics.iter().any(|it| !it.partitions.is_empty()) {
            return Err(Failure::new("a member of a group does not choose its partitions")
                .hint("leave out either --share-group or the partitions"));
        }
        // A member would wait for a topic that does not exist.
        self.selected(client).await?;
        let topics = self.topics.iter().map(|it| it.topic.clone());
        let consumer = ShareConsumer::subscribe(client, ShareOptions::new(group), topics);
        self.read(client, SharedSource { consumer, acknowledgement: Acknowledgement::Accept }, None).await
    }

    /// In topics that the group has begun to read: the ends of the partitions that have records but no offset. A commit of
    /// them would make the group's application skip records.
    async fn without_offset(&self, client: &Client, committed: &GroupOffsets) -> Outcome<Ends> {
        let mut begun = self.topics.clone();
        begun.retain(|it| committed.keys().any(|known| known.topic == it.topic));
        if self.begin() != OffsetSpec::End || begun.is_empty() {
            return Ok(Default::default());
        }
        let mut spared = partitions::select(client, &begun).await?;
        let starts = offsets::all_at(client, &spared, at::EARLIEST).await?;
        spared.retain(|it| !committed.contains_key(it));
        let ends = offsets::all_at(client, &spared, at::LATEST).await?;
        spared.retain(|it| starts[it] < ends[it]);
        if let Some(names) = listed(spared.clone()) {
            complain!(
                "hint: the group has no offset in {names}, so reading begins at the end there; add --from-beginning for all records"
            );
        }
        Ok(spared.iter().map(|it| ((it.topic.clone(), it.partition), ends[it])).collect())
    }

    /// Ends of the partitions in which the group has something left to read, and the partitions without a valid offset.
    async fn unread(
        &self,
        client: &Client,
        group: &str,
        committed: &GroupOffsets,
    ) -> Outcome<(Ends, Partitions)> {
        let selected = self.selected(client).await?;
        let starts = offsets::all_at(client, &selected, at::EARLIEST).await?;
        let ends = offsets::all_at(client, &selected, at::LATEST).await?;
        let is_from_end = self.begin() == OffsetSpec::End;
        let is_new = |topic: &str| committed.keys().all(|it| it.topic != topic);
        if let Some(it) =
            selected.iter().find(|it| is_from_end && starts[*it] < ends[*it] && is_new(&it.topic))
        {
            complain!(
                "hint: where the group has no offset, reading begins at the end; `milena group reset-offsets {group} --topic {} --to start` goes back",
                it.topic
            );
        }
        let (mut unread, mut without_offset) = (Ends::new(), Partitions::new());
        for partition in selected {
            let (start, end) = (starts[&partition], ends[&partition]);
            let offset = committed.get(&partition).map(|it| it.offset).filter(|it| *it <= end);
            let name = (partition.topic, partition.partition);
            without_offset.extend(offset.is_none().then(|| name.clone()));
            unread.extend(
                (offset.unwrap_or(if is_from_end { end } else { start }) < end).then_some((name, end)),
            );
        }
        Ok((unread, without_offset))
    }

    async fn read(&self, client: &Client, consumer: impl Source, ends: Option<Ends>) -> Outcome {
        if ends.is_none() && io::stdout().is_terminal() {
            complain!("{}", self.says_it_waits());
        }
        let limits = Limits { records: self.count, idle: self.idle, ends };
        let mut printer = Printer {
            format: self.writer(client),
            out: output::stdout(),
            progress: Progress::start("records read", self.filter.is_none() && !io::stdout().is_terminal()),
        };
        conclude(self.read_into(client, consumer, &limits, &mut printer).await)
    }

    /// An empty screen looks like a command that hangs.
    fn says_it_waits(&self) -> &'static str {
        match self.begin() {
            _ if self.group.is_some() || self.share_group.is_some() => {
                "printing what the group has not read, then waiting for new records (Ctrl-C stops)"
            }
            OffsetSpec::End => {
                "waiting for new records (Ctrl-C stops; --from-beginning also prints earlier ones)"
            }
            _ => {
                "printing the records, then waiting for new ones (Ctrl-C stops; --exit-at-end does not wait)"
            }
        }
    }

    /// Reads the last `count` records of each partition and prints the last `count` of all.
    async fn read_tail(&self, client: &Client, count: u64) -> Outcome {
        let selected = self.selected(client).await?;
        let back = match self.filter {
            // The last matches can be anywhere.
            Some(_) => OffsetSpec::Start,
            None => OffsetSpec::BeforeEnd(i64::try_from(count).unwrap_or(i64::MAX)),
        };
        let at_spec = |spec: OffsetSpec| selected.iter().map(|it| (it.clone(), spec)).collect::<Vec<_>>();
        let starts = partitions::resolve(client, &at_spec(back)).await?;
        let ends = partitions::resolve(client, &at_spec(OffsetSpec::End)).await?;
        let (starts, ends) = drop_finished(starts, Some(ends));
        if starts.is_empty() {
            return Ok(());
        }
        let consumer = Consumer::assign(client, self.consumer_options(), starts);
        let mut last =
            LastRecords { format: self.writer(client), count: count as usize, records: VecDeque::new() };
        let limits = Limits { records: None, idle: self.idle, ends };
        let stopped = self.read_into(client, consumer, &limits, &mut last).await;
        let mut out = output::stdout();
        last.records.iter().try_for_each(|(_, text)| out.write_all(text))?;
        out.flush()?;
        conclude(stopped)
    }
}

type GroupOffsets = BTreeMap<TopicPartition, Committed>;
type Partitions = BTreeSet<milena_client::TopicPartition>;
/// Where each partition ends.
type Ends = BTreeMap<milena_client::TopicPartition, i64>;
/// Where each partition begins.
type Starts = BTreeMap<milena_client::TopicPartition, milena_client::OffsetSpec>;

/// Leaves out partitions with nothing between start and end.
fn drop_finished(
    starts: Vec<(TopicPartition, i64)>,
    ends: Option<Vec<(TopicPartition, i64)>>,
) -> (Starts, Option<Ends>) {
    let name = |it: &TopicPartition| (it.topic.clone(), it.partition);
    let mut ends: Option<Ends> = ends.map(|ends| ends.iter().map(|(it, end)| (name(it), *end)).collect());
    let open =
        |(it, start): &&(TopicPartition, i64)| ends.as_ref().is_none_or(|ends| ends[&name(it)] > *start);
    let starts: Starts = starts
        .iter()
        .filter(open)
        .map(|(it, start)| (name(it), milena_client::OffsetSpec::At(*start)))
        .collect();
    if let Some(ends) = &mut ends {
        ends.retain(|it, _| starts.contains_key(it));
    }
    (starts, ends)
}

/// Says where an offset lay outside of the log.
fn warn_moved(wanted: i64, starts: &[(TopicPartition, i64)]) {
    for (partition, start) in starts.iter().filter(|(_, start)| *start != wanted) {
        complain!("warning: {partition} does not hold offset {wanted}, reading from {start}");
    }
}

fn conclude(stopped: Stopped) -> Outcome {
    match stopped {
        Stopped::Done | Stopped::Idle | Stopped::Signal(_) => Ok(()),
        Stopped::Output(error) => Err(error.into()),
        Stopped::Failed(error) => Err(error.into()),
    }
}

/// Passes on the records that match.
struct Matches<'a, S> {
    search: Search,
    sink: &'a mut S,
    /// Whether the records appear on the terminal that shows the progress.
    shares_terminal: bool,
    is_match: bool,
}

impl<S: Sink> Sink for Matches<'_, S> {
    async fn prepare(&mut self, consumed: &Consumed<'_>) -> io::Result<()> {
        let answer = self.search.matches(consumed).await.map_err(|it| io::Error::other(it.message))?;
        self.is_match = matches!(answer, Some(true));
        if self.is_match { self.sink.prepare(consumed).await } else { Ok(()) }
    }

    fn is_wanted(&self) -> bool {
        self.is_match
    }

    fn take(&mut self, consumed: &Consumed<'_>) -> io::Result<()> {
        match self.shares_terminal {
            true => {
                self.search.progress.hidden_for(|| self.sink.take(consumed).and_then(|()| self.sink.flush()))
            }
            false => self.sink.take(consumed),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        self.sink.flush()
    }
}

/// Prints records as they come.
struct Printer {
    format: RecordWriter,
    out: BufWriter<StdoutLock<'static>>,
    progress: Progress,
}

impl Sink for Printer {
    async fn prepare(&mut self, consumed: &Consumed<'_>) -> io::Result<()> {
        self.format.prepare(consumed).await
    }

    fn take(&mut self, consumed: &Consumed<'_>) -> io::Result<()> {
        self.progress.count();
        self.format.write(&mut self.out, consumed)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

/// Keeps the last records, printed already, in the order of their timestamps.
struct LastRecords {
    format: RecordWriter,
    count: usize,
    records: VecDeque<((i64, i32, i64), Vec<u8>)>,
}

impl Sink for LastRecords {
    async fn prepare(&mut self, consumed: &Consumed<'_>) -> io::Result<()> {
        self.format.prepare(consumed).await
    }

    fn take(&mut self, consumed: &Consumed<'_>) -> io::Result<()> {
        let record = &consumed.record;
        let place = (record.timestamp, consumed.partition, record.offset.0);
        let mut text = Vec::new();
        self.format.write(&mut text, consumed)?;
        let at = self.records.partition_point(|(other, _)| *other <= place);
        self.records.insert(at, (place, text));
        if self.records.len() > self.count {
            self.records.pop_front();
        }
        Ok(())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
