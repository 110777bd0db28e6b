//! Puts older batches in front of a log: those that only tiered storage had.
//!
//! They are written under temporary names without the partition's lock. The newest segment is renamed first, so a crash
//! leaves a log without a gap.

use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use milena_partition::OpenTransactions;
use milena_records::{Offset, StoredBatch, batches};

use crate::cleaner::CleanedSegment;
use crate::config::LogConfig;
use crate::error::Error;
use crate::log::Log;
use crate::names::{self, TEMPORARY};
use crate::segment::{Place, Segment};
use crate::storage::Storage;

const BUFFER_BYTES: usize = 256 << 10;

/// Segments for the offsets before a log's start. Dropping it removes their files.
#[derive(Debug)]
pub struct Prefix {
    storage: Arc<Storage>,
    dir: Box<Path>,
    config: Arc<LogConfig>,
    offsets: Range<Offset>,
    now_ms: i64,
    transactions: OpenTransactions,
    open: Option<CleanedSegment>,
    /// Each with the suffixes of its files, `.log` first.
    closed: Vec<(Segment, Vec<&'static str>)>,
}

impl Prefix {
    /// Adds the next batches, which the caller has verified. Returns the offset after them, if there are any.
    pub fn append(&mut self, bytes: &Bytes) -> Result<Option<Offset>, Error> {
        let mut end = None;
        for (header, batch) in batches(bytes).map_while(Result::ok) {
            let is_full = self.open.as_ref().is_some_and(|it| {
                it.size() + batch.len() as u64 > self.config.segment_bytes.into()
                    || it.segment.indexes_full(&self.config)
                    || !it.segment.can_index(header.last_offset())
                    // Retention removes whole segments.
                    || it.segment.first_timestamp.is_some_and(|first| header.max_timestamp.saturating_sub(first) > self.config.segment_ms)
            });
            if is_full {
                self.close()?;
            }
            if self.open.is_none() && self.closed.is_empty() {
                // Compaction may have removed the first offsets, and more of them than an index can skip.
                let first = self.create(self.offsets.start.min(header.base_offset))?;
                let fits = first.segment.can_index(header.last_offset());
                self.open = Some(first);
                if !fits {
                    self.close()?;
                }
            }
            let open = self.open.take().map_or_else(|| self.create(header.base_offset), Ok)?;
            let open = self.open.insert(open);
            open.write(&header, &[&batch], self.config.index_interval_bytes)?;
            open.segment.learn_transaction(
                &header,
                StoredBatch::received(&batch).control(),
                &mut self.transactions,
            );
            end = Some(header.next_offset());
        }
        Ok(end)
    }

    /// Makes the last segment durable. Call this before [`Log::prepend`].
    pub fn close(&mut self) -> Result<(), Error> {
        let mut open = self.open.take().map_or_else(|| self.create(self.offsets.start), Ok)?;
        open.finish(self.now_ms)?;
        open.taken = true;
        let empty = Segment::new(Place { storage: &self.storage, dir: &self.dir }, Offset::ZERO, 0);
        self.closed.push((std::mem::replace(&mut open.segment, empty), open.suffixes()));
        Ok(())
    }

    fn create(&self, base: Offset) -> Result<CleanedSegment, Error> {
        CleanedSegment::create_as(TEMPORARY, &self.storage, &self.dir, base, BUFFER_BYTES)
    }
}

impl Drop for Prefix {
    fn drop(&mut self) {
        for (segment, suffixes) in &self.closed {
            for suffix in suffixes {
                // Leftovers are removed when the log is opened.
                let _ = self.storage.fs.remove_file(&names::file(
                    &self.dir,
                    segment.base_offset,
                    &format!("{suffix}{TEMPORARY}"),
                ));
            }
        }
    }
}

impl Log {
    /// An empty prefix for the offsets from `start` up to this log's first one.
    pub fn begin_prefix(&self, start: Offset, now_ms: i64) -> Prefix {
        Prefix {
            storage: Arc::clone(&self.storage),
            dir: self.dir.clone(),
            config: Arc::clone(&self.config),
            offsets: start..self.log_start,
            now_ms,
            transactions: OpenTransactions::default(),
            open: None,
            closed: Vec::new(),
        }
    }

    /// Makes the whole log dirty, and ends a cleaning that is under way. Otherwise the cleaner would drop tombstones
    /// without the values that a prefix has for their keys.
    pub fn forget_cleaning(&mut self) {
        self.cleaned_to = Offset::ZERO;
        self.flush.lock().expect("no panic while the lock is held").generation += 1;
    }

    /// Lets the log begin with `prefix`. Returns false if it has moved, or begins elsewhere by now.
    ///
    /// The owner has checkpointed the result of [`Log::forget_cleaning`], and a recovery point from the log start on:
    /// above that, the gaps of compaction would count as lost batches.
    pub fn prepend(&mut self, prefix: &mut Prefix) -> Result<bool, Error> {
        self.check_online()?;
        if prefix.dir != self.dir || [self.log_start, self.segments[0].base_offset] != [prefix.offsets.end; 2]
        {
            return Ok(false);
        }
        self.forget_cleaning();
        self.forget_summary()?;
        self.hints.lock().expect("no panic while the lock is held").clear();
        self.flush.lock().expect("no panic while the lock is held").pending.names_changed();
        while let Some((segment, suffixes)) = prefix.closed.pop() {
            for suffix in suffixes.iter().rev() {
                let from = self.place().path(segment.base_offset, &format!("{suffix}{TEMPORARY}"));
                let to = self.place().path(segment.base_offset, suffix);
                self.storage.fs.rename(&from, &to).map_err(Error::io("rename", &from))?;
            }
            self.log_start = segment.base_offset.max(prefix.offsets.start);
            self.segments.insert(0, segment);
        }
        self.summarize();
        self.storage.fs.sync_dir(&self.dir).map_err(Error::io("sync", &self.dir))?;
        Ok(true)
    }
}
