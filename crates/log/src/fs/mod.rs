//! The file operations of all logs, as a trait, so that tests run on a file system that fails on demand.
//!
//! Nothing here knows about Kafka. Paths are absolute or relative to the process, as the owner gave them.

mod memory;
mod platform;
mod real;
pub(crate) mod symlinks;
mod watched;

use std::fmt::Debug;
use std::io::{self, IoSlice};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

pub use memory::{Fault, MemoryFs};
pub use real::RealFs;
pub use watched::WatchedFs;

/// The files of this node's machine. A simulator provides its own to a [`milena_host::Host`].
pub fn of_host() -> Arc<dyn FileSystem> {
    milena_host::provided::<Arc<dyn FileSystem>>().cloned().unwrap_or_else(|| Arc::new(RealFs))
}

/// As [`Path::try_exists`], on [`of_host`].
pub fn try_exists(path: &Path) -> io::Result<bool> {
    match of_host().stat(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        found => found.map(|_| true),
    }
}

/// As [`Path::exists`], on [`of_host`].
pub fn exists(path: &Path) -> bool {
    try_exists(path).unwrap_or(false)
}

/// As [`std::fs::read_to_string`], on [`of_host`].
pub fn read_to_string(path: &Path) -> io::Result<String> {
    String::from_utf8(of_host().read(path)?).map_err(io::Error::other)
}

/// As [`std::fs::write`], on [`of_host`]. Nothing is synced.
pub fn write(path: &Path, text: &str) -> io::Result<()> {
    write_all_at(&*of_host().open(path, Open::Truncate)?, &mut [IoSlice::new(text.as_bytes())], 0)
}

/// A file system: everything that names a path.
pub trait FileSystem: Debug + Send + Sync {
    /// Opens a file for positioned reads and writes.
    fn open(&self, path: &Path, how: Open) -> io::Result<Arc<dyn File>>;
    /// Opens a file for writes past the page cache, where that is possible. See [`milena_disk::SECTOR`].
    fn open_direct(&self, _path: &Path) -> Option<Arc<dyn File>> {
        None
    }

    /// Creates a file in `dir` that has no name, and so ends with the process.
    fn open_unnamed(&self, dir: &Path) -> io::Result<Arc<dyn File>> {
        let path = dir.join("unnamed.tmp");
        self.open(&path, Open::Truncate).and_then(|file| self.remove_file(&path).map(|()| file))
    }

    /// Reads a whole file, which need not be writable.
    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        let file = self.open(path, Open::Existing)?;
        read_exact_at(&*file, 0, file.len()? as usize)
    }

    /// Copies a file with its permissions. Nothing is synced.
    fn copy(&self, from: &Path, to: &Path) -> io::Result<()> {
        write_all_at(&*self.open(to, Open::Truncate)?, &mut [IoSlice::new(&self.read(from)?)], 0)
    }

    /// Up to `len` bytes of a file as the disk has them, past the page cache where that is possible. An error concerns
    /// only these bytes, and does not make the data directory fail.
    fn read_uncached(&self, path: &Path, position: u64, len: usize) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        read_up_to(&*self.open(path, Open::Existing)?, &mut bytes, position, len).map(|()| bytes)
    }

    /// Takes these bytes of a file out of the page cache, unless they are not on the disk yet.
    fn evict(&self, _path: &Path, _bytes: Range<u64>) {}

    /// Begins to bring these bytes of a file into the page cache.
    fn read_ahead(&self, _path: &Path, _bytes: Range<u64>) {}

    /// Begins to write a file to the disk. That makes nothing durable.
    fn write_back(&self, _path: &Path) {}

    /// Length, kind and time of last change of what is at `path`.
    fn stat(&self, path: &Path) -> io::Result<Stat>;
    /// Whether the file at `path` has another name too, or is a symbolic link; false if there is no such file.
    fn is_linked(&self, _path: &Path) -> io::Result<bool> {
        Ok(false)
    }
    /// Where `path` leads if it is a symbolic link. The target may be missing.
    fn link_target(&self, _path: &Path) -> Option<PathBuf> {
        None
    }
    /// What is in a directory, in no order. Symbolic links are followed.
    fn list(&self, dir: &Path) -> io::Result<Vec<Entry>>;
    /// As [`Self::list`], without a look at each entry: a data directory has thousands, and some lead to other disks.
    fn names(&self, dir: &Path) -> io::Result<Vec<String>> {
        Ok(self.list(dir)?.into_iter().map(|it| it.name).collect())
    }
    /// Creates one directory; its parent exists.
    fn create_dir(&self, dir: &Path) -> io::Result<()>;
    /// Renames a file, replacing what had that name, or a directory to a free name.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    fn remove_file(&self, path: &Path) -> io::Result<()>;
    fn remove_dir_all(&self, dir: &Path) -> io::Result<()>;
    /// Makes creations, renames and removals in `dir` durable.
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;
    /// The size of the file system that holds `dir`, and its free bytes.
    fn space(&self, dir: &Path) -> Option<milena_disk::Volume>;
    /// Opens the file system that holds `dir`, to sync it as a whole.
    fn open_volume(&self, dir: &Path) -> io::Result<Box<dyn Volume>>;
    /// Takes an exclusive lock on a file, created if absent; held until the guard is dropped or the process ends.
    /// `WouldBlock` if it is already held.
    fn lock(&self, path: &Path) -> io::Result<Box<dyn Send + Sync>>;
    /// Identifies this run of the operating system: differs after every boot, so that a restart can tell
    /// a dead process (page cache intact) from a dead machine.
    fn boot_id(&self) -> io::Result<String>;
    /// Identifies the file system that holds `dir` for as long as it stays mounted, through whatever path or namespace:
    /// differs after it was unmounted and mounted again, which ends its page cache. `None` if the system provides no
    /// such id.
    fn mount_id(&self, dir: &Path) -> Option<String>;
}

/// A file system that was opened as a whole.
pub trait Volume: Send + Sync {
    /// Makes everything durable that was written so far below the directory by which it was opened. One call costs less
    /// than syncing a thousand files, yet may also wait for what others have written.
    ///
    /// # Errors
    /// Also if writes were lost since the volume was opened, or since the last call. Each loss is reported once.
    fn sync(&self) -> io::Result<()>;
}

/// An open file. Positions are bytes from its start.
pub trait File: Debug + Send + Sync {
    /// Appends to `into` what lies at `position`, at most its spare capacity; 0 at the end of the file.
    fn read_at(&self, into: &mut Vec<u8>, position: u64) -> io::Result<usize>;
    /// As [`Self::read_at`], for at most `len` bytes. With [`Wait::Never`], bytes that are not in the page cache give
    /// `WouldBlock` where that can be known.
    fn read_part(&self, into: &mut Vec<u8>, position: u64, len: usize, _wait: Wait) -> io::Result<usize> {
        let mut part = Vec::with_capacity(len);
        self.read_at(&mut part, position)?;
        part.truncate(len);
        into.extend_from_slice(&part);
        Ok(part.len())
    }
    /// As [`Self::read_at`], into a buffer that the caller uses again.
    fn read_into(&self, into: &mut [u8], position: u64) -> io::Result<usize> {
        let mut part = Vec::new();
        let len = self.read_part(&mut part, position, into.len(), Wait::ForDisk)?;
        into[..len].copy_from_slice(&part);
        Ok(len)
    }
    /// Begins to bring these bytes into the page cache.
    fn read_ahead(&self, _bytes: Range<u64>) {}
    /// Makes reads take from the disk only what they ask for.
    fn stop_reading_ahead(&self) {}
    /// Whether the byte at `position` can be read without waiting for the disk. True where that cannot be known.
    fn is_cached(&self, _position: u64) -> bool {
        true
    }
    /// Writes the pieces consecutively at `position`; may write less than all.
    fn write_at(&self, pieces: &[IoSlice<'_>], position: u64) -> io::Result<usize>;
    /// Cuts the file to `len` bytes, or extends it with zeros.
    fn set_len(&self, len: u64) -> io::Result<()>;
    /// Reserves room on the disk for the first `len` bytes. The length stays what it is; [`File::set_len`] gives back
    /// what is reserved beyond it. Does nothing where the file system cannot.
    fn reserve(&self, len: u64) -> io::Result<()>;
    /// Makes content and length durable.
    fn sync(&self) -> io::Result<()>;
    fn len(&self) -> io::Result<u64>;
    /// Sets the time of the last change, in milliseconds since 1970.
    fn set_modified(&self, modified_ms: i64) -> io::Result<()>;
    /// Whether the file holds no byte.
    fn is_empty(&self) -> io::Result<bool> {
        self.len().map(|len| len == 0)
    }
}

/// Whether a read may wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wait {
    /// It runs on a thread that serves other clients too.
    Never,
    /// It runs on a thread of its own.
    ForDisk,
}

/// How to open a file; always for reading and writing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Open {
    /// It must exist.
    Existing,
    /// It is created if absent.
    Create,
    /// It is created, or cut to nothing.
    Truncate,
}

/// What is known of a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stat {
    pub len: u64,
    /// Last modification, in milliseconds since 1970.
    pub modified_ms: i64,
    pub is_dir: bool,
}

impl Stat {
    pub fn modified(&self) -> SystemTime {
        UNIX_EPOCH + Duration::from_millis(self.modified_ms.max(0) as u64)
    }
}

/// One name in a directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The name, without its directory; names that are not UTF-8 are never ours and are left out.
    pub name: String,
    /// What it names.
    pub stat: Stat,
}

/// Writes all pieces at `position`, however many calls that takes.
///
/// On an error some of the bytes may be there; the caller cuts them off.
pub fn write_all_at(file: &dyn File, pieces: &mut [IoSlice<'_>], mut position: u64) -> io::Result<()> {
    let mut left = pieces;
    // Empty pieces would make a zero-byte write look like a full disk.
    IoSlice::advance_slices(&mut left, 0);
    while !left.is_empty() {
        let batch = &left[..left.len().min(MAX_PIECES)];
        match file.write_at(batch, position) {
            Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
            Ok(written) => {
                position += written as u64;
                IoSlice::advance_slices(&mut left, written);
            }
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// Reads exactly `len` bytes at `position`; `UnexpectedEof` if the file is shorter.
pub fn read_exact_at(file: &dyn File, position: u64, len: usize) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::with_capacity(len);
    read_up_to(file, &mut bytes, position, len)?;
    if bytes.len() < len {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(bytes)
}

/// Appends `len` bytes from `position` to `into`, fewer only at the end of the file.
pub fn read_up_to(file: &dyn File, into: &mut Vec<u8>, position: u64, len: usize) -> io::Result<()> {
    let start = into.len();
    into.reserve_exact(len);
    while into.len() - start < len {
        match file.read_at(into, position + (into.len() - start) as u64) {
            Ok(0) => break,
            Ok(_) => {}
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    // The spare capacity may have been larger than what was asked for.
    into.truncate(start + len);
    Ok(())
}

/// Most pieces one system call takes (IOV_MAX of Linux and macOS).
const MAX_PIECES: usize = 1024;
