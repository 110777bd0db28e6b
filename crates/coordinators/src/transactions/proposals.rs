//! Proposes commands about transactions to Raft. Commands that arrive at the same time are proposed together, with one
//! message to the Raft core and one write to its log.

use bytes::{BufMut, Bytes, BytesMut};
use futures_util::stream::{FuturesUnordered, StreamExt};
use milena_quorum::{ProposeError, Proposer};
use milena_txn::Command;
use tokio::sync::{mpsc, oneshot};
use tokio_util::sync::CancellationToken;

use crate::groups::{Applied, Decided, TRANSACTION};

/// Most commands that wait to be proposed; further callers wait too.
const QUEUE: usize = 4_096;
/// Most commands in one proposal.
const BATCH: usize = 512;
/// Most concurrent proposals.
const IN_FLIGHT: usize = 16;

/// Why a command has no result.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Unanswered {
    /// The command was not written.
    #[error("this broker does not coordinate transactions")]
    NotCoordinator,
    /// The command is larger than a log entry may be.
    #[error("the change is too large to be stored")]
    TooLarge,
    /// The command may or may not take effect.
    #[error("it is unknown whether the change took effect")]
    Indeterminate,
}

type Outcome = Result<Decided, Unanswered>;

struct Proposal {
    command: Bytes,
    outcome: oneshot::Sender<Outcome>,
}

/// Accepts commands to propose. Clones use the same queue.
#[derive(Clone)]
pub struct Proposals(mpsc::Sender<Proposal>);

/// Receiving end of [`Proposals`], for [`run`].
pub struct Queue(mpsc::Receiver<Proposal>);

/// Returns a handle and the receiving end for the task.
pub fn proposals() -> (Proposals, Queue) {
    let (sender, receiver) = mpsc::channel(QUEUE);
    (Proposals(sender), Queue(receiver))
}

impl Proposals {
    /// Proposes a command and waits for the result of applying it. Dropping the future does not withdraw the command.
    pub(crate) async fn propose(&self, command: &Command) -> Outcome {
        self.enqueue(command).await?.await
    }

    /// Queues a command behind earlier ones; the returned future gives the result.
    pub(crate) async fn enqueue(
        &self,
        command: &Command,
    ) -> Result<impl Future<Output = Outcome> + use<>, Unanswered> {
        let (outcome, proposed) = oneshot::channel();
        let proposal = Proposal { command: framed(command), outcome };
        self.0.send(proposal).await.map_err(|_| Unanswered::NotCoordinator)?;
        Ok(async { proposed.await.unwrap_or(Err(Unanswered::Indeterminate)) })
    }
}

/// Encodes a command for the group's log, which also has other commands.
pub fn framed(command: &Command) -> Bytes {
    let encoded = command.encode();
    let mut bytes = BytesMut::with_capacity(1 + encoded.len());
    bytes.put_u8(TRANSACTION);
    bytes.put_slice(&encoded);
    bytes.freeze()
}

/// Proposes queued commands until `shutdown`.
pub async fn run(mut queue: Queue, raft: Proposer<Applied>, shutdown: CancellationToken) {
    let mut taken = Vec::with_capacity(BATCH);
    let mut in_flight = FuturesUnordered::new();
    loop {
        tokio::select! {
            () = shutdown.cancelled() => return,
            Some(()) = in_flight.next() => {}
            count = queue.0.recv_many(&mut taken, BATCH), if in_flight.len() < IN_FLIGHT => {
                if count == 0 {
                    return;
                }
                // The end of a transaction wakes the requests of the next one, which should share its write.
                tokio::task::yield_now().await;
                taken.extend(std::iter::from_fn(|| queue.0.try_recv().ok()).take(BATCH - count));
                in_flight.push(propose(&raft, std::mem::take(&mut taken)));
            }
        }
    }
}

async fn propose(raft: &Proposer<Applied>, proposals: Vec<Proposal>) {
    let (commands, waiting): (Vec<_>, Vec<_>) =
        proposals.into_iter().map(|proposal| (proposal.command, proposal.outcome)).unzip();
    let outcomes = raft.propose_many(commands).await;
    for (outcome, waiting) in outcomes.into_iter().zip(waiting) {
        let outcome = match outcome {
            Ok(applied) => match applied.answer {
                Applied::Transaction(decided) => Ok(decided),
                Applied::Group(_) => Err(Unanswered::Indeterminate),
            },
            Err(ProposeError::NotLeader { .. }) => Err(Unanswered::NotCoordinator),
            Err(ProposeError::TooLarge { .. }) => Err(Unanswered::TooLarge),
            Err(_) => Err(Unanswered::Indeterminate),
        };
        // The caller may have timed out.
        let _ = waiting.send(outcome);
    }
}
