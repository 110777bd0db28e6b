//! Directories that were set aside as `<topic>-<partition>.<unique>-stray`: what they hold, and their removal.
//! Those that end in `-damaged` count as such after a week.

use std::path::{Path, PathBuf};

use milena_disk::ASIDE_MS;
use milena_partition::EpochEnd;
use milena_records::{LeaderEpoch, Offset};

use crate::error::Error;
use crate::fs::{Entry, Open};
use crate::log_dir::{
    DAMAGED_SUFFIX, DELETE_SUFFIX, DirEntryKind, LogDir, MAX_NAME, STRAY_SUFFIX, parse_dir,
};
use crate::names::{self, TopicId};
use crate::scan::{Found, Scanner};

/// A directory that was set aside.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stray {
    /// Where it is.
    pub path: PathBuf,
    /// Size of its files.
    pub bytes: u64,
    /// `None` if its name or its files do not tell for certain which records it holds.
    pub log: Option<StrayLog>,
}

/// The log in such a directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StrayLog {
    /// The topic that it was written for.
    pub topic_id: TopicId,
    pub partition: i32,
    /// Leader epoch and end of its last batch; no epoch and offset 0 if it has none.
    pub end: EpochEnd,
}

impl LogDir {
    /// The directories that were set aside, in order of their names.
    pub fn stray_paths(&self) -> Result<Vec<PathBuf>, Error> {
        Ok(self.strays_at(i64::MIN)?.0)
    }

    /// [`LogDir::stray_paths`] with the damaged logs whose week is over at `now_ms`, and whether others still wait.
    pub fn strays_at(&self, now_ms: i64) -> Result<(Vec<PathBuf>, bool), Error> {
        let mut folders = self.file_system().list(self.root()).map_err(Error::io("list", self.root()))?;
        folders.retain(|it| it.stat.is_dir);
        let is_due = |it: &Entry| damaged_at(&it.name).map(|since_ms| now_ms > since_ms + ASIDE_MS);
        let strays = folders
            .iter()
            .filter(|it| parse_dir(&it.name) == Some(DirEntryKind::Stray) || is_due(it) == Some(true));
        let mut paths: Vec<_> = strays.map(|it| self.root().join(&it.name)).collect();
        paths.sort();
        Ok((paths, folders.iter().any(|it| is_due(it) == Some(false))))
    }

    /// Measures one of them. Reads the batch headers of its last segment.
    pub fn stray(&self, path: &Path) -> Result<Stray, Error> {
        let entries = self.file_system().list(path).map_err(Error::io("list", path))?;
        let log = match (self.topic_id(path), partition_of(path)) {
            (Ok(topic_id), Some(partition)) => {
                self.end_of(path, &entries)?.map(|end| StrayLog { topic_id, partition, end })
            }
            _ => None,
        };
        Ok(Stray { path: path.to_owned(), bytes: entries.iter().map(|it| it.stat.len).sum(), log })
    }

    /// Deletes one of them. It is renamed first, so that the next start finishes what a crash interrupts. May take long.
    pub fn remove_stray(&self, stray: &Stray) -> Result<(), Error> {
        // The target of a link may be in use under another name.
        if self.file_system().link_target(&stray.path).is_some() {
            return self.file_system().remove_file(&stray.path).map_err(Error::io("remove", &stray.path));
        }
        let name = stray.path.file_name().unwrap_or_default().to_string_lossy();
        let stem = name.trim_end_matches(STRAY_SUFFIX).trim_end_matches(DAMAGED_SUFFIX);
        let deleted = self.root().join(format!("{stem}{DELETE_SUFFIX}"));
        self.file_system().rename(&stray.path, &deleted).map_err(Error::io("rename", &stray.path))?;
        self.remove(&deleted)
    }

    /// `None` if records may follow the last readable batch.
    fn end_of(&self, dir: &Path, entries: &[Entry]) -> Result<Option<EpochEnd>, Error> {
        let files = entries.iter().filter_map(|it| Some((names::parse(&it.name)?, it.stat.len)));
        if files
            .clone()
            .any(|((_, suffix), _)| suffix.ends_with(names::LOST) || suffix.ends_with(names::SWAP))
        {
            return Ok(None);
        }
        let mut segments: Vec<_> = files.filter(|((_, suffix), _)| *suffix == names::LOG).collect();
        segments.sort_unstable();
        for ((base, _), len) in segments.into_iter().rev() {
            let path = names::file(dir, base, names::LOG);
            let file = self.file_system().open(&path, Open::Existing).map_err(Error::io("open", &path))?;
            let (mut scanner, mut end) = (Scanner::new(&*file, 0, len, base), None);
            loop {
                match scanner.next(|_, _| false).map_err(Error::io("read", &path))? {
                    Found::Batch { header, .. } => {
                        end = Some(EpochEnd {
                            epoch: header.partition_leader_epoch,
                            end_offset: header.next_offset(),
                        })
                    }
                    // A write that was cut short was never acknowledged; nothing follows it.
                    Found::Bad(_)
                        if scanner.valid_batch_behind().map_err(Error::io("read", &path))?.is_some() =>
                    {
                        return Ok(None);
                    }
                    Found::Bad(_) | Found::End => break,
                }
            }
            if end.is_some() {
                return Ok(end);
            }
        }
        Ok(Some(EpochEnd { epoch: LeaderEpoch::NONE, end_offset: Offset::ZERO }))
    }
}

/// The number in the name of a damaged log. It holds the time, because a rename leaves that of the folder unchanged.
pub(crate) fn dated(unique: u128, now_ms: i64) -> u128 {
    (now_ms as u128) << 48 | unique >> 80
}

/// The time in such a name. The random numbers of releases up to 0.10.0 have none, and do not begin with zeros.
fn damaged_at(name: &str) -> Option<i64> {
    let (_, number) = name.strip_suffix(DAMAGED_SUFFIX)?.rsplit_once('.')?;
    i64::from_str_radix(number.strip_prefix("00000000")?.get(..12)?, 16).ok()
}

/// `None` for a name of the greatest length, which may have lost digits of the index.
fn partition_of(path: &Path) -> Option<i32> {
    let name = path.file_name()?.to_str().filter(|name| name.len() < MAX_NAME)?;
    match parse_dir(name.rsplit_once('.')?.0)? {
        DirEntryKind::Partition { partition, .. } => Some(partition),
        _ => None,
    }
}
