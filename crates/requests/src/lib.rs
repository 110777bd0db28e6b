//! The path of a client's request: [`network`] accepts the connection, cuts frames and decodes, [`api`] has one handler for
//! each API, and [`quotas`] slow clients down.
#![cfg_attr(test, allow(clippy::disallowed_methods))]

pub mod api;
mod host_names;
pub mod network;
pub mod quotas;
