//! The network interface that consensus needs. Crate `peer` implements it over gRPC, and tests implement it in memory.

use crate::message::{
    AppendRequest, AppendResponse, CompareRequest, CompareResponse, RollBackRequest, SnapshotChunk,
    SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
};
use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use milena_state_machine::NodeId;
use thiserror::Error;

/// The other node did not answer in time. Consensus retries with a growing pause.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("node {node} is unreachable: {reason}")]
pub struct Unreachable {
    /// The node that was called.
    pub node: NodeId,
    /// The error of the transport.
    pub reason: String,
}

/// Sends requests to other nodes; the receiver passes them to [`crate::Inbound`].
///
/// A call to a node that is down must fail quickly instead of waiting for it. Implementations find the addresses
/// themselves: consensus knows nodes only by id.
pub trait Network: Send + Sync + 'static {
    /// Opens a stream of appends. Answers arrive in the order of the requests; the stream ends with an error when the
    /// connection breaks. `heartbeats` marks the stream that proves liveness: it should not queue behind bulk data.
    fn append(
        &self,
        to: NodeId,
        heartbeats: bool,
        requests: BoxStream<'static, AppendRequest>,
    ) -> BoxFuture<'static, Result<BoxStream<'static, Result<AppendResponse, Unreachable>>, Unreachable>>;

    /// Asks for a vote.
    fn vote(&self, to: NodeId, request: VoteRequest)
    -> BoxFuture<'static, Result<VoteResponse, Unreachable>>;

    /// Tells a node that it may take over the leadership.
    fn transfer_leader(
        &self,
        to: NodeId,
        request: TransferLeaderRequest,
    ) -> BoxFuture<'static, Result<TransferLeaderResponse, Unreachable>>;

    /// Sends a snapshot; the answer arrives when the other node has installed it durably.
    fn snapshot(
        &self,
        to: NodeId,
        chunks: BoxStream<'static, SnapshotChunk>,
    ) -> BoxFuture<'static, Result<SnapshotResponse, Unreachable>>;

    /// Asks a member about its log and state. The answer is empty if it cannot tell.
    fn compare(
        &self,
        _to: NodeId,
        _request: CompareRequest,
    ) -> BoxFuture<'static, Result<CompareResponse, Unreachable>> {
        Box::pin(async { Ok(CompareResponse::default()) })
    }

    /// Tells a member that the log which it has described is of another history.
    fn roll_back(
        &self,
        to: NodeId,
        _request: RollBackRequest,
    ) -> BoxFuture<'static, Result<(), Unreachable>> {
        Box::pin(
            async move { Err(Unreachable { node: to, reason: "this network has no such call".to_owned() }) },
        )
    }
}
