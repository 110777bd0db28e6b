//! `meta.properties`: the cluster and node that own a data directory.

use std::fmt;
use std::path::Path;

use milena_levels::Level;

use crate::checkpoint::{self, damaged};
use crate::error::Error;
use crate::fs::FileSystem;

/// Name of the file.
pub(crate) const META_PROPERTIES: &str = "meta.properties";
/// Version of the file in Apache Kafkas that keep their metadata in ZooKeeper.
pub(crate) const ZOOKEEPER_VERSION: &str = "0";

/// Key of the level that a directory is written at, from the second one on.
const LEVEL: &str = "milena.level";
/// Key of the first release that knows that level.
const RELEASE: &str = "milena.release";

/// Identity of a data directory: `meta.properties`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MetaProperties {
    pub cluster_id: String,
    pub node_id: i32,
    /// `directory.id`: 22 characters, as Kafka writes ids. Empty in directories of older releases.
    pub directory_id: String,
    /// The cluster's level, as last recorded in this directory.
    pub level: Level,
}

impl MetaProperties {
    /// The identity of the directory `root`, whether or not a broker holds it; `None` if it is not formatted.
    ///
    /// # Errors
    /// [`Error::Io`] if it cannot be read, [`Error::Damaged`] if it is invalid, [`Error::LaterRelease`] if its level is
    /// not known here.
    pub fn read(fs: &dyn FileSystem, root: &Path) -> Result<Option<Self>, Error> {
        let path = root.join(META_PROPERTIES);
        let Some(pairs) = Pairs::read(fs, root)? else { return Ok(None) };
        let level = match pairs.value(LEVEL).map(str::parse) {
            Some(Ok(level)) => Level(level),
            Some(Err(_)) => return Err(damaged(&path, format!("{LEVEL} is no number"))),
            None => Level::FIRST,
        };
        if !level.is_known() {
            let release = pairs.value(RELEASE).map(str::to_owned);
            return Err(Error::LaterRelease { dir: root.into(), level, release });
        }
        match pairs.value("version") {
            Some("1") => {}
            Some(_) if level > Level::FIRST => {}
            Some(ZOOKEEPER_VERSION) => {
                return Err(damaged(&path, "version 0 is of an Apache Kafka with ZooKeeper, expected 1"));
            }
            Some(version) => return Err(damaged(&path, format!("version {version}, expected 1"))),
            None => return Err(damaged(&path, "version is missing, expected 1")),
        }
        let (Some(cluster_id), Some(node_id)) = (pairs.value("cluster.id"), pairs.value("node.id")) else {
            return Err(damaged(&path, "cluster.id or node.id is missing"));
        };
        let node_id =
            node_id.parse().map_err(|_| damaged(&path, format!("node.id {node_id} is no number")))?;
        let directory_id = pairs.value("directory.id").unwrap_or_default().to_owned();
        Ok(Some(MetaProperties { cluster_id: cluster_id.to_owned(), node_id, directory_id, level }))
    }
}

/// The text of the file.
impl fmt::Display for MetaProperties {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let MetaProperties { cluster_id, node_id, directory_id, level } = self;
        let mark = level.row().filter(|_| *level > Level::FIRST);
        match mark {
            None => writeln!(f, "version=1")?,
            // The first release knows nothing of levels. It starts with version 1 only, and prints any other version
            // verbatim, with the advice to remove the file.
            Some(row) => writeln!(
                f,
                "version=2 (written at level {level} of Milena: start release {} or later here and keep this file)",
                row.release
            )?,
        }
        write!(f, "cluster.id={cluster_id}\nnode.id={node_id}\ndirectory.id={directory_id}\n")?;
        match mark {
            None => Ok(()),
            Some(row) => write!(f, "{LEVEL}={level}\n{RELEASE}={}\n", row.release),
        }
    }
}

/// The lines of the file, written by Milena or Apache Kafka.
#[derive(Debug, Default)]
pub(crate) struct Pairs(String);

impl Pairs {
    /// Reads the file of the directory `root`; `None` if there is none.
    pub(crate) fn read(fs: &dyn FileSystem, root: &Path) -> Result<Option<Self>, Error> {
        Ok(checkpoint::read(fs, &root.join(META_PROPERTIES))?.map(Self))
    }

    /// The value of `key`.
    pub(crate) fn value(&self, key: &str) -> Option<&str> {
        let lines = self.0.lines().filter(|line| !line.starts_with(['#', '!']));
        let mut pairs = lines.filter_map(|line| line.split_once('='));
        pairs.find(|(name, _)| name.trim() == key).map(|(_, value)| value.trim())
    }
}
