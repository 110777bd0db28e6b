//! Brokers in this process, asked over their sockets.
#![allow(clippy::disallowed_methods, reason = "these tests run on the real machine")]

mod cluster;
mod common;
mod data_path;
mod dispatch;
mod http;
mod panics;
mod transactions;
