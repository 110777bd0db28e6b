//! The batches of a segment's file, one in memory at a time.

use std::fs::File;
use std::io::{self, BufReader, Read};
use std::path::Path;

use bytes::Bytes;
use milena_records::BatchHeader;

/// A log that is read from its start.
pub struct Batches {
    file: BufReader<File>,
    position: u64,
    size: u64,
}

impl Batches {
    /// Opens the log, to read no more than its first `max_bytes`.
    pub fn open(file: &Path, max_bytes: u64) -> io::Result<Self> {
        let file = File::open(file)?;
        let size = file.metadata()?.len().min(max_bytes);
        Ok(Self { file: BufReader::new(file), position: 0, size })
    }

    /// Bytes that no batch has been read from.
    pub fn left(&self) -> u64 {
        self.size - self.position
    }

    /// Position, header and bytes of the next batch; none if there is no whole one.
    pub fn next(&mut self) -> io::Result<Option<(u64, BatchHeader, Bytes)>> {
        if self.left() < BatchHeader::SIZE as u64 {
            return Ok(None);
        }
        let mut batch = vec![0; BatchHeader::SIZE];
        self.file.read_exact(&mut batch)?;
        let Ok(header) = BatchHeader::parse(&batch) else { return Ok(None) };
        if header.total_size() as u64 > self.left() {
            return Ok(None);
        }
        batch.resize(header.total_size(), 0);
        self.file.read_exact(&mut batch[BatchHeader::SIZE..])?;
        let position = self.position;
        self.position += batch.len() as u64;
        Ok(Some((position, header, batch.into())))
    }
}
