//! The commands `milena NOUN VERB` that are clients of a cluster, a module for each noun. Crate `cli` has their parser.

mod arguments;
mod candidates;
pub mod cluster;
pub mod config;
pub mod console;
pub mod consume;
pub mod copy;
pub mod debug;
mod decoding;
mod deleted;
pub mod doctor;
mod each;
pub mod explain;
pub mod group;
mod group_source;
pub mod health;
mod merge;
pub mod mirror;
pub mod produce;
pub mod profile;
pub mod restore;
pub mod schema;
pub mod security;
mod take_over;
pub mod tier;
pub mod topic;
pub mod txn;
