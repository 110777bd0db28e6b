//! A file system that tracks changes in progress, so that a thread that is not blocked can detect a hung disk. It also
//! reports each change that fails.

use std::io::{self, IoSlice};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use milena_disk::{Health, Kind};
use rustix::io::Errno;

use super::{Entry, File, FileSystem, Open, Stat, Volume, Wait};

/// Another file system, watched.
#[derive(Debug)]
pub struct WatchedFs {
    inner: Arc<dyn FileSystem>,
    health: Arc<Health>,
}

impl WatchedFs {
    /// Tells `health` of every change in `inner`.
    pub fn new(inner: Arc<dyn FileSystem>, health: Arc<Health>) -> Self {
        Self { inner, health }
    }

    /// A change that creates a name. None is made in a directory that has taken the place of the watched one.
    fn create<T>(&self, path: &Path, act: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        if self.health.is_displaced() {
            return Err(io::Error::other("the data directory is no longer in its place"));
        }
        let _operation = self.health.begin(Kind::Change);
        self.noted(path, act())
    }

    fn watch(&self, file: Arc<dyn File>, path: &Path, is_direct: bool) -> Arc<dyn File> {
        Arc::new(WatchedFile { file, path: path.to_owned(), is_direct, health: Arc::clone(&self.health) })
    }

    fn noted<T>(&self, path: &Path, result: io::Result<T>) -> io::Result<T> {
        result.inspect_err(|error| self.health.write_failed(path, 0, error))
    }
}

impl FileSystem for WatchedFs {
    fn open(&self, path: &Path, how: Open) -> io::Result<Arc<dyn File>> {
        let open = || self.inner.open(path, how);
        let file = if how == Open::Existing { self.noted(path, open()) } else { self.create(path, open) }?;
        Ok(self.watch(file, path, false))
    }

    fn open_direct(&self, path: &Path) -> Option<Arc<dyn File>> {
        Some(self.watch(self.inner.open_direct(path)?, path, true))
    }

    fn open_unnamed(&self, dir: &Path) -> io::Result<Arc<dyn File>> {
        Ok(self.watch(self.create(dir, || self.inner.open_unnamed(dir))?, dir, false))
    }

    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        let _operation = self.health.begin_read();
        self.inner.read(path).inspect_err(|error| self.health.failed(error))
    }

    fn copy(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.create(to, || self.inner.copy(from, to))
    }

    fn names(&self, dir: &Path) -> io::Result<Vec<String>> {
        self.inner.names(dir)
    }

    fn read_uncached(&self, path: &Path, position: u64, len: usize) -> io::Result<Vec<u8>> {
        self.inner.read_uncached(path, position, len)
    }

    fn evict(&self, path: &Path, bytes: Range<u64>) {
        self.inner.evict(path, bytes);
    }

    fn read_ahead(&self, path: &Path, bytes: Range<u64>) {
        self.inner.read_ahead(path, bytes);
    }

    fn write_back(&self, path: &Path) {
        let _operation = self.health.begin(Kind::Sync);
        self.inner.write_back(path);
    }

    fn stat(&self, path: &Path) -> io::Result<Stat> {
        self.inner.stat(path)
    }

    fn is_linked(&self, path: &Path) -> io::Result<bool> {
        self.inner.is_linked(path)
    }

    fn link_target(&self, path: &Path) -> Option<PathBuf> {
        self.inner.link_target(path)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<Entry>> {
        self.inner.list(dir)
    }

    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        self.create(dir, || self.inner.create_dir(dir))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.create(to, || self.inner.rename(from, to))
    }

    /// Not counted: unlinking gigabytes is slow even on a healthy disk.
    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.noted(path, self.inner.remove_file(path))
    }

    fn remove_dir_all(&self, dir: &Path) -> io::Result<()> {
        self.inner.remove_dir_all(dir)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.health
            .during(Kind::Sync, || self.inner.sync_dir(dir))
            .inspect_err(|_| self.health.write_faults().suspect(dir))
    }

    fn space(&self, dir: &Path) -> Option<milena_disk::Volume> {
        self.inner.space(dir)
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
        self.inner.sync().inspect_err(|error| {
            // Without a descriptor nothing was synced, so nothing was lost.
            if !matches!(Errno::from_io_error(error), Some(Errno::MFILE | Errno::NFILE)) {
                self.health.condemn(error);
            }
        })
    }
}

#[derive(Debug)]
struct WatchedFile {
    file: Arc<dyn File>,
    path: PathBuf,
    /// Its writes wait for the device, so they count as syncs.
    is_direct: bool,
    health: Arc<Health>,
}

impl WatchedFile {
    /// A change after which the file has at least `len` bytes.
    fn change<T>(&self, len: impl FnOnce() -> u64, act: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        let _operation = self.health.begin(Kind::Change);
        act().inspect_err(|error| self.health.write_failed(&self.path, len(), error))
    }
}

impl File for WatchedFile {
    fn read_at(&self, into: &mut Vec<u8>, position: u64) -> io::Result<usize> {
        let _operation = self.health.begin_read();
        self.file.read_at(into, position).inspect_err(|error| self.health.failed(error))
    }

    fn read_part(&self, into: &mut Vec<u8>, position: u64, len: usize, wait: Wait) -> io::Result<usize> {
        let _operation = (wait == Wait::ForDisk).then(|| self.health.begin_read());
        let read = self.file.read_part(into, position, len, wait);
        if let Some(error) = read.as_ref().err().filter(|it| it.kind() != io::ErrorKind::WouldBlock) {
            self.health.failed(error);
        }
        read
    }

    fn read_into(&self, into: &mut [u8], position: u64) -> io::Result<usize> {
        let _operation = self.health.begin_read();
        self.file.read_into(into, position).inspect_err(|error| self.health.failed(error))
    }

    fn read_ahead(&self, bytes: Range<u64>) {
        self.file.read_ahead(bytes);
    }

    fn stop_reading_ahead(&self) {
        self.file.stop_reading_ahead();
    }

    fn is_cached(&self, position: u64) -> bool {
        self.file.is_cached(position)
    }

    fn write_at(&self, pieces: &[IoSlice<'_>], position: u64) -> io::Result<usize> {
        if self.is_direct {
            return self.health.during(Kind::Sync, || self.file.write_at(pieces, position));
        }
        let end = || position + pieces.iter().map(|it| it.len() as u64).sum::<u64>();
        self.change(end, || self.file.write_at(pieces, position))
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.change(|| len, || self.file.set_len(len))
    }

    fn sync(&self) -> io::Result<()> {
        let synced = self.health.during(Kind::Sync, || self.file.sync());
        synced.inspect_err(|error| self.health.condemn(error))
    }

    fn reserve(&self, len: u64) -> io::Result<()> {
        self.change(|| len, || self.file.reserve(len))
    }

    fn set_modified(&self, modified_ms: i64) -> io::Result<()> {
        self.health.during(Kind::Change, || self.file.set_modified(modified_ms))
    }

    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }
}
