//! Formats a data directory before the first start, like `kafka-storage format`. A broker also formats its directory
//! itself; this is for operators who want to choose the cluster id or the first voters.

pub mod stored_users;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use milena_config::BrokerConfig;
use milena_levels::Level;
use milena_log::apache::{ApacheKafka, own_root};
use milena_log::fs::RealFs;
use milena_log::{LogDir, MetaProperties};
use milena_metadata::records::ScramCredentialSet;
use milena_wire::Uuid;

/// The identity to write into a directory.
#[derive(Debug, Clone, Default)]
pub struct Formatting {
    pub cluster_id: String,
    /// The first voters of the cluster (KIP-853). If empty, the settings determine them at the first start.
    pub voters: Vec<FirstVoter>,
    /// The first users of the cluster. They are created when it is.
    pub users: Vec<ScramCredentialSet>,
}

/// One of the first voters of a cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FirstVoter {
    pub node_id: i32,
    /// Address for other nodes, `host:port`.
    pub address: String,
    /// Id of its data directory, 22 characters; random if omitted.
    pub directory_id: Option<Uuid>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum State {
    /// There is no such directory.
    Missing,
    /// It is not formatted.
    Empty,
    /// It belongs to a node.
    Formatted(MetaProperties),
}

/// Why a directory was not formatted, or its state could not be determined.
#[derive(Debug, thiserror::Error)]
pub enum FormatError {
    /// It already belongs to a node.
    #[error("{} is already formatted", .dir.display())]
    Already {
        dir: PathBuf,
        /// The node and cluster that it belongs to.
        found: MetaProperties,
    },
    /// It contains data of an Apache Kafka.
    #[error("{} holds an Apache Kafka; nothing in it was changed: give an empty directory", .0.display())]
    ApacheKafka(PathBuf),
    /// A file in it could not be read or written.
    #[error("{}: {source}", .dir.display())]
    Directory {
        dir: PathBuf,
        /// The cause.
        source: milena_log::Error,
    },
}

/// A random cluster id, like that of `kafka-storage random-uuid`.
pub fn random_id() -> String {
    milena_random::uuid().to_string()
}

/// Returns the state of `dir`.
///
/// # Errors
/// [`FormatError::Directory`] if it cannot be read.
pub fn state(dir: &Path) -> Result<State, FormatError> {
    if !dir.exists() {
        return Ok(State::Missing);
    }
    let meta = MetaProperties::read(&RealFs, &own_root(dir))
        .map_err(|source| FormatError::Directory { dir: dir.to_owned(), source })?;
    Ok(meta.map_or(State::Empty, State::Formatted))
}

/// Formats `dir` for the node described by `config`, and creates it if necessary.
///
/// # Errors
/// [`FormatError::Already`] if it belongs to a node, [`FormatError::ApacheKafka`] if it contains data of an Apache
/// Kafka, [`FormatError::Directory`] if it cannot be written.
pub fn format(config: &BrokerConfig, dir: &Path, formatting: &Formatting) -> Result<(), FormatError> {
    let failed = |source| FormatError::Directory { dir: dir.to_owned(), source };
    // Checked before the directory is opened: it may belong to another program.
    if let Some(found) = MetaProperties::read(&RealFs, &own_root(dir)).map_err(failed)? {
        return Err(FormatError::Already { dir: dir.to_owned(), found });
    }
    if ApacheKafka::find(&RealFs, dir).map_err(failed)?.is_some() {
        return Err(FormatError::ApacheKafka(dir.to_owned()));
    }
    let directory = LogDir::open(Arc::new(RealFs), dir).map_err(failed)?;
    let node_id = config.node_id();
    let own = formatting.voters.iter().find(|voter| voter.node_id == node_id);
    // Other nodes join these voters once they run.
    if own.is_some() {
        let voters = formatting.voters.iter().map(|voter| (voter.node_id as u64, voter.address.as_str()));
        directory.write_founding(Some(&voter_list(voters))).map_err(failed)?;
    }
    if !formatting.users.is_empty() {
        directory.write_first_users(Some(&stored_users::encode(&formatting.users))).map_err(failed)?;
    }
    let directory_id = own.and_then(|voter| voter.directory_id).unwrap_or_else(milena_random::uuid);
    let cluster_id = formatting.cluster_id.clone();
    let meta =
        MetaProperties { cluster_id, node_id, directory_id: directory_id.to_string(), level: Level::FIRST };
    directory.write_meta_properties(&meta).map_err(failed)
}

/// Node ids and addresses as in `controller.quorum.voters`. A data directory keeps its first voters in this form.
pub fn voter_list<'a>(voters: impl Iterator<Item = (u64, &'a str)>) -> String {
    voters.map(|(node, address)| format!("{node}@{address}")).collect::<Vec<_>>().join(",")
}
