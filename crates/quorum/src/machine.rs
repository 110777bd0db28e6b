//! The interface of a replicated state machine: deterministic, with its state stored as key/value pairs.

use std::any::Any;

use bytes::Bytes;
use milena_state_machine::Changes;
use thiserror::Error;

/// A replicated state machine: committed commands in, changed pairs and an answer out.
///
/// Every node applies the same commands in the same order and must reach the same state: live, replayed after a
/// restart, or restored from pairs. So an implementation uses no clock, no randomness and no map order that affects its
/// output. It cannot refuse a command, only answer that it did nothing.
///
/// A command that it cannot read is an error, which stops the group on this node: nodes of a later release apply the
/// command, so a node that skipped it would differ from them for good.
///
/// The pairs are the stored form of the state. A command may be applied again after a crash, but then starting from the
/// pairs as they were before it.
pub trait StateMachine: Send + 'static {
    /// The result of a command, returned to its proposer.
    type Answer: Send + Sync + 'static;

    /// Replaces the whole state by that of `pairs`, in ascending order of keys. Called once at the start (without pairs
    /// on a new node) and whenever a snapshot was installed.
    ///
    /// # Errors
    /// If a pair cannot be read. The stored pairs stay as they are.
    fn restore(&mut self, pairs: &mut dyn Iterator<Item = (Bytes, Bytes)>) -> Result<(), Unreadable>;

    /// Applies one committed command. `index` is its position in the group's log: ascending, with gaps (some entries of
    /// the log are not commands). Adds every changed pair to `changes`; returns the answer to the proposer.
    ///
    /// # Errors
    /// If the command cannot be read. Then neither the state nor `changes` has changed.
    fn apply(
        &mut self,
        index: u64,
        command: &Bytes,
        changes: &mut Changes,
    ) -> Result<Self::Answer, Unreadable>;

    /// Everything up to `index` is applied. Called after each batch and after `restore`, before any proposer of the
    /// batch gets its answer: publish the new image here and wake waiting tasks.
    fn applied(&mut self, index: u64);
}

/// Why a state machine cannot read a committed command or a stored pair, and what to do about it:
/// one line for the operator.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("{0}")]
pub struct Unreadable(pub String);

/// A state machine with its answer type erased. Only its proposers know the type.
pub(crate) trait AnyMachine: Send {
    fn restore(&mut self, pairs: &mut dyn Iterator<Item = (Bytes, Bytes)>) -> Result<(), Unreadable>;
    fn apply(&mut self, index: u64, command: &Bytes, changes: &mut Changes) -> Result<AnyAnswer, Unreadable>;
    fn applied(&mut self, index: u64);
}

/// An answer on its way through openraft; none for entries that are no commands.
pub(crate) type AnyAnswer = Option<Box<dyn Any + Send + Sync>>;

impl<M: StateMachine> AnyMachine for M {
    fn restore(&mut self, pairs: &mut dyn Iterator<Item = (Bytes, Bytes)>) -> Result<(), Unreadable> {
        StateMachine::restore(self, pairs)
    }

    fn apply(&mut self, index: u64, command: &Bytes, changes: &mut Changes) -> Result<AnyAnswer, Unreadable> {
        StateMachine::apply(self, index, command, changes).map(|answer| Some(Box::new(answer) as _))
    }

    fn applied(&mut self, index: u64) {
        StateMachine::applied(self, index);
    }
}
