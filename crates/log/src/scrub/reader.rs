//! Reads the batches of a segment from the disk itself, and goes on after bytes that cannot be read.

use std::ops::Range;

use bytes::Bytes;
use milena_records::{BatchHeader, Offset};

use super::SegmentCheck;
use crate::cleaner::{CleaningError, Pace};
use crate::error::{Damage, Error};
use crate::names::LOG;
use crate::scan::{SEARCH, base_offset_in, check_batch};

pub(super) const CHUNK_BYTES: usize = 1 << 20;

pub(super) struct DiskReader<'a, 'p> {
    segment: &'a SegmentCheck,
    pace: &'a mut Pace<'p>,
    /// The positions that were read last, and what the disk gave for them.
    asked: Range<u64>,
    chunk: Result<Bytes, String>,
}

impl<'a, 'p> DiskReader<'a, 'p> {
    pub fn new(segment: &'a SegmentCheck, pace: &'a mut Pace<'p>) -> Self {
        Self { segment, pace, asked: 0..0, chunk: Ok(Bytes::new()) }
    }

    /// The verified batch at `position`, which must not begin before `least`.
    pub fn batch(
        &mut self,
        position: u64,
        least: Offset,
    ) -> Result<Result<(BatchHeader, Bytes), Damage>, CleaningError> {
        let header = self.header(position)?;
        // A damaged length must not decide how much memory is taken.
        let size = header.as_ref().map_or(0, BatchHeader::total_size).min(SEARCH as usize);
        let bytes = self.bytes(position, size + BatchHeader::SIZE)?;
        Ok(header.and_then(|it| Ok((it, bytes?))).map_err(Damage::Header).and_then(|(header, mut bytes)| {
            if bytes.len() < header.total_size() {
                let (found, wanted) = (bytes.len() as u64, header.total_size() as u64);
                return Err(Damage::Short { len: position + found, missing: wanted - found });
            }
            let batch = bytes.split_to(size);
            check_batch(&header, &batch, least..self.segment.offsets.end, || base_offset_in(&bytes))
                .map(|()| (header, batch))
        }))
    }

    /// The header at `position`, which is not verified.
    pub fn header(&mut self, position: u64) -> Result<Result<BatchHeader, String>, CleaningError> {
        Ok(self
            .bytes(position, BatchHeader::SIZE)?
            .and_then(|it| BatchHeader::parse(&it).map_err(|error| error.to_string())))
    }

    /// At least `len` bytes from `position` on; fewer at the end of the segment or of its file.
    fn bytes(&mut self, position: u64, len: usize) -> Result<Result<Bytes, String>, CleaningError> {
        let end_after = |len: usize| self.segment.size.min(position + len as u64);
        if position < self.asked.start || end_after(len) > self.asked.end {
            self.asked = position..end_after(len.max(CHUNK_BYTES));
            let (path, len) = (self.segment.path(LOG), self.asked.end - position);
            self.chunk = match self
                .segment
                .storage
                .fs
                .read_uncached(&path, position, len as usize)
                .map_err(Error::io("read", &path))
            {
                Err(error) if error.is_out_of_descriptors() => return Err(error.into()),
                read => read.map(Bytes::from).map_err(|error| error.to_string()),
            };
            if !(self.pace)(len) {
                return Err(CleaningError::GivenUp);
            }
        }
        Ok(self.chunk.clone().map(|it| it.slice(it.len().min((position - self.asked.start) as usize)..)))
    }
}
