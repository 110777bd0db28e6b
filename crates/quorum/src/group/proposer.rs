//! Proposing commands to a group.

use super::GroupHandle;
use crate::answered::unless_ended;
use crate::error::ProposeError;
use crate::machine::AnyAnswer;
use crate::types::{Command, LogId, Types};
use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::BoxStream;
use milena_state_machine::GroupId;
use openraft::errors::{ClientWriteError, Fatal};
use openraft::raft::{WriteOption, WriteResult};
use std::marker::PhantomData;
use std::ops::Deref;
use tokio::sync::OwnedSemaphorePermit;

/// A command that was applied.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Applied<A> {
    /// Its position in the group's log.
    pub index: u64,
    /// The term in which it was written.
    pub term: u64,
    /// What the state machine answered.
    pub answer: A,
}

type Outcomes = BoxStream<'static, Result<WriteResult<Types>, Fatal<Types>>>;

/// The handle of a running group whose state machine answers with `A`. Clones are cheap and refer to the same group.
pub struct Proposer<A> {
    group: GroupHandle,
    answer: PhantomData<fn() -> A>,
}

impl<A> Clone for Proposer<A> {
    fn clone(&self) -> Self {
        Self::new(self.group.clone())
    }
}

impl<A> Deref for Proposer<A> {
    type Target = GroupHandle;

    fn deref(&self) -> &GroupHandle {
        &self.group
    }
}

/// A command that was submitted. Its order in the log is fixed.
pub struct Submitted<A> {
    proposer: Proposer<A>,
    outcome: Outcomes,
    /// Held until the outcome is known.
    _permit: OwnedSemaphorePermit,
}

impl<A: 'static> Submitted<A> {
    /// Waits until the command is applied here, or lost.
    pub async fn outcome(mut self) -> Result<Applied<A>, ProposeError> {
        self.proposer.next(&mut self.outcome).await
    }
}

#[cfg(test)]
impl<A> Submitted<A> {
    /// A command whose outcome never comes.
    pub(super) fn never(proposer: Proposer<A>, permit: OwnedSemaphorePermit) -> Self {
        Self { proposer, outcome: futures_util::stream::pending().boxed(), _permit: permit }
    }
}

impl<A> Proposer<A> {
    /// A handle of the same group that does not propose.
    pub fn handle(&self) -> GroupHandle {
        self.group.clone()
    }

    /// `A` must be the answer of the group's state machine.
    pub(crate) fn new(group: GroupHandle) -> Self {
        Self { group, answer: PhantomData }
    }
}

impl<A: 'static> Proposer<A> {
    /// Proposes a command and waits until it is applied here. Also waits while too many commands are in progress. There
    /// is no time-out: a leader without contact to the others keeps accepted commands until it learns of the next
    /// leader. Dropping the future does not withdraw the command.
    pub async fn propose(&self, command: Bytes) -> Result<Applied<A>, ProposeError> {
        self.submit(command).await?.outcome().await
    }

    /// Submits a command without waiting for its outcome. A command whose `submit` returned before another `submit` was
    /// called precedes the other in the log. Waits only while too many commands are in progress.
    pub async fn submit(&self, command: Bytes) -> Result<Submitted<A>, ProposeError> {
        check_len(&command)?;
        let permit = self.group.permit_for(command.len()).await?;
        match self.group.inner.raft.client_write_many([Command(command)], WriteOption::default()).await {
            Ok(outcome) => Ok(Submitted { proposer: self.clone(), outcome, _permit: permit }),
            Err(fatal) => Err(ProposeError::Stopped { reason: self.group.why(&fatal) }),
        }
    }

    /// Proposes commands together, in order. Each has its own outcome, even one that is too long; the batch is not
    /// atomic.
    pub async fn propose_many(&self, commands: Vec<Bytes>) -> Vec<Result<Applied<A>, ProposeError>> {
        let checked: Vec<_> = commands.iter().map(check_len).collect();
        let fitting = commands.into_iter().filter(|command| check_len(command).is_ok()).collect();
        let mut outcomes = self.propose_fitting(fitting).await.into_iter();
        let mut next = || outcomes.next().expect("each command has an outcome");
        checked.into_iter().map(|checked| checked.and_then(|()| next())).collect()
    }

    async fn propose_fitting(&self, commands: Vec<Bytes>) -> Vec<Result<Applied<A>, ProposeError>> {
        let count = commands.len();
        if count == 0 {
            return Vec::new();
        }
        let all_failed = |error: ProposeError| (0..count).map(|_| Err(error.clone())).collect();
        // Acquired at once: two callers that each held a part of the permits could wait for each other forever.
        let _permit = match self.group.permit_for(commands.iter().map(Bytes::len).sum()).await {
            Ok(permit) => permit,
            Err(error) => return all_failed(error),
        };
        let commands = commands.into_iter().map(Command);
        let mut answers =
            match self.group.inner.raft.client_write_many(commands, WriteOption::default()).await {
                Ok(answers) => answers,
                Err(fatal) => return all_failed(ProposeError::Stopped { reason: self.group.why(&fatal) }),
            };
        let mut outcomes = Vec::with_capacity(count);
        while outcomes.len() < count {
            match self.next(&mut answers).await {
                // All later commands have the same outcome.
                Err(stopped @ ProposeError::Stopped { .. }) => {
                    outcomes.resize_with(count, || Err(stopped.clone()));
                }
                outcome => outcomes.push(outcome),
            }
        }
        outcomes
    }

    /// The next outcome of submitted commands.
    async fn next(&self, outcomes: &mut Outcomes) -> Result<Applied<A>, ProposeError> {
        match unless_ended(&self.group.inner.raft, outcomes.next()).await.flatten() {
            Some(Ok(Ok(done))) => {
                self.group.inner.first_commit.get_or_try_init(|| self.make_commit_durable()).await?;
                Ok(applied(done.log_id, done.response))
            }
            Some(Ok(Err(error))) => Err(not_applied(error)),
            Some(Err(fatal)) => Err(ProposeError::Stopped { reason: self.group.why(&fatal) }),
            None => Err(ProposeError::Stopped { reason: self.group.end() }),
        }
    }

    /// Waits until the followers have stored that a command is committed: one entry tells them, and the next one writes
    /// it. After a restore, that is all which tells their history from the former one, whose members could otherwise
    /// replace the command. In `cluster` the brokers' registrations do this before any client is served.
    async fn make_commit_durable(&self) -> Result<(), ProposeError> {
        if self.id() == GroupId::CLUSTER || self.is_only_voter() {
            return Ok(());
        }
        let raft = &self.group.inner.raft;
        for _ in 0..2 {
            let written = unless_ended(raft, Box::pin(raft.write_blank())).await;
            written.and_then(Result::ok).ok_or(ProposeError::Indeterminate)?;
        }
        Ok(())
    }
}

fn check_len(command: &Bytes) -> Result<(), ProposeError> {
    let (size, max) = (command.len(), crate::MAX_COMMAND);
    if size > max { Err(ProposeError::TooLarge { size, max }) } else { Ok(()) }
}

fn applied<A: 'static>(at: LogId, answer: AnyAnswer) -> Applied<A> {
    let answer = answer.and_then(|answer| answer.downcast().ok());
    let answer = *answer.expect("the group's state machine answers every command");
    Applied { index: at.index(), term: at.committed_leader_id().term, answer }
}

fn not_applied(error: ClientWriteError<Types>) -> ProposeError {
    match error {
        ClientWriteError::ForwardToLeader(forward) => ProposeError::NotLeader { leader: forward.leader_id },
        // The other variants concern membership changes and preconditions, which commands do not have.
        _ => ProposeError::Indeterminate,
    }
}
