//! The coordinators of consumer groups and of transactions. Both keep their state in the Raft group `coordination`.
#![cfg_attr(test, allow(clippy::disallowed_methods))]

pub mod error_codes;
pub mod groups;
pub mod producer_ids;
pub mod transactions;
