//! Puts an object together: batches as they stand in the log, then a footer.

use std::collections::BTreeMap;

use bytes::Bytes;
use milena_log::AbortedTransaction;
use milena_records::{BatchHeader, Offset};

use crate::part::{checksum, seal};
use crate::stored::{Aborted, Chunk, Entry, Footer};

/// An object that is being filled.
pub(crate) struct ObjectBuilder {
    pub entry: Entry,
    /// The pieces of each chunk. They are not copied.
    chunks: Vec<Vec<Bytes>>,
    /// By the offsets of their markers.
    aborted: BTreeMap<Offset, Aborted>,
    chunk_bytes: u64,
}

impl ObjectBuilder {
    /// An object for the offsets from `start` on.
    pub fn new(start: Offset, chunk_bytes: usize) -> Self {
        let entry = Entry { start: start.0, end: start.0, objects: 1, max_timestamp: -1, ..Entry::default() };
        Self { entry, chunks: Vec::new(), aborted: BTreeMap::new(), chunk_bytes: chunk_bytes as u64 }
    }

    /// Adds one or more batches, with their headers and the aborted transactions that overlap them.
    pub fn push(&mut self, batches: Bytes, headers: &[BatchHeader], aborted: &[AbortedTransaction]) {
        let (entry, bytes) = (&mut self.entry, batches.len() as u64);
        if entry.chunks.last().is_none_or(|it| it.bytes + bytes > self.chunk_bytes) {
            entry.chunks.push(Chunk {
                first_timestamp: headers[0].max_timestamp,
                max_timestamp: -1,
                ..Chunk::default()
            });
            self.chunks.push(Vec::new());
        }
        let at = self.chunks.len() - 1;
        let chunk = &mut entry.chunks[at];
        chunk.end = headers[headers.len() - 1].next_offset().0;
        chunk.bytes += bytes;
        chunk.max_timestamp = headers.iter().map(|it| it.max_timestamp).fold(chunk.max_timestamp, i64::max);
        chunk.has_aborted |= !aborted.is_empty();
        (entry.end, entry.max_timestamp) = (chunk.end, entry.max_timestamp.max(chunk.max_timestamp));
        entry.bytes += bytes;
        self.chunks[at].push(batches);
        self.aborted.extend(aborted.iter().map(|it| {
            let (producer_id, first_offset) = (it.producer_id.0, it.first_offset.0);
            (it.last_offset, Aborted { producer_id, first_offset, last_offset: it.last_offset.0 })
        }));
    }

    /// The producers whose transaction is aborted by a marker beyond the object.
    pub fn aborted_later(&self) -> Vec<i64> {
        let later = self.aborted.range(Offset(self.entry.end)..).map(|(_, it)| it);
        later.filter(|it| it.first_offset < self.entry.end).map(|it| it.producer_id).collect()
    }

    /// Its entry, as yet without a name, and its content.
    pub fn finish(self, topic: &str, partition: i32) -> (Entry, Vec<Bytes>) {
        let Self { mut entry, chunks, aborted, .. } = self;
        entry.chunks.iter_mut().zip(&chunks).for_each(|(chunk, pieces)| chunk.crc = checksum(pieces));
        let (topic, aborted) = (topic.to_owned(), aborted.into_values().collect());
        let footer = seal(&Footer { topic, partition, start: entry.start, end: entry.end, aborted });
        entry.footer_bytes = footer.len() as u64;
        (entry, chunks.into_iter().flatten().chain([footer]).collect())
    }
}
