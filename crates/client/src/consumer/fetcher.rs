//! The positions in partitions, and the fetches that advance them. Each broker has one fetch in flight, and the next
//! one starts before the last one's records are handed out.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use milena_wire::ErrorCode;
use milena_wire::fetch::{FetchPartition, FetchRequest, FetchResponse, FetchTopic, PartitionData};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until, timeout_at};

use super::fetched::{Fetched, take_apart};
use super::offsets::{TopicPartition, leader, resolve};
use super::options::{ConsumerOptions, OffsetSpec};
use crate::{Client, Error, Target};

/// The last version of Fetch that names topics by name.
const FETCH_BY_NAME: i16 = 12;

pub(crate) struct Fetcher {
    client: Client,
    options: ConsumerOptions,
    positions: BTreeMap<TopicPartition, Position>,
    /// The positions that brokers have refused, for [`ConsumerOptions::keeps_what_is_left`].
    out_of_range: BTreeMap<TopicPartition, i64>,
    /// The offsets that were deleted before they were read.
    pub(crate) missed: Vec<(TopicPartition, std::ops::Range<i64>)>,
    pub notices_truncation: bool,
    /// The leader epochs before the positions. The leaders compare them with their logs.
    pub epochs: BTreeMap<TopicPartition, i32>,
    fetches: JoinSet<Answer>,
    /// Brokers not to fetch from: until the given time, or with `None` while a fetch is in flight.
    busy: HashMap<i32, Option<Instant>>,
    /// Decides which partition is first in a request.
    pub rounds: usize,
}

#[derive(Clone, Copy, Debug)]
enum Position {
    At(i64),
    Wanted(OffsetSpec),
}

/// The offsets requested from a broker, and its response.
struct Answer {
    broker: i32,
    asked: BTreeMap<TopicPartition, i64>,
    answer: Result<FetchResponse, Error>,
}

impl Fetcher {
    pub(crate) fn new(client: Client, options: ConsumerOptions) -> Self {
        Self {
            client,
            options,
            positions: BTreeMap::new(),
            out_of_range: BTreeMap::new(),
            missed: Vec::new(),
            notices_truncation: false,
            epochs: BTreeMap::new(),
            fetches: JoinSet::new(),
            busy: HashMap::new(),
            rounds: 0,
        }
    }

    /// Reads these partitions and no others from now on.
    pub(crate) fn assign(&mut self, partitions: BTreeMap<TopicPartition, OffsetSpec>) {
        self.epochs.clear();
        self.positions = partitions.into_iter().map(|(it, spec)| (it, Position::Wanted(spec))).collect();
    }

    /// As [`Self::assign`], but partitions that stay keep their positions.
    pub(crate) fn reassign(&mut self, partitions: BTreeMap<TopicPartition, OffsetSpec>) {
        self.epochs.retain(|it, _| partitions.contains_key(it));
        self.positions.retain(|it, _| partitions.contains_key(it));
        partitions
            .into_iter()
            .for_each(|(it, spec)| _ = self.positions.entry(it).or_insert(Position::Wanted(spec)));
    }

    /// Moves a partition's position. Returns whether the partition is assigned.
    pub(crate) fn seek(&mut self, partition: &TopicPartition, spec: OffsetSpec) -> bool {
        let wanted = match spec {
            // An offset needs no lookup, and a commit that follows at once must include it.
            OffsetSpec::At(offset) => Position::At(offset),
            spec => Position::Wanted(spec),
        };
        if !matches!(spec, OffsetSpec::At(offset) if self.epoch_before(partition, offset).is_some()) {
            self.epochs.remove(partition);
        }
        self.positions.get_mut(partition).map(|position| *position = wanted).is_some()
    }

    /// The epoch before a position also confirms earlier offsets.
    pub(crate) fn epoch_before(&self, partition: &TopicPartition, offset: i64) -> Option<i32> {
        match self.positions.get(partition)? {
            Position::At(at) | Position::Wanted(OffsetSpec::At(at)) if offset <= *at => {
                self.epochs.get(partition).copied()
            }
            _ => None,
        }
    }

    pub(crate) fn partitions(&self) -> impl Iterator<Item = &TopicPartition> {
        self.positions.keys()
    }

    /// The next offset of each partition whose position is known.
    pub(crate) fn positions(&self) -> BTreeMap<TopicPartition, i64> {
        let known = |(partition, position): (&TopicPartition, &Position)| match position {
            Position::At(offset) => Some((partition.clone(), *offset)),
            Position::Wanted(_) => None,
        };
        self.positions.iter().filter_map(known).collect()
    }

    /// The next records of any partition; none if no record arrives before `deadline`.
    ///
    /// May be dropped at any time without losing records.
    pub(crate) async fn next(&mut self, deadline: Instant) -> Result<Vec<Fetched>, Error> {
        loop {
            let wake_at = match timeout_at(deadline, self.start_fetches()).await {
                Ok(started) => started?,
                Err(_) => return Ok(Vec::new()),
            };
            tokio::select! {
                Some(answer) = self.fetches.join_next() => {
                    let fetched = self.take_in(answer.expect("a fetch's task does not panic"))?;
                    if !fetched.is_empty() {
                        // The broker works on the next answer while the application works on this one.
                        let _ = timeout_at(Instant::now(), self.start_fetches()).await;
                        return Ok(fetched);
                    }
                }
                () = sleep_until(wake_at.map_or(deadline, |at| at.min(deadline))) => {
                    if Instant::now() >= deadline {
                        return Ok(Vec::new());
                    }
                }
            }
        }
    }

    /// Resolves missing positions and fetches from every idle broker. Returns when to try again.
    async fn start_fetches(&mut self) -> Result<Option<Instant>, Error> {
        self.resolve_wanted().await?;
        let now = Instant::now();
        self.busy.retain(|_, until| until.is_none_or(|at| at > now));
        let mut by_broker: HashMap<i32, BTreeMap<TopicPartition, i64>> = HashMap::new();
        for (partition, offset) in self.positions() {
            let leader = leader(&self.client, &partition).await?;
            if !self.busy.contains_key(&leader) {
                by_broker.entry(leader).or_default().insert(partition, offset);
            }
        }
        self.rounds = self.rounds.wrapping_add(1);
        for (broker, asked) in by_broker {
            self.busy.insert(broker, None);
            let request = request(&asked, &self.epochs, &self.options, self.rounds);
            let client = self.client.clone();
            self.fetches.spawn(async move {
                let answer = client.send_once(Target::Broker(broker), request, FETCH_BY_NAME).await;
                Answer { broker, asked, answer }
            });
        }
        Ok(self.busy.values().flatten().min().copied())
    }

    /// Moves the positions that were below the log start there.
    async fn resolve_overtaken(&mut self) -> Result<(), Error> {
        self.out_of_range.retain(|it, _| matches!(self.positions.get(it), Some(Position::Wanted(_))));
        let wanted = self.out_of_range.keys().map(|it| (it.clone(), OffsetSpec::Earliest)).collect();
        for (partition, start) in resolve(&self.client, &wanted, false).await? {
            if let Some(offset) = self.out_of_range.remove(&partition).filter(|it| *it < start) {
                self.positions.insert(partition.clone(), Position::At(start));
                self.missed.push((partition, offset..start));
            }
        }
        Ok(())
    }

    async fn resolve_wanted(&mut self) -> Result<(), Error> {
        if !self.out_of_range.is_empty() {
            self.resolve_overtaken().await?;
        }
        let wanted = |(partition, position): (&TopicPartition, &Position)| match position {
            Position::Wanted(spec) => Some((partition.clone(), *spec)),
            Position::At(_) => None,
        };
        let wanted: BTreeMap<_, _> = self.positions.iter().filter_map(wanted).collect();
        if wanted.is_empty() {
            return Ok(());
        }
        for (partition, offset) in resolve(&self.client, &wanted, self.options.read_committed).await? {
            self.positions.insert(partition, Position::At(offset));
        }
        Ok(())
    }

    fn take_in(&mut self, answer: Answer) -> Result<Vec<Fetched>, Error> {
        let Answer { broker, asked, answer } = answer;
        self.busy.remove(&broker);
        let answer = match answer {
            Ok(answer) if answer.error_code == 0 => answer,
            Ok(answer) => return Err(Error::refused("fetch", answer.error_code, None)),
            Err(error) if error.is_retriable() => {
                asked.keys().for_each(|(topic, _)| self.client.forget_topic(topic));
                self.pause(broker);
                return Ok(Vec::new());
            }
            Err(error) => return Err(error),
        };
        let (mut fetched, mut inflated) = (Vec::new(), 0);
        for topic in answer.responses {
            let name: Arc<str> = topic.topic.as_str().into();
            for data in topic.partitions {
                let partition = (name.to_string(), data.partition_index);
                let asked = asked.get(&partition).copied();
                // Discard data that was requested before a seek or a new assignment.
                match self.positions.get(&partition) {
                    Some(Position::At(offset))
                        if Some(*offset) == asked && inflated < self.options.inflated_at_once() =>
                    {
                        let batches = match self.take_partition(broker, &name, *offset, data) {
                            // Their positions have moved. The error comes again when this partition is first.
                            Err(_) if !fetched.is_empty() => return Ok(fetched),
                            taken => taken?,
                        };
                        inflated += batches.iter().map(Fetched::inflated_bytes).sum::<usize>();
                        fetched.extend(batches);
                    }
                    _ => {}
                }
            }
        }
        Ok(fetched)
    }

    fn take_partition(
        &mut self,
        broker: i32,
        topic: &Arc<str>,
        offset: i64,
        data: PartitionData,
    ) -> Result<Vec<Fetched>, Error> {
        let partition = (topic.to_string(), data.partition_index);
        let what = || format!("fetch {topic}-{} from offset {offset}", data.partition_index);
        match ErrorCode::from_code(data.error_code) {
            Some(ErrorCode::None) if data.diverging_epoch.end_offset >= 0 => {
                let common = data.diverging_epoch.end_offset.min(offset);
                if self.options.reset.start().is_none() {
                    let why = "records before that offset were lost, as in an unclean election".to_owned();
                    return Err(Error::refused(what(), ErrorCode::OffsetOutOfRange.code(), Some(why)));
                }
                self.epochs.remove(&partition);
                self.positions.insert(partition, Position::At(common));
                return Ok(Vec::new());
            }
            Some(ErrorCode::None) => {}
            Some(ErrorCode::OffsetOutOfRange) => {
                let reset = self.options.reset.start();
                let reset = reset.ok_or_else(|| Error::refused(what(), data.error_code, None))?;
                // A committed epoch may be one that this cluster never had. Only the offset decides on a reset.
                if self.epochs.remove(&partition).is_none() {
                    self.out_of_range
                        .extend(self.options.keeps_what_is_left.then(|| (partition.clone(), offset)));
                    self.positions.insert(partition, Position::Wanted(reset));
                }
                return Ok(Vec::new());
            }
            Some(code) if code.is_retriable() || code == ErrorCode::FencedLeaderEpoch => {
                self.client.forget_topic(topic);
                self.pause(broker);
                return Ok(Vec::new());
            }
            _ => return Err(Error::refused(what(), data.error_code, None)),
        }
        let bytes = data.records.map(|it| it.into_bytes()).unwrap_or_default();
        let aborted = data.aborted_transactions.unwrap_or_default();
        let (index, high_watermark) = (data.partition_index, data.high_watermark);
        let (fetched, next) =
            take_apart(topic, index, offset, high_watermark, &bytes, aborted, &self.options)?;
        if self.notices_truncation {
            let headers = milena_records::batches(&bytes).map_while(Result::ok).map(|it| it.0);
            let read = headers.take_while(|it| it.base_offset.0 < next).map(|it| it.partition_leader_epoch.0);
            // Old logs of Apache Kafka have epochs that go back.
            let latest = read.chain(self.epochs.get(&partition).copied()).max().filter(|it| *it >= 0);
            self.epochs.extend(latest.map(|it| (partition.clone(), it)));
        }
        self.positions.insert(partition, Position::At(next));
        Ok(fetched)
    }

    fn pause(&mut self, broker: i32) {
        self.busy.insert(broker, Some(Instant::now() + self.client.options().retry_backoff));
    }
}

/// Partitions take turns at being first, as the broker fills its answer in the order of the request.
fn request(
    asked: &BTreeMap<TopicPartition, i64>,
    epochs: &BTreeMap<TopicPartition, i32>,
    options: &ConsumerOptions,
    rounds: usize,
) -> FetchRequest {
    let limit = |bytes: usize| bytes.try_into().unwrap_or(i32::MAX);
    let first = rounds % asked.len();
    let mut topics: Vec<FetchTopic> = Vec::new();
    for (key @ (topic, partition), offset) in asked.iter().skip(first).chain(asked.iter().take(first)) {
        if topics.last().is_none_or(|last| last.topic != *topic.as_str()) {
            topics.push(FetchTopic { topic: topic.into(), ..Default::default() });
        }
        let partition = FetchPartition {
            partition: *partition,
            fetch_offset: *offset,
            last_fetched_epoch: epochs.get(key).copied().unwrap_or(-1),
            partition_max_bytes: limit(options.partition_max_bytes),
            ..Default::default()
        };
        topics.last_mut().expect("one was just pushed").partitions.push(partition);
    }
    FetchRequest {
        replica_id: -1,
        max_wait_ms: options.max_wait.as_millis().try_into().unwrap_or(i32::MAX),
        min_bytes: limit(options.min_bytes),
        max_bytes: limit(options.max_bytes),
        isolation_level: i8::from(options.read_committed),
        topics,
        ..Default::default()
    }
}
