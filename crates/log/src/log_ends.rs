//! `log-ends`: where each replicated log of a data directory ends. After a crash of the process,
//! nothing else tells a shortened log from an unfinished write, and its followers would truncate their copies to it.
//!
//! The file is never synced, and is removed after a loss of power. It has 32 bytes for each log: a hash of its directory's
//! name, half of its topic id, its end offset, the leader epoch of its last batch, and a CRC-32C.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, IoSlice};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use crc_fast::CrcAlgorithm;
use milena_partition::EpochEnd;
use milena_records::{LeaderEpoch, Offset};

use crate::error::Error;
use crate::fs::{File, FileSystem, Open, read_exact_at, write_all_at};
use crate::log::Log;
use crate::scan::crc32c;
use crate::storage::Storage;

pub(crate) const LOG_ENDS: &str = "log-ends";
const ENTRY_BYTES: usize = 32;
/// Entries that are written together: one page of the page cache.
const PAGE_ENTRIES: usize = 128;

type Entry = [u8; ENTRY_BYTES];
pub(crate) type NameHash = u64;

/// The content of the file.
#[derive(Debug, Default)]
pub(crate) struct LogEnds {
    /// `None` until it exists.
    file: Option<Arc<dyn File>>,
    entries: Vec<Entry>,
    /// The number of each log's entry.
    numbers: BTreeMap<NameHash, usize>,
    /// The numbers of empty and damaged entries.
    unused: Vec<usize>,
    /// The pages whose entries are newer than the file.
    changed: BTreeSet<usize>,
    /// Whether the last write has failed.
    has_failed: bool,
}

impl LogEnds {
    fn read(fs: &dyn FileSystem, path: &Path) -> io::Result<Self> {
        let file = match fs.open(path, Open::Existing) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Self::default()),
            file => file?,
        };
        let bytes = read_exact_at(&*file, 0, file.len()? as usize)?;
        let mut ends = Self { file: Some(file), entries: bytes.as_chunks().0.to_vec(), ..Self::default() };
        for (nth, entry) in ends.entries.iter().enumerate() {
            let unused = match with_checksum(*entry) == *entry {
                true => ends.numbers.insert(u64::from_be_bytes(field(entry, 0)), nth),
                false => Some(nth),
            };
            ends.unused.extend(unused);
        }
        Ok(ends)
    }

    fn get(&self, log: &Path) -> Option<Entry> {
        Some(self.entries[*self.numbers.get(&name_hash(log))?])
    }

    fn set(&mut self, name: NameHash, entry: Entry) {
        let nth =
            *self.numbers.entry(name).or_insert_with(|| self.unused.pop().unwrap_or(self.entries.len()));
        self.entries.resize(self.entries.len().max(nth + 1), Entry::default());
        if std::mem::replace(&mut self.entries[nth], entry) != entry {
            self.changed.insert(nth / PAGE_ENTRIES);
        }
    }

    fn save(&mut self, fs: &dyn FileSystem, log: &Path) -> io::Result<()> {
        self.has_failed = true;
        while let Some(first) = self.changed.first().map(|page| page * PAGE_ENTRIES) {
            let file = match &mut self.file {
                Some(file) => file,
                none => none.insert(fs.open(&log.with_file_name(LOG_ENDS), Open::Create)?),
            };
            let page = self.entries[first..self.entries.len().min(first + PAGE_ENTRIES)].as_flattened();
            write_all_at(&**file, &mut [IoSlice::new(page)], (first * ENTRY_BYTES) as u64)?;
            self.changed.pop_first();
        }
        self.has_failed = false;
        Ok(())
    }
}

impl Storage {
    /// Forgets where the log in the directory `log` ended, before it is truncated or replaced.
    pub fn forget_end(&self, log: &Path) -> Result<(), Error> {
        self.with_ends(log, |ends| {
            if ends.get(log).is_some() {
                ends.set(name_hash(log), Entry::default());
                ends.save(&*self.fs, log)?;
                ends.unused.extend(ends.numbers.remove(&name_hash(log)));
            }
            Ok(())
        })
    }

    /// Renames the directory of a closed log. Its end is noted under one of the names at every moment.
    pub fn rename_log(&self, from: &Path, to: &Path) -> Result<(), Error> {
        self.leave_journal(from)?;
        self.forget_end(to)?;
        self.with_ends(from, |ends| {
            let Some(mut entry) = ends.get(from) else { return Ok(()) };
            entry[..8].copy_from_slice(&name_hash(to).to_be_bytes());
            ends.set(name_hash(to), with_checksum(entry));
            ends.save(&*self.fs, to)
        })?;
        self.fs.rename(from, to).map_err(Error::io("rename", from))?;
        // Otherwise the next log of that name does so.
        let _ = self.forget_end(from);
        Ok(())
    }

    fn with_ends<T: Default>(
        &self,
        log: &Path,
        action: impl FnOnce(&mut LogEnds) -> io::Result<T>,
    ) -> Result<T, Error> {
        if !self.keeps_summaries() {
            return Ok(T::default());
        }
        let path = || log.with_file_name(LOG_ENDS);
        let result = match &mut *self.ends.lock().expect("no panic while the lock is held") {
            Some(ends) => action(ends),
            none => LogEnds::read(&*self.fs, &path()).and_then(|ends| action(none.insert(ends))),
        };
        result.map_err(|error| Error::io("update", &path())(error))
    }
}

impl Log {
    /// Says whether other replicas depend on this log. Only then is its end noted.
    pub fn set_replicated(&mut self, is_replicated: bool) {
        self.is_replicated = is_replicated;
        if self.log_end > Offset::ZERO {
            self.note_and_save_end();
        }
    }

    /// Where it is known to have ended. Batches are missing if that lies after the log end.
    pub fn noted_end(&self) -> Result<Option<EpochEnd>, Error> {
        let read = |ends: &mut LogEnds| Ok(ends.get(&self.dir));
        let entry = self.storage.with_ends(&self.dir, read)?.filter(|it| it[8..16] == self.topic_id.0[8..]);
        Ok(entry.map(|it| EpochEnd {
            end_offset: Offset(i64::from_be_bytes(field(&it, 16))),
            epoch: LeaderEpoch(i32::from_be_bytes(field(&it, 24))),
        }))
    }

    /// Writes the end of the last append, before its batches are reported or committed. That also writes the ends of the
    /// other logs, so the appends of one request share a system call.
    pub fn save_end(&self) {
        if !self.is_end_saved() {
            let mut is_known = false;
            let saved = self.storage.with_ends(&self.dir, |ends| {
                is_known = ends.has_failed;
                ends.save(&*self.storage.fs, &self.dir)
            });
            self.has_unsaved_end.store(saved.is_err(), Ordering::Relaxed);
            if !is_known {
                self.warn_of(saved);
            }
        }
    }

    /// Whether [`Log::save_end`] has succeeded since the last append. Until then its batches must not count as stored.
    pub fn is_end_saved(&self) -> bool {
        !self.has_unsaved_end.load(Ordering::Relaxed)
    }

    pub(crate) fn note_and_save_end(&self) {
        self.warn_of(self.note_end());
        self.save_end();
    }

    fn warn_of(&self, noted: Result<(), Error>) {
        if let Err(error) = noted {
            tracing::warn!(dir = %self.dir.display(), %error, "end of a log not noted");
        }
    }

    pub(crate) fn note_end(&self) -> Result<(), Error> {
        if !self.is_replicated {
            return Ok(());
        }
        let epoch = self.epochs.epoch_of(self.log_end + -1).unwrap_or(LeaderEpoch::NONE);
        let (name, mut entry) = (self.name_hash, Entry::default());
        entry[..8].copy_from_slice(&name.to_be_bytes());
        entry[8..16].copy_from_slice(&self.topic_id.0[8..]);
        entry[16..24].copy_from_slice(&self.log_end.0.to_be_bytes());
        entry[24..28].copy_from_slice(&epoch.0.to_be_bytes());
        self.has_unsaved_end.store(true, Ordering::Relaxed);
        let entry = with_checksum(entry);
        self.storage.with_ends(&self.dir, |ends| {
            ends.set(name, entry);
            Ok(())
        })
    }
}

/// Not for the path of a request: the library uses 512-bit registers for this checksum, after which some Xeons slow the
/// whole core down for a millisecond.
pub(crate) fn name_hash(log: &Path) -> NameHash {
    let name = log.file_name().unwrap_or_default();
    crc_fast::checksum(CrcAlgorithm::Crc64Nvme, name.as_encoded_bytes())
}

fn with_checksum(mut entry: Entry) -> Entry {
    let (content, checksum) = entry.split_at_mut(ENTRY_BYTES - 4);
    checksum.copy_from_slice(&crc32c(content).to_be_bytes());
    entry
}

fn field<const N: usize>(entry: &Entry, at: usize) -> [u8; N] {
    *entry[at..].first_chunk().expect("the field lies within the entry")
}
