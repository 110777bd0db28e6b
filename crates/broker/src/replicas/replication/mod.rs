//! Replication: this broker sends batches to the followers of partitions that it leads, and fetches partitions that
//! other brokers lead.
//!
//! `milena-partition` decides, behind the lock of each [`crate::replicas::replica::Replica`]. This module has the
//! streams that carry positions and batches, their tasks, and the resulting changes of ISRs.

mod feed;
mod fetcher;
mod fetchers;
mod followed;
mod isr;
mod keys;
mod quota;

pub(crate) use feed::Feeder;
pub(crate) use fetcher::FetcherContext;
pub(crate) use fetchers::Fetchers;
pub(crate) use isr::{IsrKeeper, IsrQueue};
pub(crate) use keys::PartitionKey;
pub(crate) use quota::{CopyQuotas, ReplicationQuota, Side, Throttled};

#[cfg(test)]
mod tests;
