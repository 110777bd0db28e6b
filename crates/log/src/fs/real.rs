//! The operating system's files.
#![allow(clippy::disallowed_methods, reason = "these are the files of the real machine")]

use std::io::{self, IoSlice};
use std::ops::Range;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use rustix::buffer::spare_capacity;
use rustix::fs::{FlockOperation, fcntl_lock, flock};
use rustix::io::Errno;

use super::{Entry, File, FileSystem, Open, Stat, Volume, Wait, platform};
use crate::fs::symlinks;
use crate::log_dir::{LOCK, parse_dir};
use crate::names;

/// Files of the operating system.
#[derive(Clone, Copy, Debug, Default)]
pub struct RealFs;

impl FileSystem for RealFs {
    fn open(&self, path: &Path, how: Open) -> io::Result<Arc<dyn File>> {
        let file = std::fs::OpenOptions::new()
            .read(true)
            .write(true)
            .create(how != Open::Existing)
            .truncate(how == Open::Truncate)
            .open(path)?;
        Ok(Arc::new(file))
    }

    fn open_direct(&self, path: &Path) -> Option<Arc<dyn File>> {
        Some(Arc::new(milena_disk::open_direct(path)?))
    }

    fn open_unnamed(&self, dir: &Path) -> io::Result<Arc<dyn File>> {
        Ok(Arc::new(tempfile::tempfile_in(dir)?))
    }

    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        std::fs::read(path)
    }

    fn copy(&self, from: &Path, to: &Path) -> io::Result<()> {
        std::fs::copy(from, to).map(drop)
    }

    fn read_uncached(&self, path: &Path, position: u64, len: usize) -> io::Result<Vec<u8>> {
        match platform::read_direct(path, position, len) {
            // Not every file system can.
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => {
                let mut bytes = Vec::new();
                super::read_up_to(&std::fs::File::open(path)?, &mut bytes, position, len).map(|()| bytes)
            }
            read => read,
        }
    }

    fn evict(&self, path: &Path, bytes: Range<u64>) {
        if let Ok(file) = std::fs::File::open(path) {
            platform::evict(&file, bytes);
        }
    }

    fn read_ahead(&self, path: &Path, bytes: Range<u64>) {
        if let Ok(file) = std::fs::File::open(path) {
            platform::read_ahead(&file, bytes);
        }
    }

    fn write_back(&self, path: &Path) {
        if let Ok(file) = std::fs::File::open(path) {
            platform::write_back(&file);
        }
    }

    fn stat(&self, path: &Path) -> io::Result<Stat> {
        std::fs::metadata(path).map(|metadata| stat(&metadata))
    }

    fn is_linked(&self, path: &Path) -> io::Result<bool> {
        match std::fs::symlink_metadata(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            found => found.map(|it| it.nlink() > 1 || it.is_symlink()),
        }
    }

    fn link_target(&self, path: &Path) -> Option<PathBuf> {
        Some(path.parent()?.join(path.read_link().ok()?))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<Entry>> {
        let mut entries = Vec::new();
        for entry in std::fs::read_dir(dir)? {
            let entry = entry?;
            let Ok(name) = entry.file_name().into_string() else { continue };
            match entry.metadata() {
                Ok(link) if link.is_symlink() => match self.stat(&entry.path()) {
                    Ok(stat) => entries.push(Entry { name, stat }),
                    // Records behind a broken link are not lost, so neither a log nor a segment counts as absent.
                    Err(_) if parse_dir(&name).is_some() => {
                        entries.push(Entry { name, stat: Stat { is_dir: true, ..stat(&link) } })
                    }
                    Err(error) if names::parse(&name).is_some_and(|(_, suffix)| suffix == names::LOG) => {
                        return Err(symlinks::broken(self, &entry.path()).unwrap_or(error));
                    }
                    Err(_) => {}
                },
                Ok(metadata) => entries.push(Entry { name, stat: stat(&metadata) }),
                // Removed between the listing and the look at it.
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => return Err(error),
            }
        }
        Ok(entries)
    }

    fn names(&self, dir: &Path) -> io::Result<Vec<String>> {
        let names = std::fs::read_dir(dir)?.map(|entry| Ok(entry?.file_name().into_string().ok()));
        names.filter_map(Result::transpose).collect()
    }

    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        std::fs::create_dir(dir)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        std::fs::rename(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        std::fs::remove_file(path)
    }

    fn remove_dir_all(&self, dir: &Path) -> io::Result<()> {
        // An empty directory can be removed without a descriptor.
        std::fs::remove_dir_all(dir).or_else(|error| std::fs::remove_dir(dir).map_err(|_| error))
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        // The parent of a relative path of one name is the empty path.
        let dir = if dir.as_os_str().is_empty() { Path::new(".") } else { dir };
        std::fs::File::open(dir)?.sync_all()
    }

    fn space(&self, dir: &Path) -> Option<milena_disk::Volume> {
        milena_disk::Volume::of(dir)
    }

    fn open_volume(&self, dir: &Path) -> io::Result<Box<dyn Volume>> {
        Ok(Box::new(RealVolume { dir: dir.to_owned(), file: std::fs::File::open(dir)? }))
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn Send + Sync>> {
        let file =
            std::fs::OpenOptions::new().read(true).write(true).create(true).truncate(false).open(path)?;
        lock_as_java_too(&file)?;
        Ok(Box::new(file))
    }

    fn boot_id(&self) -> io::Result<String> {
        milena_disk::boot_id()
    }

    fn mount_id(&self, dir: &Path) -> Option<String> {
        milena_disk::mount_id(dir)
    }
}

/// Locks the file by `flock`, which earlier releases look at, and by a record lock, which a Java process takes: on Linux
/// neither sees the other.
///
/// Record locks belong to the process. It must not open the file again: closing that descriptor would release the lock.
fn lock_as_java_too(file: &std::fs::File) -> io::Result<()> {
    use FlockOperation::{NonBlockingLockExclusive, Unlock};
    let has_record_lock = match fcntl_lock(file, NonBlockingLockExclusive) {
        Ok(()) => true,
        Err(Errno::AGAIN | Errno::ACCESS) => return Err(io::ErrorKind::WouldBlock.into()),
        // Not every file system has them.
        Err(_) => false,
    };
    match flock(file, NonBlockingLockExclusive) {
        // NFS and macOS implement `flock` as a record lock with another owner. It conflicts with the lock just taken,
        // and suffices alone.
        Err(Errno::WOULDBLOCK) if has_record_lock => {
            fcntl_lock(file, Unlock)?;
            Ok(flock(file, NonBlockingLockExclusive)?)
        }
        result => Ok(result?),
    }
}

struct RealVolume {
    dir: PathBuf,
    /// Kept open, because the kernel reports to a descriptor only the errors since it was opened, each once.
    file: std::fs::File,
}

impl Volume for RealVolume {
    fn sync(&self) -> io::Result<()> {
        platform::sync_volume(&self.file, || sync_tree(&self.dir))?;
        // A linked partition may be on another volume.
        for entry in std::fs::read_dir(&self.dir)? {
            let entry = entry?;
            let is_link = entry.file_type().is_ok_and(|it| it.is_symlink());
            if is_link && entry.file_name().to_str().and_then(parse_dir).is_some() {
                let path = entry.path();
                match std::fs::File::open(&path) {
                    // No open log is behind it.
                    Err(error)
                        if matches!(
                            error.kind(),
                            io::ErrorKind::NotFound | io::ErrorKind::PermissionDenied
                        ) => {}
                    folder => platform::sync_volume(&folder?, || sync_tree(&path))?,
                }
            }
        }
        Ok(())
    }
}

/// Syncs every file and directory below `dir` by itself. What is durable already costs next to nothing.
fn sync_tree(dir: &Path) -> io::Result<()> {
    for entry in std::fs::read_dir(dir)? {
        let entry = entry?;
        let synced = match entry.file_type()? {
            // Opening and closing the lock file would release its record lock.
            _ if entry.file_name() == LOCK => Ok(()),
            kind if kind.is_dir() => sync_tree(&entry.path()),
            kind if kind.is_file() => std::fs::File::open(entry.path()).and_then(platform::sync_part),
            _ => Ok(()),
        };
        // Removed since the listing.
        synced.or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) })?;
    }
    platform::sync_part(std::fs::File::open(dir)?)
}

impl File for std::fs::File {
    fn read_at(&self, into: &mut Vec<u8>, position: u64) -> io::Result<usize> {
        Ok(rustix::io::pread(self, spare_capacity(into), position)?)
    }

    fn read_part(&self, into: &mut Vec<u8>, position: u64, len: usize, wait: Wait) -> io::Result<usize> {
        platform::read_part(self, into, position, len, wait)
    }

    fn read_into(&self, into: &mut [u8], position: u64) -> io::Result<usize> {
        Ok(rustix::io::retry_on_intr(|| rustix::io::pread(self, &mut *into, position))?)
    }

    fn read_ahead(&self, bytes: Range<u64>) {
        platform::read_ahead(self, bytes);
    }

    fn stop_reading_ahead(&self) {
        platform::stop_reading_ahead(self);
    }

    fn is_cached(&self, position: u64) -> bool {
        platform::is_cached(self, position)
    }

    fn write_at(&self, pieces: &[IoSlice<'_>], position: u64) -> io::Result<usize> {
        Ok(rustix::io::pwritev(self, pieces, position)?)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        Self::set_len(self, len)
    }

    fn reserve(&self, len: u64) -> io::Result<()> {
        platform::reserve(self, len)
    }

    fn sync(&self) -> io::Result<()> {
        // Enough for a grown or shortened file: `fdatasync` also syncs the length. On macOS this is `F_FULLFSYNC`.
        self.sync_data()
    }

    fn set_modified(&self, modified_ms: i64) -> io::Result<()> {
        let since = Duration::from_millis(u64::try_from(modified_ms).unwrap_or(0));
        Self::set_modified(self, UNIX_EPOCH + since)
    }

    fn len(&self) -> io::Result<u64> {
        self.metadata().map(|metadata| metadata.len())
    }
}

fn stat(metadata: &std::fs::Metadata) -> Stat {
    let modified_ms = metadata
        .modified()
        .ok()
        .and_then(|time| time.duration_since(UNIX_EPOCH).ok())
        .map_or(0, |since| since.as_millis() as i64);
    Stat { len: metadata.len(), modified_ms, is_dir: metadata.is_dir() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tree_is_synced_with_all_that_is_in_it() {
        let root = tempfile::tempdir().unwrap();
        let partition = root.path().join("orders-0");
        std::fs::create_dir(&partition).unwrap();
        std::fs::write(partition.join("0.log"), "records").unwrap();
        std::os::unix::fs::symlink("/nowhere", root.path().join("dangling")).unwrap();
        sync_tree(root.path()).unwrap();
        assert_eq!(sync_tree(&root.path().join("absent")).unwrap_err().kind(), io::ErrorKind::NotFound);
    }

    #[test]
    fn copy_of_a_private_file_is_private() {
        use std::os::unix::fs::PermissionsExt;
        let root = tempfile::tempdir().unwrap();
        let (from, to) = (root.path().join("from"), root.path().join("to"));
        std::fs::write(&from, "credentials").unwrap();
        std::fs::set_permissions(&from, std::fs::Permissions::from_mode(0o400)).unwrap();
        RealFs.copy(&from, &to).unwrap();
        assert_eq!(RealFs.read(&to).unwrap(), b"credentials");
        assert_eq!(to.metadata().unwrap().mode() & 0o777, 0o400);
    }

    #[test]
    fn names_are_listed_although_an_entry_cannot_be_followed() {
        let root = tempfile::tempdir().unwrap();
        let name = "00000000000000000000.log";
        std::os::unix::fs::symlink("/nowhere", root.path().join(name)).unwrap();
        let _unnamed = RealFs.open_unnamed(root.path()).unwrap();
        assert!(RealFs.list(root.path()).is_err());
        assert_eq!(RealFs.names(root.path()).unwrap(), [name]);
    }
}
