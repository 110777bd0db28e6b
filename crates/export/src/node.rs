//! The data directories of a stopped node, locked while they are read.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use milena_admin::failure::{Failure, Outcome};
use milena_admin::some_of;
use milena_log::apache::{ApacheKafka, own_root};
use milena_log::fs::RealFs;
use milena_log::{LogDir, MetaProperties};
use milena_quorum::StoredLog;

use crate::{cannot, failure};

pub(crate) struct Node {
    pub id: i32,
    pub cluster_id: String,
    /// Its Raft log. It is closed before the directories are unlocked.
    pub raft: StoredLog,
    /// The directory that holds the Raft log.
    pub raft_root: PathBuf,
    /// In the order in which they were given.
    pub dirs: Vec<LogDir>,
}

impl Node {
    /// Opens all of `paths`, which must be of one node and hold its Raft log.
    pub fn open(paths: &[PathBuf]) -> Outcome<Self> {
        let (mut dirs, mut owner, mut raft) = (Vec::<LogDir>::new(), None, None);
        for path in paths {
            let (root, meta) = identify(path)?;
            if dirs.iter().any(|dir| dir.root() == root) {
                return Err(Failure::new(format!("{} is given twice", path.display())));
            }
            let (cluster_id, id) = owner.get_or_insert((meta.cluster_id.clone(), meta.node_id));
            if (&meta.cluster_id, meta.node_id) != (cluster_id, *id) {
                let (this, first) = (path.display(), paths[0].display());
                return Err(Failure::new(format!(
                    "{this} belongs to node {} in cluster {}, but {first} belongs to node {id} in cluster {cluster_id}",
                    meta.node_id, meta.cluster_id
                ))
                .hint("export one node at a time, and name the other nodes with --with"));
            }
            dirs.push(lock(&root)?);
            if let Some(log) = StoredLog::open(&root).map_err(failure)? {
                raft.get_or_insert((log, root));
            }
        }
        let (Some((cluster_id, id)), Some((raft, raft_root))) = (owner, raft) else {
            let paths = some_of(paths.iter().map(|path| path.display()));
            return Err(Failure::new(format!("there is no folder raft in {paths}")).hint(
                "give the directory with the metadata too: metadata.log.dir, or the first of log.dirs",
            ));
        };
        Ok(Self { id, cluster_id, raft, raft_root, dirs })
    }
}

/// Where Milena's files are in `path`, and whose they are.
pub(crate) fn identify(path: &Path) -> Outcome<(PathBuf, MetaProperties)> {
    let root = own_root(&path.canonicalize().map_err(cannot("open", path))?);
    if ApacheKafka::find(&RealFs, &root).map_err(failure)?.is_some() {
        return Err(Failure::new(format!("{} already holds an Apache Kafka", path.display()))
            .hint("Apache Kafka starts on it as it is"));
    }
    match MetaProperties::read(&RealFs, &root).map_err(failure)? {
        Some(meta) => Ok((root, meta)),
        None => Err(Failure::new(format!(
            "{} is not a data directory: it has no meta.properties",
            path.display()
        ))
        .hint("give the directories of the node's log.dirs")),
    }
}

/// Takes the lock that a broker holds while it runs.
pub(crate) fn lock(root: &Path) -> Outcome<LogDir> {
    LogDir::open(Arc::new(RealFs), root).map_err(|error| match error {
        milena_log::Error::Io { source, .. } if source.kind() == io::ErrorKind::WouldBlock => {
            Failure::new(format!("{} is in use by a broker or another export", root.display()))
                .hint("stop every node of the cluster first, and run one such command at a time")
        }
        other => failure(other),
    })
}
