//! The heartbeat stream to one peer: opened by this node, read all the time, and opened again as soon as it ends.

use super::boottime;
use super::clock::Beats;
use super::shared::SharedState;
use super::socket::{End, Socket};
use crate::addresses::Addresses;
use crate::generated::liveness::Beat;
use crate::generated::liveness::liveness_client::LivenessClient;
use crate::identity::Identity;
use crate::peer_stream::PeerStream;
use crate::reach::{LOOK_UP_WAIT, Reached, reach, refuses};
use futures_util::stream;
use hyper_util::rt::TokioIo;
use milena_liveness::{Evidence, Pace, Paces, Path};
use milena_quorum::NodeId;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tonic::Status;
use tonic::codegen::{Service, http::Uri};
use tonic::transport::{Channel, Endpoint};

/// Interval between attempts to connect while there is no response, as without a network.
const CONNECT_INTERVAL: Duration = Duration::from_millis(250);
/// Longest wait for the response to the call, and until the other machine acknowledges sent data.
const TIMEOUT: Duration = Duration::from_secs(1);
/// As [`TIMEOUT`], for a distant node.
const DISTANT_TIMEOUT: Duration = Duration::from_secs(3);
/// Interval between heartbeats that fill a packet. The first one on a connection does.
const PADDING_INTERVAL: Duration = Duration::from_secs(2);
/// Pauses between attempts. The first one is immediate, because a refusal arrives only while the other machine's
/// network works.
const PAUSES_MS: [u64; 6] = [0, 1, 5, 20, 50, 100];
/// Heartbeats that wait for the socket; further ones are dropped, since the next one contains the same information.
const WAITING: usize = 4;

/// Maintains a stream to `node` until the task is dropped.
pub(super) async fn attend(
    shared: Arc<SharedState>,
    identity: Identity,
    addresses: Addresses,
    node: NodeId,
    times: Beats,
) {
    let (mut attempt, mut has_connected) = (0, false);
    loop {
        let pause = PAUSES_MS[attempt.min(PAUSES_MS.len() - 1)];
        sleep(Duration::from_millis(pause)).await;
        attempt += 1;
        let Some(address) = addresses.get(node) else { continue };
        // A container's name disappears together with it, so the first attempts use the previous address.
        let look_up_wait = if attempt <= PAUSES_MS.len() { Duration::ZERO } else { LOOK_UP_WAIT };
        let began = Instant::now();
        match reach(&address, look_up_wait, CONNECT_INTERVAL).await {
            Reached::Connected(stream) => {
                has_connected = true;
                let max_wait = DISTANT_TIMEOUT.min(TIMEOUT + began.elapsed() * 8);
                let stream = match identity.security().protect(stream, &address, Some(node)).await {
                    Ok(stream) => stream,
                    Err(error) => {
                        tracing::debug!(%node, %error, "liveness stream not opened");
                        continue;
                    }
                };
                if let Some(has_lived) = converse(&shared, &identity, node, stream, max_wait, times).await
                    && has_lived
                {
                    attempt = 0;
                }
            }
            Reached::Refused
                if has_connected || timeout(LOOK_UP_WAIT, refuses(&address)).await == Ok(true) =>
            {
                shared.change(|monitor, now| monitor.saw(node, Evidence::Refused, now));
            }
            Reached::Refused | Reached::Unclear(_) => {}
        }
    }
}

/// Exchanges heartbeats on a connection until it ends. Returns whether any were received; `None` if the connection
/// could not be used.
async fn converse(
    shared: &Arc<SharedState>,
    identity: &Identity,
    node: NodeId,
    stream: PeerStream,
    max_wait: Duration,
    times: Beats,
) -> Option<bool> {
    let socket = Socket::new(stream, max_wait).ok()?;
    let mut ended = socket.ended();
    let mut has_lived = false;
    let talk = talk(shared, identity, node, socket, times, &mut has_lived);
    let result = tokio::select! {
        biased;
        _ = ended.wait_for(Option::is_some) => Ok(()),
        result = talk => result,
    };
    tracing::debug!(%node, reason = ?result.err(), "liveness stream ended");
    // The stream may end a moment before the socket is read to its end.
    let _ = timeout(Duration::from_millis(10), ended.wait_for(Option::is_some)).await;
    if *ended.borrow() == Some(End::ByPeer) {
        shared.change(|monitor, now| monitor.saw(node, Evidence::Closed, now));
    }
    Some(has_lived)
}

async fn talk(
    shared: &Arc<SharedState>,
    identity: &Identity,
    node: NodeId,
    socket: Socket,
    times: Beats,
    has_lived: &mut bool,
) -> Result<(), Status> {
    let (packet_bytes, max_wait) = (socket.packet_bytes(), socket.max_wait);
    let mut padding_at = Instant::now();
    let mut compose = || {
        let is_padded = padding_at <= Instant::now();
        padding_at = if is_padded { Instant::now() + PADDING_INTERVAL } else { padding_at };
        Beat { padding: vec![0; if is_padded { packet_bytes } else { 0 }].into(), ..shared.compose(node) }
    };
    let channel = channel(socket).await.map_err(|error| Status::from_error(Box::new(error)))?;
    let (beats, mut queue) = mpsc::channel(WAITING);
    let outgoing = stream::poll_fn(move |context| queue.poll_recv(context));
    let mut news = shared.news.subscribe();
    let mut paces = shared.paces.subscribe();
    let interval_in = |paces: &Paces| paces.get(&node).unwrap_or(&Pace::Slow).interval(&shared.expect);
    let mut interval = interval_in(&paces.borrow_and_update());
    // If the queue is full, the heartbeats in it are sent first.
    let _ = beats.try_send(compose());
    let mut client = LivenessClient::new(channel);
    let call = timeout(max_wait, client.beat(identity.call(node, outgoing))).await;
    let mut answers = call.map_err(|_| Status::deadline_exceeded("not answered"))??.into_inner();
    let mut outdated = pin!(identity.security().outdated());
    let mut due = pin!(sleep_until(times.next(interval)));
    loop {
        tokio::select! {
            () = &mut outdated => return Ok(()),
            answer = answers.message() => {
                let Some(beat) = answer? else { return Ok(()) };
                *has_lived = true;
                shared.received(node, Path::Dialled, beat);
                continue;
            }
            () = &mut due => {
                if shared.monitor().skips_beat(node, boottime()) {
                    due.as_mut().reset(times.next(interval));
                    continue;
                }
            }
            // The senders live as long as this task.
            Ok(()) = news.changed() => {}
            Ok(()) = paces.changed() => {
                let before = std::mem::replace(&mut interval, interval_in(&paces.borrow_and_update()));
                if interval >= before {
                    continue;
                }
            }
        }
        let _ = beats.try_send(compose());
        due.as_mut().reset(times.next(interval));
    }
}

async fn channel(socket: Socket) -> Result<Channel, tonic::transport::Error> {
    // The name does not matter, because the connection already exists.
    Endpoint::from_static("http://peer").connect_with_connector(Made(Some(socket))).await
}

/// A connector that returns an existing connection once.
struct Made(Option<Socket>);

impl Service<Uri> for Made {
    type Response = TokioIo<Socket>;
    type Error = io::Error;
    type Future = std::future::Ready<io::Result<TokioIo<Socket>>>;

    fn poll_ready(&mut self, _context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _to: Uri) -> Self::Future {
        let socket = self.0.take().map(TokioIo::new);
        std::future::ready(socket.ok_or_else(|| io::ErrorKind::NotConnected.into()))
    }
}
