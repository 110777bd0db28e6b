//! Notices that the files of an open log were deleted, moved or replaced by an older copy. Appends to the open file
//! would succeed, and be lost with the process.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use crate::log::{Log, PARTITION_METADATA};
use crate::names::LOG;
use crate::storage::Storage;

/// What the disk must have of a log's active segment. It can be checked without the partition's lock.
#[derive(Debug)]
pub struct Presence {
    storage: Arc<Storage>,
    path: PathBuf,
    bytes: u64,
}

impl Log {
    /// `None` if the active segment has no files yet, or the log has failed.
    pub fn presence(&self) -> Option<Presence> {
        let active = Some(self.active()).filter(|it| !it.lacks_files && !self.has_failed())?;
        let path = self.place().path(active.base_offset, LOG);
        Some(Presence { storage: Arc::clone(&self.storage), path, bytes: active.size })
    }
}

impl Presence {
    /// Whether the partition's folder is still there, with its topic id.
    pub fn has_folder(&self) -> bool {
        self.storage.fs.stat(&self.path.with_file_name(PARTITION_METADATA)).is_ok()
    }

    /// What is wrong with the file; `None` if nothing is, or if the file system does not tell. A truncation since
    /// [`Log::presence`] looks the same, so the owner repeats a failed check under the lock.
    pub fn fault(&self) -> Option<String> {
        let path = self.path.display();
        match self.storage.fs.stat(&self.path) {
            Ok(found) if found.len < self.bytes => {
                Some(format!("{path} was replaced or cut: it has {} of {} bytes", found.len, self.bytes))
            }
            Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => {
                Some(format!("{path} was deleted or moved away"))
            }
            _ => None,
        }
    }
}
