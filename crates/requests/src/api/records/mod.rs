//! APIs for records: produce, fetch, list offsets, delete.

pub(crate) mod client_zone;
pub(crate) mod delete_records;
pub(crate) mod describe_producers;
pub(crate) mod fetch;
pub(crate) mod list_offsets;
pub(crate) mod offset_for_leader_epoch;
pub(crate) mod produce;
mod schema_checks;
mod txn_verification;
