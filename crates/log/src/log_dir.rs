//! The root of a data directory: its owner, how the last run ended, checkpoints, and its partitions.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use milena_levels::Ability;
use milena_records::Offset;

use crate::checkpoint::{self, Durability, damaged, decode_lines, encode_lines, parse_offset};
use crate::error::Error;
use crate::fs::symlinks;
use crate::fs::{Entry, FileSystem, Volume};
use crate::log::{EPOCHS, PARTITION_METADATA, write_topic_id};
use crate::log_ends::LOG_ENDS;
use crate::meta_properties::{META_PROPERTIES, MetaProperties};
use crate::names::{self, TopicId};
use crate::open::read_topic_id;
use crate::summary::{OUTDATED_SUMMARY, SUMMARY};

pub(crate) const LOCK: &str = ".lock";
const CLEAN_SHUTDOWN: &str = ".kafka_cleanshutdown";
const RUNNING: &str = "running";
const FOUNDING: &str = "founding";
const FIRST_USERS: &str = "first-users";
/// Exists while the node requires protection of other nodes. Releases up to 0.5.0 ignore it.
const PEERS_PROTECTED: &str = "peers-protected";
pub(crate) const DELETE_SUFFIX: &str = "-delete";
pub(crate) const STRAY_SUFFIX: &str = "-stray";
const FUTURE_SUFFIX: &str = "-future";
const DAMAGED_SUFFIX: &str = "-damaged";
/// Key of the lines that [`LogDir::mark_registering`] adds.
const REGISTERING: &str = "registering";
/// Maximum number of those lines, so that a crash loop cannot grow the file without bound.
const MAX_REGISTERING: usize = 16;
/// Longest name that file systems take.
pub(crate) const MAX_NAME: usize = 255;

/// A data directory, held exclusively from opening until it is dropped.
pub struct LogDir {
    fs: Arc<dyn FileSystem>,
    root: PathBuf,
    volume: Box<dyn Volume>,
    _lock: Box<dyn Send + Sync>,
}

impl std::fmt::Debug for LogDir {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LogDir").field("root", &self.root).finish_non_exhaustive()
    }
}

/// How the process that last used a directory ended, which decides what must be verified.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LastShutdown {
    /// Cleanly: everything was flushed and closed.
    Clean,
    /// It died, but the kernel did not, nor was the disk unmounted: every completed write is still there, only the last
    /// may be torn.
    ProcessCrash,
    /// The machine went down, or the cause is unknown: only what was synced is sure to be there.
    Unclean,
}

/// What a directory records about the last process that used it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LastRun {
    /// How it ended.
    pub shutdown: LastShutdown,
    /// The broker epoch that it had, if known.
    pub broker_epoch: Option<i64>,
    /// Processes that asked for an epoch after that one and ended before they knew it, oldest first: any of them may be
    /// the one that is registered. See [`LogDir::mark_registering`].
    pub registering: Vec<String>,
}

/// Kinds of checkpoint files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Checkpoint {
    /// Below it everything is durable.
    RecoveryPoint,
    /// High watermarks.
    HighWatermark,
    /// Log start offsets, of partitions where it is not the first segment's base.
    LogStart,
    /// How far compacted partitions have been cleaned.
    Cleaner,
    /// Recovery points of logs that could not be opened since an unclean shutdown. A later clean shutdown does not
    /// cover them. Kafka has no such file.
    Unrecovered,
}

/// Proof that everything written before was made durable: [`LogDir::sync_all`].
#[derive(Debug)]
pub struct Synced {
    _by_sync_all: (),
}

impl Checkpoint {
    /// The entries in the text of a checkpoint file, or what is wrong with it.
    pub fn parse(text: &str) -> Result<Vec<CheckpointEntry>, String> {
        // Kafka creates the files empty and fills them later.
        if text.is_empty() {
            return Ok(Vec::new());
        }
        decode_lines(text, |line| {
            let mut words = line.split(' ');
            let (topic, partition, offset) = (words.next()?, words.next()?, words.next()?);
            let partition = partition.parse().ok().filter(|partition| *partition >= 0)?;
            words.next().is_none().then_some(())?;
            Some(CheckpointEntry { topic: topic.into(), partition, offset: parse_offset(offset)? })
        })
    }

    /// The name of its file.
    pub fn file(self) -> &'static str {
        match self {
            Self::RecoveryPoint => "recovery-point-offset-checkpoint",
            Self::HighWatermark => "replication-offset-checkpoint",
            Self::LogStart => "log-start-offset-checkpoint",
            Self::Cleaner => "cleaner-offset-checkpoint",
            Self::Unrecovered => "unrecovered-offset-checkpoint",
        }
    }
}

/// One line of a checkpoint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CheckpointEntry {
    /// Topic name.
    pub topic: String,
    /// Partition number.
    pub partition: i32,
    /// Its offset.
    pub offset: Offset,
}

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
    Partition {
        /// Topic name.
        topic: String,
        /// Partition number.
        partition: i32,
    },
    /// `….<unique>-delete`: to be removed.
    Deleted,
    /// `….<unique>-stray`: no topic claims it.
    Stray,
    /// `….<unique>-future`: a copy that was being moved here.
    Future,
}

impl LogDir {
    /// Opens `root`, created if absent, and locks it.
    ///
    /// # Errors
    /// [`Error::Io`] of kind `WouldBlock` when another process holds it.
    pub fn open(fs: Arc<dyn FileSystem>, root: &Path) -> Result<Self, Error> {
        create_dir_all(&*fs, root)?;
        let path = root.join(LOCK);
        let lock = fs.lock(&path).map_err(Error::io("lock", &path))?;
        // Before anything is written, so that no lost write goes unreported.
        let volume = fs.open_volume(root).map_err(Error::io("open", root))?;
        Ok(Self { fs, root: root.into(), volume, _lock: lock })
    }

    /// Its path.
    pub fn root(&self) -> &Path {
        &self.root
    }

    pub(crate) fn file_system(&self) -> &dyn FileSystem {
        &*self.fs
    }

    /// The directory's identity; `None` if it is not formatted.
    pub fn meta_properties(&self) -> Result<Option<MetaProperties>, Error> {
        MetaProperties::read(&*self.fs, &self.root)
    }

    /// Formats the directory, or updates its identity.
    pub fn write_meta_properties(&self, meta: &MetaProperties) -> Result<(), Error> {
        self.replace(META_PROPERTIES, &meta.to_string())
    }

    /// The voters with which this node began to found a cluster; `None` once that is done.
    pub fn founding(&self) -> Result<Option<String>, Error> {
        checkpoint::read(&*self.fs, &self.root.join(FOUNDING))
    }

    /// Records the founding voters, or clears them when the cluster is founded. A crash in between must not change the
    /// list.
    pub fn write_founding(&self, voters: Option<&str>) -> Result<(), Error> {
        match voters {
            Some(voters) => self.replace(FOUNDING, voters),
            None => self.remove_if_there(FOUNDING),
        }
    }

    /// What [`LogDir::write_first_users`] has noted.
    pub fn first_users(&self) -> Result<Option<String>, Error> {
        checkpoint::read(&*self.fs, &self.root.join(FIRST_USERS))
    }

    /// Records the first users of a new cluster, or clears them once it has started.
    pub fn write_first_users(&self, users: Option<&str>) -> Result<(), Error> {
        match users {
            Some(users) => self.replace(FIRST_USERS, users),
            None => self.remove_if_there(FIRST_USERS),
        }
    }

    /// What [`LogDir::write_peers_protected`] has noted in the directory `root`, which need not be open.
    pub fn peers_protected(fs: &dyn FileSystem, root: &Path) -> bool {
        // A note that cannot be read must not open the port.
        !fs.stat(&root.join(PEERS_PROTECTED)).is_err_and(|error| error.kind() == io::ErrorKind::NotFound)
    }

    /// Records whether the node requires protection of other nodes, for the time before its next start has read the
    /// metadata.
    pub fn write_peers_protected(&self, is_required: bool) -> Result<(), Error> {
        match (Self::peers_protected(&*self.fs, &self.root), is_required) {
            (false, true) => self.replace(PEERS_PROTECTED, ""),
            (true, false) => self.remove_if_there(PEERS_PROTECTED),
            _ => Ok(()),
        }
    }

    /// How the last run ended.
    ///
    /// The clean marker is removed for good before this returns: whatever is written from now on is not covered
    /// by it. A crash of the process alone loses nothing from then on, as there is nothing to recover. After an unclean
    /// end another one counts as unclean until [`LogDir::mark_running`], as recovery may be half done.
    pub fn begin(&self) -> Result<LastRun, Error> {
        let last = self.last_run()?;
        if last.shutdown == LastShutdown::Unclean {
            self.remove_if_there(LOG_ENDS)?;
        }
        if last.shutdown == LastShutdown::Clean {
            if let Some(epoch) = last.broker_epoch
                && let Err(error) = self.mark_running(epoch)
            {
                tracing::warn!(%error, "a crash before this broker is registered will count as unclean");
            }
            let path = self.root.join(CLEAN_SHUTDOWN);
            self.fs.remove_file(&path).map_err(Error::io("remove", &path))?;
            self.sync_names()?;
        }
        Ok(last)
    }

    /// How the last run ended, for a reader that changes nothing.
    pub fn last_run(&self) -> Result<LastRun, Error> {
        if let Some(text) = self.mark(CLEAN_SHUTDOWN)? {
            // Old brokers wrote an empty file: clean all the same.
            let content: Option<serde_json::Value> = serde_json::from_str(&text).ok();
            let broker_epoch = content.and_then(|content| content.get("brokerEpoch")?.as_i64());
            return Ok(LastRun { shutdown: LastShutdown::Clean, broker_epoch, registering: Vec::new() });
        }
        let text = self.mark(RUNNING)?.unwrap_or_default();
        let values = |key: &'static str| {
            text.lines().filter_map(move |line| line.strip_prefix(key)?.strip_prefix('='))
        };
        let same_boot = self.fs.boot_id().is_ok_and(|id| values("boot.id").next() == Some(&*id));
        // A file system that aborts drops unsynced data, accepts no marker of that, and must be remounted. A clean
        // remount looks the same and has lost nothing; the only cost is that its replicas copy data again. If either
        // mount id is unknown, the boot id alone decides.
        let mounted_again = match (values("mount.id").next(), self.fs.mount_id(&self.root)) {
            (Some(then), Some(now)) => then != now,
            _ => false,
        };
        let has_page_cache = same_boot && !mounted_again;
        Ok(LastRun {
            shutdown: if has_page_cache { LastShutdown::ProcessCrash } else { LastShutdown::Unclean },
            broker_epoch: values("broker.epoch").next().and_then(|epoch| epoch.parse().ok()),
            registering: values(REGISTERING).map(str::to_owned).collect(),
        })
    }

    /// A process with the id `incarnation` is about to ask for a broker epoch. It may be given one and die before it
    /// learns the result; the next process must be able to tell that nothing was lost in between.
    ///
    /// Does nothing without the last run's marker: that run may have lost data.
    pub fn mark_registering(&self, incarnation: &str) -> Result<(), Error> {
        let Some(text) = self.mark(RUNNING)? else { return Ok(()) };
        let (before, last): (Vec<_>, Vec<_>) = text.lines().partition(|line| !line.starts_with(REGISTERING));
        // Dropping an incarnation is safe: it then counts as having lost its log tail.
        let kept = &last[(last.len() + 1).saturating_sub(MAX_REGISTERING)..];
        let own = format!("{REGISTERING}={incarnation}");
        let lines: Vec<&str> = before.iter().chain(kept).copied().chain([&*own]).collect();
        self.replace(RUNNING, &(lines.join("\n") + "\n"))
    }

    /// All logs are open and recovered: from now on a crash of the process alone loses no completed write.
    pub fn mark_running(&self, broker_epoch: i64) -> Result<(), Error> {
        let boot_id = self.fs.boot_id().map_err(Error::io("find the boot id for", &self.root))?;
        let mount_id = self.fs.mount_id(&self.root).map(|id| format!("mount.id={id}\n")).unwrap_or_default();
        self.replace(RUNNING, &format!("broker.epoch={broker_epoch}\nboot.id={boot_id}\n{mount_id}"))
    }

    /// After an I/O error: a crash from now on counts as unclean, whatever the kernel still has.
    pub fn mark_suspect(&self) -> Result<(), Error> {
        self.remove_if_there(RUNNING)
    }

    /// All logs are closed and checkpoints written: the next start may trust the files.
    pub fn mark_clean(&self, broker_epoch: i64) -> Result<(), Error> {
        self.remove_if_there(RUNNING)?;
        let content = serde_json::json!({"version": 0, "brokerEpoch": broker_epoch});
        self.replace(CLEAN_SHUTDOWN, &content.to_string())
    }

    /// Offsets of a checkpoint; none if there is no file yet.
    pub fn read_checkpoint(&self, kind: Checkpoint) -> Result<Vec<CheckpointEntry>, Error> {
        let path = self.root.join(kind.file());
        Checkpoint::parse(&checkpoint::read_summed(&*self.fs, &path)?).map_err(|why| damaged(&path, why))
    }

    /// The same, or `None` for a damaged file. Without its offsets a log keeps more records and verifies more of them.
    pub fn sound_checkpoint(&self, kind: Checkpoint) -> Result<Option<Vec<CheckpointEntry>>, Error> {
        unless_damaged(self.read_checkpoint(kind))
    }

    /// Replaces a checkpoint as a whole; durable on return.
    pub fn write_checkpoint(&self, kind: Checkpoint, entries: &[CheckpointEntry]) -> Result<(), Error> {
        let text = encode_lines(entries, |text, entry| {
            text.push_str(&format!("{} {} {}", entry.topic, entry.partition, entry.offset.0));
        });
        // A damaged meta.properties must not end the checksums.
        match self.meta_properties() {
            Ok(meta) if meta.as_ref().is_none_or(|it| !it.level.allows(Ability::SelfRepair)) => {
                self.replace(kind.file(), &text)
            }
            _ => checkpoint::replace_summed(&*self.fs, &self.root.join(kind.file()), &text),
        }
    }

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

    /// The same, after correcting an id that differs from `expected` in one character: random ids never do. The log
    /// would count as that of a deleted topic.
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

    /// Gives a log that has lost the file with its topic id the `expected` one, as Apache Kafka does. Only the name of the
    /// folder speaks for that, so a copy from another replica is better.
    pub fn restore_topic_id(&self, dir: &Path, expected: TopicId) -> Option<TopicId> {
        self.fs
            .stat(&dir.join(PARTITION_METADATA))
            .err()
            .filter(|it| it.kind() == io::ErrorKind::NotFound)?;
        self.fs.list(dir).ok()?.iter().find(|it| is_file_of_log(it))?;
        let written = write_topic_id(&*self.fs, dir, expected, Durability::Synced);
        written.inspect_err(|error| tracing::warn!(%error, "topic id not written")).ok()?;
        tracing::warn!(dir = %dir.display(), id = %expected, event = "disk", "a missing topic id is written again");
        Some(expected)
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

    /// Sets a damaged log aside and frees its name. Only an operator reads or removes it afterwards.
    pub fn rename_damaged(&self, topic: &str, partition: i32, unique: u128) -> Result<PathBuf, Error> {
        self.rename_away(&format!("{topic}-{partition}"), unique, DAMAGED_SUFFIX)
    }

    /// Makes everything in the directory durable with one call, for when many logs have been created or closed.
    ///
    /// It waits for all that was written to this file system, which may take long: not for a data thread.
    pub fn sync_all(&self) -> Result<Synced, Error> {
        self.volume.sync().map_err(Error::io("sync", &self.root))?;
        Ok(Synced { _by_sync_all: () })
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

    /// Makes the names of the folders durable.
    pub fn sync_names(&self) -> Result<(), Error> {
        self.fs.sync_dir(&self.root).map_err(Error::io("sync", &self.root))
    }

    /// A damaged mark counts as missing, so the last run counts as unclean.
    fn mark(&self, name: &str) -> Result<Option<String>, Error> {
        Ok(unless_damaged(checkpoint::read(&*self.fs, &self.root.join(name)))?.flatten())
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

    fn replace(&self, name: &str, text: &str) -> Result<(), Error> {
        checkpoint::replace(&*self.fs, &self.root.join(name), text.as_bytes(), Durability::Synced)
    }

    fn remove_if_there(&self, name: &str) -> Result<(), Error> {
        let path = self.root.join(name);
        match self.fs.remove_file(&path) {
            Ok(()) => self.sync_names(),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            Err(error) => Err(Error::io("remove", &path)(error)),
        }
    }
}

/// Whether a crash interrupted the creation of the partition in `dir`: its topic id is made durable before its first
/// record, so there is none to lose.
pub(crate) fn is_unfinished(fs: &dyn FileSystem, dir: &Path) -> Result<bool, Error> {
    if fs.stat(&dir.join(PARTITION_METADATA)).is_ok_and(|metadata| metadata.len > 0) {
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
        && ([PARTITION_METADATA, EPOCHS, SUMMARY].contains(&stem)
            || name == OUTDATED_SUMMARY
            || names::parse(stem).is_some())
}

fn unless_damaged<T>(read: Result<T, Error>) -> Result<Option<T>, Error> {
    if let Err(Error::Damaged { path, damage, .. }) = &read {
        tracing::warn!(path = %path.display(), %damage, event = "disk", "a damaged file is ignored and written again");
        return Ok(None);
    }
    read.map(Some)
}

fn create_dir_all(fs: &dyn FileSystem, dir: &Path) -> Result<(), Error> {
    match fs.stat(dir) {
        Ok(stat) if stat.is_dir => return Ok(()),
        Ok(_) => return Err(Error::io("create", dir)(io::ErrorKind::NotADirectory.into())),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        Err(error) => return Err(Error::io("look at", dir)(error)),
    }
    if let Some(parent) = dir.parent().filter(|parent| !parent.as_os_str().is_empty()) {
        create_dir_all(fs, parent)?;
    }
    fs.create_dir(dir).map_err(|error| Error::io("create", dir)(symlinks::broken(fs, dir).unwrap_or(error)))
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
