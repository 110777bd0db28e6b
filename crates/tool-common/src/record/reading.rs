//! Reads records until a limit is reached, and commits or acknowledges exactly the records that were passed to the
//! output.

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use milena_client::{Acknowledgement, Consumer, Error, Fetched, OffsetSpec, ShareConsumer, TopicPartition};
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::Instant;

use super::Consumed;
use crate::platform;

/// The longest wait for records before limits are looked at again.
const POLL: Duration = Duration::from_millis(500);

const SIGINT: u8 = 2;
const SIGTERM: u8 = 15;

/// When to stop.
#[derive(Debug, Clone, Default)]
pub struct Limits {
    /// After so many records.
    pub records: Option<u64>,
    /// Stop when no record has arrived for this long.
    pub idle: Option<Duration>,
    /// Where each partition ends; records from there on are not passed to the output.
    pub ends: Option<BTreeMap<TopicPartition, i64>>,
}

/// Why reading stopped.
#[derive(Debug)]
pub enum Stopped {
    /// As many records were read as were wanted, or the end was reached.
    Done,
    /// No record arrived within the idle time.
    Idle,
    /// SIGINT or SIGTERM, by its number.
    Signal(u8),
    /// The reader of the output has gone, or it cannot be written.
    Output(io::Error),
    Failed(Error),
}

/// What takes the records.
#[allow(async_fn_in_trait, reason = "tools run on one thread, so the futures need not be Send")]
pub trait Sink {
    /// Looks up what the next call of [`Sink::take`] needs.
    async fn prepare(&mut self, _consumed: &Consumed<'_>) -> io::Result<()> {
        Ok(())
    }
    /// Whether it takes the record that was prepared last. Others do not count, but the source confirms them too.
    fn is_wanted(&self) -> bool {
        true
    }
    /// Takes one record.
    fn take(&mut self, consumed: &Consumed<'_>) -> io::Result<()>;
    /// Called when no more records are available right now.
    fn flush(&mut self) -> io::Result<()>;
}

/// What gives the records.
#[allow(async_fn_in_trait, reason = "tools run on one thread, so the futures need not be Send")]
pub trait Source {
    /// The next records. At most `wanted` more will be passed to the output.
    async fn poll(&mut self, timeout: Duration, wanted: Option<u64>) -> Result<Vec<Fetched>, Error>;
    /// The next offset of each partition where there is one.
    fn positions(&self) -> BTreeMap<TopicPartition, i64>;
    /// Returns the records that did not reach the output to the source: those of `batch` from `offset` on, and all of
    /// `rest`.
    fn go_back(&mut self, batch: &Fetched, offset: i64, rest: &[Fetched]);
    /// The other records of the last poll have left this process.
    fn confirm(&mut self);
    /// Ends reading.
    async fn close(self) -> Result<(), Error>;
}

/// A member of a share group.
pub struct SharedSource {
    /// The member.
    pub consumer: ShareConsumer,
    /// The acknowledgement for the records that reached the output.
    pub acknowledgement: Acknowledgement,
}

/// Reads until a limit; returns how many records reached the output, and why it stopped.
pub async fn read(mut consumer: impl Source, limits: &Limits, sink: &mut impl Sink) -> (u64, Stopped) {
    let mut count = 0;
    let stopped = read_on(&mut consumer, limits, sink, &mut count).await;
    let flushed = sink.flush();
    let closed = consumer.close().await;
    match (stopped, flushed, closed) {
        (Stopped::Done | Stopped::Idle | Stopped::Signal(_), Err(error), _) => {
            (count, Stopped::Output(error))
        }
        (Stopped::Done | Stopped::Idle | Stopped::Signal(_), _, Err(error)) => {
            (count, Stopped::Failed(error))
        }
        (stopped, _, _) => (count, stopped),
    }
}

async fn read_on(
    consumer: &mut impl Source,
    limits: &Limits,
    sink: &mut impl Sink,
    count: &mut u64,
) -> Stopped {
    let (Ok(mut interrupt), Ok(mut terminate)) =
        (signal(SignalKind::interrupt()), signal(SignalKind::terminate()))
    else {
        return Stopped::Output(io::Error::other("signals cannot be handled"));
    };
    let mut quiet_since = Instant::now();
    loop {
        if limits.records == Some(*count) || limits.reached(consumer) {
            return Stopped::Done;
        }
        let timeout = limits.idle.map_or(POLL, |idle| idle.saturating_sub(quiet_since.elapsed()).min(POLL));
        let fetched = tokio::select! {
            fetched = consumer.poll(timeout, limits.records.map(|most| most - *count)) => fetched,
            _ = interrupt.recv() => return Stopped::Signal(SIGINT),
            _ = terminate.recv() => return Stopped::Signal(SIGTERM),
        };
        let fetched = match fetched {
            Ok(fetched) => fetched,
            Err(error) => return Stopped::Failed(error),
        };
        // Without a write, nothing else would notice.
        if (fetched.is_empty() || !sink.is_wanted()) && platform::reader_is_gone() {
            return Stopped::Output(io::ErrorKind::BrokenPipe.into());
        } else if !fetched.is_empty() {
            quiet_since = Instant::now();
        } else if limits.idle.is_some_and(|idle| quiet_since.elapsed() >= idle) {
            return Stopped::Idle;
        }
        if let Err(stopped) = hand_on(consumer, limits, sink, &fetched, count).await {
            return stopped;
        }
    }
}

impl Limits {
    /// Whether every partition with an end has been read up to it.
    fn reached(&self, consumer: &impl Source) -> bool {
        let Some(ends) = &self.ends else { return false };
        let positions = consumer.positions();
        ends.iter().all(|(partition, end)| *end <= 0 || positions.get(partition).is_some_and(|at| at >= end))
    }

    fn end_of(&self, fetched: &Fetched) -> Option<i64> {
        self.ends.as_ref()?.get(&(fetched.topic.to_string(), fetched.partition)).copied()
    }
}

async fn hand_on(
    consumer: &mut impl Source,
    limits: &Limits,
    sink: &mut impl Sink,
    fetched: &[Fetched],
    count: &mut u64,
) -> Result<(), Stopped> {
    let mut outcome = Ok(());
    'batches: for (at, batch) in fetched.iter().enumerate() {
        let (header, end) = (batch.header(), limits.end_of(batch));
        let (timestamp_type, leader_epoch) = (header.timestamp_type(), header.partition_leader_epoch.0);
        for record in batch.iter() {
            let record = record.map_err(Stopped::Failed)?;
            if limits.records == Some(*count) {
                consumer.go_back(batch, record.offset.0, &fetched[at + 1..]);
                break 'batches;
            }
            if matches!(end, Some(end) if record.offset.0 >= end) {
                break;
            }
            let (partition, delivery_count) = (batch.partition, batch.delivery_count);
            let consumed = Consumed {
                topic: &batch.topic,
                partition,
                leader_epoch,
                timestamp_type,
                delivery_count,
                record,
            };
            if let Err(error) = sink.prepare(&consumed).await {
                consumer.go_back(batch, record.offset.0, &fetched[at + 1..]);
                outcome = Err(Stopped::Output(error));
                break 'batches;
            }
            if sink.is_wanted() {
                sink.take(&consumed).map_err(Stopped::Output)?;
                *count += 1;
            }
        }
    }
    sink.flush().map_err(Stopped::Output)?;
    consumer.confirm();
    outcome
}

impl Source for Consumer {
    async fn poll(&mut self, timeout: Duration, _: Option<u64>) -> Result<Vec<Fetched>, Error> {
        Consumer::poll(self, timeout).await
    }

    fn positions(&self) -> BTreeMap<TopicPartition, i64> {
        Consumer::positions(self)
    }

    /// Resets each position to the first record that did not reach the output, so that only printed records are
    /// committed.
    fn go_back(&mut self, batch: &Fetched, offset: i64, rest: &[Fetched]) {
        let first = |it: &Fetched| it.iter().next().and_then(|record| Some(record.ok()?.offset.0));
        let mut back: BTreeMap<TopicPartition, i64> = BTreeMap::new();
        back.insert((batch.topic.to_string(), batch.partition), offset);
        for later in rest {
            if let Some(offset) = first(later) {
                back.entry((later.topic.to_string(), later.partition)).or_insert(offset);
            }
        }
        for (partition, offset) in back {
            // A partition that has been taken away meanwhile needs no position.
            let _ = self.seek(&partition, OffsetSpec::At(offset));
        }
    }

    /// The positions have moved already.
    fn confirm(&mut self) {}

    async fn close(self) -> Result<(), Error> {
        Consumer::close(self).await
    }
}

impl Source for SharedSource {
    async fn poll(&mut self, timeout: Duration, wanted: Option<u64>) -> Result<Vec<Fetched>, Error> {
        if let Some(records) = wanted {
            self.consumer.limit_to(records);
        }
        self.consumer.poll(timeout).await
    }

    /// The broker chooses the records, so a member has no positions.
    fn positions(&self) -> BTreeMap<TopicPartition, i64> {
        BTreeMap::new()
    }

    fn go_back(&mut self, batch: &Fetched, offset: i64, rest: &[Fetched]) {
        for (batch, from) in [(batch, offset)].into_iter().chain(rest.iter().map(|it| (it, 0))) {
            for record in batch.iter().flatten().filter(|it| it.offset.0 >= from) {
                self.consumer.acknowledge(batch, record.offset.0, Acknowledgement::Release);
            }
        }
    }

    fn confirm(&mut self) {
        self.consumer.acknowledge_rest(self.acknowledgement);
    }

    async fn close(self) -> Result<(), Error> {
        self.consumer.close().await
    }
}
