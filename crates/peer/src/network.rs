//! The client side: implements [`Network`] over gRPC.

use crate::MAX_MESSAGE;
use crate::addresses::Addresses;
use crate::generated::raft::raft_client::RaftClient;
use crate::history::OTHER_HISTORY;
use crate::identity::{Identity, is_from_another_cluster, is_from_another_node};
use crate::line::{Line, reason};
use crate::purpose::CONNECT_INTERVAL;
use crate::security::{Mode, PeerSecurity};
use futures_util::Stream;
use futures_util::future::{BoxFuture, FutureExt};
use futures_util::stream::{BoxStream, StreamExt};
use milena_host::Instant;
use milena_quorum::message::{
    AppendRequest, AppendResponse, CompareRequest, CompareResponse, RollBackRequest, SnapshotChunk,
    SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
};
use milena_quorum::{Network, NodeId, Unreachable};
use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use std::time::Duration;
use tonic::transport::Channel;
use tonic::{Request, Response, Status};

/// Longest wait until a node takes a stream of appends. It does so before it stores anything.
pub(crate) const APPEND_OPEN_TIMEOUT: Duration = Duration::from_secs(10);

/// Time limits of connections.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerConfig {
    /// An attempt to connect that has no response for this time gets another one beside it.
    pub connect_timeout: Duration,
    /// Longest wait for a vote or a comparison. A time-out pauses the calls of all groups on the connection.
    pub call_timeout: Duration,
    /// A connection without incoming data is probed after this time, and closed if there is no response within twice
    /// that time. Those that carry long messages have more time.
    pub keep_alive: Duration,
    /// Longest pause before a node that does not answer is called again. It limits how late a returned node is noticed.
    pub longest_backoff: Duration,
}

impl Default for PeerConfig {
    fn default() -> Self {
        PeerConfig {
            connect_timeout: CONNECT_INTERVAL,
            call_timeout: Duration::from_secs(3),
            keep_alive: Duration::from_secs(1),
            longest_backoff: Duration::from_millis(200),
        }
    }
}

/// Purpose of a connection. Heartbeats must not queue behind entries, and neither of them behind a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Purpose {
    Liveness,
    Entries,
    Snapshots,
    Control,
    Transactions,
    Balance,
    Shares,
}

/// Connections to all other nodes. Clones share them.
#[derive(Clone)]
pub struct Peers {
    shared: Arc<Shared>,
}

struct Shared {
    identity: Identity,
    addresses: Addresses,
    config: PeerConfig,
    lines: Mutex<BTreeMap<(NodeId, Purpose), Arc<Line>>>,
}

/// A connection with everything needed for a call.
#[derive(Clone)]
pub(crate) struct Call {
    shared: Arc<Shared>,
    line: Arc<Line>,
    to: NodeId,
    purpose: Purpose,
}

impl Peers {
    /// No connection is opened before the first call.
    pub fn new(identity: Identity, addresses: Addresses, config: PeerConfig) -> Peers {
        Peers { shared: Arc::new(Shared { identity, addresses, config, lines: Mutex::default() }) }
    }

    /// Closes the connections to a removed node.
    pub fn forget(&self, node: NodeId) {
        self.shared.lines.lock().unwrap().retain(|(id, _), _| *id != node);
    }

    /// Closes the control connection to a node after the calls that use it.
    pub fn close_control(&self, node: NodeId) {
        self.call(node, Purpose::Control).line.renew();
    }

    /// How connections are protected.
    pub fn security(&self) -> &PeerSecurity {
        self.shared.identity.security()
    }

    /// When this node last met each node that has another history of the cluster.
    pub fn other_histories(&self) -> BTreeMap<NodeId, Instant> {
        self.shared.identity.other_histories(|node| self.shared.addresses.get(node).is_some())
    }

    /// Changes how connections are protected. Open ones are replaced one after the other, if they are of the wrong kind.
    pub fn protect(&self, mode: Mode) {
        let security = self.security();
        let before = security.mode();
        security.set_mode(mode);
        if security.mode() != before {
            self.renew();
        }
    }

    /// Replaces unprotected connections if a node at their other end has learnt to protect them, as after a restart with a
    /// secret. Meant to be called from time to time.
    pub fn protect_more(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let security = self.security();
            if security.mode() != Mode::Prefer {
                return;
            }
            for node in security.plain_links() {
                let Some(address) = self.shared.addresses.get(node) else { continue };
                if security.is_understood_at(&address, node).await {
                    security.begin_round();
                    self.renew();
                    return;
                }
            }
        })
    }

    fn renew(&self) {
        self.shared.lines.lock().unwrap().values().for_each(|line| line.renew());
    }

    pub(crate) fn call(&self, to: NodeId, purpose: Purpose) -> Call {
        let mut lines = self.shared.lines.lock().unwrap();
        let line = lines.entry((to, purpose)).or_insert_with(|| Arc::new(Line::new(to, purpose))).clone();
        Call { shared: self.shared.clone(), line, to, purpose }
    }

    /// A call with a connection of its own.
    pub(crate) fn call_apart(&self, to: NodeId, purpose: Purpose) -> Call {
        Call { shared: self.shared.clone(), line: Arc::new(Line::new(to, purpose)), to, purpose }
    }
}

impl Call {
    /// The connection; it is opened at the first call.
    pub(crate) fn channel(&self) -> Result<Channel, Unreachable> {
        let (address, security) = (self.shared.addresses.get(self.to), self.shared.identity.security());
        self.line.channel(address, security, &self.shared.config)
    }

    /// A request with the ids of sender and receiver.
    pub(crate) fn request<T>(&self, message: T) -> Request<T> {
        self.shared.identity.call(self.to, message)
    }

    fn client(&self) -> Result<RaftClient<Channel>, Unreachable> {
        Ok(RaftClient::new(self.channel()?)
            .max_decoding_message_size(MAX_MESSAGE)
            .max_encoding_message_size(MAX_MESSAGE))
    }

    fn outcome<T>(&self, result: Result<Response<T>, Status>) -> Result<T, Unreachable> {
        match result {
            Ok(response) => {
                self.line.worked();
                self.shared.identity.note_history(self.to, false);
                Ok(response.into_inner())
            }
            // The name had a stale address when the connection was opened. A new connection resolves it again.
            Err(status) if is_from_another_node(&status) => {
                self.line.renew();
                if is_from_another_cluster(&status) {
                    self.shared.identity.note_history(self.to, true);
                }
                Err(self.line.failed(&status, &self.shared.config))
            }
            // The node has answered, even though it refused: there is no reason to call it less often.
            Err(status) if answered(&status) => {
                if status.message().ends_with(OTHER_HISTORY) {
                    self.shared.identity.note_history(self.to, true);
                }
                Err(self.line.unreachable(&reason(&status)))
            }
            Err(status) => Err(self.line.failed(&status, &self.shared.config)),
        }
    }

    async fn within_call_timeout<T>(
        &self,
        call: impl Future<Output = Result<Response<T>, Status>>,
    ) -> Result<T, Unreachable> {
        self.within(self.shared.config.call_timeout, call).await
    }

    /// Result of a call that may take as long as `max_wait`.
    pub(crate) async fn within<T>(
        &self,
        max_wait: Duration,
        call: impl Future<Output = Result<Response<T>, Status>>,
    ) -> Result<T, Unreachable> {
        let late = || Err(Status::deadline_exceeded("no answer in time"));
        let result = tokio::time::timeout(max_wait, call).await;
        self.outcome(result.unwrap_or_else(|_| late()))
    }
}

/// Defines methods of [`Peers`] that send a request to the node `to`, and wait at most `max_wait` for the response. After
/// `=` follow the function that makes the gRPC client, its method, and the [`Purpose`] of the connection.
macro_rules! calls {
    ($($(#[$doc:meta])* $name:ident($request:ty) -> $response:ty = $client:ident.$method:ident on $purpose:ident;)+) => {
        impl $crate::Peers {$(
            $(#[$doc])*
            pub fn $name(
                &self,
                to: milena_quorum::NodeId,
                request: $request,
                max_wait: std::time::Duration,
            ) -> futures_util::future::BoxFuture<'_, Result<$response, milena_quorum::Unreachable>> {
                Box::pin(async move {
                    let call = self.call(to, $crate::network::Purpose::$purpose);
                    let request = call.request(request);
                    call.within(max_wait, $client(&call)?.$method(request)).await
                })
            }
        )+}
    };
}
pub(crate) use calls;

/// A stream of a named type: with the boxed one, the compiler cannot prove that the call's future is `Send`.
struct Outgoing<T>(BoxStream<'static, T>);

impl<T> Stream for Outgoing<T> {
    type Item = T;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<T>> {
        self.0.poll_next_unpin(context)
    }
}

fn answered(status: &Status) -> bool {
    use tonic::Code;
    matches!(status.code(), Code::FailedPrecondition | Code::InvalidArgument | Code::NotFound | Code::Aborted)
}

impl Network for Peers {
    fn append(
        &self,
        to: NodeId,
        heartbeats: bool,
        requests: BoxStream<'static, AppendRequest>,
    ) -> BoxFuture<'static, Result<BoxStream<'static, Result<AppendResponse, Unreachable>>, Unreachable>>
    {
        let call = self.call(to, if heartbeats { Purpose::Liveness } else { Purpose::Entries });
        // The stream would keep its connection for ever.
        let outdated = self.shared.identity.security().outdated();
        let requests = requests.take_until(Box::pin(outdated)).boxed();
        async move {
            let (request, mut client) = (call.request(Outgoing(requests)), call.client()?);
            let answers = call.within(APPEND_OPEN_TIMEOUT, client.append(request)).await?;
            let answers =
                answers.map(move |answer| answer.map_err(|status| call.line.unreachable(&reason(&status))));
            Ok(answers.boxed())
        }
        .boxed()
    }

    fn vote(
        &self,
        to: NodeId,
        request: VoteRequest,
    ) -> BoxFuture<'static, Result<VoteResponse, Unreachable>> {
        let call = self.call(to, Purpose::Liveness);
        async move {
            let mut client = call.client()?;
            call.within_call_timeout(client.vote(call.request(request))).await
        }
        .boxed()
    }

    fn transfer_leader(
        &self,
        to: NodeId,
        request: TransferLeaderRequest,
    ) -> BoxFuture<'static, Result<TransferLeaderResponse, Unreachable>> {
        let call = self.call(to, Purpose::Liveness);
        async move {
            let mut client = call.client()?;
            call.within_call_timeout(client.transfer_leader(call.request(request))).await
        }
        .boxed()
    }

    fn compare(
        &self,
        to: NodeId,
        request: CompareRequest,
    ) -> BoxFuture<'static, Result<CompareResponse, Unreachable>> {
        let call = self.call(to, Purpose::Liveness);
        async move {
            let mut client = call.client()?;
            call.within_call_timeout(client.compare(call.request(request))).await
        }
        .boxed()
    }

    fn roll_back(&self, to: NodeId, request: RollBackRequest) -> BoxFuture<'static, Result<(), Unreachable>> {
        let call = self.call(to, Purpose::Control);
        async move {
            if !call.shared.identity.may_order_rollback() {
                return Err(call.line.unreachable("not called: this node has no history yet"));
            }
            let mut client = call.client()?;
            call.within_call_timeout(client.roll_back(call.request(request))).await.map(drop)
        }
        .boxed()
    }

    fn snapshot(
        &self,
        to: NodeId,
        chunks: BoxStream<'static, SnapshotChunk>,
    ) -> BoxFuture<'static, Result<SnapshotResponse, Unreachable>> {
        let call = self.call(to, Purpose::Snapshots);
        async move {
            tracing::info!(node = %to, purpose = ?call.purpose, "sending a snapshot");
            let request = call.request(Outgoing(chunks));
            call.outcome(call.client()?.snapshot(request).await)
        }
        .boxed()
    }
}
