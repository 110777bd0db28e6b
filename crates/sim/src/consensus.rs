//! The interface of the second mode, in which real Raft nodes replace the model.
#![cfg_attr(not(feature = "openraft"), allow(dead_code, reason = "there is none"))]

use bytes::Bytes;

use crate::queue::Time;

/// An event that the quorum reports to the simulation; `S` is the replicated state, `A` what it answers to a command.
#[derive(Debug)]
pub(crate) enum News<S, A> {
    /// A process has begun with what an earlier one had stored, or was sent a snapshot.
    Restored { node: usize, index: u64, state: S },
    /// A node has applied an entry, and is in this state.
    Applied { node: usize, index: u64, state: S, answer: A },
    /// A node leads in this term and has applied all that was committed before, or does not lead.
    Leads { node: usize, term: Option<u64> },
    /// The outcome of a command: its place in the log, and the answer.
    Proposed { ticket: u64, outcome: Result<(u64, A), Failed> },
    /// The index of a read, all of which the node has applied; none if it was refused.
    Read { ticket: u64, index: Option<u64> },
}

/// Why a command is not in the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Failed {
    /// The node does not lead.
    NotLeader,
    /// The command may or may not be in the log.
    Unknown,
}

/// Raft nodes.
pub(crate) trait Consensus<S, A> {
    /// When something happens next.
    fn next_at(&self) -> Time;
    /// Advances the clock to `now`. No event may be due earlier.
    fn advance(&mut self, now: Time);
    /// Runs the next event.
    fn step(&mut self);
    /// Takes the events since the last call. An error is a violated Raft invariant.
    fn take_news(&mut self) -> Result<Vec<News<S, A>>, String>;
    /// A process begins.
    fn start(&mut self, node: usize);
    /// A process is killed, or the machine under it loses its power.
    fn stop(&mut self, node: usize, power_lost: bool);
    fn pause(&mut self, node: usize, for_us: Time);
    /// Whether a process is running and not paused.
    fn runs(&self, node: usize) -> bool;
    /// Whether packets go this way.
    fn connect(&mut self, from: usize, to: usize, reaches: bool);
    /// Whether many packets are late.
    fn be_rough(&mut self, is_rough: bool);
    /// Tells every node that its leader is dead and that `successor` should take over.
    fn accuse(&mut self, successor: usize);
    /// The leader, as far as a node knows.
    fn leader(&self, node: usize) -> Option<usize>;
    /// Proposes a command to a node. The outcome arrives as `News`, unless the node dies first.
    fn propose(&mut self, node: usize, ticket: u64, command: Bytes);
    /// Requests a read index from a node. It arrives as `News`, unless the node dies first.
    fn read(&mut self, node: usize, ticket: u64);
    /// Hash over every event.
    fn hash(&self) -> u64;
}
