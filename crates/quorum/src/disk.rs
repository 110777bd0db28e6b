//! The file operations that the log and the snapshots need, behind a trait so that a test can make any of them fail.

use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use milena_disk::{Health, Kind};
use milena_host::thread::spawn_blocking;
use milena_log::fs::{self, File, FileSystem, Open};
use tokio::task::JoinError;

pub(crate) use milena_disk::SECTOR;

/// What direct writes have stored is read into the page cache in steps of this length, for followers that lag and for the
/// next start.
const READ_BACK: u64 = 64 << 10;

/// A directory tree whose synced contents survive a crash.
pub(crate) trait Disk: Send + Sync + 'static {
    /// Creates the directory and its parents; `false` if it exists.
    fn create_dir(&self, path: &Path) -> io::Result<bool>;
    /// Plain files in a directory, in no order.
    fn list(&self, dir: &Path) -> io::Result<Vec<PathBuf>>;
    /// Creates or empties a file.
    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>>;
    /// Opens a file that exists, for reading and writing.
    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>>;
    /// Opens it for writes of whole [`SECTOR`]s past the page cache, where that is possible.
    fn open_direct(&self, _path: &Path) -> Option<Arc<dyn DiskFile>> {
        None
    }
    /// Renames within a directory, replacing the target; durable after `sync_dir`.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    /// Deletes a file; durable after `sync_dir`.
    fn remove(&self, path: &Path) -> io::Result<()>;
    /// Makes creations, renames and deletions in `dir` durable.
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;
    /// Repeats all of `act` as long as it fails because the disk is full. Single operations may wait for free space by
    /// themselves; this is for sequences that cannot be resumed in the middle.
    fn again_with_room(&self, act: &mut dyn FnMut() -> io::Result<()>) -> io::Result<()>;
    /// Called before sled writes, whose own file operations tests cannot make fail.
    fn before_foreign_write(&self) -> io::Result<()>;
    /// Whether threads write in the background. If not, nothing is written before `pump` is called, and the same calls
    /// always have the same result.
    fn has_threads(&self) -> bool {
        true
    }
}

/// Runs `work`, which may take long, on a thread that sends no heartbeats. On a disk without threads it runs in place,
/// because the order of threads is not deterministic.
pub(crate) async fn run_blocking<T: Send + 'static>(
    disk: &dyn Disk,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, JoinError> {
    if disk.has_threads() { spawn_blocking(work).await } else { Ok(work()) }
}

/// One open file.
pub(crate) trait DiskFile: Send + Sync {
    /// Writes all of `bytes` at `position`.
    fn write_at(&self, position: u64, bytes: &[u8]) -> io::Result<()>;
    /// Reads up to `into.len()` bytes; fewer only at the end of the file.
    fn read_at(&self, position: u64, into: &mut [u8]) -> io::Result<usize>;
    /// Makes contents and length durable.
    fn sync(&self) -> io::Result<()>;
    /// Cuts or extends the file.
    fn set_len(&self, len: u64) -> io::Result<()>;
    fn len(&self) -> io::Result<u64>;
}

/// The files of the node's machine; operations that change them are recorded in `health` while they are in progress.
pub(crate) struct HostDisk {
    fs: Arc<dyn FileSystem>,
    health: Arc<Health>,
}

impl HostDisk {
    pub(crate) fn new(health: Arc<Health>) -> Self {
        Self { fs: fs::of_host(), health }
    }

    fn file(&self, file: Arc<dyn File>, is_direct: bool) -> Arc<dyn DiskFile> {
        Arc::new(HostFile { file, is_direct, health: Arc::clone(&self.health) })
    }
}

impl Disk for HostDisk {
    fn create_dir(&self, path: &Path) -> io::Result<bool> {
        let is_missing = |it: &&Path| !it.is_empty() && !self.fs.stat(it).is_ok_and(|it| it.is_dir);
        let missing = Vec::from_iter(path.ancestors().take_while(is_missing));
        missing.iter().rev().try_for_each(|it| self.fs.create_dir(it)).map(|()| !missing.is_empty())
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<PathBuf>> {
        Ok(self.fs.list(dir)?.iter().filter(|it| !it.stat.is_dir).map(|it| dir.join(&it.name)).collect())
    }

    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        Ok(self.file(self.health.until_room(Kind::Change, || self.fs.open(path, Open::Truncate))?, false))
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        Ok(self.file(self.fs.open(path, Open::Existing)?, false))
    }

    fn open_direct(&self, path: &Path) -> Option<Arc<dyn DiskFile>> {
        Some(self.file(self.fs.open_direct(path)?, true))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.health.until_room(Kind::Change, || self.fs.rename(from, to))
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.fs.remove_file(path)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.health.during(Kind::Sync, || self.fs.sync_dir(dir))
    }

    fn again_with_room(&self, act: &mut dyn FnMut() -> io::Result<()>) -> io::Result<()> {
        self.health.again_with_room(act)
    }

    fn before_foreign_write(&self) -> io::Result<()> {
        Ok(())
    }
}

struct HostFile {
    file: Arc<dyn File>,
    /// Its writes go past the page cache, which writes a whole page or more for each flush, however short the new
    /// records are.
    is_direct: bool,
    health: Arc<Health>,
}

impl DiskFile for HostFile {
    fn write_at(&self, position: u64, bytes: &[u8]) -> io::Result<()> {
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

    fn read_at(&self, position: u64, into: &mut [u8]) -> io::Result<usize> {
        let mut done = 0;
        while done < into.len()
            && let len @ 1.. = self.file.read_into(&mut into[done..], position + done as u64)?
        {
            done += len;
        }
        Ok(done)
    }

    fn sync(&self) -> io::Result<()> {
        self.health.during(Kind::Sync, || self.file.sync())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.health.during(Kind::Change, || self.file.set_len(len))
    }

    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }
}

/// Reads a whole file.
pub(crate) fn read_all(file: &dyn DiskFile) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; file.len()? as usize];
    let got = file.read_at(0, &mut bytes)?;
    bytes.truncate(got);
    Ok(bytes)
}
