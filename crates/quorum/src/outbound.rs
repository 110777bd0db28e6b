//! openraft's network interface: turns its calls into messages for the [`Network`].
//!
//! openraft cancels only the sending of a snapshot, so every other call must end by itself.

use crate::candidacy::Candidacy;
use crate::commit_delay::delay_commits;
use crate::convert::{entry_to, log_id_from, log_id_to, meta_to, vote_from, vote_to};
use crate::history::History;
use crate::message::{self, append_response, snapshot_chunk, transfer_leader_response};
use crate::network::{Network, Unreachable};
use crate::overdue::{FLUSH_TIMEOUT, Overdue};
use crate::state::SnapshotFile;
use crate::types::{LogId, Snapshot, Types, Vote};
use futures_util::future::{self, BoxFuture};
use futures_util::stream::{self, BoxStream, StreamExt, TryStreamExt};
use futures_util::{Stream, pin_mut};
use milena_host::thread::spawn_blocking;
use milena_state_machine::{GroupId, NodeId};
use openraft::OptionalSend;
use openraft::errors::{RPCError, ReplicationClosed, StreamingError};
use openraft::network::{RPCOption, RaftNetworkFactory, RaftNetworkV2, stream_append_sequential};
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderError,
    TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
};
use std::collections::BTreeSet;
use std::future::Future;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, timeout};

/// Bytes of a snapshot in one message.
const SNAPSHOT_CHUNK: usize = 256 << 10;

/// Interval between equal heartbeats to a learner. It starts no election and is in no quorum, so it needs only those
/// with news; otherwise they would be most of the CPU time of a large idle cluster.
const LEARNER_HEARTBEAT: Duration = Duration::from_secs(1);

/// Creates clients to the other members of one group.
#[derive(Clone)]
pub(crate) struct Outbound {
    pub group: GroupId,
    /// `None` on a node without peers, which calls no other node.
    pub network: Option<Arc<dyn Network>>,
    pub candidacy: Candidacy,
    pub history: Arc<History>,
    pub voters: watch::Receiver<BTreeSet<NodeId>>,
}

impl Outbound {
    /// Whether `to` would vote for this node in a new term.
    pub(crate) async fn would_vote(&self, to: NodeId, last_log: Option<LogId>) -> bool {
        // The election itself tells this node of a higher term.
        let rpc = VoteRequest::new(Vote::new(u64::MAX, self.history.node), last_log);
        let client = Client { outbound: self.clone(), to, heartbeats: None };
        client.ask_vote(rpc, true).await.is_ok_and(|it| it.vote_granted)
    }
}

impl RaftNetworkFactory<Types> for Outbound {
    type Network = Client;

    async fn new_client(&mut self, target: NodeId, (): &()) -> Client {
        Client { outbound: self.clone(), to: target, heartbeats: None }
    }

    async fn new_heartbeat_client(&mut self, target: NodeId, (): &()) -> Client {
        Client { outbound: self.clone(), to: target, heartbeats: Some(Mutex::default()) }
    }
}

/// A client to one member.
pub(crate) struct Client {
    outbound: Outbound,
    to: NodeId,
    /// Present in a client for heartbeats. It keeps one stream open, because openraft sends each heartbeat as a stream
    /// of its own.
    heartbeats: Option<Mutex<Option<Lane>>>,
}

/// A stream on which one request is answered before the next is sent.
struct Lane {
    requests: mpsc::Sender<message::AppendRequest>,
    answers: BoxStream<'static, Result<message::AppendResponse, Unreachable>>,
    /// The latest request that was answered, and when.
    answered: Option<(message::AppendRequest, Instant)>,
}

type Answers<'s> = BoxStream<'s, Result<AppendResult<Types>, RPCError<Types>>>;

impl Client {
    fn network(&self) -> Result<Arc<dyn Network>, Unreachable> {
        let nobody = || Unreachable { node: self.to, reason: "this node has no network".to_owned() };
        self.outbound.network.clone().ok_or_else(nobody)
    }

    async fn check_follower(&self, leader: &Vote) -> Result<(), Unreachable> {
        self.outbound.history.check_follower(self.to, leader.leader_id().term).await
    }

    fn lane(&mut self) -> Option<&mut Option<Lane>> {
        // Never locked: the mutex only makes the client `Sync`, as openraft requires.
        self.heartbeats.as_mut().map(|lane| lane.get_mut().unwrap())
    }

    fn failed(&self, error: io::Error) -> RPCError<Types> {
        failed(self.to, error)
    }

    /// Sends one heartbeat. The stream is kept only if the answer arrived: the late answer to a cancelled call must not
    /// be taken for the answer to the next one.
    async fn heartbeat(
        &mut self,
        request: message::AppendRequest,
        kept: Option<Lane>,
    ) -> Result<message::AppendResponse, Unreachable> {
        let closed = |node| Unreachable { node, reason: "the heartbeat stream ended".to_owned() };
        let sent = request.clone();
        let mut lane = match kept {
            Some(lane) if self.is_learner() && lane.has_just_answered(&request) => {
                self.keep(lane);
                // A success would count as an answer of the learner.
                let reason = "not called: a learner gets the same heartbeat once a second".to_owned();
                return Err(Unreachable { node: self.to, reason });
            }
            Some(lane) => {
                lane.requests.send(request).await.map_err(|_| closed(self.to))?;
                lane
            }
            None => {
                let (requests, received) = mpsc::channel(1);
                // Sent before the stream is opened: the other side answers the opening only when it has the first
                // request.
                requests.send(request).await.map_err(|_| closed(self.to))?;
                let received = stream::unfold(received, |mut received: mpsc::Receiver<_>| async move {
                    received.recv().await.map(|request| (request, received))
                });
                let answers = self.network()?.append(self.to, true, received.boxed()).await?;
                Lane { requests, answers, answered: None }
            }
        };
        let answer = lane.answers.next().await.ok_or_else(|| closed(self.to))??;
        if matches!(answer.outcome, Some(append_response::Outcome::Matched(_))) {
            self.keep(Lane { answered: Some((sent, Instant::now())), ..lane });
        }
        Ok(answer)
    }

    fn keep(&mut self, lane: Lane) {
        if let Some(kept) = self.lane() {
            *kept = Some(lane);
        }
    }

    fn is_learner(&self) -> bool {
        let voters = self.outbound.voters.borrow();
        !voters.is_empty() && !voters.contains(&self.to)
    }
}

impl Lane {
    fn has_just_answered(&self, request: &message::AppendRequest) -> bool {
        self.answered.as_ref().is_some_and(|(last, at)| last == request && at.elapsed() < LEARNER_HEARTBEAT)
    }
}

impl RaftNetworkV2<Types> for Client {
    type SnapshotData = SnapshotFile;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<Types>,
        _option: RPCOption,
    ) -> Result<AppendResult<Types>, RPCError<Types>> {
        // The network may have closed the stream to use another connection.
        let kept = self.lane().and_then(|lane| lane.take()).filter(|lane| !lane.requests.is_closed());
        if kept.is_none() {
            self.check_follower(&rpc.vote).await.map_err(unreachable)?;
        }
        let request = append_to(self.outbound.group, rpc);
        // A later answer would renew a lease that has already ended. The member gets no other heartbeat meanwhile.
        let answer =
            timeout(self.outbound.history.timing.lease(self.to), self.heartbeat(request, kept)).await;
        let answer = answer.map_err(|late| self.failed(late.into()))?.map_err(unreachable)?;
        append_answer_from(&self.outbound.history, self.to, answer).map_err(|error| self.failed(error))
    }

    fn stream_append<'s, S>(
        &'s mut self,
        mut input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<Answers<'s>, RPCError<Types>>>
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + OptionalSend + Unpin + 'static,
    {
        if self.heartbeats.is_some() {
            return stream_append_sequential(self, input, option);
        }
        Box::pin(async move {
            // The other side answers the opening of a stream only when it has the first request.
            let Some(first) = input.next().await else { return Ok(stream::empty().boxed()) };
            let (history, to) = (Arc::clone(&self.outbound.history), self.to);
            let note_failure = move |_: &Unreachable| history.timing.entries_failed(to);
            self.check_follower(&first.vote).await.inspect_err(&note_failure).map_err(unreachable)?;
            let (overdue, group) = (Overdue::default(), self.outbound.group);
            let later = input.map(move |request| append_to(group, request)).boxed();
            // Only the leader of this group answers clients.
            let later = if group == GroupId::COORDINATION { delay_commits(later) } else { later };
            let requests = stream::iter([append_to(group, first)]).chain(later);
            let requests = overdue.count(requests, prost::Message::encoded_len).boxed();
            let answers = self.network().map_err(unreachable)?.append(self.to, false, requests).await;
            let answers = answers.inspect_err(&note_failure).map_err(unreachable)?.inspect_err(note_failure);
            let answers = overdue.watch(to, answers.boxed()).map(move |answer| {
                append_answer_from(&self.outbound.history, to, answer.map_err(unreachable)?)
                    .map_err(|error| failed(to, error))
            });
            Ok(answers.boxed())
        })
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<Types>,
        _option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        let own = rpc.vote;
        let answer = self.ask_vote(rpc, false).await?;
        let durable = timeout(FLUSH_TIMEOUT, self.outbound.candidacy.durable(&own)).await;
        durable.map_err(|late| self.failed(late.into()))?;
        Ok(answer)
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let header = message::SnapshotHeader {
            group: self.outbound.group.0.into(),
            vote: Some(vote_to(&vote)),
            meta: Some(meta_to(&snapshot.meta)),
            size: snapshot.snapshot.len,
        };
        let header = message::SnapshotChunk { part: Some(snapshot_chunk::Part::Header(header)) };
        let data = stream::unfold((snapshot.snapshot, 0), |(file, position)| async move {
            let reading = file.clone();
            let bytes = spawn_blocking(move || reading.read(position, SNAPSHOT_CHUNK)).await.ok()?;
            // The stream of an unreadable file ends early; the receiver refuses a snapshot that is too short.
            let bytes = bytes.inspect_err(
                |error| tracing::error!(snapshot = %file.path.display(), %error, "snapshot cannot be read"),
            );
            let bytes = bytes.ok().filter(|bytes| !bytes.is_empty())?;
            let next = position + bytes.len() as u64;
            Some((message::SnapshotChunk { part: Some(snapshot_chunk::Part::Data(bytes)) }, (file, next)))
        });
        let chunks = stream::iter([header]).chain(data).boxed();
        let sent = async {
            self.check_follower(&vote).await?;
            let answer = self.network()?.snapshot(self.to, chunks).await?;
            vote_from(answer.vote)
                .map(|vote| self.outbound.history.vote_in_answer(self.to, vote))
                .map_err(|error| Unreachable { node: self.to, reason: error.to_string() })
        };
        pin_mut!(sent);
        pin_mut!(cancel);
        match future::select(sent, cancel).await {
            future::Either::Left((answer, _)) => {
                Ok(SnapshotResponse::new(answer.map_err(|error| StreamingError::from(unreachable(error)))?))
            }
            future::Either::Right((closed, _)) => Err(StreamingError::Closed(closed)),
        }
    }

    async fn transfer_leader(
        &mut self,
        rpc: TransferLeaderRequest<Types>,
        _option: RPCOption,
    ) -> Result<TransferLeaderResponse<Types>, RPCError<Types>> {
        use transfer_leader_response::Outcome;
        let request = message::TransferLeaderRequest {
            group: self.outbound.group.0.into(),
            from: Some(vote_to(rpc.from_leader())),
            to: rpc.to_node_id().0,
            last: rpc.last_log_id().map(log_id_to),
        };
        let answer = self.network().map_err(unreachable)?.transfer_leader(self.to, request).await;
        Ok(match answer.map_err(unreachable)?.outcome {
            Some(Outcome::VoteChanged(actual)) => Err(TransferLeaderError::VoteChanged {
                expected: *rpc.from_leader(),
                actual: vote_from(Some(actual)).map_err(|error| self.failed(error))?,
            }),
            Some(Outcome::NotFlushed(at)) => Err(TransferLeaderError::LogNotFlushed {
                expected: rpc.last_log_id().copied(),
                actual: at.last.map(log_id_from),
            }),
            _ => Ok(()),
        })
    }
}

impl Client {
    async fn ask_vote(
        &self,
        rpc: VoteRequest<Types>,
        pre_vote: bool,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        let history = &self.outbound.history;
        // The successor of a dead leader has no time to lose, and that leader has compared all logs.
        if pre_vote || !*history.has_joined.borrow() {
            let voters = self.outbound.voters.borrow().clone();
            history.check_voter(self.to, &voters).await.map_err(unreachable)?;
        }
        let request = message::VoteRequest {
            group: self.outbound.group.0.into(),
            vote: Some(vote_to(&rpc.vote)),
            last: rpc.last_log_id.as_ref().map(log_id_to),
            leadership_transfer: rpc.leadership_transfer_from.is_some()
                || history.timing.is_succession(&rpc.vote),
            pre_vote,
        };
        let answer =
            self.network().map_err(unreachable)?.vote(self.to, request).await.map_err(unreachable)?;
        let vote = vote_from(answer.vote).map_err(|error| self.failed(error))?;
        let vote = if answer.granted { vote } else { history.vote_in_answer(self.to, vote) };
        Ok(VoteResponse::new(vote, answer.last.map(log_id_from), answer.granted))
    }
}

fn unreachable(error: Unreachable) -> RPCError<Types> {
    RPCError::Unreachable(openraft::errors::Unreachable::new(&error))
}

fn failed(node: NodeId, error: io::Error) -> RPCError<Types> {
    unreachable(Unreachable { node, reason: error.to_string() })
}

fn append_to(group: GroupId, request: AppendEntriesRequest<Types>) -> message::AppendRequest {
    message::AppendRequest {
        group: group.0.into(),
        vote: Some(vote_to(&request.vote)),
        previous: request.prev_log_id.as_ref().map(log_id_to),
        entries: request.entries.into_iter().map(entry_to).collect(),
        committed: request.leader_commit.as_ref().map(log_id_to),
    }
}

fn append_answer_from(
    history: &History,
    from: NodeId,
    answer: message::AppendResponse,
) -> io::Result<AppendResult<Types>> {
    use append_response::Outcome;
    Ok(match answer.outcome {
        Some(Outcome::Matched(matched)) => Ok(matched.last.map(log_id_from)),
        Some(Outcome::Conflict(at)) => Err(AppendError::Conflict { log_id: log_id_from(at), hint: None }),
        Some(Outcome::HigherVote(vote)) => {
            Err(AppendError::HigherVote(history.vote_in_answer(from, vote_from(Some(vote))?)))
        }
        None => return Err(crate::convert::malformed("append answer without outcome")),
    })
}

/// The reverse of [`append_answer_from`], for the node that answers.
pub(crate) fn append_answer_to(answer: AppendResult<Types>) -> message::AppendResponse {
    use append_response::Outcome;
    let matched = |last: Option<LogId>| message::Matched { last: last.as_ref().map(log_id_to) };
    message::AppendResponse {
        outcome: Some(match answer {
            Ok(last) => Outcome::Matched(matched(last)),
            Err(AppendError::Conflict { log_id, .. }) => Outcome::Conflict(log_id_to(&log_id)),
            Err(AppendError::HigherVote(vote)) => Outcome::HigherVote(vote_to(&vote)),
        }),
    }
}
