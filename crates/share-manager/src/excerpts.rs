//! Keeps those records of large batches that a group with order or delays will get soon. Members get a few records of
//! each batch at a time, and each of them would otherwise cost a read of the batch and its inflating.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use milena_host::NodeLocal;
use milena_records::{BatchHeader, BatchRecords, Excerpt, batches};
use milena_replica::Fetched;
use milena_share::{Batch, Limits, MAX_DECOMPRESSED, Window};
use tokio::sync::{Semaphore, SemaphorePermit};

use super::Shares;
use super::partition::{SharePartition, now_ms};
use super::reading::{Budget, Taken};

/// The bytes of all excerpts of the process. Beyond them fetches read the log.
static MEMORY: NodeLocal<Semaphore> = NodeLocal::new(|| Semaphore::new(64 << 20));
const MAX_EXCERPT_BYTES: usize = 2 << 20;
/// A batch with no more bytes and records than these is read each time.
const SMALL: (usize, i32) = (8 << 10, 64);
/// An excerpt is made this long before a record is due.
const AHEAD_MS: i64 = 5_000;
/// It has the records that are due within this time.
const HORIZON_MS: i64 = 20_000;
/// It stays this long after its last use, and after its last record is due.
const LINGER_MS: u64 = 2_000;
const INTERVAL: Duration = Duration::from_secs(1);
/// Most records of a partition for which one round reads ahead.
const MAX_AHEAD: usize = 50_000;
/// Nothing is read ahead for a group that has not fetched for this time.
const IDLE_MS: u64 = 60_000;

/// By the offset after the batch.
#[derive(Default)]
pub(crate) struct Excerpts(BTreeMap<i64, Entry>);

struct Entry {
    batch: Range<i64>,
    needed: Vec<Range<i64>>,
    /// `None` if the batch is not worth an excerpt, or too large for one.
    records: Option<Excerpt>,
    until_ms: u64,
    _memory: SemaphorePermit<'static>,
}

impl Excerpts {
    pub(crate) fn expire(&mut self) {
        let now_ms = now_ms();
        self.0.retain(|_, it| now_ms < it.until_ms);
    }

    fn at(&mut self, offset: i64) -> Option<&mut Entry> {
        self.0.range_mut(offset + 1..).next().map(|it| it.1).filter(|it| it.batch.start <= offset)
    }
}

impl Entry {
    fn covers(&self, offsets: &Range<i64>) -> bool {
        let at = self.needed.partition_point(|it| it.end < offsets.end);
        self.needed.get(at).is_some_and(|it| it.start <= offsets.start)
    }
}

/// Makes the excerpts for records that are about to be due.
pub(crate) async fn read_ahead(shares: &Shares) {
    loop {
        shares.has_delays.notified().await;
        for partition in
            shares.all().iter().filter(|it| now_ms() < it.used_ms.load(Ordering::Relaxed) + IDLE_MS)
        {
            partition.read_ahead(shares).await;
        }
        tokio::time::sleep(INTERVAL).await;
    }
}

impl SharePartition {
    /// Acquires from the batch at `offset` without a read; `None` unless an excerpt has all that is available of it.
    pub(crate) fn offer_excerpt(
        self: &Arc<Self>,
        offset: i64,
        taken: &mut Taken,
        budget: &mut Budget,
        limits: &Limits,
    ) -> Option<()> {
        let mut excerpts = self.excerpts.lock().unwrap();
        let entry = excerpts.at(offset)?;
        let records = entry.records.as_ref()?;
        if self.replica().leading_epoch()? != self.tenure.leader_epoch
            || offset < self.replica().log_start().0
        {
            return None;
        }
        let count = self.change(|window| {
            let available = window.deliverable(entry.batch.clone());
            let bytes: usize = available.iter().map(|it| records.records(it).1.len()).sum();
            let batch = Batch { offsets: entry.batch.clone(), is_deliverable: true };
            // A read finishes the offsets whose records compaction has removed.
            let is_whole = |it: &Range<i64>| records.records(it).0 as i64 == it.end - it.start;
            available.iter().all(|it| entry.covers(it) && is_whole(it)).then(|| {
                match budget.fits(BatchHeader::SIZE + bytes) {
                    true => window.acquire(
                        &mut taken.acquisition,
                        (offset, &batch),
                        budget.records,
                        limits,
                        now_ms(),
                    ),
                    false => 0,
                }
            })
        })??;
        if count > 0 {
            let acquired = taken.acquisition.acquired();
            let acquired = &acquired[acquired.partition_point(|it| it.offsets.end <= entry.batch.start)..];
            let batch = records.batch(acquired.iter().map(|it| &it.offsets)).to_bytes();
            (budget.records, budget.bytes) = (budget.records - count, budget.bytes + batch.len());
            taken.batches.push(batch);
        }
        entry.until_ms = entry.until_ms.max(now_ms() + LINGER_MS);
        Some(())
    }

    /// Makes an excerpt of the first batch, unless a fetch of `wanted` records takes most of it.
    pub(crate) async fn excerpt_for(&self, fetched: &Fetched, wanted: i64) -> Option<()> {
        let header = BatchHeader::parse(&fetched.records).ok().filter(is_large)?;
        let available = self.look(|it| it.deliverable(header.base_offset.0..header.next_offset().0))?;
        let count = wanted
            .min(available.iter().map(|it| it.end - it.start).sum::<i64>() / self.look(Window::portions)?);
        let has_failed =
            self.excerpts.lock().unwrap().at(header.base_offset.0).is_some_and(|it| it.records.is_none());
        if has_failed || 2 * count > header.record_count.into() { None } else { self.excerpt(fetched).await }
    }

    async fn read_ahead(&self, shares: &Shares) -> Option<()> {
        let due = self.look(|it| it.due_within(AHEAD_MS, MAX_AHEAD)).filter(|it| !it.is_empty())?;
        let read_committed = shares.settings(&self.id.group).read_committed;
        let local_start = self.replica().remote_end().map_or(0, |it| it.0);
        for offset in due.into_iter().filter(|it| *it >= local_start) {
            if !self.excerpts.lock().unwrap().at(offset).is_some_and(|it| it.covers(&(offset..offset + 1))) {
                self.excerpt(&self.read(offset, 1, read_committed).await.ok()?).await?;
            }
            tokio::task::coop::consume_budget().await;
        }
        Some(())
    }

    async fn excerpt(&self, fetched: &Fetched) -> Option<()> {
        let (header, bytes) = batches(&fetched.records).next()?.ok()?;
        let batch = header.base_offset.0..header.next_offset().0;
        self.excerpts.lock().unwrap().0.remove(&batch.end);
        if MEMORY.available_permits() < 2 * MAX_EXCERPT_BYTES {
            return None;
        }
        let (mut needed, last_ms) = self.look(|it| it.needed_within(HORIZON_MS, batch.clone()))?;
        needed.shrink_to_fit();
        let offsets = needed.clone();
        let inflate = move || {
            Excerpt::of(&BatchRecords::open(&bytes, MAX_DECOMPRESSED).ok()?, &offsets, MAX_EXCERPT_BYTES)
        };
        let records = match is_large(&header) && fetched.delivers(&header) {
            true => milena_host::thread::spawn_blocking(inflate).await.ok()?,
            false => None,
        };
        let bytes =
            size_of::<Entry>() + size_of_val(&*needed) + records.as_ref().map_or(0, Excerpt::memory_bytes);
        let _memory = MEMORY.try_acquire_many(bytes.try_into().ok()?).ok()?;
        let entry = Entry { batch, needed, records, until_ms: now_ms() + last_ms + LINGER_MS, _memory };
        self.excerpts.lock().unwrap().0.insert(entry.batch.end, entry);
        Some(())
    }
}

fn is_large(header: &BatchHeader) -> bool {
    header.total_size() > SMALL.0 || header.record_count > SMALL.1
}
