//! Why directories cannot be imported, or an import cannot be undone or finished.

use std::io;
use std::path::{Path, PathBuf};

/// Why an import does not go on.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("cannot {action} {}: {source}", path.display())]
    Io { action: &'static str, path: PathBuf, source: io::Error },
    #[error(transparent)]
    Log(#[from] milena_log::Error),
    #[error(
        "{} holds no Apache Kafka. Give the directories of its log.dirs and metadata.log.dir; the image apache/kafka \
         keeps them in /tmp/kraft-combined-logs or /tmp/kafka-logs inside the container unless KAFKA_LOG_DIRS is set",
        .0.display()
    )]
    NoKafka(PathBuf),
    #[error(
        "{} holds an Apache Kafka that used ZooKeeper, where its topics, settings and ACLs are. Start it again and follow \
         it with `milena mirror`, which keeps the offsets too: see docs/mirrors.md",
        .0.display()
    )]
    ZooKeeper(PathBuf),
    #[error("Apache Kafka is running on {}; stop it first", .0.display())]
    KafkaRuns(PathBuf),
    #[error("{} is in use by a Milena or by another import; stop it first", .0.display())]
    InUse(PathBuf),
    #[error("{} and {} belong to different nodes; import each node by itself", .0.display(), .1.display())]
    TwoNodes(PathBuf, PathBuf),
    #[error("{} and {} are the same directory, or copies of it; give only one", .0.display(), .1.display())]
    Twice(PathBuf, PathBuf),
    #[error(
        "none of the directories holds the metadata log __cluster_metadata-0; give metadata.log.dir and all of log.dirs"
    )]
    NoMetadataLog,
    #[error(
        "{} is damaged: {why}. Restore it, or start Apache Kafka, let it recover, and stop it",
        path.display()
    )]
    Damaged { path: PathBuf, why: String },
    #[error(
        "{} holds message format v{magic}, and Milena reads only v2. Let these records expire, or delete them; \
         in a compacted topic, the cleaner of Apache Kafka 4.0 or later converts them",
        path.display()
    )]
    OldFormat { path: PathBuf, magic: i8 },
    #[error(
        "{}: {source}. If Apache Kafka starts on it, follow that cluster with `milena mirror` instead",
        path.display()
    )]
    Record { path: PathBuf, source: milena_kraft::Error },
    #[error(
        "{} is left of a compaction that was interrupted; start Apache Kafka and stop it cleanly",
        .0.display()
    )]
    Swapping(PathBuf),
    #[error("the Apache Kafka cannot be imported, and nothing was changed: {}", .0.join("; "))]
    Obstacles(Vec<String>),
    #[error(
        "cannot link {}: {source}. The import needs a file system with hard links, and must run as the owner of the \
         files (user {owner})",
        path.display()
    )]
    Link { path: PathBuf, owner: u32, source: io::Error },
    #[error("{} is not imported", .0.display())]
    NotImported(PathBuf),
    #[error(
        "{} was imported without the other directories; run `milena import --undo` on it, then import all directories of \
         the node together",
        .0.display()
    )]
    PartlyImported(PathBuf),
    #[error(
        "{} was imported as one of {all} directories, and nothing was changed; give all of log.dirs, and metadata.log.dir",
        dir.display()
    )]
    NotAll { dir: PathBuf, all: usize },
    #[error("{} exists, and no import has made it; move it away", .0.display())]
    InTheWay(PathBuf),
    #[error(
        "the files of Apache Kafka in {} were given up by `milena import --finish`; `milena export` is the way back",
        .0.display()
    )]
    Finished(PathBuf),
    #[error(
        "Milena has not taken over the metadata and groups in {} yet; start it, on every node, before you finish",
        .0.display()
    )]
    NotStarted(PathBuf),
    #[error(
        "{records} records were written since the import, in {partitions}; nothing was changed. `milena export` keeps \
         them, and `milena import --undo --discard` gives them up"
    )]
    WrittenSince { records: i64, partitions: String },
}

impl Error {
    pub(crate) fn io<'a>(action: &'static str, path: &'a Path) -> impl FnOnce(io::Error) -> Self + 'a {
        move |source| Self::Io { action, path: path.to_owned(), source }
    }

    pub(crate) fn damaged(path: &Path, why: impl ToString) -> Self {
        Self::Damaged { path: path.to_owned(), why: why.to_string() }
    }

    /// Whether there was nothing to judge: no Kafka, or one that cannot be read.
    pub fn is_unreadable(&self) -> bool {
        matches!(self, Self::Io { .. } | Self::Log(_) | Self::NoKafka(_))
    }
}
