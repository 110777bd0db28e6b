//! Requests of other nodes to this one; the server side of [`crate::Network`].

use crate::answered::unless_ended;
use crate::convert::{entry_from, log_id_from, log_id_to, malformed, meta_from, vote_from, vote_to};
use crate::disk::Disk;
use crate::group::shutdown;
use crate::history::{History, rollback};
use crate::message::{self, snapshot_chunk, transfer_leader_response};
use crate::outbound::append_answer_to;
use crate::state::IncomingSnapshot;
use crate::types::{Entry, Raft, Types};
use futures_util::future;
use futures_util::stream::{self, BoxStream, StreamExt, TryStreamExt};
use milena_host::thread::spawn_blocking;
use milena_state_machine::{GroupId, NodeId};
use openraft::Snapshot;
use openraft::async_runtime::WatchReceiver;
use openraft::raft::{
    AppendEntriesRequest, AppendError, TransferLeaderError, TransferLeaderRequest, VoteRequest, VoteResponse,
};
use std::collections::BTreeMap;
use std::fmt::Display;
use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, RwLock};
use thiserror::Error;
use tokio::sync::watch;

/// Why a request of another node was refused.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum Refused {
    /// The group does not run here, or not yet.
    #[error("raft group {0} does not run on this node")]
    UnknownGroup(u32),
    /// The message is invalid.
    #[error("{0}")]
    Malformed(String),
    /// The snapshot could not be stored, or arrived damaged.
    #[error("snapshot not taken: {0}")]
    Snapshot(String),
    /// The group has stopped.
    #[error("raft group has stopped: {0}")]
    Stopped(String),
}

/// Passes requests of other nodes to the groups of this one. Clones serve the same node.
#[derive(Clone)]
pub struct Inbound {
    shared: Arc<Shared>,
}

struct Shared {
    disk: Arc<Disk>,
    dir: PathBuf,
    groups: RwLock<BTreeMap<GroupId, (Raft, Arc<History>)>>,
    /// What the next start rolls back.
    rollback: watch::Sender<Option<String>>,
    /// Numbers the files of snapshots that are being received.
    received: AtomicU64,
}

impl Inbound {
    pub(crate) fn new(disk: Arc<Disk>, dir: PathBuf) -> Inbound {
        let shared = Shared {
            disk,
            dir,
            groups: RwLock::default(),
            rollback: watch::Sender::default(),
            received: AtomicU64::new(0),
        };
        Inbound { shared: Arc::new(shared) }
    }

    pub(crate) fn add(&self, history: Arc<History>, raft: Raft) {
        self.shared.groups.write().unwrap().insert(history.group, (raft, history));
    }

    pub(crate) fn remove(&self, group: GroupId) {
        self.shared.groups.write().unwrap().remove(&group);
    }

    fn group(&self, group: u32) -> Result<(Arc<History>, Raft), Refused> {
        let id = u8::try_from(group).map(GroupId).map_err(|_| Refused::UnknownGroup(group))?;
        let raft = self.shared.groups.read().unwrap().get(&id).cloned();
        raft.map(|(raft, history)| (history, raft)).ok_or(Refused::UnknownGroup(group))
    }

    /// Serves a stream of appends, all for the group of the first one. The responses end early after a conflict or a
    /// higher vote, because the sender must then start again.
    pub async fn append(
        &self,
        mut requests: BoxStream<'static, message::AppendRequest>,
    ) -> Result<BoxStream<'static, Result<message::AppendResponse, Refused>>, Refused> {
        let Some(first) = requests.next().await else {
            return Ok(stream::empty().boxed());
        };
        let group = first.group;
        let (history, raft) = self.group(group)?;
        let leader = first.vote.unwrap_or_default();
        // A former leader of this term must refuse here. After its restart openraft would follow, and never answer.
        if let Some(own) = vote_from(first.vote).ok().and_then(|it| history.other_leader(&it)) {
            return Ok(stream::iter([Ok(append_answer_to(Err(AppendError::HigherVote(own))))]).boxed());
        }
        history.follow(NodeId(leader.node), leader.term);
        let requests =
            stream::iter([first]).chain(requests).map(move |request| match request.group == group {
                true => append_from(request),
                false => Err(malformed("append for another group than the stream's")),
            });
        let requests =
            requests.scan((), |(), request| future::ready(sound(request))).inspect(move |request| {
                if request.entries.last().is_some_and(|last| Some(last.log_id) < request.leader_commit) {
                    history.catch_up_steps.fetch_add(1, Ordering::Relaxed);
                }
            });
        let answers = raft.stream_append(requests.boxed());
        Ok(answers.map_ok(append_answer_to).map_err(|fatal| Refused::Stopped(fatal.to_string())).boxed())
    }

    /// Answers a request for a vote.
    pub async fn vote(&self, request: message::VoteRequest) -> Result<message::VoteResponse, Refused> {
        let (history, raft) = self.group(request.group)?;
        let mut rpc = VoteRequest::<Types>::new(vote_from(request.vote)?, request.last.map(log_id_from));
        if request.leadership_transfer {
            // openraft wants the leader that allowed the election, which the message does not name. That is the one
            // leader of the term before, so a leader of any earlier term has been replaced and needs no lease either.
            let own = raft.server_metrics().borrow_watched().vote;
            rpc.leadership_transfer_from = (own.leader_id().term < rpc.vote.leader_id().term).then_some(own);
        }
        let answer = if request.leadership_transfer {
            answered(&raft, raft.vote(rpc)).await?
        } else {
            // The lease that counts is shorter than openraft's.
            let own = history.timing.standing(&raft).await.ok_or_else(|| Refused::Stopped(shutdown()))?;
            let is_free = !history.timing.is_bound(&own);
            rpc.leadership_transfer_from = is_free.then_some(own.vote);
            let would_grant = is_free && rpc.last_log_id >= own.last_log && rpc.vote >= own.vote;
            match request.pre_vote {
                true => VoteResponse::new(own.vote, own.last_log, would_grant),
                false => answered(&raft, raft.vote(rpc)).await?,
            }
        };
        if answer.vote_granted && !request.pre_vote {
            let message::Vote { term, node, .. } = vote_to(&answer.vote);
            tracing::trace!(target: crate::STEPS, group = %history.group, term, node, "votes");
        }
        Ok(message::VoteResponse {
            vote: Some(vote_to(&answer.vote)),
            granted: answer.vote_granted,
            last: answer.last_log_id.as_ref().map(log_id_to),
        })
    }

    /// Handles the leader's hint that this node may start an election at once.
    pub async fn transfer_leader(
        &self,
        request: message::TransferLeaderRequest,
    ) -> Result<message::TransferLeaderResponse, Refused> {
        use transfer_leader_response::Outcome;
        let (history, raft) = self.group(request.group)?;
        let (from, to) = (vote_from(request.from)?, NodeId(request.to));
        history.timing.hands_over(from);
        let rpc = TransferLeaderRequest::<Types>::new(from, to, request.last.map(log_id_from));
        let outcome = match answered(&raft, raft.handle_transfer_leader(rpc)).await? {
            Ok(()) => Outcome::Accepted(true),
            Err(TransferLeaderError::VoteChanged { actual, .. }) => Outcome::VoteChanged(vote_to(&actual)),
            Err(TransferLeaderError::LogNotFlushed { actual, .. }) => {
                Outcome::NotFlushed(message::Matched { last: actual.as_ref().map(log_id_to) })
            }
        };
        Ok(message::TransferLeaderResponse { outcome: Some(outcome) })
    }

    /// Describes this node's log and state of a group.
    pub fn compare(&self, request: message::CompareRequest) -> Result<message::CompareResponse, Refused> {
        self.group(request.group)?.0.answer(request).map_err(|error| Refused::Stopped(error.to_string()))
    }

    /// Gives up this node's history of a group, which then answers no other node. See [`crate::Node::must_reopen`].
    pub async fn roll_back(&self, request: message::RollBackRequest) -> Result<(), Refused> {
        let (history, _) = self.group(request.group)?;
        let Some(last) = history.summary().last.filter(|last| Some(*last) == request.last) else {
            return Ok(());
        };
        let (group, this) = (history.group, self.clone());
        let what = format!(
            "at least the entries {} to {} of the Raft group {group} on node {} are not those of the majority, which node {} leads",
            request.first_index, last.index, history.node, request.leader
        );
        // All in one step, which goes on if the leader stops waiting.
        self.write(move || {
            let Some((raft, history)) = this.shared.groups.write().unwrap().remove(&group) else {
                return Ok(());
            };
            rollback::request(&this.shared.disk, &this.shared.dir, group, &what)
                .inspect_err(|_| this.add(history, raft))?;
            this.shared.rollback.send_replace(Some(what));
            Ok(())
        })
        .await
    }

    pub(crate) async fn rollback(&self) -> String {
        let mut rollback = self.shared.rollback.subscribe();
        rollback.wait_for(Option::is_some).await.ok().and_then(|it| it.clone()).expect("the sender is here")
    }

    /// Receives a snapshot into a file, checks it, and installs it.
    pub async fn snapshot(
        &self,
        mut chunks: BoxStream<'static, message::SnapshotChunk>,
    ) -> Result<message::SnapshotResponse, Refused> {
        let header = match chunks.next().await.and_then(|chunk| chunk.part) {
            Some(snapshot_chunk::Part::Header(header)) => header,
            _ => return Err(Refused::Malformed("snapshot without header".to_owned())),
        };
        let (history, raft) = self.group(header.group)?;
        let group = history.group;
        let vote = vote_from(header.vote)?;
        if let Some(own) = history.other_leader(&vote) {
            return Ok(message::SnapshotResponse { vote: Some(vote_to(&own)) });
        }
        let meta = meta_from(header.meta.unwrap_or_default())?;
        let number = self.shared.received.fetch_add(1, Ordering::Relaxed);
        let (disk, dir) = (self.shared.disk.clone(), self.shared.dir.clone());
        let mut file =
            self.write(move || IncomingSnapshot::create(disk, &dir, group, number, header.size)).await?;
        while let Some(chunk) = chunks.next().await {
            let Some(snapshot_chunk::Part::Data(bytes)) = chunk.part else {
                return Err(Refused::Malformed("snapshot chunk without data".to_owned()));
            };
            history.catch_up_steps.fetch_add(1, Ordering::Relaxed);
            file = self.write(move || file.write(&bytes).map(|()| file)).await?;
        }
        let snapshot = self.write(move || file.finish()).await?;
        if snapshot.meta != meta {
            return Err(Refused::Malformed("snapshot file and its header differ".to_owned()));
        }
        let installed = raft.install_full_snapshot(vote, Snapshot { meta, snapshot });
        let answer = answered(&raft, installed).await?;
        Ok(message::SnapshotResponse { vote: Some(vote_to(&answer.vote)) })
    }
}

impl Inbound {
    /// Runs an operation on a file on a blocking thread. It may take long on a disk that hangs or is full.
    async fn write<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> Result<T, Refused> {
        let done = spawn_blocking(work).await;
        done.map_err(|error| Refused::Stopped(error.to_string()))?.map_err(not_taken)
    }
}

/// The core's answer. An error or no answer means that the core has stopped.
async fn answered<T, E: Display>(
    raft: &Raft,
    call: impl Future<Output = Result<T, E>>,
) -> Result<T, Refused> {
    match unless_ended(raft, call).await {
        Some(answer) => answer.map_err(|error| Refused::Stopped(error.to_string())),
        None => Err(Refused::Stopped(shutdown())),
    }
}

fn not_taken(error: io::Error) -> Refused {
    Refused::Snapshot(error.to_string())
}

impl From<io::Error> for Refused {
    fn from(error: io::Error) -> Self {
        Refused::Malformed(error.to_string())
    }
}

fn append_from(request: message::AppendRequest) -> io::Result<AppendEntriesRequest<Types>> {
    let previous = request.previous.map(log_id_from);
    let entries: Vec<Entry> = request.entries.into_iter().map(entry_from).collect::<io::Result<_>>()?;
    let first = previous.as_ref().map_or(0, |previous| previous.index() + 1);
    if let Some((want, entry)) = (first..).zip(&entries).find(|(want, entry)| entry.log_id.index() != *want) {
        return Err(malformed(&format!("entry {} where entry {want} is next", entry.log_id.index())));
    }
    Ok(AppendEntriesRequest {
        vote: vote_from(request.vote)?,
        prev_log_id: previous,
        entries,
        leader_commit: request.committed.map(log_id_from),
    })
}

/// An invalid request ends the stream.
fn sound(request: io::Result<AppendEntriesRequest<Types>>) -> Option<AppendEntriesRequest<Types>> {
    request.inspect_err(|error| tracing::warn!(%error, "append stream ended")).ok()
}
