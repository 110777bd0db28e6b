//! Files with a second name. A log never writes to one: the other name belongs to an Apache Kafka whose directory was
//! imported, or to a backup made of hard links.
//!
//! Opening begins a new segment after a linked one. A linked file that must change all the same is first replaced by a
//! copy.

use std::io;
use std::path::Path;

use crate::error::Error;
use crate::fs::{FileSystem, Open};
use crate::log::Log;
use crate::names::{LOG, TEMPORARY};
use crate::removal::copy;
use crate::segment::{Place, Segment};

impl Log {
    /// Makes sure that appending does not write to a linked file.
    pub(crate) fn leave_linked_segment(&mut self, now_ms: i64) -> Result<(), Error> {
        let (place, active) = (self.place(), self.active());
        match active.is_linked(place)? {
            true if active.size > 0 => self.roll_at(self.log_end, now_ms),
            true => active.unlink_batches(place, 0),
            false => Ok(()),
        }
    }
}

impl Segment {
    /// Whether the `.log` file has a second name.
    pub fn is_linked(&self, place: Place<'_>) -> Result<bool, Error> {
        let path = place.path(self.base_offset, LOG);
        match self.may_be_linked {
            true => place.storage.fs.is_linked(&path).map_err(Error::io("look at", &path)),
            false => Ok(false),
        }
    }

    /// Replaces a linked `.log` file by a copy of its first `len` bytes.
    pub fn unlink_batches(&self, place: Place<'_>, len: u64) -> Result<(), Error> {
        if !self.is_linked(place)? {
            return Ok(());
        }
        let path = place.path(self.base_offset, LOG);
        let copied = replace_by_copy(&*place.storage.fs, &path, len);
        self.forget(place.storage);
        copied.map_err(Error::io("copy", &path))
    }

    /// Replaces linked index files by copies. Only the first call looks at them.
    pub fn unlink_indexes(&mut self, place: Place<'_>) -> Result<(), Error> {
        if !self.indexes_may_be_linked {
            return Ok(());
        }
        let fs = &*place.storage.fs;
        for (key, suffix) in self.keys().into_iter().filter(|(_, suffix)| *suffix != LOG) {
            let path = place.path(self.base_offset, suffix);
            if fs.is_linked(&path).map_err(Error::io("look at", &path))? {
                let copied = replace_by_copy(fs, &path, u64::MAX);
                place.storage.files.remove(key);
                copied.map_err(Error::io("copy", &path))?;
            }
        }
        self.indexes_may_be_linked = false;
        Ok(())
    }
}

/// Gives `path` a file of its own with at most `len` of its bytes; durable on return.
pub(crate) fn replace_by_copy(fs: &dyn FileSystem, path: &Path, len: u64) -> io::Result<()> {
    let mut temporary = path.as_os_str().to_owned();
    temporary.push(TEMPORARY);
    let temporary = Path::new(&temporary);
    copy(&*fs.open(path, Open::Existing)?, 0..len, &*fs.open(temporary, Open::Truncate)?)?;
    fs.rename(temporary, path)?;
    path.parent().map_or(Ok(()), |dir| fs.sync_dir(dir))
}
