//! A file system that tracks changes in progress, so that a thread that is not blocked can detect a hung disk.

use std::io::{self, IoSlice};
use std::path::Path;
use std::sync::Arc;

use milena_disk::{Health, Kind};

use super::{Entry, File, FileSystem, Open, Stat, Volume};

/// Another file system, watched.
#[derive(Debug)]
pub struct WatchedFs<F> {
    inner: F,
    health: Arc<Health>,
}

impl<F> WatchedFs<F> {
    /// Tells `health` of every change in `inner`.
    pub fn new(inner: F, health: Arc<Health>) -> Self {
        Self { inner, health }
    }

    /// A change that creates a name. None is made in a directory that has taken the place of the watched one.
    fn create<T>(&self, act: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        if self.health.is_displaced() {
            return Err(io::Error::other("the data directory is no longer in its place"));
        }
        self.health.during(Kind::Change, act)
    }
}

impl<F: FileSystem> FileSystem for WatchedFs<F> {
    fn open(&self, path: &Path, how: Open) -> io::Result<Arc<dyn File>> {
        let open = || self.inner.open(path, how);
        let file = if how == Open::Existing { open() } else { self.create(open) }?;
        Ok(Arc::new(WatchedFile { file, health: Arc::clone(&self.health) }))
    }

    fn read_uncached(&self, path: &Path, position: u64, len: usize) -> io::Result<Vec<u8>> {
        self.inner.read_uncached(path, position, len)
    }

    fn stat(&self, path: &Path) -> io::Result<Stat> {
        self.inner.stat(path)
    }

    fn is_linked(&self, path: &Path) -> io::Result<bool> {
        self.inner.is_linked(path)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<Entry>> {
        self.inner.list(dir)
    }

    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        self.create(|| self.inner.create_dir(dir))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.create(|| self.inner.rename(from, to))
    }

    /// Not counted: unlinking gigabytes is slow even on a healthy disk.
    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.inner.remove_file(path)
    }

    fn remove_dir_all(&self, dir: &Path) -> io::Result<()> {
        self.inner.remove_dir_all(dir)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.health.during(Kind::Sync, || self.inner.sync_dir(dir))
    }

    fn open_volume(&self, dir: &Path) -> io::Result<Box<dyn Volume>> {
        Ok(Box::new(WatchedVolume { inner: self.inner.open_volume(dir)?, health: Arc::clone(&self.health) }))
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn Send + Sync>> {
        self.inner.lock(path)
    }

    fn boot_id(&self) -> io::Result<String> {
        self.inner.boot_id()
    }

    fn mount_id(&self, dir: &Path) -> Option<String> {
        self.inner.mount_id(dir)
    }
}

struct WatchedVolume {
    inner: Box<dyn Volume>,
    health: Arc<Health>,
}

impl Volume for WatchedVolume {
    /// Not counted as an operation: it waits for all that any process has written.
    fn sync(&self) -> io::Result<()> {
        self.inner.sync().inspect_err(|error| self.health.condemn(error))
    }
}

#[derive(Debug)]
struct WatchedFile {
    file: Arc<dyn File>,
    health: Arc<Health>,
}

impl File for WatchedFile {
    fn read_at(&self, into: &mut Vec<u8>, position: u64) -> io::Result<usize> {
        self.file.read_at(into, position).inspect_err(|error| self.health.failed(error))
    }

    fn is_cached(&self, position: u64) -> bool {
        self.file.is_cached(position)
    }

    fn write_at(&self, pieces: &[IoSlice<'_>], position: u64) -> io::Result<usize> {
        self.health.during(Kind::Change, || self.file.write_at(pieces, position))
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.health.during(Kind::Change, || self.file.set_len(len))
    }

    fn sync(&self) -> io::Result<()> {
        let synced = self.health.during(Kind::Sync, || self.file.sync());
        synced.inspect_err(|error| self.health.condemn(error))
    }

    fn reserve(&self, len: u64) -> io::Result<()> {
        self.health.during(Kind::Change, || self.file.reserve(len))
    }

    fn set_modified(&self, modified_ms: i64) -> io::Result<()> {
        self.health.during(Kind::Change, || self.file.set_modified(modified_ms))
    }

    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }
}
