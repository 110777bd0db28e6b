//! What all parts of a node share: clocks, meters, memory limits, the current settings, the applied metadata, the
//! authorizer and the timeline of events.
//!
//! It knows no socket of a client and no Raft group.
#![cfg_attr(test, allow(clippy::disallowed_methods))]

pub mod access;
pub mod audit;
pub mod client_traffic;
pub mod clock;
pub mod events;
pub mod excesses;
pub mod latencies;
pub mod log_levels;
pub mod memory;
pub mod memory_budget;
pub mod meters;
pub mod platform;
pub mod recent;
pub mod settings;
pub mod task;
#[doc(hidden)]
pub mod testing;
pub mod view;
pub mod zones;
