//! `log-ends`: where each replicated log of a data directory ends. After a crash of the process,
//! nothing else tells a shortened log from an unfinished write, and its followers would truncate their copies to it.
//!
//! The file is never synced, and is removed after a loss of power. It has 32 bytes for each log: a hash of its directory's
//! name, half of its topic id, its end offset, the leader epoch of its last batch, and a CRC-32C.

use std::collections::HashMap;
use std::io::{self, IoSlice};
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use crc_fast::CrcAlgorithm;
use milena_partition::EpochEnd;
use milena_records::{BatchHeader, LeaderEpoch, Offset, StoredBatch};

use crate::error::Error;
use crate::fs::{File, FileSystem, Open, read_exact_at, write_all_at};
use crate::log::Log;
use crate::scan::crc32c;
use crate::scrub::OtherReplicas;
use crate::storage::Storage;

pub(crate) const LOG_ENDS: &str = "log-ends";
const ENTRY_BYTES: usize = 32;

type Entry = [u8; ENTRY_BYTES];
type NameHash = [u8; 8];

/// The content of the file.
#[derive(Debug, Default)]
pub(crate) struct LogEnds {
    /// `None` until it exists.
    file: Option<Arc<dyn File>>,
    /// Each entry with its number.
    entries: HashMap<NameHash, (usize, Entry)>,
    /// The numbers of empty and damaged entries.
    unused: Vec<usize>,
}

impl LogEnds {
    fn read(fs: &dyn FileSystem, path: &Path) -> io::Result<Self> {
        let file = match fs.open(path, Open::Existing) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Self::default()),
            file => file?,
        };
        let bytes = read_exact_at(&*file, 0, file.len()? as usize)?;
        let mut ends = Self { file: Some(file), ..Self::default() };
        for (nth, entry) in bytes.as_chunks().0.iter().enumerate() {
            let unused = match with_checksum(*entry) == *entry {
                true => ends.entries.insert(field(entry, 0), (nth, *entry)).map(|it| it.0),
                false => Some(nth),
            };
            ends.unused.extend(unused);
        }
        Ok(ends)
    }

    fn write(&mut self, fs: &dyn FileSystem, log: &Path, entry: Entry) -> io::Result<()> {
        let file = match &mut self.file {
            Some(file) => file,
            none => none.insert(fs.open(&log.with_file_name(LOG_ENDS), Open::Create)?),
        };
        let count = self.entries.len();
        let new = || (self.unused.pop().unwrap_or(count), Entry::default());
        let (nth, known) = self.entries.entry(name_hash(log)).or_insert_with(new);
        if *known != entry {
            write_all_at(&**file, &mut [IoSlice::new(&entry)], (*nth * ENTRY_BYTES) as u64)?;
            *known = entry;
        }
        Ok(())
    }
}

impl Storage {
    /// Forgets where the log in the directory `log` ended, before it is truncated or replaced.
    pub fn forget_end(&self, log: &Path) -> Result<(), Error> {
        self.with_ends(log, |ends| {
            if ends.entries.contains_key(&name_hash(log)) {
                ends.write(&*self.fs, log, Entry::default())?;
                ends.unused.extend(ends.entries.remove(&name_hash(log)).map(|it| it.0));
            }
            Ok(())
        })
    }

    /// The base offset of the last segment of a log that cannot be opened, if its end is noted.
    pub fn last_base_before_noted_end(&self, log: &Path) -> Option<Offset> {
        self.with_ends(log, |ends| Ok(ends.entries.get(&name_hash(log)).copied())).ok()??;
        Some(self.bases_up_to(log, Offset(i64::MAX)).ok()?.pop().unwrap_or_default())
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
            self.note_end_or_warn();
        }
    }

    /// Where it is known to have ended. Batches are missing if that lies after the log end.
    pub fn noted_end(&self) -> Result<Option<EpochEnd>, Error> {
        let read = |ends: &mut LogEnds| Ok(ends.entries.get(&name_hash(&self.dir)).map(|it| it.1));
        let entry = self.storage.with_ends(&self.dir, read)?.filter(|it| it[8..16] == self.topic_id.0[8..]);
        Ok(entry.map(|it| EpochEnd {
            end_offset: Offset(i64::from_be_bytes(field(&it, 16))),
            epoch: LeaderEpoch(i32::from_be_bytes(field(&it, 24))),
        }))
    }

    /// Takes the batches that are missing before the noted end from `others`, as far as they have them. Returns whether
    /// there were any: the owner then opens the log again, for its producers.
    pub fn restore_end(&mut self, others: &OtherReplicas<'_>, now_ms: i64) -> Result<bool, Error> {
        let before = self.log_end;
        let Some(noted) = self.noted_end()?.filter(|it| it.end_offset > before) else { return Ok(false) };
        let has_last = |other: &Bytes| {
            BatchHeader::parse(other).is_ok_and(|it| {
                (it.partition_leader_epoch, it.next_offset()) == (noted.epoch, noted.end_offset)
            })
        };
        let have_last = Vec::from_iter(others(noted.end_offset + -1).iter().map(has_last));
        while self.log_end < noted.end_offset {
            let answers = others(self.log_end);
            let is_equal = |nth: usize| answers.len() == have_last.len() && have_last[nth];
            let found =
                answers.iter().enumerate().find_map(|(nth, it)| self.missing_in(it, noted, is_equal(nth)));
            let Some(batches) = found else { break };
            self.append(&batches, now_ms)?;
            self.flush()?;
        }
        Ok(self.log_end > before)
    }

    /// The batches of another replica that this log had. Two logs are equal up to a batch of the same epoch.
    fn missing_in(&self, other: &Bytes, noted: EpochEnd, is_equal: bool) -> Option<Vec<StoredBatch>> {
        let (mut next, mut batches) = (self.log_end, Vec::new());
        for (header, batch) in milena_records::batches(other).map_while(Result::ok) {
            if header.base_offset != next || next >= noted.end_offset || header.verify_crc(&batch).is_err() {
                break;
            }
            next = header.next_offset();
            batches.push(StoredBatch::received(&batch));
        }
        let last =
            batches.iter().rposition(|it| is_equal || it.header().partition_leader_epoch == noted.epoch)?;
        batches.truncate(last + 1);
        Some(batches)
    }

    /// After an error no append succeeds until the end is noted.
    pub(crate) fn note_end_or_warn(&self) {
        if let Err(error) = self.note_end() {
            tracing::warn!(%error, "end of a log not noted");
        }
    }

    pub(crate) fn note_end(&self) -> Result<(), Error> {
        if !self.is_replicated {
            return Ok(());
        }
        let epoch = self.epochs.epoch_of(self.log_end + -1).unwrap_or(LeaderEpoch::NONE);
        let mut entry = Entry::default();
        entry[..8].copy_from_slice(&name_hash(&self.dir));
        entry[8..16].copy_from_slice(&self.topic_id.0[8..]);
        entry[16..24].copy_from_slice(&self.log_end.0.to_be_bytes());
        entry[24..28].copy_from_slice(&epoch.0.to_be_bytes());
        self.storage
            .with_ends(&self.dir, |ends| ends.write(&*self.storage.fs, &self.dir, with_checksum(entry)))
    }
}

fn name_hash(log: &Path) -> NameHash {
    let name = log.file_name().unwrap_or_default();
    crc_fast::checksum(CrcAlgorithm::Crc64Nvme, name.as_encoded_bytes()).to_be_bytes()
}

fn with_checksum(mut entry: Entry) -> Entry {
    let (content, checksum) = entry.split_at_mut(ENTRY_BYTES - 4);
    checksum.copy_from_slice(&crc32c(content).to_be_bytes());
    entry
}

fn field<const N: usize>(entry: &Entry, at: usize) -> [u8; N] {
    *entry[at..].first_chunk().expect("the field lies within the entry")
}
