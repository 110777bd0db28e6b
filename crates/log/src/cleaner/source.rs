//! Reads a segment batch by batch, in large chunks. Every checksum is verified, because damage could go unnoticed after
//! a batch is rewritten.
//!
//! What had to come from the disk leaves the page cache again, or a long log would push the ends of the others out.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use milena_records::{BatchHeader, Offset};

use crate::cleaner::{CleaningError, Pace, View, log_path};
use crate::error::{Damage, Error};
use crate::fs::{File, FileSystem, Open, Wait, read_up_to};
use crate::offset_sums::OffsetSum;
use crate::scan::{base_offset_in, check_batch};
use crate::storage::Storage;

/// The batches of a segment from its start.
pub(crate) struct BatchSource {
    /// The bytes so far that were not in the page cache.
    pub cold_bytes: u64,
    fs: Arc<dyn FileSystem>,
    file: Arc<dyn File>,
    path: PathBuf,
    /// Where `chunk` begins.
    position: u64,
    end: u64,
    chunk: Bytes,
    chunk_bytes: usize,
    /// The offsets that the next batch may have.
    allowed: Range<Offset>,
    /// Where the current batch begins.
    batch_at: u64,
    /// That of the segment, and that of the batches so far.
    sums: (OffsetSum, OffsetSum),
}

impl BatchSource {
    /// Reads a segment `chunk_bytes` at a time.
    ///
    /// Bypasses the cache of open files, so that a cleaning does not evict other files.
    pub fn open(storage: &Storage, dir: &Path, view: &View, chunk_bytes: usize) -> Result<Self, Error> {
        let path = log_path(dir, view.base);
        let file = storage.fs.open(&path, Open::Existing).map_err(Error::io("open", &path))?;
        // Pages that the kernel has read ahead would look as if others had cached them.
        file.stop_reading_ahead();
        let chunk_bytes = chunk_bytes.max(BatchHeader::SIZE);
        Ok(Self {
            cold_bytes: 0,
            fs: Arc::clone(&storage.fs),
            file,
            path,
            position: 0,
            end: view.size,
            chunk: Bytes::new(),
            chunk_bytes,
            allowed: view.base..view.end,
            sums: (view.offset_sum, OffsetSum::EMPTY),
            batch_at: 0,
        })
    }

    pub fn next(&mut self, pace: &mut Pace<'_>) -> Result<Option<(BatchHeader, Bytes)>, CleaningError> {
        self.batch_at = self.position;
        if self.position == self.end {
            self.sums.0.check(self.sums.1).map_err(|damage| self.damaged(damage))?;
            return Ok(None);
        }
        self.fill(BatchHeader::SIZE, pace)?;
        let header = BatchHeader::parse(&self.chunk);
        let header = header.map_err(|error| self.damaged(Damage::Header(error.to_string())))?;
        let size = header.total_size();
        self.fill(size + BatchHeader::SIZE, pace)?;
        if self.chunk.len() < size {
            let missing = (size - self.chunk.len()) as u64;
            return Err(self.damaged(Damage::Short { len: self.end, missing }).into());
        }
        let batch = self.chunk.split_to(size);
        self.position += size as u64;
        check_batch(&header, &batch, self.allowed.clone(), || base_offset_in(&self.chunk))
            .map_err(|damage| self.damaged(damage))?;
        self.allowed.start = header.next_offset();
        self.sums.1.add(header.last_offset());
        Ok(Some((header, batch)))
    }

    /// An error for damage in the current batch.
    pub fn damaged(&self, damage: Damage) -> Error {
        Error::Damaged { path: self.path.clone(), position: self.batch_at, damage }
    }

    /// Buffers at least `want` bytes, fewer only at the end.
    fn fill(&mut self, want: usize, pace: &mut Pace<'_>) -> Result<(), CleaningError> {
        if self.chunk.len() >= want.min((self.end - self.position) as usize) {
            return Ok(());
        }
        let held = self.chunk.len();
        let left = (self.end - self.position) as usize - held;
        let more = want.max(self.chunk_bytes).saturating_sub(held).min(left);
        let mut bytes = Vec::with_capacity(held + more);
        bytes.extend_from_slice(&self.chunk);
        self.read(&mut bytes, self.position + held as u64, more).map_err(Error::io("read", &self.path))?;
        self.chunk = bytes.into();
        if pace(more as u64) { Ok(()) } else { Err(CleaningError::GivenUp) }
    }

    fn read(&mut self, into: &mut Vec<u8>, position: u64, len: usize) -> io::Result<()> {
        // A real error comes again below.
        let cached = self.file.read_part(into, position, len, Wait::Never).unwrap_or(0);
        if cached < len {
            let cold = position + cached as u64..position + len as u64;
            read_up_to(&*self.file, into, cold.start, len - cached)?;
            self.cold_bytes += cold.end - cold.start;
            self.fs.evict(&self.path, cold);
        }
        Ok(())
    }
}
