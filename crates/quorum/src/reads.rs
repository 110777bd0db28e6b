//! Linearizable reads: many readers share one round of heartbeats.
//!
//! They use ReadIndex, never leases: a lease relies on clocks, and a paused process still believes in its own.

use crate::answered::unless_ended;
use crate::error::ReadError;
use crate::history::History;
use crate::types::{LogId, Raft, Types};
use milena_bug_switches::{Bug, is_on};
use openraft::errors::{LinearizableReadError, RaftError};
use openraft::{LinearizerOption, ReadPolicy};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::{mpsc, oneshot, watch};

/// Readers that may wait for the next round; further ones wait for free space in the channel.
const WAITING: usize = 4096;

type Answer = Result<u64, ReadError>;

/// Requests read indices of one group.
#[derive(Clone)]
pub(crate) struct Reads {
    ask: mpsc::Sender<oneshot::Sender<Answer>>,
}

impl Reads {
    /// Starts the task that serves the readers; it ends with the last handle.
    pub(crate) fn spawn(raft: Raft, history: &Arc<History>) -> Reads {
        let (ask, asked) = mpsc::channel(WAITING);
        tokio::spawn(milena_host::critical::task("Raft reads", serve(raft, Arc::downgrade(history), asked)));
        Reads { ask }
    }

    /// `None` if the group has stopped.
    pub(crate) async fn index(&self) -> Option<Answer> {
        let (answer, answered) = oneshot::channel();
        self.ask.send(answer).await.ok()?;
        answered.await.ok()
    }
}

async fn serve(raft: Raft, history: Weak<History>, mut asked: mpsc::Receiver<oneshot::Sender<Answer>>) {
    let mut readers = Vec::new();
    // A round serves the readers that asked before it began; those that ask during a round are served by the next.
    while asked.recv_many(&mut readers, WAITING).await > 0 {
        let own = history.upgrade().map(|it| (it.group, it.applied.clone(), it.timing.lease(it.node)));
        let Some((group, mut applied, lease)) = own else { return };
        tracing::trace!(target: crate::STEPS, %group, "begins to read");
        let Some(answer) = round(&raft, &mut applied, lease).await else {
            return;
        };
        if let Ok(index) = answer {
            tracing::trace!(target: crate::STEPS, %group, index, "has read");
        }
        for reader in readers.drain(..) {
            // The reader may have given up.
            let _ = reader.send(answer.clone());
        }
    }
}

/// One round; `None` if the group has stopped.
async fn round(
    raft: &Raft,
    applied: &mut watch::Receiver<Option<LogId>>,
    max_wait: Duration,
) -> Option<Answer> {
    if is_on(Bug::ReadWithoutQuorum) {
        return Some(Ok(applied.borrow().map_or(0, |applied| applied.index())));
    }
    let policy = if is_on(Bug::ReadByLease) { ReadPolicy::LeaseRead } else { ReadPolicy::ReadIndex };
    let policy = LinearizerOption::from(policy).with_wait_timeout(max_wait);
    let index = match unless_ended(raft, raft.get_read_linearizer(policy)).await? {
        Ok(linearizer) => linearizer.read_log_id().index(),
        Err(RaftError::APIError(error)) => return Some(Err(refused(error))),
        Err(RaftError::Fatal(_)) => return None,
    };
    applied.wait_for(|applied| applied.is_some_and(|applied| applied.index() >= index)).await.ok()?;
    Some(Ok(index))
}

fn refused(error: LinearizableReadError<Types>) -> ReadError {
    match error {
        LinearizableReadError::ForwardToLeader(forward) => ReadError::NotLeader { leader: forward.leader_id },
        LinearizableReadError::QuorumNotEnough(_) => ReadError::NoQuorum,
    }
}
