//! The ballast file. Deleting it when the disk is full frees space for the metadata log, checkpoints and the deletion
//! of records.
#![allow(clippy::disallowed_methods, reason = "it looks at a real device")]

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use rustix::fs::FallocateFlags;

/// Its name in the data directory.
const NAME: &str = "milena.ballast";

/// The ballast file, which may not exist.
#[derive(Debug)]
pub(crate) struct Ballast {
    path: PathBuf,
    /// Its length; zero while it is not there.
    bytes: u64,
}

impl Ballast {
    /// The ballast of a directory. Adopts a file left by the last run.
    pub(crate) fn in_directory(directory: &Path) -> Self {
        let path = directory.join(NAME);
        let bytes = path.metadata().map_or(0, |file| file.len());
        Self { path, bytes }
    }

    /// Its size; zero if the file does not exist.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Allocates `bytes` of disk space.
    pub(crate) fn take(&mut self, bytes: u64) -> io::Result<()> {
        let file = File::create(&self.path)?;
        let taken = rustix::fs::fallocate(&file, FallocateFlags::empty(), 0, bytes);
        if let Err(error) = taken {
            // Free a partial allocation, because other writes need the space.
            std::fs::remove_file(&self.path)?;
            return Err(error.into());
        }
        self.bytes = bytes;
        Ok(())
    }

    /// Deletes the file. Returns whether that freed any space.
    pub(crate) fn throw(&mut self) -> io::Result<bool> {
        if std::mem::take(&mut self.bytes) > 0 {
            std::fs::remove_file(&self.path)?;
            return Ok(true);
        }
        Ok(false)
    }
}
