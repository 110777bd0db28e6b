//! The partitions of this broker: logs and data directories, replication, cleaning, retention.
#![cfg_attr(test, allow(clippy::disallowed_methods))]

pub mod applier;
mod applier_queue;
pub mod cleaner;
pub mod client_link;
mod cold_readers;
pub mod copies;
pub mod data_dir;
pub mod data_dirs;
pub mod deleted_topics;
pub mod dir_moves;
pub mod disk_space;
mod flusher;
pub mod housekeeping;
pub mod in_parallel;
pub mod journal_writer;
mod late_transactions;
pub mod listings;
pub mod longest_log;
pub mod lost_dirs;
pub mod namesakes;
pub mod omitted_settings;
pub mod opened_log;
pub mod partitions;
pub mod repair_sources;
pub mod replica;
pub mod replication;
pub mod scrubber;
pub mod spare_space;
pub mod strays;
#[cfg(test)]
mod testing;
pub mod unwritable;
pub mod waiters;
