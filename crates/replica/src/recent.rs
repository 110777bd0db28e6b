//! The newest batches of a partition, in memory until its followers and consumers have read them. They were verified when
//! they arrived, so these readers need neither the file nor a checksum.
//!
//! The number of readers is learnt. A read that comes after all the expected ones adds one, and a batch that has to leave
//! before all have read it corrects the number.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use bytes::Bytes;
use milena_records::{Offset, StoredBatch};

use crate::{Now, Replica};

/// Most bytes of one partition.
const MOST_BYTES: usize = 8 << 20;
/// A batch of this age leaves with the next append.
const KEPT_MS: i64 = 500;

/// The memory that replicas share for their newest batches.
#[derive(Debug)]
pub struct RecentMemory {
    limit: usize,
    used: AtomicUsize,
}

impl RecentMemory {
    /// At most `limit` bytes.
    pub fn new(limit: usize) -> Self {
        Self { limit, used: AtomicUsize::new(0) }
    }

    /// Bytes in use.
    #[cfg(test)]
    pub(crate) fn used(&self) -> usize {
        self.used.load(Relaxed)
    }

    fn take(&self, bytes: usize) -> bool {
        self.used.try_update(Relaxed, Relaxed, |it| Some(it + bytes).filter(|it| *it <= self.limit)).is_ok()
    }
}

#[derive(Debug, Default)]
pub(crate) struct RecentBatches {
    /// Ascending, perhaps with gaps.
    batches: VecDeque<Kept>,
    bytes: usize,
    /// The count of the log when they were appended.
    removals: u64,
    /// How many reads each batch is expected to get.
    readers: u32,
    /// A read that misses an earlier batch is no further reader: that one was kept for fewer, or could not stay.
    counts_from: Offset,
    memory: Option<Arc<RecentMemory>>,
}

#[derive(Debug)]
struct Kept {
    offsets: Range<Offset>,
    batch: Bytes,
    since_ms: i64,
    reads: u32,
}

impl RecentBatches {
    fn drop_while(&mut self, is_due: impl Fn(&Self, &Kept) -> bool) {
        while self.batches.front().is_some_and(|it| is_due(self, it))
            && let Some(Kept { batch, reads, offsets, .. }) = self.batches.pop_front()
        {
            if reads < self.readers {
                (self.readers, self.counts_from) = (reads, offsets.end);
            }
            self.bytes -= cost(batch.len());
            self.memory.iter().for_each(|it| _ = it.used.fetch_sub(cost(batch.len()), Relaxed));
        }
    }
}

impl Drop for RecentBatches {
    fn drop(&mut self) {
        self.drop_while(|_, _| true);
    }
}

fn cost(batch_bytes: usize) -> usize {
    batch_bytes + size_of::<Kept>()
}

impl Replica {
    /// Bounds the batches in memory together with those of other replicas.
    pub fn keep_recent_in(&mut self, memory: Arc<RecentMemory>) {
        self.forget_recent();
        self.recent.memory = Some(memory);
    }

    /// Frees the batches in memory. The owner calls this every few seconds.
    pub fn forget_recent(&mut self) {
        self.recent.drop_while(|_, _| true);
        self.recent.batches = VecDeque::new();
    }

    /// Keeps a batch that was just appended, if it is likely to be read.
    pub(crate) fn keep_recent(&mut self, batch: &StoredBatch, now: Now) {
        let (recent, cost) = (&mut self.recent, cost(batch.total_size()));
        let has_changed = std::mem::replace(&mut recent.removals, self.log.removals()) != recent.removals;
        recent.drop_while(|all, oldest| {
            has_changed || now.monotonic_ms - oldest.since_ms > KEPT_MS || all.bytes + cost > MOST_BYTES
        });
        // The log may have been truncated.
        recent.counts_from = recent.counts_from.min(self.log.log_end());
        if recent.readers == 0 {
            return;
        }
        if cost > MOST_BYTES || recent.memory.as_ref().is_some_and(|it| !it.take(cost)) {
            recent.counts_from = self.log.log_end();
            return;
        }
        let (header, since_ms) = (batch.header(), now.monotonic_ms);
        let offsets = header.base_offset..header.next_offset();
        // A copy, because the batch is a slice of a request of any size.
        recent.batches.push_back(Kept { offsets, batch: batch.to_bytes(), since_ms, reads: 0 });
        recent.bytes += cost;
    }

    /// What [`milena_log::Log::read`] returns for these offsets, or the first batches of that, and their end. `None` if
    /// the first one is not in memory.
    pub(crate) fn read_recent(
        &mut self,
        offsets: Range<Offset>,
        max_bytes: usize,
        at_least_one: bool,
    ) -> Option<(Bytes, Offset)> {
        let recent = &mut self.recent;
        let first = recent.batches.binary_search_by_key(&offsets.start, |it| it.offsets.start).ok();
        let Some(first) = first.filter(|_| recent.removals == self.log.removals() && !self.log.has_failed())
        else {
            if offsets.start >= recent.counts_from {
                (recent.readers, recent.counts_from) = (recent.readers + 1, self.log.log_end());
            }
            return None;
        };
        let (mut end, mut len, mut count) = (offsets.start, 0, 0);
        for kept in recent.batches.range_mut(first..) {
            let fits = len + kept.batch.len() <= max_bytes || (at_least_one && count == 0);
            if !fits || kept.offsets.start != end || kept.offsets.end > offsets.end {
                break;
            }
            (end, len, count) = (kept.offsets.end, len + kept.batch.len(), count + 1);
            kept.reads += 1;
        }
        let bytes = match count {
            1 => recent.batches[first].batch.clone(),
            _ => Vec::from_iter(recent.batches.range(first..first + count).map(|it| &it.batch[..]))
                .concat()
                .into(),
        };
        recent.drop_while(|all, oldest| oldest.reads >= all.readers);
        Some((bytes, end))
    }
}
