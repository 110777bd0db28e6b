//! What tiered storage needs of a log: its segments in outline, and leader epochs from before its first record.

use milena_partition::{EpochCache, ProducerEntry};
use milena_records::{LeaderEpoch, Offset};

use crate::log::Log;
use crate::snapshot;

/// Offsets, size and age of a segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SegmentOutline {
    /// Its base offset.
    pub start: Offset,
    /// That of the next segment, or the log end.
    pub end: Offset,
    /// Bytes of its batches.
    pub bytes: u64,
    /// The time that counts for local retention.
    pub time_ms: i64,
    /// The time of its first batch, where that is known and earlier.
    pub first_time_ms: i64,
}

impl Log {
    /// The segments from that of `offset` on. The last one is active.
    pub fn outline_from(&self, offset: Offset) -> Vec<SegmentOutline> {
        let outline = |at: usize| {
            let (it, end) = (&self.segments[at], self.segment_end(at));
            let time_ms = it.local_time();
            let first_time_ms = it.first_timestamp.map_or(time_ms, |first| first.min(time_ms));
            SegmentOutline { start: it.base_offset, end, bytes: it.size, time_ms, first_time_ms }
        };
        (self.segment_of(offset)..self.segments.len()).map(outline).collect()
    }

    /// The bytes from `offset` on. It may count those since the last entry of the index too.
    pub fn bytes_from(&self, offset: Offset) -> u64 {
        if offset >= self.log_end {
            return 0;
        }
        let segments = &self.segments[self.segment_of(offset)..];
        let is_within = offset > segments[0].base_offset;
        let before =
            if is_within { segments[0].floor_position(self.place(), offset).unwrap_or(0) } else { 0 };
        segments.iter().map(|it| it.size).sum::<u64>().saturating_sub(before)
    }

    /// Keeps each producer snapshot for as long as its segment. After a truncation, producers whose batches have left the
    /// disk are known from nothing else.
    pub fn keep_snapshots(&mut self, keeps: bool) {
        self.keeps_snapshots = keeps;
    }

    /// The offset of the newest lasting producer snapshot up to `end`.
    pub fn snapshot_up_to(&self, end: Offset) -> Option<Offset> {
        self.snapshots
            .iter()
            .copied()
            .rfind(|offset| *offset <= end && Some(*offset) != self.interim_snapshot)
    }

    /// Sets the epochs of the offsets from `start` up to this log's first one. Retention and a restart drop them.
    pub fn set_earlier_epochs(&mut self, earlier: &[(LeaderEpoch, Offset)], start: Offset) {
        let (mut all, mut own) = (EpochCache::default(), self.epochs.clone());
        own.truncate_from_start(self.log_start);
        let earlier = earlier.iter().copied().take_while(|(_, first)| *first < self.log_start);
        for (epoch, first) in earlier.chain(own.entries().iter().map(|it| (it.epoch, it.start_offset))) {
            all.assign(epoch, first);
        }
        all.truncate_from_start(start);
        self.epochs_changed |= all != self.epochs;
        self.epochs = all;
    }
}

/// Producers in the format of a file `.snapshot`.
pub fn encode_producers(entries: &[ProducerEntry]) -> Vec<u8> {
    snapshot::encode(entries)
}

/// Reads that format; `None` if the bytes are damaged.
pub fn decode_producers(bytes: &[u8]) -> Option<Vec<ProducerEntry>> {
    snapshot::decode(bytes)
}
