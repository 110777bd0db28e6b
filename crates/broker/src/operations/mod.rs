//! Interfaces for operators and monitoring: metrics, health endpoints and reports.

pub(crate) mod group_lag;
mod host;
pub(crate) mod http;
pub(crate) mod reporting;
pub(crate) mod traffic;
