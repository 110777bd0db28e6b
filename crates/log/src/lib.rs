//! The log of one partition on disk, in Kafka's own files, and the files around it in a data directory.
//!
//! [`Log`] is synchronous: its owner calls it inline, under the lock that guards the partition. What may
//! take long (fsync, unlink) is handed out as a value that runs elsewhere: [`FlushHandle`],
//! [`Log::purge_deleted`]. Every file goes through [`FileSystem`], so a test can fail, tear or lose any write.
//!
//! Layout of a partition directory, byte for byte Kafka's: `<base offset>.log`, `.index`, `.timeindex`,
//! `.txnindex`, `.snapshot`, `leader-epoch-checkpoint`, `partition.metadata`. Apache's `kafka-dump-log` reads them.
//!
//! What is left to others: which batches may be appended (`milena-records`, `milena-partition`), when to
//! flush (`milena-replica`), and when to apply retention or write checkpoints (`milena-replica-manager`).
#![cfg_attr(test, allow(clippy::disallowed_methods))]

mod aborted;
pub mod apache;
mod append;
mod cache;
mod checkpoint;
mod cleaner;
mod config;
pub mod dump;
mod entries;
mod epochs;
mod error;
mod extent;
mod flush;
pub mod fs;
mod hints;
mod journal;
mod linked;
mod log;
mod log_dir;
mod log_ends;
mod meta_properties;
mod names;
mod offset_sums;
mod open;
mod page_cache;
mod prefix;
mod presence;
mod read;
pub mod recovery;
mod relocation;
mod removal;
mod replay;
mod retention;
mod scan;
mod scrub;
mod segment;
mod snapshot;
mod storage;
mod stray;
mod summary;
pub mod tiering;
mod times;
mod truncate;

pub use aborted::{AbortedIndex, AbortedTransaction};
pub use append::AppendInfo;
pub use checkpoint::{read_summed, replace_summed};
pub use cleaner::{Cleanable, CleanedGroup, Cleaning, CleaningError, CleaningOptions, CleaningStats, Pace};
pub use config::LogConfig;
pub use error::{Damage, Error, ReadError};
pub use extent::Extent;
pub use flush::FlushHandle;
pub use fs::FileSystem;
pub use journal::{JournalFlush, JournalSync, Trim};
pub use log::Log;
pub use log_dir::{
    Checkpoint, CheckpointEntry, DirEntryKind, LastRun, LastShutdown, LogDir, PartitionDir, Synced,
};
pub use meta_properties::MetaProperties;
pub use milena_partition::{EpochCache, EpochEnd, EpochEntry};
pub use names::TopicId;
pub use open::{OpenOptions, OpenReport, TornTail};
pub use prefix::Prefix;
pub use presence::Presence;
pub use read::{ReadPlan, Slice};
pub use relocation::{Relocation, SegmentFiles};
pub use removal::Reason;
pub use replay::ReplayEvent;
pub use retention::{Expired, Removed};
pub use scrub::{Finding, OtherReplicas, SegmentCheck};
pub use segment::TimestampOffset;
pub use storage::Storage;
pub use stray::{Stray, StrayLog};
pub use times::{RecordTime, TimeSearch};
