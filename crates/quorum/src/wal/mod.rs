//! The Raft log on disk: one append-only sequence of records for all groups of the node.
//!
//! Votes, entries, truncations and purges of every group go into one stream of segment files, in the order in which
//! they were submitted. One thread writes: it takes everything submitted since its last flush, writes it at once and
//! calls `fdatasync` once; then all callbacks of that batch run, in order. So a busy node needs one flush for hundreds
//! of entries, and an idle one needs none.
//!
//! A new segment begins with the votes and positions of all groups, so a segment can be deleted as soon as no group has
//! a live entry in it. Submitted entries are readable at once from memory, and later from their file.

mod cut;
mod end_mark;
mod group_log;
mod record;
mod recovery;
mod stream;
mod writer;

#[cfg(test)]
mod tests;

use crate::disk::{Disk, DiskFile};
use crate::error::OpenError;
use bytes::Bytes;
use milena_host::waiting::Condvar;
use milena_state_machine::GroupId;
use record::{HEADER, Head};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};
use stream::State;
use thiserror::Error;
use tokio::sync::watch;

pub(crate) use cut::Cut;
pub(crate) use group_log::{Position, StoredVote};
pub(crate) use record::Kind as RecordKind;
pub(crate) use record::{RawEntry, crc32c};
pub use recovery::Recovery;

/// Payload bytes of each group that stay in memory after they were written. Reads for followers that keep up, and for
/// the state machine, need no file.
const CACHE_BYTES: usize = 2 << 20;

/// The log is damaged from `position` of `file` on.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("raft log {file}: damage at position {position}: {what}", file = file.display())]
pub struct Damage {
    pub file: PathBuf,
    /// Position in the file where the first damaged record starts.
    pub position: u64,
    pub what: String,
}

/// Called when the operation is durable, or has failed.
pub(crate) type Done = Box<dyn FnOnce(io::Result<()>) + Send>;

struct Shared {
    disk: Arc<Disk>,
    dir: PathBuf,
    segment_bytes: u64,
    identity: [u8; 16],
    state: Mutex<State>,
    wake: Condvar,
    /// Number of the newest segment.
    newest: watch::Sender<u32>,
}

/// The open log. If it is dropped without [`Wal::close`], submitted records are still written, and errors only logged.
pub(crate) struct Wal {
    shared: Arc<Shared>,
    writer: Mutex<Option<milena_host::thread::JoinHandle>>,
}

impl Wal {
    /// Opens the log in `dir`, or prepares a new one; nothing is written before the first record. Damage is reported,
    /// never repaired by dropping records.
    pub(crate) fn open(
        disk: Arc<Disk>,
        dir: &Path,
        segment_bytes: u64,
    ) -> Result<(Wal, Recovery), OpenError> {
        let found = recovery::recover(&disk, dir)?;
        let report = found.report.clone();
        let shared = Arc::new(Shared {
            disk,
            dir: dir.to_owned(),
            segment_bytes,
            identity: found.identity,
            newest: watch::channel(found.segment).0,
            state: Mutex::new(State::new(found)),
            wake: Condvar::default(),
        });
        let writer = writer::spawn(shared.clone()).map_err(OpenError::io("start the writer of", dir))?;
        Ok((Wal { shared, writer: Mutex::new(Some(writer)) }, report))
    }

    /// A random number from the creation of the log, with which other files refer to it.
    pub(crate) fn identity(&self) -> [u8; 16] {
        self.shared.identity
    }

    /// Appends entries; they are readable at once. `done` runs when they are durable.
    pub(crate) fn append(&self, group: u8, entries: Vec<RawEntry>, done: Done) -> io::Result<()> {
        let mut state = match self.shared.writable() {
            Ok(state) => state,
            Err(error) => {
                done(Err(copy(&error)));
                return Err(error);
            }
        };
        // Checked before anything is encoded: recovery refuses a file with a gap.
        if let Err(what) = state.group(group).check_next(&entries) {
            let error = io::Error::new(io::ErrorKind::InvalidInput, format!("raft group {group}: {what}"));
            done(Err(copy(&error)));
            return Err(error);
        }
        state.record_committed(&self.shared, group);
        state.record_entries(&self.shared, group, entries);
        state.pending.done.push(done);
        self.shared.wake.notify_one();
        Ok(())
    }

    /// Stores a vote. `done` runs when it is durable, after everything submitted before it.
    pub(crate) fn save_vote(&self, group: u8, vote: StoredVote, done: Done) -> io::Result<()> {
        let mut state = self.shared.writable()?;
        state.group(group).vote = Some(vote);
        state.record_vote(&self.shared, group, vote);
        state.pending.opening = None;
        state.pending.done.push(done);
        self.shared.wake.notify_one();
        Ok(())
    }

    /// Records a vote without waiting. It is written before the next record, or at the close.
    pub(crate) fn note_vote(&self, group: u8, vote: StoredVote) -> io::Result<()> {
        let mut state = self.shared.writable()?;
        state.group(group).vote = Some(vote);
        state.record_vote(&self.shared, group, vote);
        Ok(())
    }

    /// Records the commit index. Except for schemas, it is written along with the next record, or at the close.
    pub(crate) fn save_committed(&self, group: u8, committed: Option<Position>) -> io::Result<()> {
        let mut state = self.shared.writable()?;
        state.group(group).committed = committed;
        // The next schema may come weeks later. After a restore the last one would pass for never committed, and its
        // id would be given out again.
        if group == GroupId::SCHEMAS.0 {
            state.record_committed(&self.shared, group);
            self.shared.wake.notify_one();
        }
        Ok(())
    }

    /// The newest position of a group's log that is known to be committed, given that `applied` is.
    pub(crate) fn committed(&self, group: u8, applied: Option<Position>) -> Option<Position> {
        self.shared.lock().group(group).committed_within(applied)
    }

    /// Size of a group's live entries after `index`.
    pub(crate) fn bytes_after(&self, group: u8, index: u64) -> u64 {
        let mut state = self.shared.lock();
        let log = state.group(group);
        let indexes = index.saturating_add(1).max(log.first())..log.end();
        indexes.filter_map(|at| log.slot(at)).map(|it| u64::from(it.payload_len)).sum()
    }

    /// The positions of a group's log.
    pub(crate) fn positions(&self, group: u8) -> Positions {
        let mut state = self.shared.lock();
        let log = state.group(group);
        Positions {
            vote: log.vote,
            committed: log.committed,
            purged: log.purged,
            last: log.last(),
            first: log.first(),
            len: log.len(),
        }
    }

    /// Number of segments from the oldest with a live entry of the group to the one being written.
    pub(crate) fn segments_held(&self, group: u8) -> u32 {
        let mut state = self.shared.lock();
        let newest = state.segment;
        state.group(group).oldest_segment().map_or(0, |oldest| newest - oldest + 1)
    }

    /// The existing entries from `start` to before `end`, limited to `max_bytes` (but at least one).
    pub(crate) fn read(
        &self,
        group: u8,
        start: u64,
        end: u64,
        max_bytes: usize,
    ) -> io::Result<Vec<RawEntry>> {
        enum Source {
            Memory(Bytes),
            File(Arc<DiskFile>, u32),
        }
        let mut wanted = Vec::new();
        {
            let mut guard = self.shared.lock();
            let state = &mut *guard;
            let log = state.groups.entry(group).or_default();
            let mut bytes = 0;
            for index in start.max(log.first())..end.min(log.end()) {
                let slot = log.slot(index).expect("within the live entries");
                bytes += slot.payload_len as usize;
                if bytes > max_bytes && !wanted.is_empty() {
                    break;
                }
                let source = match &slot.payload {
                    Some(payload) => Source::Memory(payload.clone()),
                    None => {
                        let handle =
                            state.segments.get_mut(&slot.segment).expect("segments of live entries are kept");
                        Source::File(self.shared.handle(slot.segment, handle)?, slot.position)
                    }
                };
                wanted.push((index, slot.term, slot.kind, slot.payload_len, source));
            }
        }
        let mut entries = Vec::with_capacity(wanted.len());
        for (index, term, kind, payload_len, source) in wanted {
            let payload = match source {
                Source::Memory(payload) => payload,
                Source::File(file, position) => {
                    let mut bytes = vec![0; HEADER + payload_len as usize];
                    file.read_at(u64::from(position), &mut bytes)?;
                    let sound = record::decode(&bytes)
                        .is_some_and(|found| found.head == Head { kind, group, index, term });
                    if !sound {
                        let what =
                            format!("entry {index} of group {group} at position {position} is damaged");
                        return Err(io::Error::new(io::ErrorKind::InvalidData, what));
                    }
                    Bytes::from(bytes).slice(HEADER..)
                }
            };
            entries.push(RawEntry { kind, index, term, payload });
        }
        Ok(entries)
    }

    /// Changes whenever a new segment begins.
    pub(crate) fn segment_watch(&self) -> watch::Receiver<u32> {
        self.shared.newest.subscribe()
    }

    /// Reads all segments, and returns the first damage.
    pub(crate) fn verify(&self) -> Option<OpenError> {
        let segments: Vec<u32> = self.shared.lock().segments.keys().copied().collect();
        let damage = |it: &u32| recovery::verify(&self.shared.disk, &self.shared.path(*it)).err();
        // A segment may be about to be created or deleted.
        let suspect = segments.iter().find(|it| damage(it).is_some())?;
        milena_host::waiting::sleep(std::time::Duration::from_secs(1));
        damage(suspect).filter(|_| self.shared.lock().segments.contains_key(suspect))
    }

    /// Notes how far the closed log goes.
    pub(crate) fn mark_end(&self) {
        let state = self.shared.lock();
        if state.failed.is_none() && state.position > 0 {
            end_mark::write(&self.shared.dir, state.segment, state.position);
        }
    }

    /// Why the log stopped, if it did.
    pub(crate) fn failure(&self) -> Option<String> {
        self.shared.lock().failed.clone()
    }

    /// Writes and flushes the remaining records and ends the writer. Blocks for that long.
    pub(crate) fn close(&self) {
        {
            let mut state = self.shared.lock();
            if state.failed.is_none() {
                let groups: Vec<u8> = state.groups.keys().copied().collect();
                for group in groups {
                    state.record_committed(&self.shared, group);
                }
            }
            state.closing = true;
            state.pending.opening = None;
            self.shared.wake.notify_one();
        }
        if let Some(writer) = self.writer.lock().unwrap().take() {
            // The writer panics only if a callback did; the log is then as after a crash.
            writer.join();
        }
    }
}

impl Drop for Wal {
    fn drop(&mut self) {
        self.shared.lock().closing = true;
        self.shared.wake.notify_one();
    }
}

/// The positions of a group's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Positions {
    pub vote: Option<StoredVote>,
    pub committed: Option<Position>,
    pub purged: Option<Position>,
    pub last: Option<Position>,
    /// Index of the first live entry.
    pub first: u64,
    /// Number of live entries.
    pub len: usize,
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    fn writable(&self) -> io::Result<MutexGuard<'_, State>> {
        let state = self.lock();
        match &state.failed {
            Some(reason) => Err(io::Error::other(reason.clone())),
            None if state.closing => Err(io::Error::other("the log is closed")),
            None => Ok(state),
        }
    }

    fn path(&self, segment: u32) -> PathBuf {
        segment_path(&self.dir, segment)
    }

    fn handle(&self, segment: u32, slot: &mut Option<Arc<DiskFile>>) -> io::Result<Arc<DiskFile>> {
        if slot.is_none() {
            *slot = Some(self.disk.open(&self.path(segment))?);
        }
        Ok(slot.clone().expect("just opened"))
    }
}

fn segment_path(dir: &Path, segment: u32) -> PathBuf {
    dir.join(format!("{segment:010}.log"))
}

/// An error with the same kind and text: `io::Error` is not `Clone`.
fn copy(error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), error.to_string())
}
