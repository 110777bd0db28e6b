//! Moves an open log to another data directory (KIP-113).
//!
//! Its files are copied in rounds while it is in use. The last round runs under the partition's lock, and the log then
//! goes on with the copies. Its state in memory stays, so producers and followers notice nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use crate::cache::FileKey;
use crate::checkpoint::Durability;
use crate::error::Error;
use crate::fs::{FileSystem, Open, read_exact_at, write_all_at};
use crate::log::{EPOCHS, Log, PARTITION_METADATA};
use crate::log_ends::name_hash;
use crate::names::{self, DIVERGED, LOG, LOST, SNAPSHOT, TXN_INDEX};
use crate::storage::Storage;

const PIECE_BYTES: u64 = 256 << 10;
/// A sync of more would hold up the other logs on the disk.
const SYNC_BYTES: u64 = 16 << 20;

/// The files of a log's segments at one moment.
#[derive(Debug)]
pub struct SegmentFiles {
    storage: Arc<Storage>,
    dir: PathBuf,
    parts: BTreeMap<String, Part>,
}

/// The beginning of a file that only grows.
#[derive(Debug, Clone, Copy)]
struct Part {
    /// Changes when the file is replaced or truncated.
    identity: Option<FileKey>,
    bytes: u64,
    modified_ms: i64,
}

/// The copy of a log in another data directory.
#[derive(Debug)]
pub struct Relocation {
    storage: Arc<Storage>,
    dir: PathBuf,
    /// What is copied and synced.
    parts: BTreeMap<String, Part>,
}

impl Log {
    /// What a round of [`Relocation::copy`] is to copy.
    pub fn segment_files(&self) -> SegmentFiles {
        let mut parts = BTreeMap::new();
        for it in &self.segments {
            let sizes =
                [it.size, it.index.written_bytes(), it.times.written_bytes(), it.aborted.written_bytes()];
            for ((key, suffix), bytes) in it.keys().into_iter().zip(sizes) {
                if suffix != TXN_INDEX || bytes > 0 {
                    let name = names::file(Path::new(""), it.base_offset, suffix).display().to_string();
                    parts.insert(name, Part { identity: Some(key), bytes, modified_ms: it.modified_ms });
                }
            }
        }
        SegmentFiles { storage: Arc::clone(&self.storage), dir: self.dir.to_path_buf(), parts }
    }

    /// Completes the copy, renames it to `dir`, and goes on there. After an error the log is where it was.
    ///
    /// The owner writes the log's checkpoints into the new data directory before. It renames the former directory
    /// before the next write, so a crash leaves one log or two equal ones.
    pub fn relocate(&mut self, mut copy: Relocation, dir: &Path) -> Result<(), Error> {
        self.check_online()?;
        self.save_epochs(Durability::Later)?;
        self.write_aborted()?;
        copy.round(&self.segment_files(), &mut |_| true, false)?;
        copy.storage.forget_end(dir)?;
        copy.rename(dir)?;
        self.segments.iter_mut().for_each(|it| it.renew_keys(&self.storage, &copy.storage));
        // Flushes and cleanings under way concern the former files.
        let flush = self.flush.lock().expect("no panic while the lock is held").hand_over(self.log_end);
        self.flush = Arc::new(Mutex::new(flush));
        (self.storage, self.dir, self.name_hash) = (copy.storage, dir.into(), name_hash(dir));
        self.deleted.clear();
        self.removals += 1;
        self.summarize();
        self.note_and_save_end();
        Ok(())
    }
}

impl Relocation {
    /// An empty copy in the existing directory `dir`. Files in it are replaced.
    pub fn new(storage: &Arc<Storage>, dir: &Path) -> Self {
        Self { storage: Arc::clone(storage), dir: dir.into(), parts: BTreeMap::new() }
    }

    /// The bytes of batches that the copy lacks.
    pub fn missing_bytes(&self, files: &SegmentFiles) -> u64 {
        let logs = files.parts.iter().filter(|(name, _)| name.ends_with(LOG));
        logs.map(|(name, part)| part.bytes - self.copied_bytes(name, part).unwrap_or(0)).sum()
    }

    /// One round, without the partition's lock. `pace` is called with the size of each piece before it is copied, and
    /// ends the round with an error if it returns false.
    pub fn copy(&mut self, files: &SegmentFiles, pace: &mut dyn FnMut(u64) -> bool) -> Result<(), Error> {
        self.round(files, pace, true)
    }

    fn round(
        &mut self,
        files: &SegmentFiles,
        pace: &mut dyn FnMut(u64) -> bool,
        may_change: bool,
    ) -> Result<(), Error> {
        let (source, mut parts, mut replaced) = (&*files.storage.fs, files.parts.clone(), BTreeSet::new());
        let checked = |name: &str, result: io::Result<()>| match result.as_ref().map_err(io::Error::kind) {
            Err(io::ErrorKind::NotFound | io::ErrorKind::UnexpectedEof) if may_change => Ok(()),
            _ => result.map_err(Error::io("copy", &files.dir.join(name))),
        };
        let listed = match source.list(&files.dir) {
            Ok(entries) => entries,
            Err(error) => return checked("", Err(error)),
        };
        for it in listed {
            if it.name.ends_with(LOST) || it.name.ends_with(DIVERGED) {
                let part = Part { identity: None, bytes: it.stat.len, modified_ms: it.stat.modified_ms };
                parts.insert(it.name, part);
            } else if [PARTITION_METADATA, EPOCHS].contains(&&*it.name) || it.name.ends_with(SNAPSHOT) {
                replaced.insert(it.name);
            }
        }
        self.remove_others(|name| parts.contains_key(name) || replaced.contains(name))?;
        for (name, part) in &parts {
            checked(name, self.extend(name, part, (source, &files.dir), pace))?;
        }
        replaced.iter().try_for_each(|name| checked(name, self.replace(name, (source, &files.dir))))
    }

    fn copied_bytes(&self, name: &str, part: &Part) -> Option<u64> {
        self.parts
            .get(name)
            .filter(|it| it.identity == part.identity && it.bytes <= part.bytes)
            .map(|it| it.bytes)
    }

    fn remove_others(&mut self, is_wanted: impl Fn(&str) -> bool) -> Result<(), Error> {
        let found = self.storage.fs.list(&self.dir).map_err(Error::io("list", &self.dir))?;
        let found: BTreeMap<_, _> = found.into_iter().map(|it| (it.name, it.stat.len)).collect();
        // An operator may have deleted a copy.
        self.parts.retain(|name, it| is_wanted(name) && found.get(name) == Some(&it.bytes));
        for path in found.keys().filter(|name| !is_wanted(name)).map(|name| self.dir.join(name)) {
            self.storage.fs.remove_file(&path).map_err(Error::io("remove", &path))?;
        }
        Ok(())
    }

    fn extend(
        &mut self,
        name: &str,
        part: &Part,
        (source, dir): (&dyn FileSystem, &Path),
        pace: &mut dyn FnMut(u64) -> bool,
    ) -> io::Result<()> {
        let (mut at, how) = match self.copied_bytes(name, part) {
            Some(bytes) if bytes == part.bytes => return Ok(()),
            Some(bytes) => (bytes, Open::Existing),
            None => (0, Open::Truncate),
        };
        self.parts.remove(name);
        let (to, mut synced) = (self.storage.fs.open(&self.dir.join(name), how)?, at);
        // An empty index may have no file.
        let from = (part.bytes > 0).then(|| source.open(&dir.join(name), Open::Existing)).transpose()?;
        while let Some(from) = from.as_ref().filter(|_| at < part.bytes) {
            let length = PIECE_BYTES.min(part.bytes - at);
            if !pace(length) {
                return Err(io::ErrorKind::Interrupted.into());
            }
            write_all_at(&*to, &mut [IoSlice::new(&read_exact_at(&**from, at, length as usize)?)], at)?;
            at += length;
            if at - synced >= SYNC_BYTES {
                to.sync()?;
                synced = at;
            }
        }
        // Retention goes by this time where batches have none.
        to.set_modified(part.modified_ms)?;
        to.sync()?;
        self.parts.insert(name.to_owned(), *part);
        Ok(())
    }

    /// For a small file that the log replaces as a whole.
    fn replace(&self, name: &str, (source, dir): (&dyn FileSystem, &Path)) -> io::Result<()> {
        let read = |fs: &dyn FileSystem, dir: &Path| {
            let file = fs.open(&dir.join(name), Open::Existing)?;
            read_exact_at(&*file, 0, file.len()? as usize)
        };
        let content = read(source, dir)?;
        if read(&*self.storage.fs, &self.dir).is_ok_and(|it| it == content) {
            return Ok(());
        }
        let to = self.storage.fs.open(&self.dir.join(name), Open::Truncate)?;
        write_all_at(&*to, &mut [IoSlice::new(&content)], 0)?;
        to.sync()
    }

    fn rename(&self, to: &Path) -> Result<(), Error> {
        let fs = &self.storage.fs;
        fs.sync_dir(&self.dir).map_err(Error::io("sync", &self.dir))?;
        fs.rename(&self.dir, to).map_err(Error::io("rename", &self.dir))?;
        let synced = to.parent().map_or(Ok(()), |root| fs.sync_dir(root));
        // If the name stays all the same, the next start keeps the log that goes further.
        synced.inspect_err(|_| drop(fs.rename(to, &self.dir))).map_err(Error::io("sync", to))
    }
}
