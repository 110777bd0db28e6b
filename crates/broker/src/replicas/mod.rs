//! The partitions of this broker: logs and data directories, replication, cleaning, retention.

pub(crate) mod applier;
mod applier_queue;
pub(crate) mod cleaner;
pub(crate) mod data_dir;
pub(crate) mod data_dirs;
pub(crate) mod disk_space;
pub(crate) mod housekeeping;
pub(crate) mod lost_dirs;
pub(crate) mod opened_log;
pub(crate) mod partitions;
pub(crate) mod replica;
pub(crate) mod replication;
pub(crate) mod strays;
pub(crate) mod txn_verification;
pub(crate) mod waiters;
