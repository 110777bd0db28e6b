//! Nodes that talk to each other over gRPC on loopback.

mod cluster;
mod liveness;
