//! Committed offsets, for groups of every type: commits, transactions, deletion, expiry.

pub(crate) mod added_partitions;
pub(crate) mod commit_queue;
pub(crate) mod committed;
mod copied;
pub(crate) mod delete;
pub(crate) mod earlier;
pub(crate) mod expired;
pub(crate) mod expiry;
pub(crate) mod expiry_scan;
pub(crate) mod in_transaction;
pub(crate) mod kept;
pub(crate) mod lookups;
pub(crate) mod lost_ends;
pub(crate) mod lost_positions;
pub(crate) mod messages;
pub(crate) mod offsets_topic;
pub(crate) mod pending;
pub(crate) mod replaced;
pub(crate) mod sorted;
pub(crate) mod starts;
pub(crate) mod topic_sweep;
mod unlisted;
