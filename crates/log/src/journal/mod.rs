//! The journal of a data directory makes the new batches of many logs durable with one write and one sync.
//!
//! It has copies of bytes that were appended to segments. Only a start reads it: see [`replay`]. When one of its two files
//! is full, the logs in it are synced, and the file is used again: see [`trim`]. A log leaves the journal before its files
//! change in any other way than by an append, or a replay would undo that change.

mod files;
mod format;
mod replay;
mod trim;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use milena_bug_switches::{Bug, is_on};
use tracing::warn;

use crate::error::Error;
use crate::flush::{FlushState, Tail, lock, sync_alone};
use crate::fs::{File, FileSystem, Open, Wait};
use crate::log::Log;
use crate::log_ends::{NameHash, name_hash};
use crate::names::{self, LOG};
use crate::storage::Storage;

use files::Files;
use format::{ENTRY_BYTES, Entry, Extent, Group, LogId, SECTOR};
pub use trim::Trim;

/// More new bytes of one log are synced in their segment. Writing them twice would cost more than that sync.
const MOST_OF_LOG: u64 = 256 << 10;
/// Most bytes of entries in a group, which is put together in memory.
const MOST_OF_GROUP: u64 = 2 << 20;

/// It has no file and no descriptor until [`Storage::begin_journal`]. The locks are taken in the order of the fields.
#[derive(Debug, Default)]
pub(crate) struct Journal {
    /// Held while `flush-checkpoint` is replaced.
    stage: Mutex<trim::Stage>,
    /// Held during each write and sync.
    files: Mutex<Option<Files>>,
    /// The logs that have entries.
    logs: Mutex<BTreeMap<NameHash, Journalled>>,
    is_open: AtomicBool,
    needs_trim: AtomicBool,
}

/// The newest entry of a log.
#[derive(Debug, Clone)]
struct Journalled {
    log: LogId,
    dir: PathBuf,
    state: Arc<Mutex<FlushState>>,
    /// See [`FlushState::generation`].
    log_generation: u64,
    tail: Tail,
    /// The generation of the journal that has it.
    generation: u64,
}

impl Journalled {
    /// Syncs the segment, after which the log needs none of its entries up to this one.
    fn sync(&self, fs: &dyn FileSystem) -> Result<(), Error> {
        let path = names::file(&self.dir, self.tail.segment, LOG);
        let sync = || {
            // While the journal is full, the flushes of the logs do the work of the trim.
            if lock(&self.state).has_synced(self.log_generation, self.tail.end) {
                return Ok(());
            }
            match fs.open(&path, Open::Existing) {
                // Retention has removed it.
                Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(()),
                file => file.and_then(|it| it.sync()).map_err(Error::io("sync", &path)),
            }
        };
        sync_alone(&self.state, &self.dir, sync, |state| {
            if state.generation == self.log_generation {
                state.recovery_point = state.recovery_point.max(self.tail.end);
            }
        })
        .map(drop)
    }
}

/// A flush for [`Storage::write_journal`]. Dropping it leaves everything as unsynced as it was.
#[derive(Debug)]
pub struct JournalFlush {
    storage: Arc<Storage>,
    entry: Journalled,
    file: Arc<dyn File>,
    /// Where the bytes begin that are not durable.
    position: u64,
    is_done: bool,
}

impl JournalFlush {
    /// Whether the batches are durable. If not, the log needs a [`crate::FlushHandle`].
    pub fn is_done(&self) -> bool {
        self.is_done
    }

    fn len(&self) -> u64 {
        self.entry.tail.bytes - self.position
    }
}

/// What one call of [`Storage::write_journal`] has made durable.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct JournalSync {
    /// Groups, each with its sync.
    pub groups: u64,
    /// Logs with new batches.
    pub entries: u64,
    /// Bytes written.
    pub bytes: u64,
}

impl Log {
    /// Prepares to make the log durable through the journal; `None` unless it has only a few new batches in its active
    /// segment, and all its other files are durable.
    pub fn journal_flush(&self) -> Option<JournalFlush> {
        let (state, tail) = (self.online_state().ok()?, self.tail());
        let durable = state.tail.filter(|it| (it.segment, it.aborted) == (tail.segment, tail.aborted))?;
        let has_more = self.epochs_changed || self.is_summary_due || state.has_other_files();
        if has_more || tail.bytes - durable.bytes > MOST_OF_LOG || !self.storage.has_journal() {
            return None;
        }
        let entry = Journalled {
            log: LogId::new(self.name_hash, self.topic_id),
            dir: self.dir.to_path_buf(),
            state: Arc::clone(&self.flush),
            log_generation: state.generation,
            tail,
            generation: 0,
        };
        drop(state);
        let (storage, file) = (Arc::clone(&self.storage), self.active().log_file(self.place()).ok()?);
        Some(JournalFlush { storage, entry, file, position: durable.bytes, is_done: tail == durable })
    }
}

impl Storage {
    /// Whether [`Storage::begin_journal`] has created a journal.
    pub fn has_journal(&self) -> bool {
        self.journal.is_open.load(Ordering::Relaxed)
    }

    /// Does as many of `flushes` as the journal has room for, with one sync for every 2 MiB; `None` if there was no sync.
    pub fn write_journal(&self, flushes: &mut [JournalFlush]) -> Option<JournalSync> {
        let mut files = lock(&self.journal.files);
        let files = files.as_mut().filter(|it| !it.has_failed)?;
        let mut synced = JournalSync::default();
        while flushes.iter().any(|it| !it.is_done) {
            let written = self
                .write_group(files, flushes)
                .inspect_err(|error| warn!(%error, "journal not written; each log is flushed by itself"));
            let Ok(Some((entries, bytes))) = written else { break };
            synced = JournalSync {
                groups: synced.groups + 1,
                entries: synced.entries + entries,
                bytes: synced.bytes + bytes,
            };
        }
        self.journal.needs_trim.store(files.uses_both() || files.has_failed, Ordering::Relaxed);
        (synced.groups > 0).then_some(synced)
    }

    /// Returns how many entries and bytes it has written.
    fn write_group(
        &self,
        files: &mut Files,
        flushes: &mut [JournalFlush],
    ) -> Result<Option<(u64, u64)>, Error> {
        let (mut chosen, mut bytes) = (Vec::with_capacity(flushes.len()), 0);
        for it in flushes.iter_mut().filter(|it| !it.is_done && std::ptr::eq(&*it.storage, self)) {
            if bytes + ENTRY_BYTES + it.len() <= MOST_OF_GROUP {
                bytes += ENTRY_BYTES + it.len();
                chosen.push(it);
            }
        }
        // Each log keeps a sector for leaving the journal.
        let kept = (lock(&self.journal.logs).len() + chosen.len()) as u64 * SECTOR;
        if chosen.is_empty() || !files.make_room(Group::size(bytes) + kept)? {
            return Ok(None);
        }
        // From here on these logs wait in `leave_journal`, so their bytes stay as they are.
        chosen.retain_mut(|it| self.enter(it, files.mark.synced.generation));
        let mut group = Group::new(bytes);
        chosen.retain(|it| {
            let (Journalled { log, tail, .. }, position, len) = (&it.entry, it.position, it.len() as usize);
            let extent = Extent { segment: tail.segment, position, end: tail.end };
            group.add_bytes(*log, extent, len, |into| {
                drop(it.file.read_part(into, position, len, Wait::ForDisk))
            })
        });
        if chosen.is_empty() {
            return Ok(None);
        }
        let synced = (chosen.len() as u64, files.append(group)?);
        for it in chosen {
            let mut state = lock(&it.entry.state);
            it.is_done = state.generation == it.entry.log_generation;
            if it.is_done {
                state.made_durable(it.entry.tail);
            }
        }
        Ok(Some(synced))
    }

    /// Notes that a log is about to get an entry. Returns false if it must get none.
    fn enter(&self, flush: &mut JournalFlush, generation: u64) -> bool {
        let (mut logs, entry) = (lock(&self.journal.logs), &flush.entry);
        let state = lock(&entry.state);
        if state.generation != entry.log_generation || state.failed {
            return false;
        }
        // Another flush has been faster, and the cleaner may have replaced the segment since.
        if state.durable_end() >= entry.tail.end {
            flush.is_done = true;
            return false;
        }
        match logs.get_mut(&entry.log.name).filter(|it| Arc::ptr_eq(&it.state, &entry.state)) {
            Some(known) => {
                (known.tail, known.log_generation, known.generation) =
                    (entry.tail, entry.log_generation, generation)
            }
            // The disk behind a link may be missing at the next start.
            None if self.fs.link_target(&entry.dir).is_some() => return false,
            None => drop(logs.insert(entry.log.name, Journalled { generation, ..entry.clone() })),
        }
        true
    }

    /// Syncs the batches that the journal has of the log in the folder `log`, and makes its entries void. This precedes
    /// each truncation, each replacement of a segment, and each change of the folder's name.
    pub fn leave_journal(&self, log: &Path) -> Result<(), Error> {
        if !self.has_journal() || is_on(Bug::KeepJournalOfChangedLog) {
            return Ok(());
        }
        let name = name_hash(log);
        let newest = || lock(&self.journal.logs).get(&name).cloned();
        while let Some(entry) = newest() {
            // Outside the lock, so that other logs do not wait for this file.
            entry.sync(&*self.fs)?;
            let mut files = lock(&self.journal.files);
            if let Some(files) = files.as_mut().filter(|_| newest().is_some_and(|it| it.tail == entry.tail)) {
                let written = files.append(Group::new(ENTRY_BYTES).with(Entry::Forget(entry.log)));
                self.journal.needs_trim.fetch_or(files.has_failed, Ordering::Relaxed);
                written?;
                lock(&self.journal.logs).remove(&name);
            }
        }
        Ok(())
    }
}
