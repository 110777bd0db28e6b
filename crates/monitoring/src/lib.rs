//! Interfaces for operators and monitoring: metrics, health endpoints and reports.
#![cfg_attr(test, allow(clippy::disallowed_methods))]

pub mod group_lag;
mod host;
pub mod http;
mod merging;
mod mirrors;
pub mod monitor;
mod probes;
mod progress;
mod quorum_check;
mod reporting;
mod tiers;
pub mod traffic;
mod undo;
mod unlisted;
mod usage;
mod zones;
