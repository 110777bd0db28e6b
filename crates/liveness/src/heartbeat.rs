//! What nodes tell each other; `proto/liveness.proto` is its form on the wire.

use std::time::Duration;

use milena_state_machine::{GroupId, NodeId};

use crate::{Evidence, Incarnation, Relay, RelayPosition};

/// One message of a heartbeat stream, in either direction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Heartbeat {
    /// The process that sends it.
    pub incarnation: Incarnation,
    /// The sender's state.
    pub body: HeartbeatBody,
    /// The sender's clock, which only the sender can interpret.
    pub sent: Duration,
    /// The newest heartbeat that the sender has from the receiver.
    pub echo: Option<Echo>,
    /// The receiver's lease, if the sender is the controller and grants one.
    pub grant: Option<Grant>,
    /// Ends of the sender's Raft logs.
    pub ends: Vec<LogEnd>,
    /// Deaths that the sender knows of, each with its age.
    pub deaths: Vec<(NodeId, Duration, DeathReport)>,
    /// The state of other brokers, if the sender is the controller.
    pub relay: Option<Relay>,
    /// How much of the controller's table the sender has.
    pub relay_position: RelayPosition,
}

/// Confirms a heartbeat to its sender.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Echo {
    /// The process that sent it.
    pub incarnation: Incarnation,
    /// Its [`Heartbeat::sent`].
    pub sent: Duration,
    /// Time between its arrival and this echo.
    pub held: Duration,
}

/// The controller's promise not to fence the receiver for silence.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Grant {
    pub term: u64,
    /// How long the promise holds from now on.
    pub remaining: Duration,
}

/// What this node reports in every heartbeat.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct HeartbeatBody {
    /// Its broker epoch; 0 before the registration.
    pub broker_epoch: i64,
    /// Index of the latest cluster metadata that it has applied.
    pub applied: u64,
    /// What it requests from the controller.
    pub wants: Wants,
    /// How long its disk has finished no write, in milliseconds; zero below its `milena.disk.stall.timeout.ms`.
    pub disk_still_ms: u32,
    pub disk_full: bool,
    pub disk: DiskState,
}

/// What a node says about a short stall of a disk.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum DiskState {
    /// No node asks.
    #[default]
    Untested,
    /// It has just flushed a file, because a node has asked.
    Sound,
    /// Its disk finishes nothing, and it asks the others to test theirs.
    Paused,
    /// Their disks work, so other replicas should take over.
    Stalled,
}

impl DiskState {
    pub fn stands_still(self) -> bool {
        matches!(self, Self::Paused | Self::Stalled)
    }
}

/// What a broker requests from the controller.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Wants {
    /// To be fenced: it is not ready.
    #[default]
    Fenced,
    Unfenced,
    /// To be relieved of its partitions, because it is shutting down.
    Shutdown,
}

/// End of a node's log of a Raft group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct LogEnd {
    pub group: GroupId,
    /// Term of the last entry.
    pub term: u64,
    pub index: u64,
}

/// A peer's death as reported by another broker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeathReport {
    /// The process that is probably dead, if it was ever heard from.
    pub incarnation: Option<Incarnation>,
    /// The sign that the broker has seen; `None` if the peer was silent, or if others reported it.
    pub sign: Option<Evidence>,
    /// Ends of the broker's Raft logs at that time.
    pub ends: Vec<LogEnd>,
}
