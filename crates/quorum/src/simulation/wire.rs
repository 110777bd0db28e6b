//! The network of a simulated cluster: it holds the packets of all nodes until the simulation delivers them.

use crate::message::{
    AppendRequest, AppendResponse, CompareRequest, CompareResponse, RollBackRequest, SnapshotChunk,
    SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
};
use crate::{Inbound, Network, NodeId, Unreachable};
use futures_util::future::{BoxFuture, FutureExt};
use futures_util::stream::{self, BoxStream, StreamExt};
use prost::Message;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use tokio::task::AbortHandle;
use tokio::time::timeout;

/// Longest wait for the answer to a short call, as in crate `peer`.
const CALL_TIMEOUT: Duration = Duration::from_secs(3);

/// What a connection is for. Packets of different purposes do not wait for each other.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Purpose {
    /// Heartbeats and short calls.
    Liveness,
    /// Appends.
    Entries,
    Snapshots,
}

/// A request with a single answer.
#[derive(Debug)]
pub(super) enum Request {
    Vote(VoteRequest),
    Transfer(TransferLeaderRequest),
    Snapshot(Vec<SnapshotChunk>),
    Compare(CompareRequest),
    RollBack(RollBackRequest),
}

/// The answer to a [`Request`].
#[derive(Debug)]
pub(super) enum Answer {
    /// Whether the node would vote for the candidate.
    PreVote(VoteResponse),
    Vote(VoteResponse),
    Transfer(TransferLeaderResponse),
    Snapshot(SnapshotResponse),
    Compare(CompareResponse),
    RollBack,
}

/// A message between two nodes.
#[derive(Debug)]
pub(super) enum Packet {
    Asked {
        call: u64,
        request: Request,
    },
    Answered {
        call: u64,
        answer: Result<Answer, String>,
    },
    Append {
        stream: u64,
        request: AppendRequest,
    },
    Appended {
        stream: u64,
        answer: Result<AppendResponse, String>,
    },
    /// The client has no more requests.
    Finished {
        stream: u64,
    },
    /// The server has no more answers.
    Closed {
        stream: u64,
    },
}

impl Packet {
    fn broken(&self) -> Broken {
        Broken(match *self {
            Self::Asked { call, .. } | Self::Answered { call, .. } => Connection::Call(call),
            Self::Append { stream, .. }
            | Self::Appended { stream, .. }
            | Self::Finished { stream }
            | Self::Closed { stream } => Connection::Stream(stream),
        })
    }
}

/// A packet with its sender and receiver.
pub struct Sent {
    /// The sender.
    pub from: usize,
    /// The receiver.
    pub to: usize,
    /// The connection that carries it.
    pub purpose: Purpose,
    pub(super) packet: Packet,
}

impl Sent {
    /// The size of its entries or snapshot. Other packets are short, and count as empty.
    pub fn bytes(&self) -> usize {
        match &self.packet {
            Packet::Append { request, .. } => request.encoded_len(),
            Packet::Asked { request: Request::Snapshot(chunks), .. } => {
                chunks.iter().map(Message::encoded_len).sum()
            }
            _ => 0,
        }
    }

    /// Whether the sender has opened the connection.
    pub fn is_request(&self) -> bool {
        matches!(self.packet, Packet::Asked { .. } | Packet::Append { .. } | Packet::Finished { .. })
    }

    /// Whether it grants a vote to a candidate.
    pub fn gives_vote(&self) -> bool {
        matches!(&self.packet, Packet::Answered { answer: Ok(Answer::Vote(vote)), .. } if vote.granted)
    }

    /// The term in which the sender gives its vote to the receiver.
    pub fn term_of_vote(&self) -> Option<u64> {
        match &self.packet {
            Packet::Answered { answer: Ok(Answer::Vote(it)), .. } if it.granted => Some(it.vote?.term),
            _ => None,
        }
    }

    /// Whether a follower has installed a snapshot.
    pub fn took_snapshot(&self) -> bool {
        matches!(&self.packet, Packet::Answered { answer: Ok(Answer::Snapshot(_)), .. })
    }
}

impl fmt::Debug for Sent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.bytes() {
            bytes @ 1_000.. => write!(f, "{} to {}: {bytes} bytes of {:?}", self.from, self.to, self.purpose),
            _ => write!(f, "{} to {}: {:?}", self.from, self.to, self.packet),
        }
    }
}

#[derive(Debug, Clone, Copy)]
enum Connection {
    Call(u64),
    Stream(u64),
}

/// A connection that no longer works, before its ends know it.
#[derive(Debug)]
pub struct Broken(Connection);

type ReplySender = oneshot::Sender<Result<Answer, Unreachable>>;

/// A call whose client waits for the answer.
struct Call {
    client: usize,
    server: usize,
    reply_to: ReplySender,
}

/// An open stream of appends.
struct Stream {
    client: usize,
    server: usize,
    answers: mpsc::UnboundedSender<Result<AppendResponse, Unreachable>>,
    /// The server's end, once the first request has arrived.
    requests: Option<mpsc::UnboundedSender<AppendRequest>>,
    /// A packet was lost, so nothing more arrives on this stream.
    is_broken: bool,
}

/// All packets, open calls and open streams.
#[derive(Default)]
struct Shared {
    sent: Vec<Sent>,
    calls: BTreeMap<u64, Call>,
    streams: BTreeMap<u64, Stream>,
    numbers: BTreeMap<(usize, usize), u64>,
}

impl Shared {
    /// A new number for a call or stream.
    fn number(&mut self, from: usize, to: usize) -> u64 {
        let count = self.numbers.entry((from, to)).or_default();
        *count += 1;
        ((from as u64) << 56) + ((to as u64) << 48) + *count
    }
}

/// The network. Clones share it.
#[derive(Clone, Default)]
pub struct Wire(Arc<Mutex<Shared>>);

impl Wire {
    fn lock(&self) -> MutexGuard<'_, Shared> {
        self.0.lock().unwrap()
    }

    pub(super) fn send(&self, from: usize, to: usize, purpose: Purpose, packet: Packet) {
        self.lock().sent.push(Sent { from, to, purpose, packet });
    }

    /// The network as `node` sees it.
    pub(super) fn port(&self, node: usize) -> Arc<dyn Network> {
        Arc::new(Port { from: node, wire: self.clone() })
    }

    /// Takes all sent packets, in order for each receiver.
    pub fn take_sent(&self) -> Vec<Sent> {
        let mut sent = std::mem::take(&mut self.lock().sent);
        sent.sort_by_key(|sent| sent.to);
        sent
    }

    /// Whether an earlier packet of the same connection was lost, so that this one cannot arrive.
    pub fn is_cut_off(&self, sent: &Sent) -> bool {
        match sent.packet.broken().0 {
            Connection::Call(_) => false,
            Connection::Stream(stream) => self.lock().streams.get(&stream).is_none_or(|it| it.is_broken),
        }
    }

    /// Loses a packet, and with it its connection.
    pub fn lose(&self, sent: &Sent) -> Broken {
        let broken = sent.packet.broken();
        if let Connection::Stream(stream) = broken.0
            && let Some(stream) = self.lock().streams.get_mut(&stream)
        {
            stream.is_broken = true;
        }
        broken
    }

    /// Tells the ends of a connection that it is broken; returns their numbers.
    pub fn give_up(&self, broken: &Broken) -> Vec<usize> {
        match broken.0 {
            Connection::Call(call) => {
                // The client of the call gets an error.
                let call = self.lock().calls.remove(&call);
                call.map(|call| call.client).into_iter().collect()
            }
            Connection::Stream(stream) => {
                let Some(stream) = self.lock().streams.remove(&stream) else { return Vec::new() };
                let _ = stream.answers.send(Err(lost(stream.server, "the connection broke")));
                vec![stream.client, stream.server]
            }
        }
    }

    /// Closes the connections of a process that has ended; returns those that other nodes have to it, with the numbers
    /// of these nodes.
    pub fn disconnect(&self, node: usize) -> Vec<(usize, Broken)> {
        let mut shared = self.lock();
        shared.calls.retain(|_, call| call.client != node);
        shared.streams.retain(|_, stream| stream.client != node);
        let streams = shared.streams.iter().filter(|(_, stream)| stream.server == node);
        let calls = shared.calls.iter().filter(|(_, call)| call.server == node);
        let streams = streams.map(|(number, it)| (it.client, Broken(Connection::Stream(*number))));
        streams.chain(calls.map(|(number, it)| (it.client, Broken(Connection::Call(*number))))).collect()
    }

    /// Delivers an answer, or the end of a stream, to the waiting task.
    pub(super) fn arrive(&self, from: usize, packet: Packet) {
        match packet {
            Packet::Answered { call, answer } => {
                if let Some(call) = self.lock().calls.remove(&call) {
                    let _ = call.reply_to.send(answer.map_err(|reason| lost(from, &reason)));
                }
            }
            Packet::Appended { stream, answer } => {
                let mut shared = self.lock();
                let Some(known) = shared.streams.get(&stream) else { return };
                if known.answers.send(answer.map_err(|reason| lost(from, &reason))).is_err() {
                    shared.streams.remove(&stream);
                }
            }
            Packet::Finished { stream } => {
                let mut shared = self.lock();
                shared.streams.get_mut(&stream).and_then(|known| known.requests.take());
            }
            Packet::Closed { stream } => drop(self.lock().streams.remove(&stream)),
            Packet::Asked { .. } | Packet::Append { .. } => unreachable!("these are for a process"),
        }
    }

    /// Delivers an append to the server's end of its stream. The first one opens that end, and returns it to be served.
    pub(super) fn append(
        &self,
        stream: u64,
        request: AppendRequest,
    ) -> Option<mpsc::UnboundedReceiver<AppendRequest>> {
        let mut shared = self.lock();
        let known = shared.streams.get_mut(&stream)?;
        let mut opened = None;
        let requests = known.requests.get_or_insert_with(|| {
            let (requests, received) = mpsc::unbounded_channel();
            opened = Some(received);
            requests
        });
        let _ = requests.send(request);
        opened
    }
}

/// Passes a request to the node and returns its answer.
pub(super) async fn answer(inbound: Inbound, request: Request) -> Result<Answer, String> {
    let answer = match request {
        Request::Vote(request) => {
            let answer = if request.pre_vote { Answer::PreVote } else { Answer::Vote };
            inbound.vote(request).await.map(answer)
        }
        Request::Transfer(request) => inbound.transfer_leader(request).await.map(Answer::Transfer),
        Request::Snapshot(chunks) => {
            inbound.snapshot(stream::iter(chunks).boxed()).await.map(Answer::Snapshot)
        }
        Request::Compare(request) => inbound.compare(request).map(Answer::Compare),
        Request::RollBack(request) => inbound.roll_back(request).await.map(|()| Answer::RollBack),
    };
    answer.map_err(|refused| refused.to_string())
}

/// Serves a stream of appends at the server's end.
pub(super) async fn serve(
    wire: Wire,
    inbound: Inbound,
    stream: u64,
    (from, to, purpose): (usize, usize, Purpose),
    received: mpsc::UnboundedReceiver<AppendRequest>,
) {
    let requests = stream::unfold(received, |mut received| async move {
        received.recv().await.map(|request| (request, received))
    });
    match inbound.append(requests.boxed()).await {
        Ok(mut answers) => {
            while let Some(answer) = answers.next().await {
                let answer = answer.map_err(|refused| refused.to_string());
                wire.send(to, from, purpose, Packet::Appended { stream, answer });
            }
        }
        Err(refused) => {
            wire.send(to, from, purpose, Packet::Appended { stream, answer: Err(refused.to_string()) });
        }
    }
    wire.send(to, from, purpose, Packet::Closed { stream });
}

fn lost(node: usize, reason: &str) -> Unreachable {
    Unreachable { node: NodeId(node as u64), reason: reason.to_owned() }
}

struct Port {
    from: usize,
    wire: Wire,
}

impl Port {
    fn call<T: Send + 'static>(
        &self,
        to: NodeId,
        request: Request,
        pick: fn(Answer) -> Option<T>,
    ) -> BoxFuture<'static, Result<T, Unreachable>> {
        let (reply_to, answer) = oneshot::channel();
        let (from, to) = (self.from, to.0 as usize);
        let (purpose, max_wait) = match request {
            Request::Snapshot(_) => (Purpose::Snapshots, Duration::MAX),
            _ => (Purpose::Liveness, CALL_TIMEOUT),
        };
        let mut shared = self.wire.lock();
        let call = shared.number(from, to);
        shared.calls.insert(call, Call { client: from, server: to, reply_to });
        shared.sent.push(Sent { from, to, purpose, packet: Packet::Asked { call, request } });
        async move {
            let answer = timeout(max_wait, answer).await.ok().and_then(Result::ok);
            let answer = answer.unwrap_or_else(|| Err(lost(to, "nobody answers")))?;
            pick(answer).ok_or_else(|| lost(to, "an answer to something else"))
        }
        .boxed()
    }
}

/// Stops the task that forwards requests when the stream of answers is dropped.
struct Forwarding(AbortHandle);

impl Drop for Forwarding {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl Network for Port {
    fn append(
        &self,
        to: NodeId,
        heartbeats: bool,
        mut requests: BoxStream<'static, AppendRequest>,
    ) -> BoxFuture<'static, Result<BoxStream<'static, Result<AppendResponse, Unreachable>>, Unreachable>>
    {
        let (wire, from, to) = (self.wire.clone(), self.from, to.0 as usize);
        let purpose = if heartbeats { Purpose::Liveness } else { Purpose::Entries };
        async move {
            let (answers, received) = mpsc::unbounded_channel();
            let stream = {
                let mut shared = wire.lock();
                let number = shared.number(from, to);
                let open = Stream { client: from, server: to, answers, requests: None, is_broken: false };
                shared.streams.insert(number, open);
                number
            };
            let forwarding = tokio::spawn(async move {
                while let Some(request) = requests.next().await {
                    wire.send(from, to, purpose, Packet::Append { stream, request });
                }
                wire.send(from, to, purpose, Packet::Finished { stream });
            });
            let forwarding = Forwarding(forwarding.abort_handle());
            let answers = stream::unfold((received, forwarding), |(mut received, forwarding)| async move {
                received.recv().await.map(|answer| (answer, (received, forwarding)))
            });
            Ok(answers.boxed())
        }
        .boxed()
    }

    fn vote(
        &self,
        to: NodeId,
        request: VoteRequest,
    ) -> BoxFuture<'static, Result<VoteResponse, Unreachable>> {
        self.call(to, Request::Vote(request), |answer| match answer {
            Answer::PreVote(answer) | Answer::Vote(answer) => Some(answer),
            _ => None,
        })
    }

    fn transfer_leader(
        &self,
        to: NodeId,
        request: TransferLeaderRequest,
    ) -> BoxFuture<'static, Result<TransferLeaderResponse, Unreachable>> {
        self.call(to, Request::Transfer(request), |answer| match answer {
            Answer::Transfer(answer) => Some(answer),
            _ => None,
        })
    }

    fn compare(
        &self,
        to: NodeId,
        request: CompareRequest,
    ) -> BoxFuture<'static, Result<CompareResponse, Unreachable>> {
        self.call(to, Request::Compare(request), |answer| match answer {
            Answer::Compare(answer) => Some(answer),
            _ => None,
        })
    }

    fn roll_back(&self, to: NodeId, request: RollBackRequest) -> BoxFuture<'static, Result<(), Unreachable>> {
        self.call(to, Request::RollBack(request), |answer| matches!(answer, Answer::RollBack).then_some(()))
    }

    fn snapshot(
        &self,
        to: NodeId,
        chunks: BoxStream<'static, SnapshotChunk>,
    ) -> BoxFuture<'static, Result<SnapshotResponse, Unreachable>> {
        let port = Port { from: self.from, wire: self.wire.clone() };
        async move {
            let request = Request::Snapshot(chunks.collect().await);
            let pick = |answer| match answer {
                Answer::Snapshot(answer) => Some(answer),
                _ => None,
            };
            port.call(to, request, pick).await
        }
        .boxed()
    }
}
