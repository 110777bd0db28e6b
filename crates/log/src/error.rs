//! What can go wrong with files. A fault takes the partition offline; a full disk is distinguished by its error kind.

use std::io;
use std::path::{Path, PathBuf};

use milena_levels::Level;
use milena_records::Offset;
use rustix::io::Errno;

pub(crate) const NO_TOPIC_ID: &str = "the file with the topic id is missing";
pub(crate) const LOST_JOURNAL: &str =
    "the journal was missing or damaged after a loss of power, so acknowledged records may be missing";

/// A fault of the log: what was done, where, and why it failed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The operating system refused.
    #[error("cannot {action} {}{}: {source}", path.display(), At(*offset))]
    Io {
        /// What was attempted, as a verb: `append to`, `sync`.
        action: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// First offset concerned, if one is.
        offset: Option<Offset>,
        /// The system's answer.
        source: io::Error,
    },
    /// A file holds something that its writer cannot have written, or no longer holds what was durable.
    #[error("{} is damaged at position {position}: {damage}{}; {}", path.display(), offsets_of(path), damage.advice())]
    Damaged {
        /// The file.
        path: PathBuf,
        /// Byte where the unreadable part begins.
        position: u64,
        /// What is wrong there.
        damage: Damage,
    },
    /// The cluster writes at a level that this release does not know. Nothing is wrong with the directory.
    #[error(
        "{} was written at level {level}, this release ({}) knows levels up to {}: start {} here",
        dir.display(), milena_levels::RELEASE, Level::NEWEST,
        release.as_ref().map_or_else(|| "a later release".to_owned(), |release| format!("release {release} or later"))
    )]
    LaterRelease {
        /// The data directory.
        dir: PathBuf,
        level: Level,
        /// The first release that knows it, if the directory says so.
        release: Option<String>,
    },
    /// A batch handed to append does not begin at or after the log's end.
    #[error("batch {base}..={last} cannot follow log end offset {end} in {}", dir.display())]
    OutOfOrder {
        /// The partition's directory.
        dir: PathBuf,
        /// First offset of the batch.
        base: Offset,
        last: Offset,
        /// Where the log ends.
        end: Offset,
    },
    /// An earlier fault left the log in an unknown state; only opening it again helps.
    #[error("log {} is offline after an earlier fault", dir.display())]
    Offline {
        /// The partition's directory.
        dir: PathBuf,
    },
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Damage {
    /// The checksum of a batch does not match its bytes.
    #[error("crc {found:08x} computed, {stored:08x} stored in the batch at offset {offset}")]
    Crc {
        /// Base offset that the batch claims.
        offset: Offset,
        /// The checksum in its header.
        stored: u32,
        /// The checksum computed from its bytes.
        found: u32,
    },
    /// The bytes are not a valid batch header.
    #[error("no batch header: {0}")]
    Header(String),
    /// The records of a batch cannot be read.
    #[error("records that cannot be read: {0}")]
    Records(String),
    /// A whole batch, but not one that belongs here.
    #[error("batch at offset {found}, expected {expected} or later without overlapping the next")]
    Misplaced {
        /// Least base offset that may come here.
        expected: Offset,
        found: Offset,
    },
    /// The file ends inside a batch or before the recovery point.
    #[error("the file ends at {len}, {missing} bytes short")]
    Short {
        /// Bytes present.
        len: u64,
        /// Bytes lacking.
        missing: u64,
    },
    /// A segment is missing between two others.
    #[error("no segment holds offsets {from}..{to}")]
    Gap {
        /// First missing offset.
        from: Offset,
        /// First offset after the gap.
        to: Offset,
    },
    /// A small text file (checkpoint, metadata) that does not parse.
    #[error("{0}")]
    Text(String),
}

impl Damage {
    /// What an operator does about it.
    fn advice(&self) -> &'static str {
        match self {
            Self::Text(what) if what == NO_TOPIC_ID => {
                "copy it from another partition of the topic, or start once with milena.log.damage=cut"
            }
            Self::Text(what) if what == LOST_JOURNAL => {
                "start the other replicas, and this one is copied from their leader; if none has a whole log, start once \
                 with milena.log.damage=cut to go on with the records that are left"
            }
            Self::Text(_) => "restore the file from a replica or a backup, or remove it if it may be rebuilt",
            Self::Gap { .. } => {
                "start a broker that has these offsets, and then restart this one if the partition is offline; or \
                 restore the partition's directory from this node's backup; or start once with milena.log.damage=cut \
                 to go on without them; if the local log begins after them, that also gives up all of the partition's \
                 records in tiered storage"
            }
            _ => {
                "this part had been durable or is followed by valid batches, so it is not cut off: restore the \
                 partition's directory from this node's backup, or start once with milena.log.damage=cut to lose \
                 everything from there on"
            }
        }
    }
}

impl Error {
    /// Whether the disk or a quota is full: nothing is broken, and the same call may succeed later.
    pub fn is_full(&self) -> bool {
        self.io_kind().is_some_and(|kind| {
            matches!(
                kind,
                io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded | io::ErrorKind::FileTooLarge
            )
        })
    }

    /// Whether the process or the machine had no descriptor left to open a file with: nothing was done to it, and the
    /// same call may succeed later.
    pub fn is_out_of_descriptors(&self) -> bool {
        match self {
            Self::Io { source, .. } => {
                matches!(Errno::from_io_error(source), Some(Errno::MFILE | Errno::NFILE))
            }
            _ => false,
        }
    }

    /// Whether a file could not even be opened, for lack of descriptors or of permission.
    pub(crate) fn is_refused_open(&self) -> bool {
        self.is_out_of_descriptors() || self.io_kind() == Some(io::ErrorKind::PermissionDenied)
    }

    /// Whether the operation failed for lack of disk space or file descriptors. A full disk during a sync does not
    /// count: the unwritten data may be lost.
    pub(crate) fn is_out_of_resources(&self) -> bool {
        let is_sync = matches!(self, Self::Io { action: "sync", .. });
        self.is_out_of_descriptors() || (self.is_full() && !is_sync)
    }

    /// The base offset of the segment, if one of its files is damaged.
    pub fn damaged_segment(&self) -> Option<Offset> {
        let Self::Damaged { path, .. } = self else { return None };
        Some(crate::names::parse(path.file_name()?.to_str()?)?.0)
    }

    /// The system's answer, if it was the system that refused.
    pub fn io_kind(&self) -> Option<io::ErrorKind> {
        match self {
            Self::Io { source, .. } => Some(source.kind()),
            _ => None,
        }
    }

    /// Turns an `io::Error` into one that says what was attempted.
    pub(crate) fn io(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self {
        move |source| Self::Io { action, path: path.into(), offset: None, source }
    }
}

/// Why a read gives no data.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// The offset lies before the log start offset or after the log end offset.
    #[error("offset {requested} is outside of {start}..={end}")]
    OutOfRange {
        /// The offset asked for.
        requested: Offset,
        /// Log start offset.
        start: Offset,
        /// Log end offset.
        end: Offset,
    },
    /// The file cannot be read.
    #[error(transparent)]
    Fault(#[from] Error),
}

fn offsets_of(path: &Path) -> String {
    let name = path.file_name().and_then(|it| crate::names::parse(it.to_str()?));
    name.map(|(base, _)| format!(" (in the segment with the offsets from {base} on)")).unwrap_or_default()
}

struct At(Option<Offset>);

impl std::fmt::Display for At {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.0 {
            Some(offset) => write!(f, " at offset {offset}"),
            None => Ok(()),
        }
    }
}
