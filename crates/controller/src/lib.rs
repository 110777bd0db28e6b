//! The tasks of the active controller (fencing, leader elections, the balancer, levels), and failure detection.
//!
//! `milena-metadata` decides, and `milena-cluster` commits. No crate on the path of a request depends on this one.
#![cfg_attr(test, allow(clippy::disallowed_methods))]

pub mod balancer;
pub mod conditions;
pub mod coordination_voters;
pub mod default_minimum;
pub mod expired_tokens;
pub mod failure_detection;
pub mod fencing;
mod full_disks;
pub mod levels;
mod links;
pub mod peer_addresses;
pub mod peer_mode;
mod preferred_leaders;
pub mod stops;
mod tasks;

pub use tasks::ControllerTasks;
