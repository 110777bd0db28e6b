//! The files of the log and the snapshots. Each change is recorded in the disk's health, and waits while the disk is full.

use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use milena_disk::{Health, Kind};
use milena_log::fs::{self, File, FileSystem, Open};

pub(crate) use milena_disk::SECTOR;

/// What direct writes have stored is read into the page cache in steps of this length, for followers that lag and for the
/// next start.
const READ_BACK: u64 = 64 << 10;

pub(crate) struct Disk {
    pub fs: Arc<dyn FileSystem>,
    pub health: Arc<Health>,
    /// Tests cannot make sled's own file operations fail, so each of its writes begins with a change here.
    #[cfg(test)]
    pub below_sled: Option<fs::MemoryFs>,
}

impl Disk {
    pub(crate) fn of_host(health: Arc<Health>) -> Arc<Self> {
        Arc::new(Self {
            fs: fs::of_host(),
            health,
            #[cfg(test)]
            below_sled: None,
        })
    }

    /// Creates the directory and its parents; `false` if it exists.
    pub(crate) fn create_dir(&self, path: &Path) -> io::Result<bool> {
        let is_missing = |it: &&Path| !it.is_empty() && !self.fs.stat(it).is_ok_and(|it| it.is_dir);
        let missing = Vec::from_iter(path.ancestors().take_while(is_missing));
        let create = |it| self.health.until_room(Kind::Change, || self.fs.create_dir(it));
        missing.iter().copied().rev().try_for_each(create).map(|()| !missing.is_empty())
    }

    /// Plain files in a directory, in no order.
    pub(crate) fn list(&self, dir: &Path) -> io::Result<Vec<PathBuf>> {
        Ok(self.fs.list(dir)?.iter().filter(|it| !it.stat.is_dir).map(|it| dir.join(&it.name)).collect())
    }

    /// Creates or empties a file.
    pub(crate) fn create(&self, path: &Path) -> io::Result<Arc<DiskFile>> {
        Ok(self.file(self.health.until_room(Kind::Change, || self.fs.open(path, Open::Truncate))?, false))
    }

    /// Opens a file that exists, for reading and writing.
    pub(crate) fn open(&self, path: &Path) -> io::Result<Arc<DiskFile>> {
        Ok(self.file(self.fs.open(path, Open::Existing)?, false))
    }

    /// Opens it for writes of whole [`SECTOR`]s past the page cache, where that is possible.
    pub(crate) fn open_direct(&self, path: &Path) -> Option<Arc<DiskFile>> {
        Some(self.file(self.fs.open_direct(path)?, true))
    }

    /// Renames within a directory, replacing the target; durable after `sync_dir`.
    pub(crate) fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.health.until_room(Kind::Change, || self.fs.rename(from, to))
    }

    /// Deletes a file; durable after `sync_dir`.
    pub(crate) fn remove(&self, path: &Path) -> io::Result<()> {
        self.fs.remove_file(path)
    }

    /// Makes creations, renames and deletions in `dir` durable.
    pub(crate) fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.health.during(Kind::Sync, || self.fs.sync_dir(dir))
    }

    /// Repeats all of `act` as long as it fails because the disk is full. Single operations may wait for free space by
    /// themselves; this is for sequences that cannot be resumed in the middle.
    pub(crate) fn again_with_room<T>(&self, act: impl FnMut() -> io::Result<T>) -> io::Result<T> {
        self.health.again_with_room(act)
    }

    fn file(&self, file: Arc<dyn File>, is_direct: bool) -> Arc<DiskFile> {
        Arc::new(DiskFile { file, is_direct, health: Arc::clone(&self.health) })
    }
}

pub(crate) struct DiskFile {
    file: Arc<dyn File>,
    /// Its writes go past the page cache, which writes a whole page or more for each flush, however short the new
    /// records are.
    is_direct: bool,
    health: Arc<Health>,
}

impl DiskFile {
    /// Writes all of `bytes` at `position`.
    pub(crate) fn write_at(&self, position: u64, bytes: &[u8]) -> io::Result<()> {
        let write = |bytes: &[u8]| fs::write_all_at(&*self.file, &mut [IoSlice::new(bytes)], position);
        if !self.is_direct {
            return self.health.until_room(Kind::Change, || write(bytes));
        }
        let mut buffer = vec![0; bytes.len() + SECTOR];
        let start = buffer.as_ptr().addr().wrapping_neg() % SECTOR;
        let aligned = &mut buffer[start..start + bytes.len()];
        aligned.copy_from_slice(bytes);
        // A direct write waits for the device, as a sync does.
        self.health.until_room(Kind::Sync, || write(aligned))?;
        let [from, to] = [position, position + bytes.len() as u64].map(|at| at - at % READ_BACK);
        self.file.read_ahead(from..to);
        Ok(())
    }

    /// Reads up to `into.len()` bytes; fewer only at the end of the file.
    pub(crate) fn read_at(&self, position: u64, into: &mut [u8]) -> io::Result<usize> {
        let mut done = 0;
        while done < into.len()
            && let len @ 1.. = self.file.read_into(&mut into[done..], position + done as u64)?
        {
            done += len;
        }
        Ok(done)
    }

    pub(crate) fn read_all(&self) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        fs::read_up_to(&*self.file, &mut bytes, 0, self.len()? as usize).map(|()| bytes)
    }

    /// Makes contents and length durable.
    pub(crate) fn sync(&self) -> io::Result<()> {
        self.health.during(Kind::Sync, || self.file.sync())
    }

    /// Cuts or extends the file.
    pub(crate) fn set_len(&self, len: u64) -> io::Result<()> {
        self.health.during(Kind::Change, || self.file.set_len(len))
    }

    pub(crate) fn len(&self) -> io::Result<u64> {
        self.file.len()
    }
}
