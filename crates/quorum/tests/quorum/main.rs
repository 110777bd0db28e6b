//! Raft groups of one node and of three.
#![allow(clippy::disallowed_methods, reason = "these tests run on the real machine")]

mod cluster;
mod net;
mod single;
mod state;
mod support;
