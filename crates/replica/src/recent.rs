//! The newest small batches of a leader, in memory. Each follower and consumer reads them within milliseconds, and the
//! system calls for that would cost more than the append.

use std::collections::VecDeque;
use std::ops::Range;

use bytes::Bytes;
use milena_records::{Offset, StoredBatch};

use crate::Replica;

/// Most bytes of one partition.
const MOST_BYTES: usize = 4 << 10;
/// Committed batches stay for consumers while there are no more batches than this.
const KEPT_BATCHES: usize = 3;

/// Batches without a gap between them.
#[derive(Debug, Default)]
pub(crate) struct RecentBatches {
    batches: VecDeque<(Range<Offset>, Bytes)>,
    /// The count of the log when they were appended.
    removals: u64,
}

impl Replica {
    /// Frees the batches in memory. The owner calls this every few seconds.
    pub fn forget_recent(&mut self) {
        self.recent = RecentBatches::default();
    }

    /// Keeps the last batch of the log, if followers wait for it.
    pub(crate) fn keep_recent(&mut self, batch: &StoredBatch, offsets: Range<Offset>) {
        let (high_watermark, removals) = (self.high_watermark(), self.log.removals());
        if batch.total_size() > MOST_BYTES || offsets.end <= high_watermark {
            return;
        }
        let batches = &mut self.recent.batches;
        if std::mem::replace(&mut self.recent.removals, removals) != removals
            || batches.back().is_some_and(|(last, _)| last.end != offsets.start)
        {
            batches.clear();
        }
        batches.push_back((offsets, batch.to_bytes()));
        while (batches.len() > KEPT_BATCHES && batches[0].0.end <= high_watermark)
            || batches.iter().map(|(_, it)| it.len()).sum::<usize>() > MOST_BYTES
        {
            batches.pop_front();
        }
    }

    /// The batches with exactly these offsets, if they are in memory and have at most `max_bytes`.
    pub(crate) fn read_recent(&self, offsets: Range<Offset>, max_bytes: usize) -> Option<Bytes> {
        let RecentBatches { batches, removals } = &self.recent;
        let first = batches.iter().position(|(it, _)| it.start == offsets.start)?;
        let last = batches.iter().position(|(it, _)| it.end == offsets.end)?;
        let bytes = match first == last {
            true => batches[first].1.clone(),
            false => Vec::from_iter(batches.range(first..=last).map(|(_, it)| &it[..])).concat().into(),
        };
        (bytes.len() <= max_bytes && *removals == self.log.removals() && !self.log.has_failed())
            .then_some(bytes)
    }
}
