//! The files beside a segment, for tools that show them without opening the log.

use milena_partition::ProducerEntry;
use milena_records::Offset;

use crate::entries::{Entry, IndexEntry, TimeEntry};
use crate::{AbortedTransaction, TimestampOffset, snapshot};

/// Entries of an `.index` of the segment that begins at `base`: the last offset of a batch, and where the batch begins.
pub fn offset_index(base: Offset, bytes: &[u8]) -> Vec<(Offset, u32)> {
    let entry = |it: IndexEntry| (at(base, it.relative), it.position);
    used(base, decode(bytes).map(entry), |(offset, _)| *offset)
}

/// Entries of a `.timeindex` of the segment that begins at `base`.
pub fn time_index(base: Offset, bytes: &[u8]) -> Vec<TimestampOffset> {
    let entry = |it: TimeEntry| TimestampOffset { timestamp: it.timestamp, offset: at(base, it.relative) };
    used(base, decode(bytes).map(entry), |it| it.offset)
}

/// Entries of a `.txnindex`.
pub fn aborted_transactions(bytes: &[u8]) -> Vec<AbortedTransaction> {
    decode(bytes).collect()
}

/// Entries of a `.snapshot`; `None` if it is damaged.
pub fn producers(bytes: &[u8]) -> Option<Vec<ProducerEntry>> {
    snapshot::decode(bytes)
}

fn decode<E: Entry>(bytes: &[u8]) -> impl Iterator<Item = E> {
    bytes.chunks_exact(E::SIZE).map(E::decode)
}

fn at(base: Offset, relative: u32) -> Offset {
    Offset(base.0.saturating_add(i64::from(relative)))
}

/// The entries before the zeros with which Kafka pads the file of an active segment.
fn used<T>(base: Offset, entries: impl Iterator<Item = T>, offset: impl Fn(&T) -> Offset) -> Vec<T> {
    let mut entries: Vec<T> = entries.collect();
    let end = entries.iter().skip(1).position(|entry| offset(entry) == base).map(|before| before + 1);
    entries.truncate(end.unwrap_or(entries.len()));
    entries
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn indexes_end_before_the_zeros() {
        let mut bytes = Vec::new();
        for (relative, position) in [(4, 0), (9, 500), (0, 0), (0, 0)] {
            IndexEntry { relative, position }.encode(&mut bytes);
        }
        assert_eq!(offset_index(Offset(100), &bytes), [(Offset(104), 0), (Offset(109), 500)]);
        let mut bytes = Vec::new();
        for (timestamp, relative) in [(7, 0), (8, 3), (0, 0)] {
            TimeEntry { timestamp, relative }.encode(&mut bytes);
        }
        let entry = |timestamp, offset| TimestampOffset { timestamp, offset: Offset(offset) };
        assert_eq!(time_index(Offset(100), &bytes), [entry(7, 100), entry(8, 103)]);
        assert_eq!(time_index(Offset(100), &[]), []);
    }
}
