//! Copies records exactly once, without transactions: consumers read aborted records by default, and would see repeats.
//!
//! A *round* is a range of one source partition, and gives at most one batch to each target partition. It has a producer
//! epoch of its own, and is written to the journal before it is sent. After an interruption the next run sends those
//! batches of the last round that it does not find in the target.

use std::collections::BTreeMap;
use std::io::IsTerminal;
use std::ops::ControlFlow::{Break, Continue};
use std::ops::Range;
use std::time::{Duration, Instant};

use milena_admin::check;
use milena_admin::failure::Outcome;
use milena_client::Target;
use milena_records::{BatchBuilder, BatchHeader, ProducerEpoch, ProducerId, Record};
use milena_tool_common::output::complain;
use milena_tool_common::progress::Progress;
use milena_wire::init_producer_id::InitProducerIdRequest;
use serde::{Deserialize, Serialize};

use super::journal::Journal;
use super::log::Log;
use crate::search::Search;

/// Bytes of all batches of a round.
const ROUND_BYTES: usize = 16 << 20;
/// The most that a record or a header takes beyond its key and value.
const OVERHEAD_BYTES: usize = 36;
/// Time between two lines of progress where there is no terminal.
const LINE_INTERVAL: Duration = Duration::from_secs(5);

/// Offsets of a source partition: its number, the first one and the end.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Span(pub i32, pub i64, pub i64);

impl Span {
    pub fn offsets(self) -> Range<i64> {
        self.1..self.2
    }
}

/// Places or skips each record that the filter admits. A later run must decide the same.
pub(crate) trait Route {
    /// How often the spans are read. Each pass takes other records.
    fn passes(&self) -> usize {
        1
    }

    /// The target partition of a record; `None` skips it.
    fn target(&self, pass: usize, partition: i32, batch: &BatchHeader, record: &Record<'_>) -> Option<i32>;
}

/// The entry of the journal. `plan` is what the command has decided in its first run.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct State<P> {
    pub plan: P,
    /// What is being copied, or was copied last.
    pub spans: Vec<Span>,
    /// Records of all runs.
    pub records: u64,
    /// Counts the spans of all passes; `None` when all are done.
    step: Option<usize>,
    /// The next offset in that span, if it has begun.
    next: Option<i64>,
    /// Producer id and epoch of the latest round.
    producer: Option<(i64, i16)>,
    /// A round that may not be complete: its end, and for each target partition an offset at or before its batch.
    round: Option<(i64, BTreeMap<i32, i64>)>,
}

impl<P> State<P> {
    pub fn is_unfinished(&self) -> bool {
        self.step.is_some()
    }

    pub fn begin(&mut self, spans: Vec<Span>) {
        (self.spans, self.step, self.next, self.round) = (spans, Some(0), None, None);
    }

    /// The parts of `spans` after what is copied.
    pub fn rest_of(&self, spans: &[Span]) -> Vec<Span> {
        Vec::from_iter(spans.iter().map(|&Span(partition, first, end)| {
            let first = self.position(partition).unwrap_or(first);
            Span(partition, first, end.max(first))
        }))
    }

    /// The parts of the spans that an interrupted run has left, for a route with one pass.
    pub fn left(&self) -> Vec<Span> {
        self.rest_of(&self.spans).into_iter().filter(|it| !it.offsets().is_empty()).collect()
    }

    /// The first offset of a partition that is not known to be copied, for a route with one pass.
    pub fn position(&self, partition: i32) -> Option<i64> {
        let (index, Span(_, first, end)) = self.spans.iter().enumerate().find(|(_, it)| it.0 == partition)?;
        Some(match self.step {
            Some(step) if step == index => self.next.unwrap_or(*first),
            Some(step) if step < index => *first,
            _ => *end,
        })
    }
}

pub(crate) struct Copier<P> {
    pub source: Log,
    pub target: Log,
    pub state: State<P>,
    /// Offsets that the source has removed before this run could read them.
    pub missed: i64,
    /// The filter, if the copy has one.
    pub search: Option<Search>,
    journal: Journal,
    batch_bytes: usize,
    /// The latest known offset of each target partition.
    ends: BTreeMap<i32, i64>,
    told: Instant,
}

impl<P: Serialize> Copier<P> {
    /// Takes the journal over. Only a single record makes a batch larger than `batch_bytes`.
    pub async fn start(
        (source, target): (Log, Log),
        journal: Journal,
        state: State<P>,
        batch_bytes: usize,
    ) -> Outcome<Self> {
        journal.claim(&state).await?;
        Ok(Self {
            source,
            target,
            state,
            missed: 0,
            search: None,
            journal,
            batch_bytes,
            ends: BTreeMap::new(),
            told: Instant::now(),
        })
    }

    /// Copies what is left of the spans.
    pub async fn finish(&mut self, route: &impl Route) -> Outcome {
        let (count, progress) =
            (self.state.spans.len(), Progress::start("records copied", self.search.is_none()));
        while let Some(step) = self.state.step.filter(|it| *it < count * route.passes()) {
            let Span(partition, first, end) = self.state.spans[step % count];
            let next = self.state.next.unwrap_or(first);
            if next >= end {
                (self.state.step, self.state.next) = (Some(step + 1), None);
                continue;
            }
            let (batches, reached) =
                self.gather(route, step / count, Span(partition, next, end), &progress).await?;
            self.send(batches, reached).await?;
            if self.told.elapsed() >= LINE_INTERVAL && !std::io::stderr().is_terminal() {
                self.told = Instant::now();
                complain!(
                    "{} records copied; partition {partition} is at offset {reached} of {end}",
                    self.state.records
                );
            }
        }
        self.state.step = None;
        self.journal.save(&self.state).await
    }

    /// The batches of the next round, and its end.
    async fn gather(
        &mut self,
        route: &impl Route,
        pass: usize,
        span: Span,
        progress: &Progress,
    ) -> Outcome<(BTreeMap<i32, BatchBuilder>, i64)> {
        let fixed_end = self.state.round.as_ref().map(|it| it.0);
        let (mut batches, mut total) = (BTreeMap::<i32, BatchBuilder>::new(), 0);
        let take = |header: &BatchHeader, record: &Record<'_>| {
            let Some(target) = route.target(pass, span.0, header, record) else { return Continue(()) };
            let headers = Vec::from_iter(record.headers);
            let length = |bytes: Option<&[u8]>| bytes.map_or(0, <[u8]>::len);
            let pairs = headers.iter().map(|it| (Some(it.key), it.value)).chain([(record.key, record.value)]);
            let size: usize = pairs.map(|(key, value)| length(key) + length(value) + OVERHEAD_BYTES).sum();
            let is_full =
                batches.get(&target).is_some_and(|it| it.estimated_size() + size > self.batch_bytes);
            if fixed_end.is_none() && (is_full || total > ROUND_BYTES) {
                return Break(());
            }
            let batch = batches.entry(target).or_insert_with(|| BatchBuilder::new(header.compression()));
            batch.push(record.timestamp, record.key, record.value, &headers);
            total += size;
            progress.count();
            Continue(())
        };
        let offsets = span.1..fixed_end.unwrap_or(span.2);
        let (reached, removed) =
            self.source.scan_matches(span.0, offsets, self.search.as_mut(), take).await?;
        self.missed += if pass + 1 == route.passes() { removed } else { 0 };
        Ok((batches, reached))
    }

    async fn send(&mut self, batches: BTreeMap<i32, BatchBuilder>, end: i64) -> Outcome {
        let interrupted = self.state.round.clone().map(|it| it.1);
        if interrupted.is_none() && !batches.is_empty() {
            let mut marks = BTreeMap::new();
            for &partition in batches.keys() {
                let known = self.ends.get(&partition).copied();
                marks.insert(
                    partition,
                    if let Some(end) = known { end } else { self.target.bounds(partition).await?.end },
                );
            }
            (self.state.producer, self.state.round) = (Some(self.next_producer().await?), Some((end, marks)));
            self.journal.save(&self.state).await?;
        }
        let (id, epoch) = self.state.producer.unwrap_or_default();
        let records: usize = batches.values().map(BatchBuilder::record_count).sum();
        for (partition, batch) in batches {
            if let Some(mark) = interrupted.as_ref().and_then(|it| it.get(&partition))
                && self.has_arrived(partition, *mark).await?
            {
                continue;
            }
            let batch = batch.producer(ProducerId(id), ProducerEpoch(epoch), 0).build().to_bytes();
            self.ends.insert(partition, self.target.append(partition, &batch).await?);
        }
        self.state.records += records as u64;
        (self.state.next, self.state.round) = (Some(end), None);
        Ok(())
    }

    /// The broker recognises a repeat too, but only until it forgets the producer.
    async fn has_arrived(&self, partition: i32, mark: i64) -> Outcome<bool> {
        let end = self.target.bounds(partition).await?.end;
        let find = |it: &BatchHeader, _: &Record<'_>| {
            if Some((it.producer_id.0, it.producer_epoch.0)) == self.state.producer {
                Break(())
            } else {
                Continue(())
            }
        };
        Ok(self.target.scan(partition, mark..end, find).await?.0 < end)
    }

    async fn next_producer(&self) -> Outcome<(i64, i16)> {
        if let Some((id, epoch)) = self.state.producer.filter(|it| it.1 < i16::MAX - 1) {
            return Ok((id, epoch + 1));
        }
        let request = InitProducerIdRequest {
            transactional_id: None,
            transaction_timeout_ms: i32::MAX,
            ..Default::default()
        };
        let answer =
            self.target.client.send_retrying(Target::Any, request, i16::MAX, |it| it.error_code).await?;
        check(|| "get a producer id".to_owned(), answer.error_code, None)?;
        Ok((answer.producer_id, answer.producer_epoch))
    }
}
