//! Reads the partitions of a query side by side, and merges their hits by time. A scan that reaches a limit tells where
//! the next one goes on.

use std::collections::{BTreeSet, VecDeque};
use std::ops::Range;
use std::time::{Duration, Instant};

use milena_admin::TopicPartition;
use milena_admin::record::Consumed;
use milena_records::Record;
use milena_wire::ErrorCode;

use super::fetch::{self, Batch, Fetched, ROUND_BYTES};
use super::outcome::Outcome;
use super::query::{Place, RecordQuery, ScanPositions};
use super::range::{Hit, UnreadRange};
use crate::http::PageResult;
use crate::visit::Visit;

pub(crate) const LONGEST: Duration = Duration::from_secs(10);
/// Time beyond its wait in which a scan finishes the chunks that it has begun.
const GRACE: Duration = Duration::from_millis(500);
/// Most bytes of text that a scan makes.
const TEXT_BYTES: usize = 32 << 20;
/// Times that a scan looks for new leaders before it goes on without their partitions.
const RETRIES: usize = 4;
/// Most records of one batch.
const BATCH_RECORDS: i32 = 250_000;
/// Bytes of the first fetch from a partition, and of the largest.
const FETCH_BYTES: Range<i32> = 16 << 10..1 << 20;
/// Time after which a scan lets the other viewers have the thread, and can be stopped.
const TURN: Duration = Duration::from_millis(10);
/// Records between two looks at the clock.
const UNTIMED: usize = 16;

/// Makes the text of a hit.
type Render<'a> = &'a dyn Fn(&Consumed<'_>, Outcome) -> String;

/// The result of a scan.
#[derive(Default)]
pub(crate) struct Scanned {
    /// The hits, as they were rendered.
    pub rows: Vec<String>,
    /// Where each partition goes on.
    pub positions: ScanPositions,
    /// Offsets that are left in partitions that can be read.
    pub left: i64,
    /// Partitions that could not be read, and why.
    pub failed: Vec<(i32, String)>,
    /// Offsets that are left in those.
    pub unreadable: i64,
    /// Records of which the search cannot say whether they match, and the reason for one of them.
    pub unjudged: Vec<Place>,
    pub unjudged_why: Option<String>,
}

struct PartitionScan {
    index: i32,
    range: UnreadRange,
    fetch_bytes: i32,
    /// Of the last response.
    bytes_per_offset: i64,
    unjudged: BTreeSet<i64>,
    fetches: usize,
    failure: Option<String>,
}

impl PartitionScan {
    fn wanted(&self) -> Option<Range<i64>> {
        self.range.wanted().filter(|_| self.failure.is_none())
    }

    /// Partition, offset and bytes of the next fetch. What follows a chunk has been read already.
    fn next_fetch(&self) -> Option<(i32, i64, i32)> {
        let wanted = self.wanted()?;
        let expected = (wanted.end - wanted.start).saturating_mul(self.bytes_per_offset);
        Some((
            self.index,
            wanted.start,
            expected.clamp(FETCH_BYTES.start.into(), self.fetch_bytes.into()) as i32,
        ))
    }
}

struct TopicScan<'a> {
    query: &'a RecordQuery<'a>,
    render: Render<'a>,
    began: Instant,
    text_bytes: usize,
    retries: usize,
    turn: Instant,
    unjudged_why: Option<String>,
}

/// Finds up to `limit` records. It ends after `max_wait` if it has made progress.
pub(crate) async fn scan(
    visit: &Visit<'_>,
    query: &RecordQuery<'_>,
    limit: usize,
    max_wait: Duration,
    render: Render<'_>,
) -> PageResult<Scanned> {
    let _permit = visit.site.readers.acquire().await;
    let share = (limit / query.ranges.values().filter(|it| !it.is_empty()).count().max(1) + 1).min(64);
    let begin = |(index, range): (&i32, &Range<i64>)| PartitionScan {
        index: *index,
        range: UnreadRange::new(range.clone(), query.is_backwards, share),
        fetch_bytes: FETCH_BYTES.start,
        bytes_per_offset: FETCH_BYTES.end.into(),
        unjudged: BTreeSet::new(),
        fetches: 0,
        failure: None,
    };
    let mut partitions: Vec<_> = query.ranges.iter().filter(|it| !it.1.is_empty()).map(begin).collect();
    let (mut scanner, mut rows) = (
        TopicScan {
            query,
            render,
            began: Instant::now(),
            text_bytes: 0,
            retries: 0,
            turn: Instant::now(),
            unjudged_why: None,
        },
        Vec::new(),
    );
    while rows.len() < limit {
        let has_progress = || {
            partitions
                .iter()
                .any(|it| !it.range.hits.is_empty() || it.range.left() != query.ranges[&it.index])
        };
        let is_late = scanner.began.elapsed() > max_wait && has_progress();
        let has_grace = scanner.began.elapsed() < max_wait + GRACE;
        let is_due = |it: &&mut PartitionScan| {
            it.wanted().is_some() && (!is_late || (has_grace && it.range.is_within_chunk()))
        };
        let due = Vec::from_iter(partitions.iter_mut().filter(is_due));
        if !due.is_empty() && !scanner.is_exhausted() {
            scanner.round(visit, due).await?;
            continue;
        }
        let heads = partitions.iter_mut().map(|it| &mut it.range.hits).filter(|it| !it.is_empty());
        let next = heads.min_by_key(|it| if query.is_backwards { !it[0].timestamp } else { it[0].timestamp });
        let Some(hit) = next.and_then(VecDeque::pop_front) else { break };
        rows.push(hit.text);
    }
    Ok(Scanned { unjudged_why: scanner.unjudged_why, ..conclude(query, partitions, rows) })
}

fn conclude(query: &RecordQuery<'_>, partitions: Vec<PartitionScan>, rows: Vec<String>) -> Scanned {
    let mut scanned = Scanned { rows, positions: query.ends(), ..Scanned::default() };
    for it in partitions {
        let left = it.range.left();
        scanned.positions.insert(it.index, if query.is_backwards { left.end } else { left.start });
        // The next page counts those that it reads again.
        scanned.unjudged.extend(it.unjudged.iter().filter(|at| !left.contains(at)).map(|at| (it.index, *at)));
        match it.failure {
            Some(why) => {
                scanned.failed.push((it.index, why));
                scanned.unreadable += left.end - left.start;
            }
            None => scanned.left += left.end - left.start,
        }
    }
    scanned
}

impl TopicScan<'_> {
    fn is_exhausted(&self) -> bool {
        self.text_bytes > TEXT_BYTES || self.began.elapsed() > LONGEST
    }

    /// One fetch for each partition that has no hit to offer.
    async fn round(&mut self, visit: &Visit<'_>, mut partitions: Vec<&mut PartitionScan>) -> PageResult {
        partitions.sort_by_key(|it| it.fetches);
        let wanted: Vec<_> = partitions.iter().filter_map(|it| it.next_fetch()).collect();
        let mut answers = fetch::batches_of(visit.client, self.query.topic, &wanted).await;
        let total: usize = answers.values().flatten().map(|it| it.bytes.len()).sum();
        let mut has_moved = false;
        for it in partitions {
            let Some(answer) = answers.remove(&it.index) else { continue };
            // A full response says nothing about the partitions that it had no room for.
            if total < ROUND_BYTES as usize / 4 || answer.as_ref().is_ok_and(|it| !it.bytes.is_empty()) {
                it.fetch_bytes = FETCH_BYTES.end.min(it.fetch_bytes * 4);
            }
            it.failure = match answer {
                Ok(fetched) => self.take(it, &fetched).await.err(),
                Err(error) if error.code() == Some(ErrorCode::TopicAuthorizationFailed) => {
                    return Err(error.into());
                }
                Err(error) if error.is_retriable() && self.retries < RETRIES => {
                    has_moved = true;
                    None
                }
                Err(error) => Some(error.to_string()),
            };
        }
        if has_moved {
            self.retries += 1;
            tokio::time::sleep(Duration::from_millis(200)).await;
            visit.client.refresh(&[self.query.topic]).await?;
        } else if total == 0 {
            // A quota is used up.
            tokio::time::sleep(fetch::PAUSE).await;
        }
        Ok(())
    }

    /// Looks at the batches of one response in the order of the page, until the partition has its share.
    async fn take(&mut self, partition: &mut PartitionScan, fetched: &Fetched) -> Result<(), String> {
        let mut all = fetched.batches()?;
        let (Some(first), Some(last)) = (all.first(), all.last()) else {
            // The next batch may be larger than expected.
            partition.bytes_per_offset = FETCH_BYTES.end.into();
            return Ok(());
        };
        let covered = first.header.base_offset.0..last.header.next_offset().0;
        partition.bytes_per_offset =
            fetched.bytes.len() as i64 * 33 / 32 / (covered.end - covered.start).max(1) + 1;
        partition.range.align(covered.start);
        let Some(wanted) = partition.wanted() else { return Ok(()) };
        all.retain(|it| {
            !it.header.is_control() && it.header.base_offset.0 < wanted.end && self.query.admits(it.outcome)
        });
        if self.query.is_backwards {
            all.reverse();
        }
        let mut hits = VecDeque::new();
        for batch in &all {
            if hits.len() < partition.range.share
                && !self.search(partition, batch, &wanted, &mut hits).await?
            {
                return Ok(());
            }
        }
        partition.fetches += 1;
        partition.range.advance(covered, hits);
        Ok(())
    }

    /// Adds the hits of one batch. Returns false if the scan has reached a limit before that was done.
    ///
    /// A build from source does not optimise this crate, so the loops over records use few adapters.
    async fn search(
        &mut self,
        partition: &mut PartitionScan,
        batch: &Batch,
        wanted: &Range<i64>,
        hits: &mut VecDeque<Hit>,
    ) -> Result<bool, String> {
        let (query, header) = (self.query, &batch.header);
        if header.record_count > BATCH_RECORDS {
            return Err(format!("a batch has more than {BATCH_RECORDS} records; use `milena consume`"));
        }
        let opened =
            batch.open(&TopicPartition::new(query.topic, partition.index)).map_err(|it| it.to_string())?;
        let mut records = Vec::with_capacity(header.record_count.max(0) as usize);
        for record in &opened {
            match record {
                Ok(it) if wanted.start <= it.offset.0 && it.offset.0 < wanted.end => records.push(it),
                Ok(_) => {}
                Err(error) => return Err(error.to_string()),
            }
        }
        let (records, count) = (&records[..], records.len());
        for at in 0..count {
            if (at % UNTIMED == 0 || self.text_bytes > TEXT_BYTES) && !self.may_go_on().await {
                return Ok(false);
            }
            let record = &records[if query.is_backwards { count - 1 - at } else { at }];
            let needs_schema = query.needs_schema(record);
            if needs_schema {
                query.decoder.prepare(record).await;
            }
            match query.matches(partition.index, record, needs_schema) {
                Ok(false) => {}
                Ok(true) => {
                    query.decoder.prepare(record).await;
                    hits.push_back(self.hit(partition.index, batch, *record));
                    if hits.len() >= partition.range.share {
                        break;
                    }
                }
                Err(why) => {
                    partition.unjudged.insert(record.offset.0);
                    self.text_bytes += 2 * size_of::<Place>();
                    self.unjudged_why.get_or_insert(why);
                }
            }
        }
        Ok(true)
    }

    fn hit(&mut self, partition: i32, batch: &Batch, record: Record<'_>) -> Hit {
        let consumed = Consumed {
            delivery_count: None,
            topic: self.query.topic,
            partition,
            leader_epoch: batch.header.partition_leader_epoch.0,
            timestamp_type: batch.header.timestamp_type(),
            record,
        };
        let text = (self.render)(&consumed, batch.outcome);
        self.text_bytes += text.len();
        Hit { offset: record.offset.0, timestamp: record.timestamp, text }
    }

    async fn may_go_on(&mut self) -> bool {
        if self.turn.elapsed() > TURN {
            tokio::task::yield_now().await;
            self.turn = Instant::now();
        }
        !self.is_exhausted()
    }
}
