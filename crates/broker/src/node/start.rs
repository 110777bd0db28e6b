//! Checks the owner of a node's data directories, and defines everything that can prevent a start.

mod before_opening;
mod identity;

use std::path::{Path, PathBuf};

use milena_cluster::{Explained, MembersError};
use milena_config::BrokerConfig;
use milena_import::apache::is_stored_form;
use milena_import::tree::{self, Pending};
use milena_listeners::peer::node_port::EarlierRun;
use milena_listeners::sockets::ListenError;
use milena_log::apache::{IMPORTED, own_root};
use milena_log::{LastShutdown, MetaProperties, fs};
use milena_replica_manager::data_dir::DataDir;
use milena_replica_manager::data_dirs::DataDirs;
use milena_requests::network::limits::connection_limit::within_file_limit;
use milena_server_common::access::AccessError;
use milena_server_common::clock;
use tracing::{error, info, warn};

use crate::node::formation::FormingError;

pub(crate) use identity::restore_meta;

/// Why a broker does not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error(transparent)]
    Settings(#[from] milena_config::StartError),
    #[error(transparent)]
    Listen(#[from] ListenError),
    #[error(transparent)]
    Access(#[from] AccessError),
    #[error("data directory {}: {source}", dir.display())]
    DataDir { dir: PathBuf, source: milena_log::Error },
    #[error("data directory {0}")]
    LaterRelease(milena_log::Error),
    #[error(
        "data directory {} is in use by another process; stop it, or start this broker with --data-dir elsewhere",
        .0.display()
    )]
    DataDirInUse(PathBuf),
    #[error(
        "data directory {0} holds {apache}; nothing in it was changed. `milena import --check {0}`, with any other \
         directories of this node, says what Milena would take over, and milena.import=true (KAFKA_MILENA_IMPORT) does \
         it: see docs/migration.md",
        dir.display()
    )]
    ApacheKafka { dir: PathBuf, apache: String },
    #[error(
        "data directory {} holds {apache}; nothing in it was changed. Start Apache Kafka on it again, give this node an \
         empty directory, and follow that cluster with `milena mirror`: see docs/mirrors.md",
        dir.display()
    )]
    ZooKeeperEra { dir: PathBuf, apache: String },
    #[error(transparent)]
    Import(#[from] milena_import::Error),
    #[error(transparent)]
    ImportRefused(#[from] milena_import::decide::Refusal),
    #[error(
        "data directory {} is not imported, but another one of this node is; run `milena import` on all of them",
        .0.display()
    )]
    NotImported(PathBuf),
    #[error(
        "the imported directory with the id {0} is missing; give the same log.dirs and metadata.log.dir as Apache Kafka had"
    )]
    ImportedDirMissing(String),
    #[error(
        "{imported} partitions were imported, but the folders `milena` hold {found}; run `milena import --undo`, and \
         import again"
    )]
    ImportedLogsMissing { imported: usize, found: i64 },
    #[error(
        "Apache Kafka has run on this node since the import; run `milena import --undo` on every node, and import again"
    )]
    KafkaRanAgain,
    #[error(
        "the import needs {0}, but this node has no address for other nodes; set controller.quorum.voters as Apache \
         Kafka had it"
    )]
    ImportAlone(String),
    #[error(
        "data directory {} holds partitions, but neither meta.properties nor a metadata log that says whose they are, \
         so no cluster is founded on it; bring both back, or give an empty directory",
        .0.display()
    )]
    UnknownPartitions(PathBuf),
    #[error(
        "data directory {} has no meta.properties, and by its metadata log it belongs to {owners} of cluster {cluster}, \
         but node.id is {configured}; give the node.id that it had, or an empty directory",
        dir.display()
    )]
    OtherOwner { dir: PathBuf, owners: String, cluster: String, configured: i32 },
    #[error(
        "data directory {}: meta.properties says cluster {written}, but the metadata log beside it is that of cluster \
         {found}; delete meta.properties, and the next start writes it again",
        dir.display()
    )]
    WrongMeta { dir: PathBuf, written: String, found: String },
    #[error(
        "data directory {} belongs to node {found}, but node.id is {configured}; give node.id={found}, or an \
         empty directory",
        dir.display()
    )]
    OtherNode { dir: PathBuf, found: i32, configured: i32 },
    #[error(
        "data directory {} belongs to cluster {found}, but {configured} is asked for; leave the cluster id out, \
         or give an empty directory",
        dir.display()
    )]
    OtherCluster { dir: PathBuf, found: String, configured: String },
    #[error(
        "data directory {} belongs to cluster {found}, but {} to cluster {cluster}; take one of them out of log.dirs, or \
         empty it",
        dir.display(), first.display()
    )]
    TwoClusters { dir: PathBuf, found: String, first: PathBuf, cluster: String },
    #[error(
        "data directories {} and {} have the same directory.id: one is a copy of the other; take it out of log.dirs, or \
         empty it",
        dir.display(), other.display()
    )]
    Copied { dir: PathBuf, other: PathBuf },
    #[error("data directory {} is named twice in log.dirs", .0.display())]
    NamedTwice(PathBuf),
    #[error(
        "data directory {} was in use by node {node} of cluster {cluster}, and none holds its metadata log; bring back \
         the directory that does, or empty all of them to begin anew",
        dir.display()
    )]
    MetadataGone { dir: PathBuf, node: i32, cluster: String },
    #[error("{0}")]
    Forming(#[from] FormingError),
    #[error("this node is not a member of the cluster's quorum: {0}")]
    Membership(#[from] MembersError),
    #[error(
        "node {node} is one of several in its cluster, but no address for the others is configured; set \
         controller.quorum.voters or milena.peer.listener as before"
    )]
    NoPeers { node: i32 },
    #[error(
        "the ACLs of the first user would lock out the clients that allow.everyone.if.no.acl.found lets in, because the \
         cluster's upgrade is not finalized; start without MILENA_BOOTSTRAP_USER until it is"
    )]
    FirstUserCloses,
    #[error(
        "zookeeper.connect and {sign} say that there are several brokers, but there is no ZooKeeper, and each would found a \
         cluster of its own. For one cluster, give every broker its own KAFKA_BROKER_ID and these variables, with \
         the ids and hosts of all. Brokers on one host need a port each:\n  \
         KAFKA_CONTROLLER_QUORUM_VOTERS=1@HOST1:9099,2@HOST2:9099,3@HOST3:9099\n  \
         KAFKA_MILENA_PEER_LISTENER=0.0.0.0:9099\n\
         For a broker that stays alone, remove this one, or bitnami's KAFKA_CFG_ZOOKEEPER_CONNECT:\n  KAFKA_ZOOKEEPER_CONNECT"
    )]
    NoVoters { sign: String },
    #[error("metadata quorum: {0}")]
    Quorum(#[from] milena_quorum::OpenError),
    #[error("the heartbeat thread does not start: {0}")]
    Liveness(std::io::Error),
    #[error("the thread that monitors the disk does not start: {0}")]
    DiskWatch(std::io::Error),
    #[error("the broker could not register itself: {0}")]
    Registration(String),
    #[error(transparent)]
    BelowFloor(milena_metadata::Refusal),
    #[error("milena.tier.store: {0}")]
    Store(String),
}

impl StartError {
    /// An error in `dir`.
    pub(crate) fn data_dir(dir: &Path) -> impl FnOnce(milena_log::Error) -> Self {
        move |source| Self::DataDir { dir: dir.to_path_buf(), source }
    }

    /// The error for partitions in `dir`, with this `meta.properties`, if no directory of the node has a metadata log.
    pub(crate) fn partitions_without_metadata(dir: &Path, meta: Option<MetaProperties>) -> Self {
        let dir = dir.to_path_buf();
        match meta {
            Some(meta) => Self::MetadataGone { dir, node: meta.node_id, cluster: meta.cluster_id },
            None => Self::UnknownPartitions(dir),
        }
    }
}

impl From<Explained> for StartError {
    fn from(error: Explained) -> Self {
        Self::Registration(error.message)
    }
}

impl From<milena_metadata::Refusal> for StartError {
    fn from(refusal: milena_metadata::Refusal) -> Self {
        Explained::from(&refusal).into()
    }
}

/// Opens the directory with the metadata log, the only one of a dedicated controller.
fn open_metadata_dir(config: &BrokerConfig) -> Result<DataDir, StartError> {
    let dir = metadata_dir(config);
    before_opening::check(config, &[&dir])?;
    open(&dir, &[], config.open_files().max(16) as usize)
}

/// Opens all directories of the node. A directory that cannot be used is left out, unless it is the one with the
/// metadata log: its partitions have other replicas, or stay offline.
pub(crate) fn open_data_dirs(config: &BrokerConfig) -> Result<DataDirs, StartError> {
    if !config.roles().broker {
        return Ok(DataDirs::new(open_metadata_dir(config)?, false, Vec::new(), Vec::new()));
    }
    let first = metadata_dir(config);
    check_import_is_whole(config)?;
    let mut paths: Vec<PathBuf> = data_dirs(config).collect();
    if let Some((_, path)) = paths.iter().enumerate().find(|(at, path)| paths[..*at].contains(path)) {
        return Err(StartError::NamedTwice(path.clone()));
    }
    let count = paths.len();
    paths.retain(|path| *path != first);
    let is_apart = paths.len() == count;
    let all: Vec<&Path> = std::iter::once(&first).chain(&paths).map(PathBuf::as_path).collect();
    before_opening::check(config, &all)?;
    let open_files = (within_file_limit(config.open_files().max(16) as usize) / (paths.len() + 1)).max(16);
    let first = open(&first, &all, open_files)?;
    let (mut others, mut unusable) = (Vec::new(), Vec::new());
    let mut refused = None;
    for path in &paths {
        match open(path, &all, open_files) {
            Ok(dir) => others.push(dir),
            Err(StartError::DataDir { source, .. }) if source.io_kind().is_some() => {
                error!(
                    dir = %path.display(), error = %source, event = "disk",
                    "a data directory cannot be used; its partitions are offline"
                );
                refused = Some(StartError::data_dir(path)(source));
                unusable.push(path.clone());
            }
            Err(refused) => return Err(refused),
        }
    }
    if let Some(refused) = refused.filter(|_| is_apart && others.is_empty()) {
        // Partitions must not be placed on the disk that is reserved for the metadata log.
        return Err(refused);
    }
    check_others(&first, &others, config)?;
    Ok(DataDirs::new(first, is_apart, others, unusable))
}

fn open(dir: &Path, all: &[&Path], open_files: usize) -> Result<DataDir, StartError> {
    if let Some(written_ms) = last_written_ms(dir) {
        clock::has_shown(written_ms);
    }
    DataDir::open_among(dir, all, open_files).map_err(|source| match source {
        source if source.io_kind() == Some(std::io::ErrorKind::WouldBlock) => {
            StartError::DataDirInUse(dir.to_path_buf())
        }
        source => StartError::data_dir(dir)(source),
    })
}

/// When the previous process last wrote one of its files.
fn last_written_ms(dir: &Path) -> Option<i64> {
    fs::of_host().list(dir).ok()?.iter().filter(|it| !it.stat.is_dir).map(|it| it.stat.modified_ms).max()
}

/// The node's directories as the settings name them, each once.
pub(crate) fn configured_dirs(config: &BrokerConfig) -> Vec<PathBuf> {
    let first = config.metadata_dir();
    let others = config.data_dirs().into_iter().filter(|dir| *dir != first && config.roles().broker);
    std::iter::once(first).chain(others).map(PathBuf::from).collect()
}

/// Where this node's files are in each of `log.dirs`.
fn data_dirs(config: &BrokerConfig) -> impl Iterator<Item = PathBuf> {
    config.data_dirs().into_iter().map(|dir| own_root(Path::new(dir)))
}

/// Refuses a node of which an interrupted import has left some directories out.
fn check_import_is_whole(config: &BrokerConfig) -> Result<(), StartError> {
    let dirs = configured_dirs(config);
    let is_imported = dirs.iter().any(|dir| tree::is_imported(dir));
    match dirs.into_iter().find(|dir| is_imported && tree::awaits_import(dir)) {
        Some(dir) => Err(StartError::NotImported(dir)),
        None => Ok(()),
    }
}

fn holds_log(dir: &Path) -> bool {
    fs::exists(&dir.join("raft"))
}

/// What the directories say about the protection of other nodes in the last run. They need not be open.
pub(super) fn earlier_run(config: &BrokerConfig) -> EarlierRun {
    let dirs = [own_root(Path::new(config.metadata_dir()))].into_iter();
    match dirs.chain(data_dirs(config)).find(|dir| holds_log(dir)) {
        None => EarlierRun::None,
        Some(dir) if milena_log::LogDir::peers_protected(&*fs::of_host(), &dir) => EarlierRun::Protected,
        Some(_) => EarlierRun::Unprotected,
    }
}

/// The directory with the metadata log, or the one for it on a new node.
fn metadata_dir(config: &BrokerConfig) -> PathBuf {
    let wanted = own_root(Path::new(config.metadata_dir()));
    let elsewhere = data_dirs(config).find(|dir| holds_log(dir));
    match elsewhere {
        Some(found) if !holds_log(&wanted) => {
            warn!(dir = %found.display(), asked = %wanted.display(), "the metadata log stays in the directory that it is in");
            found
        }
        _ => wanted,
    }
}

/// Checks that all directories belong to the same node and cluster, and that none is a copy of another.
fn check_others(first: &DataDir, others: &[DataDir], config: &BrokerConfig) -> Result<(), StartError> {
    let meta = |dir: &DataDir| dir.meta().map_err(StartError::data_dir(dir.root()));
    let own = meta(first)?;
    // Without the metadata log, no partition would be assigned to this broker.
    let lacks_log = !first.has_raft_log() && !Pending::is_in(first.root());
    let check_log = |dir: &DataDir, meta: &MetaProperties| match lacks_log && dir.is_used() {
        false => Ok(()),
        true => Err(StartError::partitions_without_metadata(dir.root(), Some(meta.clone()))),
    };
    if let Some(own) = own.as_ref().filter(|_| !others.is_empty()) {
        check_log(first, own)?;
    }
    let mut seen = vec![(first.root(), own.as_ref().map(|own| own.directory_id.clone()).unwrap_or_default())];
    for other in others {
        let Some(found) = meta(other)? else { continue };
        let dir = other.root().to_path_buf();
        if found.node_id != config.node_id() {
            return Err(StartError::OtherNode { dir, found: found.node_id, configured: config.node_id() });
        }
        let first = first.root().to_path_buf();
        if let Some(own) = own.as_ref().filter(|own| own.cluster_id != found.cluster_id) {
            let cluster = own.cluster_id.clone();
            return Err(StartError::TwoClusters { dir, found: found.cluster_id, first, cluster });
        }
        check_log(other, &found)?;
        let is_same = |(_, id): &&(&Path, String)| !id.is_empty() && *id == found.directory_id;
        if let Some((same, _)) = seen.iter().find(is_same) {
            return Err(StartError::Copied { dir, other: same.to_path_buf() });
        }
        seen.push((other.root(), found.directory_id));
    }
    // The registration lists directories by id, so that the next start detects a missing one. Early releases wrote no
    // id.
    match own {
        Some(own) if own.directory_id.is_empty() && !others.is_empty() => {
            let named = MetaProperties { directory_id: milena_random::uuid().to_string(), ..own };
            first.format(&named).map_err(StartError::data_dir(first.root()))
        }
        _ => Ok(()),
    }
}

/// Refuses a used directory whose Raft log has lost all its files. The node would vote as if it had never voted.
pub(crate) fn check_raft_log(data_dir: &DataDir) -> Result<(), StartError> {
    let file = data_dir.root().join("raft");
    if data_dir.is_used()
        && !Pending::is_in(data_dir.root())
        && fs::of_host().names(&file).is_ok_and(|all| !all.iter().any(|it| it.ends_with(".log")))
    {
        let damage = milena_quorum::Damage { file, position: 0, what: "its segments are missing".to_owned() };
        return Err(StartError::Quorum(damage.into()));
    }
    Ok(())
}

/// Checks the owner of the directory: this node, in the requested cluster. `None` if the directory is not formatted.
pub(crate) fn check_meta(
    data_dir: &DataDir,
    config: &BrokerConfig,
    cluster_id: Option<&str>,
) -> Result<Option<MetaProperties>, StartError> {
    let dir = data_dir.root().to_path_buf();
    let meta = data_dir.meta().map_err(StartError::data_dir(&dir))?;
    let Some(meta) = meta else { return Ok(None) };
    if data_dir.last_shutdown() != LastShutdown::Clean {
        info!(after = ?data_dir.last_shutdown(), event = "node", "last run did not end cleanly; checking logs");
    }
    if meta.node_id != config.node_id() {
        return Err(StartError::OtherNode { dir, found: meta.node_id, configured: config.node_id() });
    }
    let is_imported = fs::exists(&dir.join(IMPORTED));
    match cluster_id {
        Some(configured) if is_imported && is_stored_form(configured, &meta.cluster_id) => Ok(Some(meta)),
        Some(configured) if configured != meta.cluster_id => {
            Err(StartError::OtherCluster { dir, found: meta.cluster_id, configured: configured.to_owned() })
        }
        _ => Ok(Some(meta)),
    }
}
