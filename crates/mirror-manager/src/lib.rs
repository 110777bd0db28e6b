//! Runs [mirrors](../../../docs/mirrors.md): topics that follow another cluster with the same offsets.
//!
//! The leader of each partition copies its batches ([`copier`]). The broker that coordinates the groups copies topics,
//! settings, ACLs and offsets, and promotes ([`supervisor`]). Any broker takes an operator's commands. Nothing is ever
//! written to a source, and a cluster without a mirror runs none of this.
#![cfg_attr(test, allow(clippy::disallowed_methods))]

mod check;
mod commands;
mod copier;
mod error;
mod failback;
mod failover;
mod followed;
mod manager;
mod progress;
mod source;
mod supervisor;

pub use manager::MirrorManager;
pub use supervisor::LATE_RECORDS;
