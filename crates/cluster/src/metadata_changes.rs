//! Changes of the cluster metadata, from any broker: decide on the latest image, commit through Raft, and decide again
//! if the image has changed.
//!
//! A command contains the index of the image that it was decided on and has no effect on any other. So any broker can
//! decide, and only the command goes to the Raft leader. After a lost response the same command can be sent again:
//! every broker remembers which commands took effect.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use milena_metadata::decide::{Decision, founding};
use milena_metadata::{Command, Image, Outcome, TooEarly};
use milena_peer::Peers;
use milena_peer::message::{ProposeRequest, ReadIndexRequest, propose_response, read_index_response};
use milena_quorum::{NodeId, ProposeError, Proposer};
use milena_server_common::audit::Actor;
use milena_server_common::latencies::{RequestLatency, RequestTimes};
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout, timeout_at};

use crate::Committed;

/// Longest duration of one change, including elections. Clients give up after 30 s.
const TIMEOUT: Duration = Duration::from_secs(15);
/// Longest wait for a read index; another node may be the leader afterwards. A command waits as long as its leader stays:
/// on a slow link, each repetition would be one more copy to replicate.
const ATTEMPT: Duration = Duration::from_secs(2);
/// The answer of another broker to a command that took effect.
const APPLIED: &[u8] = b"a";
/// Pause before the next attempt.
const PAUSE: Duration = Duration::from_millis(10);

/// Changes the cluster metadata. The changes of one broker are made one after the other.
#[derive(Clone)]
pub struct Controller {
    raft: Proposer<Outcome>,
    peers: Option<Peers>,
    committed: Committed,
    turn: Arc<Mutex<()>>,
    /// Times of this node's changes: waiting for earlier ones, deciding, and the commit.
    pub latency: Arc<RequestLatency>,
}

/// A committed change, or a decision that needed none.
pub struct Changed<T> {
    /// Result of the decision.
    pub answer: T,
    /// Index of an image with the change; this broker has committed it.
    pub index: u64,
}

/// Why a change was not made.
#[derive(Debug, thiserror::Error)]
pub enum ChangeError<R> {
    /// The change is not allowed.
    #[error(transparent)]
    Refused(R),
    /// No response came in time. The change may or may not take effect.
    #[error("the metadata quorum did not answer: {0}")]
    Unknown(String),
    /// Some node could not read the change yet.
    #[error(transparent)]
    TooEarly(#[from] TooEarly),
}

/// Result of one attempt.
enum Attempt {
    Applied {
        index: u64,
    },
    /// The image had changed; the current one has this index.
    Stale {
        index: u64,
    },
    /// The command was not written.
    NotTaken {
        reason: String,
    },
    /// The command may have been written.
    Lost {
        reason: String,
    },
    /// The command can never be written.
    Refused {
        reason: String,
    },
}

impl Controller {
    /// Changes go through `raft`, on this node or through `peers`, and appear in `committed`.
    pub fn new(raft: Proposer<Outcome>, peers: Option<Peers>, committed: Committed) -> Self {
        Self { raft, peers, committed, turn: Arc::default(), latency: Arc::default() }
    }

    /// A handle with its own queue, for changes that must not wait for those of clients.
    pub fn with_own_queue(&self) -> Self {
        Self { turn: Arc::default(), ..self.clone() }
    }

    /// The newest committed image.
    pub fn image(&self) -> Arc<Image> {
        self.committed.image()
    }

    /// The leader of the metadata quorum, by this broker's information.
    pub fn leader(&self) -> Option<NodeId> {
        self.raft.leader().borrow().leader
    }

    /// The newest term of the metadata quorum that this broker has seen.
    pub fn term(&self) -> u64 {
        self.raft.leader().borrow().term
    }

    /// Makes one change. `decide` may be called several times, each time with a newer image. The change of a
    /// client is written to the audit log.
    pub async fn change<T, R>(
        &self,
        mut decide: impl FnMut(&Image) -> Result<Decision<T>, R>,
    ) -> Result<Changed<T>, ChangeError<R>> {
        let asked = Instant::now();
        let deadline = asked + TIMEOUT;
        // One change at a time, so that decisions rarely become outdated.
        let _turn = timeout_at(deadline, self.turn.lock())
            .await
            .map_err(|_| ChangeError::Unknown("too many changes are waiting".to_owned()))?;
        loop {
            let (began, image) = (Instant::now(), self.committed.image());
            let Decision { mut records, answer } = decide(&image).map_err(ChangeError::Refused)?;
            if records.is_empty() {
                return Ok(Changed { answer, index: image.index() });
            }
            records.extend(founding::draw(&image, &records, || u128::from_be_bytes(milena_random::bytes())));
            let command = Command::on(&image, records)?;
            let audited = Actor::current().map(|it| it.begin_records(&image, &command.records));
            let command = command.encode_as(milena_random::word());
            self.committed.applied_commands.proposing(&command);
            let decided = Instant::now();
            let agreed = self.agree(&command, deadline).await.map_err(ChangeError::Unknown)?;
            audited.into_iter().for_each(|it| it.end(agreed.is_some()));
            if let Some(index) = agreed {
                let (request_queue, local, remote) = (began - asked, decided - began, decided.elapsed());
                self.latency.add(&RequestTimes { request_queue, local, remote, ..Default::default() });
                return Ok(Changed { answer, index });
            }
        }
    }

    /// Waits until this broker has applied everything that was committed before the call.
    pub async fn catch_up(&self, deadline: Instant) -> Result<(), String> {
        let mut reason = "no leader has answered in time".to_owned();
        while Instant::now() < deadline {
            let Ok(answer) = timeout_at(deadline, self.read_index()).await else { break };
            match answer {
                Ok(index) => {
                    let applied = timeout_at(deadline, self.raft.wait_applied(index)).await;
                    return match applied {
                        Ok(true) => Ok(()),
                        Ok(false) => Err("the metadata quorum has stopped here".to_owned()),
                        Err(_) => Err(format!("this broker has not caught up with index {index}")),
                    };
                }
                Err(why) => reason = why,
            }
            tokio::time::sleep(PAUSE).await;
        }
        Err(reason)
    }

    async fn read_index(&self) -> Result<u64, String> {
        let leader = self.leader().ok_or("no leader is known")?;
        if leader == self.raft.node_id() {
            let index = timeout(ATTEMPT, self.raft.read_index()).await;
            return index.map_err(|_| "no answer in time".to_owned())?.map_err(|error| error.to_string());
        }
        let peers = self.peers.as_ref().ok_or("this node has no peers")?;
        let joined = timeout(ATTEMPT, self.raft.joined()).await;
        joined.map_err(|_| "no leader sends the metadata to this node")?;
        let request = ReadIndexRequest { group: self.raft.id().0.into() };
        let answer = peers.read_index(leader, request, ATTEMPT).await.map_err(|error| error.to_string())?;
        match answer.outcome {
            Some(read_index_response::Outcome::Index(index)) => Ok(index),
            Some(read_index_response::Outcome::NotLeader(_)) => Err(format!("node {leader} does not lead")),
            Some(read_index_response::Outcome::Failed(reason)) => Err(reason),
            None => Err(format!("node {leader} gave no answer")),
        }
    }

    /// Commits a command. `None` if it was decided on an old image; a newer one is now available.
    async fn agree(&self, command: &Bytes, deadline: Instant) -> Result<Option<u64>, String> {
        let mut last = "no leader was elected in time".to_owned();
        let mut may_be_written = false;
        while Instant::now() < deadline {
            let Some(leader) = self.elected(deadline).await else { break };
            let attempt = tokio::select! {
                attempt = self.attempt(leader, command, deadline - Instant::now()) => attempt,
                // If the leader hangs, the next one gets the command.
                () = self.succeeded(leader) => Attempt::Lost { reason: format!("node {leader} no longer leads") },
            };
            match attempt {
                Attempt::Applied { index } => {
                    self.applied_here(index, deadline).await?;
                    return Ok(Some(index));
                }
                Attempt::Stale { index } => {
                    self.applied_here(index, deadline).await?;
                    // The image may have changed by an earlier attempt of this command.
                    return Ok(if may_be_written { self.committed.applied_at(command) } else { None });
                }
                Attempt::NotTaken { reason } => last = reason,
                Attempt::Lost { reason } => {
                    may_be_written = true;
                    last = reason;
                }
                Attempt::Refused { reason } => return Err(reason),
            }
            tokio::time::sleep(PAUSE).await;
        }
        Err(last)
    }

    /// Waits until there is a leader.
    async fn elected(&self, deadline: Instant) -> Option<NodeId> {
        let mut leader = self.raft.leader();
        let found = timeout_at(deadline, leader.wait_for(|now| now.leader.is_some())).await;
        found.ok()?.ok()?.leader
    }

    /// Waits until another node leads.
    async fn succeeded(&self, leader: NodeId) {
        let mut watched = self.raft.leader();
        // If the group has stopped, the attempt reports it.
        if watched.wait_for(|now| now.leader.is_some_and(|now| now != leader)).await.is_err() {
            std::future::pending::<()>().await;
        }
    }

    async fn attempt(&self, leader: NodeId, command: &Bytes, max_wait: Duration) -> Attempt {
        if leader == self.raft.node_id() {
            self.propose_here(command, max_wait).await
        } else {
            self.propose_there(leader, command, max_wait).await
        }
    }

    async fn propose_here(&self, command: &Bytes, max_wait: Duration) -> Attempt {
        match timeout(max_wait, self.raft.propose(command.clone())).await {
            Ok(Ok(done)) => attempt(done.index, done.answer),
            Ok(Err(error @ ProposeError::NotLeader { .. })) => {
                Attempt::NotTaken { reason: error.to_string() }
            }
            Ok(Err(error @ ProposeError::Indeterminate)) => Attempt::Lost { reason: error.to_string() },
            Ok(Err(error)) => Attempt::Refused { reason: error.to_string() },
            Err(_) => Attempt::Lost { reason: "the other voters did not answer in time".to_owned() },
        }
    }

    async fn propose_there(&self, leader: NodeId, command: &Bytes, max_wait: Duration) -> Attempt {
        use propose_response::Outcome;
        let Some(peers) = &self.peers else {
            return Attempt::NotTaken { reason: format!("node {leader} leads, but this node has no peers") };
        };
        let request = ProposeRequest { group: self.raft.id().0.into(), command: command.clone() };
        let lost = |reason| Attempt::Lost { reason };
        match peers.propose(leader, request, max_wait).await {
            Ok(answer) => match answer.outcome {
                Some(Outcome::Applied(done)) => attempt(done.index, outcome_of(&done.answer)),
                Some(Outcome::NotLeader(_)) => {
                    Attempt::NotTaken { reason: format!("node {leader} no longer leads") }
                }
                Some(Outcome::Indeterminate(reason)) => lost(reason),
                Some(Outcome::Refused(reason)) => Attempt::Refused { reason },
                None => lost(format!("node {leader} gave no answer")),
            },
            Err(error) => lost(error.to_string()),
        }
    }

    async fn applied_here(&self, index: u64, deadline: Instant) -> Result<(), String> {
        match timeout_at(deadline, self.raft.wait_applied(index)).await {
            Ok(true) => Ok(()),
            Ok(false) => Err("the metadata quorum has stopped here".to_owned()),
            Err(_) => Err(format!(
                "the change is committed at index {index}, but not applied on this broker in time"
            )),
        }
    }
}

fn attempt(index: u64, outcome: Outcome) -> Attempt {
    match outcome {
        Outcome::Applied => Attempt::Applied { index },
        Outcome::Stale => Attempt::Stale { index },
    }
}

/// An outcome as it is sent to another broker.
pub fn answer_of(outcome: Outcome) -> Bytes {
    Bytes::from_static(match outcome {
        Outcome::Applied => APPLIED,
        Outcome::Stale => b"s",
    })
}

/// Reads [`answer_of`]'s bytes. After an unknown answer of another release it is safe to decide again.
fn outcome_of(answer: &[u8]) -> Outcome {
    if answer == APPLIED { Outcome::Applied } else { Outcome::Stale }
}
