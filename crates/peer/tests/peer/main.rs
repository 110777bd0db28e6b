//! Nodes that talk to each other over gRPC on loopback.
#![allow(clippy::disallowed_methods, reason = "these tests run on the real machine")]

mod cluster;
mod liveness;
