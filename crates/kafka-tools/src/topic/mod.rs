//! Tools for topics, their offsets and their transactions.

pub mod delete_records;
mod describe_topics;
pub mod get_offsets;
mod topic_selection;
pub mod topics;
pub mod transactions;
