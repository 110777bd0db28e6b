//! Inspects a directory before it is opened: whether Apache Kafka wrote it, and which partitions it holds. Read-only:
//! nothing is locked, created or removed.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::io;
use std::path::{Path, PathBuf};

use crate::error::Error;
use crate::fs::FileSystem;
use crate::log_dir::{DirEntryKind, is_unfinished, parse_dir};
use crate::meta_properties::{Pairs, ZOOKEEPER_VERSION};

/// Folder of Raft's log, which only this program makes.
const RAFT: &str = "raft";
/// Folder of Apache Kafka's metadata log: no topic of ours can have this name.
pub const METADATA_LOG: &str = "__cluster_metadata-0";
/// As [`METADATA_LOG`], in release 2.8.
const FIRST_METADATA_LOG: &str = "@metadata-0";
/// What Apache's `kafka-storage format` leaves for the first start.
const BOOTSTRAP: &str = "bootstrap.checkpoint";
/// Folder inside an imported directory that holds all of Milena's files. Apache Kafka does not start beside a folder
/// without a dash in its name, so the two never run on the same files.
pub const OWN_FOLDER: &str = "milena";
/// File in that folder that says that an import has made it.
pub const IMPORTED: &str = "imported";

/// Where Milena's files are for the configured directory `dir`: in [`OWN_FOLDER`] if it was imported, else in `dir`.
pub fn own_root(dir: &Path) -> PathBuf {
    let inner = dir.join(OWN_FOLDER);
    if crate::fs::exists(&inner.join(IMPORTED)) { inner } else { dir.to_owned() }
}

/// What the name of a folder in a data directory says; `None` if Kafka gives no folder such a name.
pub fn folder_kind(name: &str) -> Option<DirEntryKind> {
    parse_dir(name)
}

/// The identity of an Apache Kafka node, read from its directory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ApacheKafka {
    /// `cluster.id`; those that kept their metadata in ZooKeeper may have none.
    pub cluster_id: Option<String>,
    /// `node.id` or `broker.id`, as it is written.
    pub node_id: Option<String>,
    /// It kept its metadata in ZooKeeper.
    pub had_zookeeper: bool,
}

impl ApacheKafka {
    /// Looks for Apache Kafka's files in the directory `root`, which need not exist.
    ///
    /// # Errors
    /// [`Error::Io`] if something in it cannot be read.
    pub fn find(fs: &dyn FileSystem, root: &Path) -> Result<Option<Self>, Error> {
        let pairs = Pairs::read(fs, root)?.unwrap_or_default();
        let value = |key: &str| pairs.value(key).map(str::to_owned);
        let had_zookeeper = pairs.value("version") == Some(ZOOKEEPER_VERSION);
        let is_apaches = match has(fs, root, METADATA_LOG)? || had_zookeeper {
            true => true,
            false if has(fs, root, RAFT)? => false,
            false => has(fs, root, FIRST_METADATA_LOG)? || has(fs, root, BOOTSTRAP)?,
        };
        let found = || Self {
            cluster_id: value("cluster.id"),
            node_id: value("node.id").or_else(|| value("broker.id")),
            had_zookeeper,
        };
        Ok(is_apaches.then(found))
    }
}

/// Names of the topics that have a folder in `root`, empty or not; none if there is no such directory.
///
/// # Errors
/// [`Error::Io`] if it cannot be read.
pub fn topics_in(fs: &dyn FileSystem, root: &Path) -> Result<BTreeSet<String>, Error> {
    Ok(partitions(fs, root)?.into_iter().map(|(topic, _)| topic).collect())
}

/// How many partitions with a topic id or a record lie in `root`; none if there is no such directory.
///
/// # Errors
/// [`Error::Io`] if it cannot be read.
pub fn partitions_in(fs: &dyn FileSystem, root: &Path) -> Result<usize, Error> {
    let mut count = 0;
    for (_, path) in partitions(fs, root)? {
        count += usize::from(!is_unfinished(fs, &path)?);
    }
    Ok(count)
}

/// Whether a folder was that of a metadata log until it was set aside under another name.
pub fn is_metadata_log(folder: &Path) -> bool {
    let name = folder.file_name().and_then(OsStr::to_str).unwrap_or_default();
    name.strip_prefix(METADATA_LOG).is_some_and(|rest| rest.starts_with('.'))
}

/// Topic and path of each folder with the name of a partition.
fn partitions(fs: &dyn FileSystem, root: &Path) -> Result<Vec<(String, PathBuf)>, Error> {
    let entries = match fs.list(root) {
        Ok(entries) => entries,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        Err(error) => return Err(Error::io("list", root)(error)),
    };
    let is_topic = |name: &str| ![METADATA_LOG, FIRST_METADATA_LOG].contains(&name);
    let folders = entries.into_iter().filter(|entry| entry.stat.is_dir && is_topic(&entry.name));
    let partitions = folders.filter_map(|entry| match parse_dir(&entry.name)? {
        DirEntryKind::Partition { topic, .. } => Some((topic, root.join(entry.name))),
        _ => None,
    });
    Ok(partitions.collect())
}

fn has(fs: &dyn FileSystem, root: &Path, name: &str) -> Result<bool, Error> {
    let path = root.join(name);
    match fs.stat(&path) {
        Ok(_) => Ok(true),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        Err(error) => Err(Error::io("look at", &path)(error)),
    }
}
