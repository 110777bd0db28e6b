//! Reads the partitions of a query side by side, and merges their hits by time. A scan that reaches a limit tells where
//! the next one goes on.

use std::collections::VecDeque;
use std::ops::Range;
use std::time::{Duration, Instant};

use bytes::Bytes;
use milena_admin::record::Consumed;
use milena_records::{BatchRecords, batches};
use milena_wire::ErrorCode;

use super::fetch::{self, INFLATED_BYTES, ROUND_BYTES};
use super::query::{RecordQuery, ScanPositions};
use super::range::{Hit, UnreadRange};
use crate::http::PageResult;
use crate::visit::Visit;

/// Longest scan.
pub(crate) const LONGEST: Duration = Duration::from_secs(10);
/// Most bytes of text that a scan makes.
const TEXT_BYTES: usize = 32 << 20;
/// Times that a scan looks for new leaders before it goes on without their partitions.
const RETRIES: usize = 4;
/// Most records of one batch.
const BATCH_RECORDS: i32 = 250_000;
/// Bytes of the first fetch from a partition, and of the largest.
const FETCH_BYTES: Range<i32> = 16 << 10..1 << 20;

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
}

struct PartitionScan {
    index: i32,
    range: UnreadRange,
    fetch_bytes: i32,
    fetches: usize,
    failure: Option<String>,
}

impl PartitionScan {
    fn wanted(&self) -> Option<Range<i64>> {
        self.range.wanted().filter(|_| self.failure.is_none())
    }
}

struct TopicScan<'a> {
    query: &'a RecordQuery<'a>,
    render: &'a dyn Fn(&Consumed<'_>) -> String,
    began: Instant,
    text_bytes: usize,
    retries: usize,
}

/// Finds up to `limit` records. It ends after `max_wait` if it has made progress.
pub(crate) async fn scan(
    visit: &Visit<'_>,
    query: &RecordQuery<'_>,
    limit: usize,
    max_wait: Duration,
    render: &dyn Fn(&Consumed<'_>) -> String,
) -> PageResult<Scanned> {
    let _permit = visit.site.readers.acquire().await;
    let share = (limit / query.ranges.values().filter(|it| !it.is_empty()).count().max(1) + 1).min(64);
    let begin = |(index, range): (&i32, &Range<i64>)| PartitionScan {
        index: *index,
        range: UnreadRange::new(range.clone(), query.is_backwards, share),
        fetch_bytes: FETCH_BYTES.start,
        fetches: 0,
        failure: None,
    };
    let mut partitions: Vec<_> = query.ranges.iter().filter(|it| !it.1.is_empty()).map(begin).collect();
    let (mut scanner, mut rows) =
        (TopicScan { query, render, began: Instant::now(), text_bytes: 0, retries: 0 }, Vec::new());
    while rows.len() < limit {
        let has_progress = || {
            partitions
                .iter()
                .any(|it| !it.range.hits.is_empty() || it.range.left() != query.ranges[&it.index])
        };
        let is_over = scanner.is_exhausted() || (scanner.began.elapsed() > max_wait && has_progress());
        if !is_over && partitions.iter().any(|it| it.wanted().is_some()) {
            scanner.round(visit, &mut partitions).await?;
            continue;
        }
        let heads = partitions.iter_mut().map(|it| &mut it.range.hits).filter(|it| !it.is_empty());
        let next = heads.min_by_key(|it| if query.is_backwards { !it[0].timestamp } else { it[0].timestamp });
        let Some(hit) = next.and_then(VecDeque::pop_front) else { break };
        rows.push(hit.text);
    }
    Ok(conclude(query, partitions, rows))
}

fn conclude(query: &RecordQuery<'_>, partitions: Vec<PartitionScan>, rows: Vec<String>) -> Scanned {
    let mut scanned = Scanned { rows, positions: query.ends(), ..Scanned::default() };
    for it in partitions {
        let left = it.range.left();
        scanned.positions.insert(it.index, if query.is_backwards { left.end } else { left.start });
        match it.failure {
            Some(why) => scanned.failed.push((it.index, why)),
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
    async fn round(&mut self, visit: &Visit<'_>, partitions: &mut [PartitionScan]) -> PageResult {
        partitions.sort_by_key(|it| it.fetches);
        let wanted: Vec<_> =
            partitions.iter().filter_map(|it| Some((it.index, it.wanted()?.start, it.fetch_bytes))).collect();
        let mut answers = fetch::batches_of(visit.client, self.query.topic, &wanted).await;
        let total: usize = answers.values().flatten().map(Bytes::len).sum();
        let mut has_moved = false;
        for it in partitions {
            let (Some(answer), Some(wanted)) = (answers.remove(&it.index), it.wanted()) else { continue };
            // A full response says nothing about the partitions that it had no room for.
            if total < ROUND_BYTES as usize / 4 || answer.as_ref().is_ok_and(|it| !it.is_empty()) {
                it.fetch_bytes = FETCH_BYTES.end.min(it.fetch_bytes * 4);
            }
            it.failure = match answer {
                Ok(bytes) => self.take(it, wanted, &bytes).await.err(),
                Err(error) if error.code() == Some(ErrorCode::TopicAuthorizationFailed) => {
                    return Err(error.into());
                }
                Err(error) if error.is_retriable() && self.retries < RETRIES => {
                    has_moved = true;
                    None
                }
                Err(error) => Some(error.to_string()),
            };
            // Other viewers share this thread.
            tokio::task::yield_now().await;
        }
        if has_moved {
            self.retries += 1;
            tokio::time::sleep(Duration::from_millis(200)).await;
            visit.client.refresh(&[self.query.topic]).await?;
        } else if total == 0 {
            // A quota is used up.
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        Ok(())
    }

    /// Looks at the batches of one response in the order of the page, until the partition has its share.
    async fn take(
        &mut self,
        partition: &mut PartitionScan,
        wanted: Range<i64>,
        bytes: &Bytes,
    ) -> Result<(), String> {
        let mut all = batches(bytes).collect::<Result<Vec<_>, _>>().map_err(|error| error.to_string())?;
        let (Some((first, _)), Some((last, _))) = (all.first(), all.last()) else { return Ok(()) };
        let covered = first.base_offset.0..last.next_offset().0;
        all.retain(|(header, _)| !header.is_control() && header.base_offset.0 < wanted.end);
        if self.query.is_backwards {
            all.reverse();
        }
        let mut hits = VecDeque::new();
        'batches: for (header, batch) in all {
            if header.record_count > BATCH_RECORDS {
                return Err(format!("a batch has more than {BATCH_RECORDS} records; use `milena consume`"));
            }
            let batch = BatchRecords::open(&batch, INFLATED_BYTES)
                .map_err(|error| format!("batch at offset {}: {error}", header.base_offset.0))?;
            let records =
                batch.iter().filter(|it| it.as_ref().ok().is_none_or(|it| wanted.contains(&it.offset.0)));
            let mut records = records.collect::<Result<Vec<_>, _>>().map_err(|error| error.to_string())?;
            if self.query.is_backwards {
                records.reverse();
            }
            for record in records {
                self.query.decoder.prepare(&record).await;
                if self.query.matches(&record) {
                    let consumed = Consumed {
                        delivery_count: None,
                        topic: self.query.topic,
                        partition: partition.index,
                        leader_epoch: header.partition_leader_epoch.0,
                        timestamp_type: header.timestamp_type(),
                        record,
                    };
                    let text = (self.render)(&consumed);
                    self.text_bytes += text.len();
                    hits.push_back(Hit { offset: record.offset.0, timestamp: record.timestamp, text });
                }
                if hits.len() >= partition.range.share {
                    break 'batches;
                } else if self.is_exhausted() {
                    return Ok(());
                }
            }
        }
        partition.fetches += 1;
        partition.range.advance(covered, hits);
        Ok(())
    }
}
