//! The log as its owner sees it, on a file system in memory that fails, tears and forgets.
#![allow(clippy::disallowed_methods, reason = "these tests run on the real machine")]

mod apache;
mod behaviour;
mod cleaner;
mod compacted;
mod compaction_model;
mod crash;
mod damage;
mod data_dir;
mod journal;
mod journal_rig;
mod kafka_files;
mod linked;
mod log_ends;
mod many_segments;
mod missing_segments;
mod model;
mod read_cost;
mod real_files;
mod relocation;
mod removal;
mod restart;
mod scrub;
mod standings;
mod strays;
mod summary;
mod support;
mod transactions;
mod truncation;
