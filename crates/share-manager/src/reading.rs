//! Reads the log for a share fetch, and offers its batches to the window.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use milena_records::batches;
use milena_replica::{FetchFrom, FetchRefusal, Fetched};
use milena_replica_manager::replica::ReadPattern;
use milena_server_common::memory_budget::Reservation;
use milena_share::{Acquisition, Batch, Limits, Window};
use milena_wire::ErrorCode;

use super::labelling;
use super::partition::{SharePartition, now_ms};
use super::settings::ShareSettings;

/// Fewest bytes of a read.
const MIN_READ_BYTES: usize = 4 << 10;
/// Most reads of one partition before the fetch turns to its others. Aborted records may fill many.
const MAX_READS: u32 = 10;
/// As [`MAX_READS`], with order or delays, where each available record may be in another batch.
const MAX_SCATTERED_READS: u32 = 500;
/// Most bytes of such a read, unless its first batch has more.
const MAX_SCATTERED_BYTES: usize = 64 << 10;
/// Most such reads that start a download, before the fetch turns to the records on the local disk.
const MAX_DOWNLOADS: u32 = 8;
/// Most bytes of a read that only measures.
const MAX_MEASURED_BYTES: usize = 1 << 20;

/// What a response may still take.
pub struct Budget {
    /// Records that may still be acquired.
    pub records: i64,
    /// Bytes that may still be read.
    pub max_bytes: usize,
    /// Bytes of the batches taken so far.
    pub bytes: usize,
}

/// What a fetch has taken of one partition.
pub struct Taken {
    /// The records that were acquired.
    pub acquisition: Acquisition,
    /// The batches that contain them.
    pub batches: Vec<Bytes>,
}

/// The part of the log that a waiting fetch has measured, from the first offset that it could acquire. Like Kafka, it
/// also counts batches that the fetch will not get, so a response may be smaller than `min_bytes`.
#[derive(Default)]
pub struct Supply {
    offsets: Range<i64>,
    /// Bytes that are available.
    pub bytes: usize,
    /// Records that are available.
    pub records: i64,
}

impl Budget {
    pub(crate) fn is_spent(&self) -> bool {
        self.records <= 0 || !self.fits(1)
    }

    /// The first batch always fits.
    pub(crate) fn fits(&self, bytes: usize) -> bool {
        self.bytes == 0 || self.bytes + bytes <= self.max_bytes
    }
}

impl SharePartition {
    /// Acquires what is available now, within the budget.
    pub async fn acquire(
        self: &Arc<Self>,
        taken: &mut Taken,
        budget: &mut Budget,
        settings: &ShareSettings,
    ) -> Result<(), ErrorCode> {
        self.note_fetch(&taken.acquisition, settings);
        let mut record_bytes = self.reading.lock().await;
        let is_labelled = settings.rules.needs_labels();
        let mut result = if is_labelled { self.admit(settings).await } else { Ok(()) };
        let remote_end = is_labelled.then(|| self.passed_remote_end()).flatten();
        let pattern = remote_end.map_or(ReadPattern::Sequential, |_| ReadPattern::Scattered);
        let (mut before, mut from, mut downloads) = (None, i64::MIN, 0);
        for round in 0..if is_labelled { MAX_SCATTERED_READS } else { MAX_READS } {
            let next = self
                .look(|window| window.next_offset_from(from, &taken.acquisition, &settings.limits))
                .flatten();
            let Some(offset) = next.filter(|_| !budget.is_spent() && next != before) else { return result };
            before = next;
            if is_labelled && self.offer_excerpt(offset, taken, budget, &settings.limits).is_some() {
                continue;
            }
            let expected = record_bytes.saturating_mul(budget.records.min(settings.limits.window) as usize);
            let max_bytes = match is_labelled {
                true => expected.clamp(MIN_READ_BYTES, MAX_SCATTERED_BYTES),
                false => expected.max(MIN_READ_BYTES << round),
            };
            let (max_bytes, earlier) = (max_bytes.min(budget.max_bytes), taken.batches.len());
            let read = self.read_as(pattern, offset, max_bytes, settings.read_committed).await;
            // Records that the store has not served yet do not hold up the others.
            let fetched = match (read, remote_end.filter(|end| offset < *end)) {
                (Ok(fetched), Some(end)) if fetched.remote.is_some() => {
                    downloads += 1;
                    from = if downloads < MAX_DOWNLOADS { offset + 1 } else { end };
                    continue;
                }
                (Err(refusal @ FetchRefusal::Storage), Some(end)) => {
                    (from, result) = (end, Err(refusal.code()));
                    continue;
                }
                (Ok(fetched), _) => fetched,
                (Err(refusal), _) => {
                    self.handle_refused_read(&refusal)?;
                    continue;
                }
            };
            if is_labelled
                && self.excerpt_for(&fetched, budget.records).await.is_some()
                && self.offer_excerpt(offset, taken, budget, &settings.limits).is_some()
            {
                continue;
            }
            let remaining = if is_labelled { self.remaining(&fetched).await } else { None };
            let records = self.change(|window| {
                offer(window, offset, (&fetched, remaining), taken, budget, &settings.limits)
            });
            *record_bytes = records.flatten().unwrap_or(*record_bytes);
            for batch in taken.batches[earlier..].iter_mut().filter(|_| is_labelled) {
                let cut = labelling::cut(batch.clone(), taken.acquisition.acquired()).await;
                budget.bytes = budget.bytes - batch.len() + cut.len();
                *batch = cut;
            }
        }
        self.waiters.wake();
        tokio::task::yield_now().await;
        Ok(())
    }

    /// About the bytes that the group has not read yet.
    pub fn backlog_bytes(&self) -> usize {
        self.look(Window::end).map_or(0, |end| self.replica().backlog_bytes(end))
    }

    /// `max.message.bytes`.
    pub fn largest_batch(&self) -> usize {
        self.replica().largest_batch()
    }

    /// Makes `memory`, which no records use yet, large enough for the group's next batch.
    pub async fn reserve_batch(&self, memory: &mut Reservation) {
        if let Some(end) = self.look(Window::end) {
            self.replica().reserve_batch(end, memory).await;
        }
    }

    /// The end of the offsets that are only in tiered storage, if the group has read that far and only returns for
    /// records that have waited.
    pub(crate) fn passed_remote_end(&self) -> Option<i64> {
        let end = self.replica().remote_end()?.0;
        (self.look(Window::end)? >= end).then_some(end)
    }

    /// Brings `supply` up to date without acquiring anything. Reads only what is new, and stops at so many bytes or
    /// records.
    pub async fn measure(
        self: &Arc<Self>,
        supply: &mut Supply,
        fetch: &Acquisition,
        (bytes, records): (usize, i64),
        settings: &ShareSettings,
    ) -> Result<(), ErrorCode> {
        self.note_fetch(fetch, settings);
        if settings.rules.needs_labels() {
            let _reading = self.reading.lock().await;
            self.admit(settings).await?;
        }
        let Some(first) = self.look(|window| window.next_offset(fetch, &settings.limits)).flatten() else {
            *supply = Supply::default();
            return Ok(());
        };
        if first != supply.offsets.start {
            *supply = Supply { offsets: first..first, ..Supply::default() };
        }
        while supply.bytes < bytes && supply.records < records {
            let (from, max_bytes) = (supply.offsets.end, (bytes - supply.bytes).min(MAX_MEASURED_BYTES));
            let fetched = match self.read(from, max_bytes, settings.read_committed).await {
                Ok(fetched) => fetched,
                Err(refusal) => return self.handle_refused_read(&refusal),
            };
            for (header, batch) in batches(&fetched.records).map_while(Result::ok) {
                supply.bytes += batch.len();
                supply.records += header.next_offset().0 - header.base_offset.0.max(first);
                supply.offsets.end = header.next_offset().0;
            }
            if supply.offsets.end == from {
                break;
            }
        }
        Ok(())
    }

    /// An error is the partition's in the response.
    pub(crate) fn handle_refused_read(self: &Arc<Self>, refusal: &FetchRefusal) -> Result<(), ErrorCode> {
        match refusal {
            // Beyond the end of the log the group waits: an operator has chosen that start.
            FetchRefusal::OutOfRange => self.follow_log_start(),
            FetchRefusal::Storage => return Err(refusal.code()),
            _ => return Err(ErrorCode::NotLeaderOrFollower),
        }
        Ok(())
    }

    /// Finishes the records that have left the log.
    pub(crate) fn follow_log_start(self: &Arc<Self>) {
        let log_start = self.replica().log_start().0;
        self.change(|window| window.discard_below(log_start));
    }

    /// Reads at least one batch, if there is one.
    pub(crate) async fn read(
        &self,
        offset: i64,
        max_bytes: usize,
        read_committed: bool,
    ) -> Result<Fetched, FetchRefusal> {
        self.read_as(ReadPattern::Sequential, offset, max_bytes, read_committed).await
    }

    pub(crate) async fn read_as(
        &self,
        pattern: ReadPattern,
        offset: i64,
        max_bytes: usize,
        read_committed: bool,
    ) -> Result<Fetched, FetchRefusal> {
        let current_leader_epoch = self.tenure.leader_epoch;
        let from = FetchFrom {
            offset,
            max_bytes,
            current_leader_epoch,
            last_fetched_epoch: -1,
            from_follower: false,
        };
        self.replica().fetch_as(pattern, from, read_committed, true).await
    }
}

/// Offers the batches that were read from `offset`. Returns the bytes per offset of the last one that was taken.
fn offer(
    window: &mut Window,
    mut offset: i64,
    (fetched, remaining): (&Fetched, Option<labelling::Remaining>),
    taken: &mut Taken,
    budget: &mut Budget,
    limits: &Limits,
) -> Option<usize> {
    window.discard_below(fetched.log_start.0);
    let (now_ms, mut record_bytes) = (now_ms(), None);
    for (header, bytes) in batches(&fetched.records).map_while(Result::ok) {
        if budget.is_spent()
            || !budget.fits(bytes.len())
            || remaining.as_ref().is_some_and(|it| !it.skip_compacted(window, &header))
        {
            break;
        }
        let offsets = header.base_offset.0..header.next_offset().0;
        let batch = Batch { offsets, is_deliverable: fetched.delivers(&header) };
        let count = window.acquire(&mut taken.acquisition, (offset, &batch), budget.records, limits, now_ms);
        if count > 0 {
            (budget.records, budget.bytes) = (budget.records - count, budget.bytes + bytes.len());
            record_bytes = Some(bytes.len().div_ceil((batch.offsets.end - batch.offsets.start) as usize));
            taken.batches.push(bytes);
        }
        offset = batch.offsets.end;
    }
    record_bytes
}
