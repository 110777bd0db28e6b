//! Raft groups of one node and of three.

mod cluster;
mod net;
mod single;
mod state;
mod support;
