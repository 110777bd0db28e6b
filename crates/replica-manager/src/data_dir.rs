//! One data directory of the broker: formats it, opens and creates the logs of partitions, keeps checkpoints.
//! [`crate::data_dirs`] combines all directories.

mod across_dirs;
mod checkpoints;
mod existing_logs;
mod journal;
mod moves;
mod renaming;
mod reopening;
mod strays;

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};

use bytes::Bytes;
use milena_disk::Health;
use milena_levels::Level;
use milena_log::fs::{self, FileSystem, WatchedFs};
use milena_log::{
    Checkpoint, CheckpointEntry, Error, LastRun, LastShutdown, LogDir, MetaProperties, Reason, Storage,
    Synced, TopicId,
};
use milena_metadata::decide::brokers::Kept;
use milena_records::Offset;
use milena_server_common::clock;
use milena_server_common::meters::Counter;
use milena_wire::Uuid;
use tracing::{info, warn};

use crate::opened_log::DiskThreads;
use crate::repair_sources::RepairSources;
use crate::replica::Replica;
use crate::replication::PartitionKey;

use existing_logs::{ExistingLogs, OpenState};
use strays::Strays;

/// A data directory, open and locked.
pub struct DataDir {
    root: LogDir,
    storage: Arc<Storage>,
    health: Arc<Health>,
    threads: Arc<DiskThreads>,
    last_run: LastRun,
    stopped_at: Option<std::time::SystemTime>,
    /// See [`LogDir::is_copy`].
    pub(crate) is_copy: bool,
    /// Logs left by the last run, until their partitions are opened.
    existing: Mutex<ExistingLogs>,
    /// Partitions in this directory, open or not.
    partitions: AtomicI64,
    is_new: AtomicBool,
    /// Whether `meta.properties` has a level that keeps releases without a replay out.
    allows_journal: AtomicBool,
    /// Held while checkpoints are collected and written, and taken before `existing`. Two concurrent writers would delete
    /// each other's temporary file, and an older state could replace a newer one on which a DeleteRecords response
    /// relies.
    /// True after the last ones.
    checkpoints: Mutex<bool>,
    /// The cleaner checkpoint as last written; `None` if it is damaged.
    cleaned: Mutex<Option<Vec<CheckpointEntry>>>,
    /// Damaged logs that were set aside since the start.
    damaged: Counter,
    strays: Mutex<Strays>,
    /// Empty on a single node.
    pub(crate) repair_sources: OnceLock<Arc<RepairSources>>,
}

impl DataDir {
    /// Opens or creates the directory.
    pub fn open(root: &Path, open_files: usize) -> Result<Self, Error> {
        Self::open_among(root, &[], open_files)
    }

    /// As [`Self::open`], for one of the directories `all`. Its journal may have records of a log that was moved to
    /// another one.
    pub fn open_among(root: &Path, all: &[&Path], open_files: usize) -> Result<Self, Error> {
        Self::open_on(fs::of_host(), root, all, open_files)
    }

    fn open_on(
        unwatched: Arc<dyn FileSystem>,
        root: &Path,
        all: &[&Path],
        open_files: usize,
    ) -> Result<Self, Error> {
        let health = Arc::<Health>::default();
        health.hold_ballast_in(root);
        let fs = Arc::new(WatchedFs::new(unwatched.clone(), Arc::clone(&health)));
        let mut root = LogDir::open(fs.clone(), root)?;
        health.anchor(root.root()).map_err(|source| Error::Io {
            action: "open",
            path: root.root().to_owned(),
            offset: None,
            source,
        })?;
        let (stopped_at, is_copy) = (root.stopped_at(), root.is_copy());
        root.rewrite_lost_writes(&*unwatched)?;
        // The failure has freed the ballast.
        root.replay_journal(all)
            .or_else(|it| if it.is_full() { root.replay_journal(all) } else { Err(it) })?;
        let last_run = root.begin()?;
        let existing = ExistingLogs::read(&root, last_run.shutdown)?;
        let storage = Storage::new(fs, open_files);
        Ok(Self {
            threads: Arc::new(DiskThreads::new(&storage)),
            storage,
            health,
            last_run,
            stopped_at,
            is_copy,
            partitions: AtomicI64::new(existing.count()),
            is_new: AtomicBool::new(false),
            allows_journal: AtomicBool::new(false),
            existing: Mutex::new(existing),
            checkpoints: Mutex::default(),
            cleaned: Mutex::new(root.sound_checkpoint(Checkpoint::Cleaner)?),
            damaged: Counter::default(),
            strays: Mutex::default(),
            repair_sources: OnceLock::new(),
            root,
        })
    }

    /// The path of the directory.
    pub fn root(&self) -> &Path {
        self.root.root()
    }

    /// When the last run ended, if it did so cleanly.
    pub fn stopped_at(&self) -> Option<std::time::SystemTime> {
        self.stopped_at
    }

    /// Unfinished operations and errors of its disk.
    pub fn health(&self) -> Arc<Health> {
        Arc::clone(&self.health)
    }

    /// Whether the directory has failed and is no longer used.
    pub fn has_failed(&self) -> bool {
        self.health.failure().is_some()
    }

    /// Damaged logs that were set aside and copied from the leader, since the start.
    pub(crate) fn damaged_logs(&self) -> u64 {
        self.damaged.get()
    }

    /// Whether a broker was registered with this directory, or left partitions in it. After a device error the last run
    /// is not recorded.
    pub fn is_used(&self) -> bool {
        self.last_run.broker_epoch.is_some() || self.partition_count() > 0
    }

    /// How the last run ended.
    pub fn last_shutdown(&self) -> LastShutdown {
        self.last_run.shutdown
    }

    /// Since which registration this directory has lost nothing that was acknowledged.
    pub(crate) fn kept(&self) -> Kept {
        milena_replica::kept(&self.last_run)
    }

    /// Whether this process formatted the directory: then no stored record can be missing.
    pub(crate) fn is_new(&self) -> bool {
        self.is_new.load(Ordering::Relaxed)
    }

    /// The directory id; `None` if there is none or it cannot be read.
    pub(crate) fn id(&self) -> Option<Uuid> {
        self.meta().ok()??.directory_id.parse().ok()
    }

    /// Cluster and node that the directory belongs to; `None` if it was never formatted.
    pub fn meta(&self) -> Result<Option<MetaProperties>, Error> {
        self.root.meta_properties()
    }

    /// Whether the directory has a Raft log. A voter that lost its log must not vote as if it had never voted.
    pub fn has_raft_log(&self) -> bool {
        fs::exists(&self.raft_dir())
    }

    /// Where the Raft groups keep their logs and states.
    pub(crate) fn raft_dir(&self) -> PathBuf {
        self.root().join("raft")
    }

    /// Formats the directory for a node of a cluster.
    pub fn format(&self, meta: &MetaProperties) -> Result<(), Error> {
        self.is_new.store(self.meta()?.is_none(), Ordering::Relaxed);
        self.root.write_meta_properties(meta)?;
        let (dir, cluster_id, node_id) = (self.root().display(), &meta.cluster_id, meta.node_id);
        info!(%dir, cluster_id, node_id, "data directory formatted");
        Ok(())
    }

    /// Writes `meta.properties` again after it was deleted. The other contents stay unchanged.
    pub fn restore_meta(&self, meta: &MetaProperties) -> Result<(), Error> {
        self.root.write_meta_properties(meta)
    }

    /// Notes at which level the cluster writes, if that is news.
    pub(crate) fn write_at(&self, level: Level) -> Result<(), Error> {
        let Some(meta) = self.meta()? else { return Ok(()) };
        if meta.level < level {
            self.root.write_meta_properties(&MetaProperties { level, ..meta })?;
        }
        self.storage.keep_summaries();
        self.allows_journal.store(true, Ordering::Relaxed);
        Ok(())
    }

    /// The voters with which this node began to form a cluster, if that is unfinished.
    pub fn founding(&self) -> Result<Option<String>, Error> {
        self.root.founding()
    }

    /// Records the voters with which a cluster is being formed.
    pub fn write_founding(&self, voters: &str) -> Result<(), Error> {
        self.root.write_founding(Some(voters))
    }

    /// Records whether this node requires protection of other nodes.
    pub fn write_peers_protected(&self, is_required: bool) -> Result<(), Error> {
        self.root.write_peers_protected(is_required)
    }

    /// The keys for tokens that an earlier run has kept.
    pub fn token_keys(&self) -> Result<Option<String>, Error> {
        self.root.token_keys()
    }

    /// Keeps them for the next start.
    pub fn write_token_keys(&self, keys: &str) -> Result<(), Error> {
        self.root.write_token_keys(keys)
    }

    /// The users that the formatting of the directory has left for the first start of the cluster.
    pub fn first_users(&self) -> Result<Option<String>, Error> {
        self.root.first_users()
    }

    pub fn forget_first_users(&self) -> Result<(), Error> {
        self.root.write_first_users(None)
    }

    /// Records that the Raft groups exist, since this node is registered. If the node ever loses its log, it must not
    /// form the cluster a second time.
    pub fn mark_founded(&self) -> Result<(), Error> {
        self.root.write_founding(None)
    }

    /// Records that this process is about to request a broker epoch.
    pub(crate) fn mark_registering(&self, incarnation: Uuid) -> Result<(), Error> {
        self.root.mark_registering(&incarnation.to_string())
    }

    /// Records that from now on a crash of the process alone loses no completed write.
    pub(crate) fn mark_running(&self, broker_epoch: i64) -> Result<(), Error> {
        self.note_unrecovered()?;
        self.root.mark_running(broker_epoch)
    }

    /// Records that a device has failed: a later crash counts as unclean, even if the kernel still has the written
    /// pages.
    pub(crate) fn mark_suspect(&self) {
        if let Err(error) = self.root.mark_suspect() {
            warn!(%error, "data directory not marked for a check at the next start");
        }
    }

    /// Takes a partition offline whose log failed or is damaged while the directory is still in use. Its offsets stay
    /// in the checkpoints, and the next start checks the whole log.
    pub(crate) fn give_up(&self, replica: &Replica) {
        let offsets = replica.offsets_to_save().unwrap_or_default();
        // A concurrent checkpoint still lists this partition among the open ones.
        let _guard = self.checkpoints.lock().unwrap();
        let state = if replica.is_damaged() { OpenState::Damaged } else { OpenState::Failed };
        self.existing.lock().unwrap().put_back((replica, &self.root), offsets, LastShutdown::Unclean, state);
        if let Err(error) = self.note_unrecovered() {
            warn!(%error, "log not marked for a check at the next start");
            self.mark_suspect();
        }
    }

    /// Records a clean shutdown: all logs are closed and written.
    pub(crate) fn mark_clean(&self, broker_epoch: i64) -> Result<(), Error> {
        self.note_unrecovered()?;
        self.root.mark_clean(broker_epoch)
    }

    /// See [`LogDir::undo_begin`].
    pub fn undo_opening(&self) {
        if let Err(error) = self.root.undo_begin(&self.last_run) {
            warn!(%error, "the next start will not know that the last run ended cleanly");
        }
    }

    /// See [`Storage::limit_cold_reads`].
    pub(crate) fn limit_cold_reads(&self, bytes: u64) {
        self.storage.limit_cold_reads(bytes);
    }

    /// Sound batches of a log in this directory that is not open.
    pub(crate) fn read_unopened(&self, topic: &str, key: PartitionKey, from: Offset) -> Option<Bytes> {
        let path = self.has_found(topic, key.index).then(|| self.root.partition_path(topic, key.index))?;
        self.root.topic_id(&path).ok().filter(|id| id.0 == key.topic.0)?;
        self.storage.read_unopened(&path, from).ok()
    }

    /// Sets aside the directories that belong to no topic, without deleting them, and removes those of deleted topics.
    pub(crate) fn clear_leftovers(&self) {
        // Locked until all directories are renamed: a topic of the same name may be created at the same time.
        let mut found = self.existing.lock().unwrap();
        for (topic, index) in found.unclaimed() {
            match self.rename_stray(&topic, index) {
                Ok(()) => found.forget((topic, index)),
                Err(error) => {
                    warn!(topic, partition = index, %error, "directory that belongs to no topic cannot be renamed")
                }
            }
        }
        let deleted = std::mem::take(&mut found.deleted);
        drop(found);
        deleted.iter().for_each(|path| self.remove(path));
    }

    /// Frees the directory name of a deleted partition whose log could not be opened, if there is one. Returns the
    /// directory to remove.
    pub(crate) fn drop_unopened(&self, topic: &str, id: Uuid, index: i32, reason: Reason) -> Option<PathBuf> {
        let topic = &self.name_on_disk(topic, index);
        let path = self.existing.lock().unwrap().unopened(&(topic.to_owned(), index))?;
        if self.root.topic_id(&path).is_ok_and(|found| found == TopicId(id.0)) {
            return self.rename_deleted(topic, index, reason);
        }
        // The directory has no readable topic id.
        if let Err(error) = self.set_aside(topic, index) {
            warn!(topic, partition = index, %error, "directory of a deleted partition cannot be renamed");
        }
        None
    }

    /// Frees the directory name of a deleted partition. [`DataDir::remove`] deletes the files.
    pub(crate) fn rename_deleted(&self, topic: &str, index: i32, reason: Reason) -> Option<PathBuf> {
        let renamed = self.discard(topic, index, reason);
        self.existing.lock().unwrap().forget((topic.to_owned(), index));
        match renamed {
            Ok(path) => {
                // Otherwise the next log of that name does so.
                let _ = self.storage.forget_end(&self.root.partition_path(topic, index));
                Some(path)
            }
            Err(error) => {
                warn!(topic, partition = index, %error, "directory of a deleted partition cannot be renamed");
                None
            }
        }
    }

    /// Deletes the files of a deleted partition. This may take long.
    pub(crate) fn remove(&self, path: &Path) {
        if let Err(error) = self.root.remove(path) {
            warn!(path = %path.display(), %error, "files of a deleted partition cannot be removed");
        }
    }

    /// Syncs the whole directory to disk.
    pub(crate) fn sync_all(&self) -> Result<Synced, Error> {
        self.root.sync_all()
    }

    /// Size of the volume and its available space, in bytes.
    pub fn volume_bytes(&self) -> Option<(i64, i64)> {
        let volume = fs::of_host().space(self.root())?;
        Some([volume.total, volume.free].map(|it| it.try_into().unwrap_or(i64::MAX)).into())
    }

    /// Closes files that were not used since the last call.
    pub(crate) fn close_idle_files(&self) {
        self.storage.close_idle_files();
    }

    /// See [`LogDir::discard`].
    fn discard(&self, topic: &str, index: i32, reason: Reason) -> Result<PathBuf, Error> {
        self.storage.leave_journal(&self.root.partition_path(topic, index))?;
        let unique = u128::from_be_bytes(milena_random::bytes());
        let path = self.root.discard((topic, index), reason, unique, clock::unix_ms())?;
        self.partitions.fetch_sub(1, Ordering::Relaxed);
        Ok(path)
    }

    fn set_aside(&self, topic: &str, index: i32) -> Result<(), Error> {
        self.rename_stray(topic, index)?;
        self.existing.lock().unwrap().forget((topic.to_owned(), index));
        Ok(())
    }

    fn rename_stray(&self, topic: &str, index: i32) -> Result<(), Error> {
        let path = self.discard(topic, index, Reason::Diverged)?;
        self.note_new_stray();
        warn!(topic, partition = index, path = %path.display(), "directory set aside: it is no replica of this broker");
        Ok(())
    }
}

#[cfg(test)]
mod renaming_tests;
#[cfg(test)]
mod reopening_tests;

#[cfg(test)]
mod tests;
