//! Brokers in this process, asked over their sockets.

mod cluster;
mod common;
mod data_path;
mod dispatch;
mod http;
mod panics;
mod transactions;
