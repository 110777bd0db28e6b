//! What can happen, and what is sent.

use milena_metadata::{BrokerEpoch, Command};
use milena_records::Offset;
use milena_replica::{Follower, Position, Response};
use milena_wire::ErrorCode;

/// An entry of the queue. `life` identifies a process, so that events for an earlier process are dropped like its
/// connections.
#[derive(Debug, Clone)]
pub(crate) enum Event {
    /// A message arrives at a broker.
    ToNode {
        to: usize,
        to_life: u32,
        from: usize,
        message: Message,
    },
    /// An answer arrives at a producer.
    ToClient {
        to: usize,
        generation: u32,
        partition: usize,
        sequence: i32,
        answer: ProduceAnswer,
    },
    /// A request of a producer arrives at a broker.
    Produce {
        to: usize,
        to_life: u32,
        request: Produce,
    },
    /// A broker's periodic timer.
    Tick {
        node: usize,
        life: u32,
    },
    /// A broker asks its leader again.
    Refetch {
        node: usize,
        life: u32,
        partition: usize,
    },
    /// A slow read on a leader ends only now.
    LateRead {
        node: usize,
        life: u32,
        partition: usize,
        number: u64,
    },
    /// A producer's periodic timer.
    ClientTick {
        client: usize,
    },
    ConsumerTick {
        consumer: usize,
    },
    /// The quorum's periodic timer.
    RaftTick,
    /// Entries that the quorum's leader took in `term` are on a majority of disks, if that is still reachable.
    RaftCommit {
        term: u64,
    },
    /// A broker learns what was committed.
    Push {
        node: usize,
        life: u32,
    },
    /// A process starts again.
    Restart {
        node: usize,
    },
    /// The fault of this number in the plan.
    Fault {
        number: usize,
    },
    /// The end of a fault.
    Heal {
        number: usize,
    },
}

/// Broker to broker.
#[derive(Debug, Clone)]
pub(crate) enum Message {
    /// `number` is the follower's process and a count of its messages.
    Position {
        partition: usize,
        follower: Follower,
        number: (u32, u64),
        position: Position,
    },
    Response {
        partition: usize,
        response: Response,
    },
    Propose {
        number: u64,
        command: Command,
    },
    Proposed {
        number: u64,
        outcome: Proposed,
    },
    Heartbeat {
        epoch: BrokerEpoch,
        wants_fence: bool,
        wants_shutdown: bool,
    },
}

/// The outcome of a proposal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Proposed {
    /// In the log at this index, and applied.
    Applied(u64),
    /// In the log at this index, and without effect: it was decided on another state.
    Stale(u64),
    /// Not taken: this broker does not lead the quorum.
    NotLeader,
}

/// A producer's request: one batch.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Produce {
    pub(crate) client: usize,
    pub(crate) generation: u32,
    pub(crate) partition: usize,
    pub(crate) producer: u32,
    /// Sequence of the first record.
    pub(crate) sequence: i32,
    /// Number of records.
    pub(crate) count: i32,
    pub(crate) all: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ProduceAnswer {
    Stored(Offset),
    Refused(ErrorCode),
    /// OUT_OF_ORDER_SEQUENCE_NUMBER from a leader that has a successor. Kafka's protocol does not prevent it, so the
    /// oracle excuses it, and the producer asks another broker.
    RefusedByDeposed,
}
