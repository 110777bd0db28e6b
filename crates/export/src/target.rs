//! A directory that is being written for Apache Kafka.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use milena_admin::failure::{Failure, Outcome};
use milena_kraft::metadata::{DIRECTORY, Metadata};
use milena_levels::Level;
use milena_log::{Checkpoint, CheckpointEntry, LogDir, MetaProperties};
use milena_records::Offset;
use milena_wire::Uuid;

use crate::internal_topics::{InternalTopic, Segment};
use crate::node::{Node, lock};
use crate::partitions::{CHECKPOINTS, EPOCHS, Replica, Written};
use crate::{cannot, failure};

/// A folder that exists until the export is whole. Kafka does not start beside a folder without a dash in its name.
const UNFINISHED: &str = "unfinished_export";
/// What an empty directory may hold.
const HARMLESS: [&str; 2] = ["lost+found", ".lock"];

/// One of Kafka's `log.dirs`.
pub(crate) struct Target {
    dir: LogDir,
    checkpoints: Vec<(Checkpoint, CheckpointEntry)>,
    /// Whether Kafka may trust all logs without checking them.
    pub is_clean: bool,
}

impl Target {
    /// Prepares all of `paths`, or none. Each must be absent or empty, or hold an export that was cut short.
    pub fn begin_all(paths: &[PathBuf]) -> Outcome<Vec<Self>> {
        // An export that was cut short while it ended has finished some directories, but never the first.
        let is_repeated = paths.first().is_some_and(|first| first.join(UNFINISHED).is_dir());
        for path in paths {
            if !content(path)?.is_empty() && !path.join(UNFINISHED).is_dir() {
                let hint =
                    if is_repeated { "empty it, and export again" } else { "name a new or empty directory" };
                return Err(Failure::new(format!("{} is not empty", path.display())).hint(hint));
            }
        }
        let mut targets: Vec<Self> = Vec::new();
        for path in paths {
            fs::create_dir_all(path).map_err(cannot("create", path))?;
            let root = path.canonicalize().map_err(cannot("open", path))?;
            if targets.iter().any(|it| it.dir.root().starts_with(&root) || root.starts_with(it.dir.root())) {
                return Err(Failure::new(format!("{} overlaps another directory of --to", path.display())));
            }
            targets.push(Self::begin(&root)?);
        }
        Ok(targets)
    }

    fn begin(root: &Path) -> Outcome<Self> {
        let dir = lock(root)?;
        let guard = root.join(UNFINISHED);
        fs::create_dir_all(&guard).map_err(cannot("create", &guard))?;
        for left in content(root)?.into_iter().filter(|path| *path != guard) {
            let removed = if left.is_dir() { fs::remove_dir_all(&left) } else { fs::remove_file(&left) };
            removed.map_err(cannot("remove", &left))?;
        }
        Ok(Self { dir, checkpoints: Vec::new(), is_clean: true })
    }

    pub fn add_replica(&mut self, replica: &Replica, link: bool, written: &mut Written) -> Outcome {
        replica.write_to(self.dir.root(), link, written)?;
        write_topic_id(&self.dir.partition_path(&replica.topic, replica.partition), replica.topic_id)?;
        for &(kind, offset) in &replica.offsets {
            self.note(kind, &replica.topic, replica.partition, offset);
        }
        Ok(())
    }

    /// Writes a partition of an internal topic as one segment.
    pub fn add_internal(
        &mut self,
        topic: &InternalTopic,
        id: Uuid,
        index: i32,
        segment: &Segment,
    ) -> Outcome {
        let folder = self.dir.partition_path(topic.name, index);
        fs::create_dir(&folder).map_err(cannot("create", &folder))?;
        let first = |suffix: &str| folder.join(format!("{:020}.{suffix}", 0));
        write(&first("log"), &segment.bytes)?;
        write_topic_id(&folder, id)?;
        write(&folder.join(EPOCHS), format!("0\n1\n{} 0\n", topic.leader_epoch).as_bytes())?;
        // Without indexes Kafka reads the segment at its start, and so learns of the open transactions.
        if !segment.has_open_transactions {
            write(&first("index"), &[])?;
            write(&first("timeindex"), &[])?;
        }
        self.note(Checkpoint::HighWatermark, topic.name, index, Offset(segment.end_offset));
        Ok(())
    }

    /// Writes the snapshot. It holds credentials, so its folder gets the permissions of the node's Raft log.
    pub fn add_metadata(&self, metadata: &Metadata, node: &Node, now_ms: i64) -> Outcome {
        let folder = self.dir.root().join(DIRECTORY);
        let create = || {
            fs::create_dir(&folder)?;
            fs::set_permissions(&folder, node.raft_root.join("raft").metadata()?.permissions())
        };
        create().map_err(cannot("create", &folder))?;
        write(&folder.join(metadata.position.snapshot_name()), &metadata.to_snapshot(now_ms))
    }

    /// Writes the files at the root, and makes everything durable.
    pub fn complete(&self, node: &Node, broker_epoch: Option<i64>) -> Result<(), milena_log::Error> {
        for kind in CHECKPOINTS {
            let of_kind = self.checkpoints.iter().filter(|(of, _)| *of == kind);
            self.dir.write_checkpoint(kind, &of_kind.map(|(_, entry)| entry.clone()).collect::<Vec<_>>())?;
        }
        if let Some(epoch) = broker_epoch.filter(|_| self.is_clean) {
            self.dir.mark_clean(epoch)?;
        }
        self.dir.write_meta_properties(&MetaProperties {
            cluster_id: node.cluster_id.clone(),
            node_id: node.id,
            directory_id: milena_random::uuid().to_string(),
            // The file of the first level is Kafka's own.
            level: Level::FIRST,
        })?;
        self.dir.sync_all().map(drop)
    }

    /// Lets Kafka start on the directory.
    pub fn release(self) -> Outcome {
        let guard = self.dir.root().join(UNFINISHED);
        fs::remove_dir(&guard).map_err(cannot("remove", &guard))?;
        self.dir.sync_all().map(drop).map_err(failure)
    }

    fn note(&mut self, kind: Checkpoint, topic: &str, partition: i32, offset: Offset) {
        self.checkpoints.push((kind, CheckpointEntry { topic: topic.to_owned(), partition, offset }));
    }
}

fn write_topic_id(folder: &Path, id: Uuid) -> Outcome {
    write(&folder.join("partition.metadata"), format!("version: 0\ntopic_id: {id}").as_bytes())
}

fn write(path: &Path, bytes: &[u8]) -> Outcome {
    fs::write(path, bytes).map_err(cannot("write", path))
}

/// What lies in a directory, which need not exist.
fn content(dir: &Path) -> Outcome<Vec<PathBuf>> {
    let entries = match fs::read_dir(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries.and_then(Iterator::collect::<io::Result<Vec<_>>>).map_err(cannot("list", dir))?,
    };
    let others = entries.into_iter().filter(|entry| !HARMLESS.iter().any(|name| entry.file_name() == *name));
    Ok(others.map(|entry| entry.path()).collect())
}
