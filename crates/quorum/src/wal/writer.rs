//! The thread that writes the log.

use super::stream::{Batch, Chunk, State};
use super::{CACHE_BYTES, Shared, copy};
use crate::disk::{DiskFile, SECTOR};
use milena_bug_switches::{Bug, is_on};
use milena_host::Instant;
use milena_host::{critical, thread};
use std::io;
use std::sync::Arc;
use std::time::Duration;

/// How often the writer looks for segments that were deleted from outside.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// Starts the writer of a log; it ends when the log is closed.
pub(super) fn spawn(shared: Arc<Shared>) -> io::Result<thread::JoinHandle> {
    let write =
        critical::thread("Raft log writer", move || Writer { shared, file: None, direct: None }.run());
    thread::spawn_with_stack("raft-log", 256 << 10, Box::new(write))
}

struct Writer {
    shared: Arc<Shared>,
    /// The segment being written, once it is open.
    file: Option<(u32, Arc<DiskFile>)>,
    /// The segment of `file`, for direct writes, if the disk takes them.
    direct: Option<Arc<DiskFile>>,
}

impl Writer {
    fn run(mut self) {
        let (mut checked, mut is_open) = (Instant::now(), true);
        while is_open {
            is_open = self.write_next();
            if !is_open || checked.elapsed() >= CHECK_INTERVAL {
                checked = Instant::now();
                if let Err(error) = self.restore_deleted() {
                    tracing::error!(dir = %self.shared.dir.display(), %error, event = "disk", "raft log cannot be checked");
                }
            }
        }
    }

    /// Writes deleted segments again from their open files. A job that deletes `*.log` would cost all metadata.
    fn restore_deleted(&mut self) -> io::Result<()> {
        let present = self.shared.disk.list(&self.shared.dir)?;
        let segments = self.shared.lock().segments.clone();
        for (segment, file) in segments {
            let path = self.shared.path(segment);
            if let Some(file) = file.filter(|_| !present.contains(&path)) {
                self.create(segment, &file.read_all()?)?;
                tracing::warn!(segment = %path.display(), event = "disk", "a deleted file of the raft log was written again");
            }
        }
        Ok(())
    }

    /// Waits up to [`CHECK_INTERVAL`] for a batch and makes it durable. `false` if the log is closed and empty.
    fn write_next(&mut self) -> bool {
        let (batch, end, keep_from, already_failed) = {
            let is_idle = |it: &mut State| it.pending.is_empty() && !it.closing;
            let mut state = self.shared.wake.wait_while(&self.shared.state, CHECK_INTERVAL, is_idle);
            if state.pending.is_empty() {
                return !state.closing;
            }
            while let Some((_, until)) = state.pending.opening {
                let left = until.saturating_duration_since(Instant::now());
                if left.is_zero() {
                    break;
                }
                drop(state);
                let is_open = |it: &mut State| it.pending.opening.is_some_and(|it| it.1 == until);
                state = self.shared.wake.wait_while(&self.shared.state, left, is_open);
            }
            if self.direct.is_some() && !state.pending.chunks.is_empty() {
                state.fill_sector();
            }
            let end = (state.segment, state.position);
            // The records of all purges up to now are in this batch or an earlier one: once the batch is durable, the
            // segments before `keep_from` may be deleted.
            let oldest = state.groups.values().filter_map(|log| log.oldest_segment()).min();
            let keep_from = oldest.unwrap_or(u32::MAX).min(end.0);
            (std::mem::take(&mut state.pending), end, keep_from, state.failed.clone())
        };
        let Batch { chunks, done, .. } = batch;
        let result = match already_failed {
            Some(reason) => Err(io::Error::other(reason)),
            None => self.write(chunks),
        };
        let mut expired = Vec::new();
        {
            let mut state = self.shared.lock();
            match &result {
                Ok(()) => {
                    state.written = end;
                    for log in state.groups.values_mut() {
                        log.evict(CACHE_BYTES, end);
                    }
                    let kept = state.segments.split_off(&keep_from);
                    expired.extend(std::mem::replace(&mut state.segments, kept).into_keys());
                }
                // A failed flush is never simply repeated: the kernel may have dropped the pages and report success the
                // next time.
                Err(error) if state.failed.is_none() => {
                    tracing::error!(dir = %self.shared.dir.display(), %error, "raft log cannot be written, stopping");
                    state.failed = Some(format!("raft log {}: {error}", self.shared.dir.display()));
                }
                Err(_) => {}
            }
        }
        for done in done {
            done(match &result {
                Ok(()) => Ok(()),
                Err(error) => Err(copy(error)),
            });
        }
        self.delete(&expired);
        true
    }

    fn write(&mut self, chunks: Vec<Chunk>) -> io::Result<()> {
        let count = chunks.len();
        for (nth, chunk) in chunks.into_iter().enumerate() {
            if chunk.fresh {
                self.create(chunk.segment, &chunk.bytes)?;
                self.shared.newest.send_replace(chunk.segment);
                continue;
            }
            debug_assert!(nth == 0 || count == 1, "only the first chunk continues a segment");
            let file = self.current(chunk.segment)?;
            // Only the first writes after a start and the last one of a segment are not whole sectors.
            let is_whole =
                [chunk.start as usize, chunk.bytes.len()].iter().all(|it| it.is_multiple_of(SECTOR));
            let file = self.direct.clone().filter(|_| is_whole).unwrap_or(file);
            // A flush that fails on a full disk may have dropped pages, so the chunk is written again before the next
            // flush. Everything before the chunk was already durable.
            self.shared.disk.again_with_room(|| {
                file.write_at(chunk.start, &chunk.bytes)?;
                if is_on(Bug::SkipRaftLogSync) { Ok(()) } else { file.sync() }
            })?;
        }
        Ok(())
    }

    /// Creates a segment under its name only when its first records are durable, so that recovery never finds a partial
    /// head.
    fn create(&mut self, segment: u32, bytes: &[u8]) -> io::Result<()> {
        let shared = &self.shared;
        let path = shared.path(segment);
        let temporary = path.with_extension("new");
        let mut created = None;
        shared.disk.again_with_room(|| {
            let file = shared.disk.create(&temporary)?;
            file.write_at(0, bytes)?;
            file.sync()?;
            created = Some(file);
            Ok(())
        })?;
        let file = created.expect("created, or failed");
        shared.disk.again_with_room(|| shared.disk.rename(&temporary, &path))?;
        shared.lock().segments.insert(segment, Some(file.clone()));
        (self.file, self.direct) = (Some((segment, file)), shared.disk.open_direct(&path));
        shared.disk.again_with_room(|| shared.disk.sync_dir(&shared.dir))
    }

    fn current(&mut self, segment: u32) -> io::Result<Arc<DiskFile>> {
        if let Some((open, file)) = &self.file
            && *open == segment
        {
            return Ok(file.clone());
        }
        let open = self.shared.lock().segments.get(&segment).cloned().flatten();
        let file = open.map_or_else(|| self.shared.disk.open(&self.shared.path(segment)), Ok)?;
        self.file = Some((segment, file.clone()));
        self.direct = self.shared.disk.open_direct(&self.shared.path(segment));
        Ok(file)
    }

    /// Deletes segments, oldest first. A failure only costs space: the deletion is repeated at the next start.
    fn delete(&self, segments: &[u32]) {
        for segment in segments {
            let path = self.shared.path(*segment);
            match self.shared.disk.remove(&path) {
                Ok(()) => tracing::debug!(segment = %path.display(), "raft log segment deleted"),
                Err(error) => {
                    tracing::warn!(segment = %path.display(), %error, "raft log segment not deleted")
                }
            }
        }
    }
}
