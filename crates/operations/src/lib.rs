//! Interfaces for operators and monitoring: metrics, health endpoints and reports.

pub mod group_lag;
mod host;
pub mod http;
pub mod monitor;
mod reporting;
pub mod traffic;
