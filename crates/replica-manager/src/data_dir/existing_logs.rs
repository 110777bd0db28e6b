//! The partitions that the last run left in a data directory, and which of them have been opened since.

use std::collections::{HashMap, HashSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use milena_log::{Checkpoint, CheckpointEntry, DirEntryKind, Error, LastShutdown, LogDir, apache};
use milena_records::Offset;
use milena_replica::Checkpointed;
use milena_wire::Uuid;
use tracing::warn;

use crate::in_parallel::in_parallel;
use crate::replica::Replica;

/// Topic name and partition index, as in names of directories and in checkpoints.
pub(super) type Name = (String, i32);

/// Checkpoints of one partition.
pub(super) type CheckpointRow = (Arc<str>, i32, Checkpointed);

/// Partitions found in the data directory.
#[derive(Default)]
pub(super) struct ExistingLogs {
    /// A partition stays here until a checkpoint contains it as open; checkpoints written before repeat its old
    /// offsets.
    partitions: HashMap<Name, ExistingLog>,
    /// Directories of deleted partitions.
    pub(super) deleted: Vec<PathBuf>,
    /// Directories of replicas that were moving here.
    pub(super) futures: Vec<PathBuf>,
    /// Partitions whose directories are gone, but which the checkpoint files may still contain.
    pub(super) gone: HashSet<Name>,
    /// Old checkpoints of those partitions: an operator may have moved them to another data directory.
    pub(super) moved: HashMap<Name, Checkpointed>,
    /// Logs that could not be renamed, with the names that they should have.
    pub(super) misnamed: Vec<(Name, Name)>,
}

/// One partition found in the data directory.
#[derive(Debug, Clone)]
pub(super) struct ExistingLog {
    pub(super) path: PathBuf,
    /// `None` if it cannot be read.
    topic_id: Option<Uuid>,
    pub(super) offsets: Checkpointed,
    /// How the last run that had the log open ended.
    pub(super) shutdown: LastShutdown,
    pub(super) state: OpenState,
    /// Whether the checkpoint files may contain it.
    is_listed: bool,
}

/// State of the state to open a log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum OpenState {
    /// No topic has claimed it.
    None,
    Opened,
    /// Opening failed, or is in progress.
    Failed,
    /// Opening failed because of damage, and would fail again.
    Damaged,
}

impl ExistingLog {
    fn has_failed(&self) -> bool {
        matches!(self.state, OpenState::Failed | OpenState::Damaged)
    }
}

impl ExistingLogs {
    /// Reads directory names and checkpoints; `shutdown` says how the last run ended.
    pub(super) fn read(root: &LogDir, shutdown: LastShutdown) -> Result<Self, Error> {
        let mut known = HashMap::<Name, Checkpointed>::new();
        // An orderly stop writes every high watermark. After a crash, a log may be newer than all checkpoints.
        let high_watermark =
            if shutdown == LastShutdown::Clean { Checkpointed::UNKNOWN } else { Offset::ZERO };
        let unlisted = Checkpointed { high_watermark, ..Checkpointed::default() };
        let mut read = |kind, offset: fn(&mut Checkpointed) -> &mut Offset| -> Result<(), Error> {
            for entry in root.sound_checkpoint(kind)?.unwrap_or_default() {
                *offset(known.entry((entry.topic, entry.partition)).or_insert(unlisted)) = entry.offset;
            }
            Ok(())
        };
        read(Checkpoint::RecoveryPoint, |it| {
            it.high_watermark = Checkpointed::UNKNOWN;
            &mut it.recovery_point
        })?;
        read(Checkpoint::HighWatermark, |it| &mut it.high_watermark)?;
        read(Checkpoint::LogStart, |it| &mut it.log_start)?;
        read(Checkpoint::Cleaner, |it| &mut it.cleaned_to)?;
        let unrecovered = root.sound_checkpoint(Checkpoint::Unrecovered)?;
        let shutdown = if unrecovered.is_some() { shutdown } else { LastShutdown::Unclean };
        let unrecovered: HashSet<Name> =
            unrecovered.into_iter().flatten().map(|it| (it.topic, it.partition)).collect();
        let mut found = Self::default();
        let topic_id = |path: &Path| root.topic_id(path).ok().map(|it| Uuid(it.0));
        let kept = in_parallel(&root.folders()?, |dir| {
            Ok(root.keeps(dir)?.then(|| (dir.clone(), topic_id(&dir.path))))
        });
        for dir in kept.into_iter().filter_map(Result::<_, Error>::transpose) {
            let (dir, topic_id) = dir?;
            match dir.kind {
                DirEntryKind::Partition { topic, partition } => {
                    let name = (topic, partition);
                    let is_recovered = !unrecovered.contains(&name);
                    let left = ExistingLog {
                        path: dir.path,
                        topic_id,
                        offsets: known.remove(&name).unwrap_or(unlisted),
                        shutdown: if is_recovered { shutdown } else { LastShutdown::Unclean },
                        state: OpenState::None,
                        is_listed: true,
                    };
                    found.partitions.insert(name, left);
                }
                DirEntryKind::Deleted => found.deleted.push(dir.path),
                DirEntryKind::Stray if apache::is_metadata_log(&dir.path) => {
                    warn!(path = %dir.path.display(), "an earlier release has set aside the data of an Apache Kafka; docs/internals/stray-apache-data.md says how to bring it back");
                }
                DirEntryKind::Future if LogDir::is_own_future(&dir.path) => found.futures.push(dir.path),
                DirEntryKind::Stray | DirEntryKind::Future => {}
            }
        }
        found.gone = known.keys().cloned().collect();
        known.shrink_to_fit();
        found.moved = known;
        Ok(found)
    }

    /// Returns the log of a partition that is about to be opened.
    pub(super) fn claim(&mut self, name: &Name) -> Option<ExistingLog> {
        let left = self.partitions.get_mut(name)?;
        let before = left.clone();
        if left.state == OpenState::None {
            left.state = OpenState::Failed;
        }
        Some(before)
    }

    /// Number of partitions.
    pub(super) fn count(&self) -> i64 {
        self.partitions.len() as i64
    }

    /// Whether a log of that partition was found.
    pub(super) fn has(&self, name: &Name) -> bool {
        self.partitions.contains_key(name)
    }

    /// Stores checkpoints known to another directory, unless this one has its own.
    pub(super) fn add_checkpoint(&mut self, name: &Name, known: Checkpointed) {
        let unknown = |left: &&mut ExistingLog| {
            let high_watermark = left.offsets.high_watermark.max(Offset::ZERO);
            Checkpointed { high_watermark, ..left.offsets } == Checkpointed::default()
        };
        if let Some(left) = self.partitions.get_mut(name).filter(unknown) {
            left.offsets = known;
        }
    }

    /// Records the result of opening a log.
    pub(super) fn set_state(&mut self, name: &Name, state: OpenState) {
        if let Some(left) = self.partitions.get_mut(name) {
            left.state = state;
        }
    }

    /// Records a log that was open in this run.
    pub(super) fn put_back(
        &mut self,
        (replica, root): (&Replica, &LogDir),
        offsets: Checkpointed,
        shutdown: LastShutdown,
        state: OpenState,
    ) {
        let (path, topic_id) = (root.partition_path(&replica.topic, replica.index), Some(replica.topic_id));
        let log = ExistingLog { path, topic_id, offsets, shutdown, state, is_listed: true };
        self.partitions.insert((replica.topic.to_string(), replica.index), log);
    }

    /// The logs that are not open, with the ids of their topics.
    pub(super) fn closed(&self) -> impl Iterator<Item = (&Name, Uuid)> {
        let closed = self.partitions.iter().filter(|(_, it)| it.state != OpenState::Opened);
        closed.filter_map(|(name, it)| Some((name, it.topic_id?)))
    }

    /// Records that a log has another directory, and checkpoints under that name.
    pub(super) fn rename(&mut self, from: &Name, to: &Name, path: PathBuf) {
        if let Some(log) = self.partitions.remove(from) {
            self.gone.insert(from.clone());
            self.gone.remove(to);
            self.partitions.insert(to.clone(), ExistingLog { path, is_listed: true, ..log });
        }
    }

    /// The directory of an assigned partition that could not be opened.
    pub(super) fn unopened(&self, name: &Name) -> Option<PathBuf> {
        self.partitions.get(name).filter(|left| left.has_failed()).map(|left| left.path.clone())
    }

    /// Removes a partition whose directory was renamed.
    pub(super) fn forget(&mut self, name: Name) {
        if self.partitions.remove(&name).is_none_or(|left| left.is_listed) {
            self.gone.insert(name);
        }
    }

    /// Handles a topic that was deleted and created again while this broker was down: removes all partitions of the old
    /// topic from the checkpoints together, not one by one.
    pub(super) fn remove_foreign(&mut self, topic: &str, is_foreign: impl Fn(&Path) -> bool) {
        for (name, left) in &mut self.partitions {
            if name.0 == topic && left.is_listed && left.state != OpenState::Opened && is_foreign(&left.path)
            {
                left.is_listed = false;
                self.gone.insert(name.clone());
            }
        }
    }

    /// Partitions that belong to no topic.
    pub(super) fn unclaimed(&self) -> Vec<Name> {
        let unclaimed = self.partitions.iter().filter(|(_, left)| left.state == OpenState::None);
        unclaimed.map(|(name, _)| name.clone()).collect()
    }

    /// Adds the partitions that are not open to the rows of the open ones, with the checkpoints of the last run.
    pub(super) fn complete(&mut self, rows: &mut Vec<CheckpointRow>) {
        if self.partitions.is_empty() {
            return;
        }
        for (topic, index, _) in rows.iter() {
            self.partitions.remove(&(topic.to_string(), *index));
        }
        self.partitions.shrink_to_fit();
        let listed = self.partitions.iter().filter(|(_, left)| left.is_listed);
        rows.extend(listed.map(|((topic, index), left)| (Arc::from(&**topic), *index, left.offsets)));
    }

    /// Logs that were not closed cleanly by the last run and have not been recovered since.
    pub(super) fn unrecovered(&self) -> Vec<CheckpointEntry> {
        let was_clean = |left: &ExistingLog| left.shutdown == LastShutdown::Clean;
        let unrecovered = self.partitions.iter().filter(|(_, left)| left.has_failed() && !was_clean(left));
        let entry = |((topic, partition), left): (&Name, &ExistingLog)| CheckpointEntry {
            topic: topic.clone(),
            partition: *partition,
            offset: left.offsets.recovery_point,
        };
        let mut entries: Vec<_> = unrecovered.map(entry).collect();
        entries.sort_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
        entries
    }
}
