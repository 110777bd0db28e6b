//! The one way in which records leave a log's files. The caller gives a [`Reason`], which says whether the records are
//! destroyed or set aside.
//!
//! Records that are set aside stay in the log's directory, as `<first offset>.<time>.lost` or `.diverged`.

use std::io::{self, IoSlice};
use std::ops::Range;
use std::path::{Path, PathBuf};

use milena_disk::ASIDE_MS;
use milena_records::Offset;
use tracing::{info, warn};

use crate::error::Error;
use crate::fs::{File, FileSystem, Open, read_up_to, write_all_at};
use crate::log::Log;
use crate::log_dir::LogDir;
use crate::names::{self, DELETED, DIVERGED, INDEX, LOG, LOST, SUMS, TIME_INDEX, TXN_INDEX};
use crate::segment::{Place, Segment};
use crate::stray::dated;

/// About the most bytes that one step of a truncation copies aside. They fit into the space of the ballast.
const STEP: u64 = 32 << 20;
/// Bytes copied at once.
const CHUNK: u64 = 1 << 20;

/// Why records leave a log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reason {
    /// The topic's limits no longer keep them, here or on the leader.
    Retention,
    /// A cleaned or repaired segment takes their place.
    Compaction,
    /// A user has deleted them or their topic, or has let a mirror truncate.
    Request,
    /// No consumer could read them, and no producer with `acks=all` got an answer.
    NeverCommitted,
    /// Tiered storage, another broker or another data directory has them.
    Moved,
    /// The partition has gone on without them, and this replica does not know whether they were committed.
    Diverged,
    /// They were committed, but the leader has committed others at their offsets.
    UncleanElection,
    /// They follow batches that a loss of power or other damage has taken.
    Damage,
}

impl Reason {
    /// The suffix of the file in which the records are set aside; `None` if they are destroyed.
    fn kept_as(self) -> Option<&'static str> {
        match self {
            Self::Retention | Self::Compaction | Self::Request | Self::NeverCommitted | Self::Moved => None,
            Self::Diverged => Some(DIVERGED),
            Self::UncleanElection | Self::Damage => Some(LOST),
        }
    }
}

/// The records to remove.
#[derive(Clone, Copy)]
pub(crate) enum Records<'a> {
    /// A whole segment. Files that are not set aside end in `.deleted` until they are unlinked.
    Segment(&'a Segment),
    /// The bytes of a segment's `file` from `position` on, which begin at offset `first`. The caller syncs the file.
    Tail { segment: &'a Segment, file: &'a dyn File, position: u64, first: Offset },
}

/// A file with records that were set aside.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Aside {
    first: Offset,
    since_ms: i64,
    suffix: &'static str,
}

impl Aside {
    /// Reads the parts of a file's name.
    pub fn parse(first: Offset, rest: &str) -> Option<Self> {
        let (time, suffix) = rest.split_once('.')?;
        let suffix = [LOST, DIVERGED].into_iter().find(|it| *it == suffix)?;
        Some(Self { first, since_ms: time.parse().ok()?, suffix })
    }

    fn path(&self, dir: &Path) -> PathBuf {
        names::file(dir, self.first, &format!("{}.{}", self.since_ms, self.suffix))
    }
}

/// Removes records. Returns the file in which they were set aside.
pub(crate) fn remove(
    place: Place<'_>,
    records: Records<'_>,
    reason: Reason,
    now_ms: i64,
) -> Result<Option<Aside>, Error> {
    let fs = &*place.storage.fs;
    let aside_from = |first| reason.kept_as().map(|suffix| Aside { first, since_ms: now_ms, suffix });
    let aside = match records {
        Records::Segment(segment) => {
            let base = segment.base_offset;
            let aside = aside_from(base).filter(|_| segment.size > 0);
            segment.forget(place.storage);
            for suffix in [SUMS, TXN_INDEX, TIME_INDEX, INDEX, LOG] {
                let kept = aside.filter(|_| suffix == LOG).map(|it| it.path(place.dir));
                rename(fs, &place.path(base, suffix), &kept.unwrap_or_else(|| deleted(place, base, suffix)))?;
            }
            aside
        }
        Records::Tail { segment, file, position, first } => {
            let aside = match aside_from(first).map(|it| copy_aside(place, file, position, it)) {
                // A follower on a full disk must truncate before it learns of a log start offset that makes room.
                Some(Err(error)) if reason == Reason::Diverged && error.is_out_of_resources() => {
                    warn!(%error, "records that were not known to be committed are not set aside");
                    None
                }
                copied => copied.transpose()?.flatten(),
            };
            let path = place.path(segment.base_offset, LOG);
            match segment.is_linked(place)? {
                true => segment.unlink_batches(place, position)?,
                false => file.set_len(position).map_err(Error::io("truncate", &path))?,
            }
            aside
        }
    };
    if let Some(file) = aside.map(|it| it.path(place.dir)) {
        info!(set_aside = %file.display(), ?reason, event = "truncation", "records were set aside");
    }
    Ok(aside)
}

impl Log {
    /// Removes segment number `at`. The caller takes care of the log's offsets.
    pub(crate) fn remove_segment(&mut self, at: usize, reason: Reason, now_ms: i64) -> Result<(), Error> {
        let aside = remove(self.place(), Records::Segment(&self.segments[at]), reason, now_ms)?;
        self.aside.extend(aside);
        self.deleted.push((self.segments.remove(at).base_offset, now_ms));
        Ok(())
    }

    /// Where to truncate next on the way down to `offset`. Steps bound the time and the free space that setting records
    /// aside takes, and each leaves a whole log. Later segments do not count: they are only renamed.
    pub fn step_towards(&self, offset: Offset, reason: Reason) -> Offset {
        let step = || {
            reason.kept_as()?;
            let segment = self.segments.iter().rfind(|it| it.base_offset <= offset)?;
            let from = segment.floor_of_byte(self.place(), segment.size.checked_sub(STEP)?).ok()?;
            let batches = segment.batches(self.place()).ok()?;
            batches.find(from, segment.size, |header, _| Ok(Some(header.base_offset))).ok()?
        };
        step().filter(|it| (offset..self.log_end).contains(it)).unwrap_or(offset)
    }

    /// The files with records that were set aside. An operator may have deleted some.
    pub fn files_aside(&self) -> Vec<PathBuf> {
        self.aside.iter().map(|it| it.path(&self.dir)).collect()
    }

    /// Deletes the records that were set aside a week ago, or longer ago than `retention.ms`; all if `needs_space`.
    /// [`Log::purge_deleted`] unlinks their files.
    pub fn expire_aside(&mut self, now_ms: i64, needs_space: bool) -> Result<(), Error> {
        let retention_ms = Some(self.config.retention_ms).filter(|it| self.config.delete && *it >= 0);
        let kept_ms = retention_ms.map_or(ASIDE_MS, |it| it.min(ASIDE_MS));
        let is_due = |it: &Aside| needs_space || now_ms.saturating_sub(it.since_ms) > kept_ms;
        while let Some(at) = self.aside.iter().position(is_due) {
            let (file, first) = (self.aside[at].path(&self.dir), self.aside[at].first);
            rename(&*self.storage.fs, &file, &deleted(self.place(), first, LOG))?;
            self.aside.swap_remove(at);
            self.deleted.push((first, i64::MIN));
            info!(expired = %file.display(), needs_space, event = "truncation", "records that were set aside are deleted");
        }
        Ok(())
    }
}

impl LogDir {
    /// Removes a whole log that is not open, by renaming its directory. If the `reason` destroys the records,
    /// [`LogDir::remove`] follows. `unique` keeps the names apart.
    pub fn discard(
        &self,
        (topic, partition): (&str, i32),
        reason: Reason,
        unique: u128,
        now_ms: i64,
    ) -> Result<PathBuf, Error> {
        match reason.kept_as() {
            None => self.rename_deleted(topic, partition, unique),
            Some(LOST) => self.rename_damaged(topic, partition, dated(unique, now_ms)),
            Some(_) => self.rename_stray(topic, partition, unique),
        }
    }
}

fn deleted(place: Place<'_>, base: Offset, suffix: &str) -> PathBuf {
    place.path(base, &format!("{suffix}.{DELETED}"))
}

fn rename(fs: &dyn FileSystem, from: &Path, to: &Path) -> Result<(), Error> {
    match fs.rename(from, to) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(Error::io("rename", from)(error)),
        _ => Ok(()),
    }
}

/// Copies the bytes from `position` on, if there are any; durable on return.
fn copy_aside(place: Place<'_>, file: &dyn File, position: u64, to: Aside) -> Result<Option<Aside>, Error> {
    let (fs, path) = (&place.storage.fs, to.path(place.dir));
    let write = || {
        let bytes = position..file.len()?;
        if bytes.is_empty() {
            return Ok(None);
        }
        copy(file, bytes, &*fs.open(&path, Open::Truncate)?)?;
        fs.sync_dir(place.dir).map(|()| Some(to))
    };
    write().inspect_err(|_| drop(fs.remove_file(&path))).map_err(Error::io("write", &path))
}

pub(crate) fn copy(from: &dyn File, range: Range<u64>, to: &dyn File) -> io::Result<()> {
    let (mut at, mut bytes) = (range.start, Vec::new());
    while at < range.end {
        bytes.clear();
        read_up_to(from, &mut bytes, at, (range.end - at).min(CHUNK) as usize)?;
        if bytes.is_empty() {
            break;
        }
        write_all_at(to, &mut [IoSlice::new(&bytes)], at - range.start)?;
        at += bytes.len() as u64;
    }
    to.sync()
}
