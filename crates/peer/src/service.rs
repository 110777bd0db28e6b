//! The server side: a listener that passes requests of other nodes to this one.

use crate::MAX_MESSAGE;
use crate::descriptor::closed_first;
use crate::executor::Executor;
use crate::generated::raft::raft_server::{Raft, RaftServer};
use crate::identity::Identity;
use crate::peer_stream::{IDLE_PING, PeerStream};
use crate::purpose::is_bulk;
use crate::routes::{CallerRoutes, Routes};
use crate::security::PeerSecurity;
use futures_util::future;
use futures_util::future::BoxFuture;
use futures_util::stream::{BoxStream, StreamExt};
use hyper::server::conn::http2;
use hyper_util::rt::{TokioIo, TokioTimer};
use milena_quorum::message::{
    AppendRequest, AppendResponse, CompareRequest, CompareResponse, RollBackRequest, RollBackResponse,
    SnapshotChunk, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse, VoteRequest,
    VoteResponse,
};
use milena_quorum::{Inbound, Refused};
use milena_scheduler::scheduled;
use milena_transport::{Detached, Listener, ServerSocket};
use std::io;
use std::pin::pin;
use std::time::Duration;
use thiserror::Error;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tonic::{Request, Response, Status, Streaming, async_trait};

/// The listener has failed.
#[derive(Debug, Error)]
#[error("peer listener: {0}")]
pub enum ServeError {
    /// Its socket cannot be used.
    Socket(#[from] io::Error),
    /// Its connections cannot be served.
    Transport(#[from] tonic::transport::Error),
}

/// Serves other nodes until `closing`, entirely on the current runtime; see [`serve_on`].
pub async fn serve(
    listener: impl Into<ServerSocket>,
    security: PeerSecurity,
    routes: Routes,
    closing: CancellationToken,
) -> Result<(), ServeError> {
    serve_on(listener.into(), security, routes, &Handle::current(), closing).await
}

/// Serves other nodes until `closing`, and returns when all connections are closed; services end their streams at the
/// same signal. Connections for bulk data run on the runtime `bulk`, the others on the current one.
pub fn serve_on(
    listener: ServerSocket,
    security: PeerSecurity,
    routes: Routes,
    bulk: &Handle,
    closing: CancellationToken,
) -> BoxFuture<'_, Result<(), ServeError>> {
    Box::pin(async move {
        let (to_bulk, for_bulk) = mpsc::channel(ACCEPTED);
        let (to_control, for_control) = mpsc::channel(ACCEPTED);
        let listener = Listener::new(listener.with_descriptor(closed_first))?;
        let accepting = accept(listener, to_bulk, to_control);
        let accepting = tokio::spawn(milena_host::critical::task(
            "peer listener",
            closing.clone().run_until_cancelled_owned(accepting),
        ));
        let bulk = bulk.spawn(milena_host::critical::task(
            "peer listener",
            serve_streams(for_bulk, security.clone(), routes.clone(), closing.clone()),
        ));
        serve_streams(for_control, security, routes, closing).await;
        accepting.abort();
        // The listener has ended, normally or with its runtime.
        let _ = bulk.await;
        Ok(())
    })
}

/// Accepted connections that wait to be served.
const ACCEPTED: usize = 64;

/// Accepts connections forever and sorts them by purpose.
async fn accept(listener: Listener, bulk: mpsc::Sender<Detached>, control: mpsc::Sender<Detached>) {
    loop {
        let Ok(mut accepted) = listener.accept().await else {
            // There are no free descriptors, or the connection has already ended.
            tokio::time::sleep(ACCEPT_PAUSE).await;
            continue;
        };
        let (bulk, control) = (bulk.clone(), control.clone());
        tokio::spawn(async move {
            let to = match is_bulk(&mut accepted).await {
                Ok(true) => bulk,
                Ok(false) => control,
                Err(_) => return,
            };
            if let Ok(detached) = accepted.detach() {
                let _ = to.send(detached.with_descriptor(closed_first)).await;
            }
        });
    }
}

/// Pause after a failed accept.
const ACCEPT_PAUSE: Duration = Duration::from_millis(10);

/// Serves the connections that are allowed. Each has its own task, so that none waits for the proofs of another.
async fn serve_streams(
    mut streams: mpsc::Receiver<Detached>,
    security: PeerSecurity,
    routes: Routes,
    closing: CancellationToken,
) {
    let connections = TaskTracker::new();
    while let Some(Some(detached)) = closing.run_until_cancelled(streams.recv()).await {
        let (security, routes, closing) = (security.clone(), routes.clone(), closing.clone());
        connections.spawn(async move {
            if let Ok(accepted) = detached.attach()
                && let Some(Some(stream)) = closing.run_until_cancelled(security.admit(accepted)).await
            {
                scheduled(Box::pin(serve_connection(stream, routes, closing))).await;
            }
        });
    }
    connections.close();
    connections.wait().await;
}

/// tonic's own server is not used, because it takes no executor.
async fn serve_connection(stream: PeerStream, routes: Routes, closing: CancellationToken) {
    let service = CallerRoutes { caller: stream.caller, routes };
    let connection = http2::Builder::new(Executor)
        .timer(TokioTimer::new())
        .auto_date_header(false)
        .keep_alive_interval(IDLE_PING)
        .keep_alive_timeout(IDLE_PING)
        .initial_stream_window_size(4 << 20)
        .initial_connection_window_size(8 << 20)
        // Streams per connection: for each group one of entries and one of heartbeats, and votes.
        .max_concurrent_streams(1024)
        // Many calls may have queued up during a network partition and then been cancelled; peers are trusted.
        .max_pending_accept_reset_streams(1024)
        .max_local_error_reset_streams(None)
        .serve_connection(TokioIo::new(stream), service);
    let mut connection = pin!(connection);
    let served = match closing.run_until_cancelled(connection.as_mut()).await {
        Some(served) => served,
        None => {
            connection.as_mut().graceful_shutdown();
            connection.await
        }
    };
    if let Err(error) = served {
        tracing::debug!(%error, "connection of another node ended");
    }
}

/// The service for the Raft groups of this node, for [`Routes::add`]. Streams end at `closing`.
pub fn raft_service(
    identity: Identity,
    inbound: Inbound,
    closing: CancellationToken,
) -> RaftServer<impl Raft> {
    RaftServer::new(Service { identity, inbound, closing })
        .max_decoding_message_size(MAX_MESSAGE)
        .max_encoding_message_size(MAX_MESSAGE)
}

struct Service {
    identity: Identity,
    inbound: Inbound,
    closing: CancellationToken,
}

#[async_trait]
impl Raft for Service {
    type AppendStream = BoxStream<'static, Result<AppendResponse, Status>>;

    async fn append(
        &self,
        request: Request<Streaming<AppendRequest>>,
    ) -> Result<Response<Self::AppendStream>, Status> {
        self.identity.check(&request)?;
        // The stream ends at an error; earlier requests stay valid.
        let requests = request.into_inner().scan((), |(), request| future::ready(request.ok()));
        let answers = self.inbound.append(requests.boxed()).await.map_err(status)?;
        // Streams of entries and heartbeats never end by themselves.
        let closed = self.closing.clone().cancelled_owned();
        let answers = answers.map(|answer| answer.map_err(status)).take_until(Box::pin(closed));
        Ok(Response::new(answers.boxed()))
    }

    async fn vote(&self, request: Request<VoteRequest>) -> Result<Response<VoteResponse>, Status> {
        self.identity.check_candidate(&request)?;
        self.inbound.vote(request.into_inner()).await.map(Response::new).map_err(status)
    }

    async fn transfer_leader(
        &self,
        request: Request<TransferLeaderRequest>,
    ) -> Result<Response<TransferLeaderResponse>, Status> {
        self.identity.check(&request)?;
        self.inbound.transfer_leader(request.into_inner()).await.map(Response::new).map_err(status)
    }

    async fn compare(&self, request: Request<CompareRequest>) -> Result<Response<CompareResponse>, Status> {
        self.identity.check(&request)?;
        self.inbound.compare(request.into_inner()).map(Response::new).map_err(status)
    }

    async fn roll_back(
        &self,
        request: Request<RollBackRequest>,
    ) -> Result<Response<RollBackResponse>, Status> {
        self.identity.check_same_history(&request)?;
        self.inbound.roll_back(request.into_inner()).await.map_err(status)?;
        Ok(Response::new(RollBackResponse {}))
    }

    async fn snapshot(
        &self,
        request: Request<Streaming<SnapshotChunk>>,
    ) -> Result<Response<SnapshotResponse>, Status> {
        let from = self.identity.check(&request)?;
        tracing::info!(node = %from, "receiving a snapshot");
        // If the stream fails, the file is shorter than announced and is refused.
        let chunks = request.into_inner().scan((), |(), chunk| future::ready(chunk.ok()));
        self.inbound.snapshot(chunks.boxed()).await.map(Response::new).map_err(status)
    }
}

fn status(refused: Refused) -> Status {
    match refused {
        Refused::UnknownGroup(_) => Status::not_found(refused.to_string()),
        Refused::Malformed(_) => Status::invalid_argument(refused.to_string()),
        Refused::Snapshot(_) => Status::aborted(refused.to_string()),
        Refused::Stopped(_) => Status::unavailable(refused.to_string()),
    }
}
