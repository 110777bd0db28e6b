//! `kafka-storage`, which formats data directories.

mod add_scram;
pub mod storage;
