//! The folders of partitions in a data directory: their names, their topic ids, and their removal.

use std::io;
use std::path::{Path, PathBuf};

use super::LogDir;
use crate::checkpoint::Durability;
use crate::error::Error;
use crate::fs::{Entry, FileSystem, symlinks};
use crate::log::{EPOCHS, PARTITION_METADATA, write_topic_id};
use crate::names::{self, TopicId};
use crate::open::read_topic_id;
use crate::summary::{OUTDATED_SUMMARY, SUMMARY};

pub(crate) const DELETE_SUFFIX: &str = "-delete";
pub(crate) const STRAY_SUFFIX: &str = "-stray";
const FUTURE_SUFFIX: &str = "-future";
pub(crate) const DAMAGED_SUFFIX: &str = "-damaged";
/// Longest name that file systems take.
pub(crate) const MAX_NAME: usize = 255;

/// A partition's directory as found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionDir {
    /// Where it is.
    pub path: PathBuf,
    /// What it is.
    pub kind: DirEntryKind,
}

/// What a directory name says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DirEntryKind {
    /// `<topic>-<partition>`.
    Partition { topic: String, partition: i32 },
    /// `….<unique>-delete`: to be removed.
    Deleted,
    /// `….<unique>-stray`: no topic claims it.
    Stray,
    /// `….<unique>-future`: a copy that was being moved here.
    Future,
}

impl LogDir {
    /// All directories of partitions, in order of their names: the [folders](LogDir::folders) that are
    /// [kept](LogDir::keeps).
    pub fn partitions(&self) -> Result<Vec<PartitionDir>, Error> {
        let mut dirs = Vec::new();
        for dir in self.folders()? {
            if self.keeps(&dir)? {
                dirs.push(dir);
            }
        }
        Ok(dirs)
    }

    /// All folders with the name of a partition, in order of their names. It looks into none of them.
    pub fn folders(&self) -> Result<Vec<PartitionDir>, Error> {
        let mut entries = self.fs.list(&self.root).map_err(Error::io("list", &self.root))?;
        entries.sort_unstable_by(|a, b| a.name.cmp(&b.name));
        let folders = entries.into_iter().filter(|entry| entry.stat.is_dir).filter_map(|entry| {
            Some(PartitionDir { kind: parse_dir(&entry.name)?, path: self.root.join(entry.name) })
        });
        Ok(folders.collect())
    }

    /// Whether a folder counts. Several threads may ask at once.
    ///
    /// A partition whose creation was cut short, with neither a topic id nor a record, is removed. A folder with a
    /// partition's name but other content belongs to another program, and is left untouched. The same holds for
    /// everything in a directory that Milena has not formatted.
    pub fn keeps(&self, dir: &PartitionDir) -> Result<bool, Error> {
        if !matches!(dir.kind, DirEntryKind::Partition { .. }) || !is_unfinished(&*self.fs, &dir.path)? {
            return Ok(true);
        }
        if self.meta_properties()?.is_some() && self.is_all_ours(&dir.path)? {
            tracing::info!(path = %dir.path.display(), "removing a partition whose creation was cut short");
            self.remove(&dir.path)?;
        }
        Ok(false)
    }

    /// The topic to which the partition in `dir` belongs.
    pub fn topic_id(&self, dir: &Path) -> Result<TopicId, Error> {
        read_topic_id(&*self.fs, dir)
    }

    /// As [`Self::topic_id`], after correcting an id that differs from `expected` in one character: random ids never
    /// do. The log would count as that of a deleted topic.
    pub fn corrected_topic_id(&self, dir: &Path, expected: TopicId) -> Result<TopicId, Error> {
        let found = self.topic_id(dir)?;
        if found
            .to_string()
            .bytes()
            .zip(expected.to_string().bytes())
            .filter(|(one, other)| one != other)
            .count()
            != 1
        {
            return Ok(found);
        }
        tracing::warn!(dir = %dir.display(), %found, %expected, event = "disk", "a damaged topic id is corrected");
        if let Err(error) = write_topic_id(&*self.fs, dir, expected, Durability::Synced) {
            tracing::warn!(%error, "topic id not written");
        }
        Ok(expected)
    }

    /// Whether a partition has nothing in its directory but what a log keeps there.
    fn is_all_ours(&self, dir: &Path) -> Result<bool, Error> {
        let entries = self.fs.list(dir).map_err(Error::io("list", dir))?;
        Ok(entries.iter().all(is_file_of_log))
    }

    /// Where a partition's files are or will be.
    pub fn partition_path(&self, topic: &str, partition: i32) -> PathBuf {
        self.root.join(format!("{topic}-{partition}"))
    }

    /// Renames a partition's directory so that its name is free again and [`LogDir::remove`] can follow later.
    /// The log must have been dropped. `unique` keeps names apart when a topic is deleted repeatedly.
    pub fn rename_deleted(&self, topic: &str, partition: i32, unique: u128) -> Result<PathBuf, Error> {
        self.rename_away(&format!("{topic}-{partition}"), unique, DELETE_SUFFIX)
    }

    /// Sets a directory aside that no topic claims. It stays until [`LogDir::remove_stray`] or an operator removes it.
    pub fn rename_stray(&self, topic: &str, partition: i32, unique: u128) -> Result<PathBuf, Error> {
        self.rename_away(&format!("{topic}-{partition}"), unique, STRAY_SUFFIX)
    }

    /// Sets a damaged log aside and frees its name.
    pub fn rename_damaged(&self, topic: &str, partition: i32, unique: u128) -> Result<PathBuf, Error> {
        self.rename_away(&format!("{topic}-{partition}"), unique, DAMAGED_SUFFIX)
    }

    /// Removes a directory that was renamed for deletion. May take long.
    pub fn remove(&self, path: &Path) -> Result<(), Error> {
        symlinks::empty_target(&*self.fs, path)
            .and_then(|()| self.fs.remove_dir_all(path))
            .map_err(Error::io("remove", path))
    }

    /// The folder of a partition while it moves here. Its number begins with zeros, unlike those of Apache Kafka.
    pub fn future_path(&self, topic: &str, id: TopicId, partition: i32) -> PathBuf {
        let unique = u128::from_be_bytes(id.0) >> 64 << 32 | u128::from(partition as u32);
        self.path_with_suffix(&format!("{topic}-{partition}"), unique, FUTURE_SUFFIX)
    }

    /// Whether [`LogDir::future_path`] has named this folder of the kind [`DirEntryKind::Future`].
    pub fn is_own_future(path: &Path) -> bool {
        path.extension().is_some_and(|it| it.as_encoded_bytes().starts_with(b"00000000"))
    }

    /// Creates a folder, or deletes the files in it; its name is durable on return.
    pub fn create_empty(&self, path: &Path) -> Result<(), Error> {
        match self.fs.create_dir(path) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
                let files = self.fs.list(path).map_err(Error::io("list", path))?;
                let removed = files.iter().try_for_each(|it| self.fs.remove_file(&path.join(&it.name)));
                removed.map_err(Error::io("empty", path))
            }
            created => created.map_err(Error::io("create", path)).and_then(|()| self.sync_names()),
        }
    }

    fn path_with_suffix(&self, name: &str, unique: u128, suffix: &str) -> PathBuf {
        let ending = format!(".{unique:032x}{suffix}");
        // Topic names are ASCII, so a long name can be cut at any byte.
        let kept = name.len().min(MAX_NAME - ending.len());
        self.root.join(format!("{}{ending}", &name[..kept]))
    }

    fn rename_away(&self, name: &str, unique: u128, suffix: &str) -> Result<PathBuf, Error> {
        let (from, to) = (self.root.join(name), self.path_with_suffix(name, unique, suffix));
        self.fs.rename(&from, &to).map_err(Error::io("rename", &from))?;
        Ok(to)
    }
}

/// Whether a crash interrupted the creation of the partition in `dir`: its topic id is made durable before its first
/// record, so there is none to lose.
pub(crate) fn is_unfinished(fs: &dyn FileSystem, dir: &Path) -> Result<bool, Error> {
    let id = dir.join(PARTITION_METADATA);
    // A loss of power can leave the length of a file without its content.
    let is_blank = || fs.read(&id).is_ok_and(|bytes| bytes.iter().all(|it| *it == 0));
    if fs.stat(&id).is_ok_and(|metadata| metadata.len > 0) && !is_blank() {
        return Ok(false);
    }
    // No broker has created a link. Its disk may be missing.
    if fs.link_target(dir).is_some() {
        return Ok(false);
    }
    let entries = fs.list(dir).map_err(Error::io("list", dir))?;
    let is_log = |name: &str| names::parse(name).is_some_and(|(_, suffix)| suffix == names::LOG);
    Ok(!entries.iter().any(|entry| is_log(&entry.name) && entry.stat.len > 0))
}

pub(crate) fn is_file_of_log(Entry { name, stat }: &Entry) -> bool {
    let stem = name.strip_suffix(names::TEMPORARY).unwrap_or(name);
    !stat.is_dir
        && ([PARTITION_METADATA, EPOCHS, SUMMARY, names::JOURNAL_LOST].contains(&stem)
            || name == OUTDATED_SUMMARY
            || names::parse(stem).is_some())
}

pub(crate) fn parse_dir(name: &str) -> Option<DirEntryKind> {
    for (suffix, kind) in [
        (DELETE_SUFFIX, DirEntryKind::Deleted),
        (STRAY_SUFFIX, DirEntryKind::Stray),
        (FUTURE_SUFFIX, DirEntryKind::Future),
    ] {
        let unique = name.strip_suffix(suffix).and_then(|name| name.rsplit_once('.'));
        if unique
            .is_some_and(|(_, unique)| unique.len() == 32 && unique.bytes().all(|b| b.is_ascii_hexdigit()))
        {
            return Some(kind);
        }
    }
    let (topic, partition) = name.rsplit_once('-')?;
    let canonical = partition == "0" || !partition.starts_with(['0', '+']);
    let partition = partition.parse().ok().filter(|_| canonical && !topic.is_empty())?;
    Some(DirEntryKind::Partition { topic: topic.into(), partition })
}
