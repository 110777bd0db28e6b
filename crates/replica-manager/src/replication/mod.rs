//! Replication: this broker sends batches to the followers of partitions that it leads, and fetches partitions that
//! other brokers lead.
//!
//! `milena-replica` decides, behind the lock of each [`crate::replica::Replica`]. This module has the
//! streams that carry positions and batches, their tasks, and the resulting changes of ISRs.

mod disk_read;
mod feed;
mod fetcher;
mod fetchers;
mod followed;
mod isr;
mod keys;
mod messages;
mod quota;
mod response_size;

pub use feed::Feeder;
pub use fetcher::FetcherContext;
pub use fetchers::Fetchers;
pub use isr::{IsrQueue, IsrUpdater};
pub use keys::PartitionKey;
pub(crate) use quota::Throttled;
pub use quota::{CopyQuotas, ReplicationQuota, Side};

#[cfg(test)]
mod tests;
