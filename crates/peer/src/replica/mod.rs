//! Replication between brokers: the stream of `proto/replica.proto`. The broker decides which nodes may fetch, what is
//! sent, and what a follower does with it.
//!
//! Each stream has its own connection, handled by separate threads, so that bulk data delays neither Raft nor
//! heartbeats. The flow control of HTTP/2 limits the leader: it reads no more from disk than its follower accepts.

mod client;
mod copies;
mod decode;
mod encode;
mod server;
mod strays;

/// The messages of `proto/replica.proto`.
pub mod message {
    pub use crate::generated::replica::{
        Batches, CompareRequest, CompareResponse, Coverage, Diverging, EndsRequest, EndsResponse, Key,
        LogEnd, PartitionBatches, Position, Positions, ReadRequest, ReadResponse, Refusal, StrayEnd,
    };
}

pub use client::fetch;
pub use copies::CopyHolder;
pub use server::{Leader, ReplicaService, replica_service};
pub use strays::Comparing;

/// Longest accepted message. Leaders send much shorter ones unless a single batch is longer.
const LONGEST_MESSAGE: usize = 1 << 30;

/// Bytes in flight on one stream before the leader waits for the follower.
const WINDOW: u32 = 16 << 20;

/// Bytes of one HTTP/2 frame: each one costs a header and a wake-up of the connection's task.
const FRAME: u32 = 1 << 20;
