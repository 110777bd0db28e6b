//! The faults that a seed can draw.

use std::fmt;

use rand::RngExt;

use crate::plan::{Cluster, PARTITIONS};
use crate::randomness::{Dice, pick};

/// Only shorter writes pass a link with a wrong MTU.
pub const SHORT_PACKETS_PASS: usize = 1_400;
/// Longer than a packet, and than a heartbeat that fills one.
pub const HEARTBEATS_PASS: usize = 2_500;

#[derive(Debug, Clone)]
pub struct Fault {
    /// It stays the same when other faults are left out.
    pub number: usize,
    pub at_ms: u64,
    pub lasts_ms: u64,
    /// It is hit if the aim finds no node.
    pub node: usize,
    pub aim: Option<Aim>,
    pub kind: Kind,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Aim {
    /// The leader of this Raft group.
    Leader(&'static str),
    /// The fault waits for a node that has just granted a vote.
    NextVoter,
    /// The fault waits for a node that has just won an election.
    NextWinner,
    /// The fault waits until a client has just got the acknowledgement of a record.
    NextAck,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Kind {
    Kill,
    Stop,
    Pause,
    /// At once, or in the middle of a change of a file after so many others.
    PowerLoss {
        after_changes: Option<u64>,
    },
    /// The other nodes return within two seconds.
    PowerLossOfAll,
    Wipe,
    /// After so many changes of files, the disk loses what is not synced yet.
    FailedSync {
        after_changes: u64,
        /// As when shared storage fails.
        everywhere: bool,
    },
    SlowDisk {
        sync_ms: u64,
    },
    StalledDisk,
    ClockJump {
        by_ms: i64,
    },
    /// From the other nodes, and perhaps from the clients.
    Isolate {
        from_clients: bool,
    },
    /// From the node that comes so many ids later.
    Cut {
        further: usize,
    },
    SlowLinks {
        delay_ms: i64,
    },
    /// Between the node and the other nodes.
    LongWritesLost {
        above_bytes: usize,
        outgoing: bool,
        incoming: bool,
    },
    Operator(Step),
}

/// What an operator asks of the cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    Reassign {
        partition: i32,
        replicas: Vec<i32>,
    },
    AddPartition,
    ElectPreferred,
    /// The node gets a vote, or loses it.
    ChangeVote,
}

impl Fault {
    pub fn draw(
        dice: &mut Dice,
        cluster: &Cluster,
        number: usize,
        (at_ms, lasts_ms): (u64, u64),
        kind: Kind,
    ) -> Self {
        let aims = [
            Aim::NextAck,
            Aim::Leader("cluster"),
            Aim::Leader("coordination"),
            Aim::NextVoter,
            Aim::NextWinner,
        ];
        // The first fault has no election to wait for.
        let aim = dice.random_bool(0.6).then(|| pick(dice, &aims[..if number == 0 { 3 } else { 5 }]));
        let aim =
            if kind == Kind::PowerLossOfAll && dice.random_bool(0.5) { Some(Aim::NextAck) } else { aim };
        Self { number, at_ms, lasts_ms, node: dice.random_range(1..=cluster.nodes), aim, kind }
    }
}

impl Kind {
    pub fn draw(dice: &mut Dice, cluster: &Cluster) -> Self {
        match dice.random_range(0..24) {
            0..3 => {
                Self::PowerLoss { after_changes: dice.random_bool(0.5).then(|| dice.random_range(0..20)) }
            }
            3 | 4 => Self::PowerLossOfAll,
            5 => Self::Wipe,
            6 => {
                let after_changes = dice.random_range(0..20);
                Self::FailedSync { after_changes, everywhere: after_changes % 2 == 0 }
            }
            7 => Self::SlowDisk { sync_ms: pick(dice, &[20, 200]) },
            8 => Self::ClockJump { by_ms: pick(dice, &[-3_600_000, -5_000, 5_000, 400 * 86_400_000]) },
            9 => {
                let brokers = cluster.brokers().cycle().skip(dice.random_range(0..cluster.nodes));
                let replicas = brokers.take(3).map(|it| it as i32).collect();
                Self::Operator(Step::Reassign { partition: dice.random_range(0..PARTITIONS), replicas })
            }
            10 => Self::Operator(pick(dice, &[Step::AddPartition, Step::ElectPreferred])),
            11 => Self::Operator(Step::ChangeVote),
            12 => Self::Kill,
            _ => Self::draw_lasting(dice, cluster),
        }
    }

    /// One that may last for any time.
    pub fn draw_lasting(dice: &mut Dice, cluster: &Cluster) -> Self {
        match dice.random_range(0..12) {
            0 => Self::Kill,
            1 => Self::Stop,
            2 => Self::Pause,
            3 => Self::StalledDisk,
            4 | 5 => Self::Isolate { from_clients: dice.random_bool(0.3) },
            6 | 7 => Self::Cut { further: dice.random_range(1..cluster.nodes) },
            8 => Self::SlowLinks { delay_ms: pick(dice, &[10, 60, 300]) },
            9 => Self::PowerLoss { after_changes: None },
            _ => {
                let (outgoing, incoming) = pick(dice, &[(true, false), (false, true), (true, true)]);
                Self::LongWritesLost {
                    above_bytes: pick(dice, &[SHORT_PACKETS_PASS, HEARTBEATS_PASS]),
                    outgoing,
                    incoming,
                }
            }
        }
    }

    pub fn hits_all(&self) -> bool {
        matches!(self, Self::PowerLossOfAll | Self::FailedSync { everywhere: true, .. })
    }

    /// How many nodes may lose what they have not synced.
    pub fn lost_caches(&self) -> usize {
        match self {
            _ if self.hits_all() => 2,
            Self::PowerLoss { .. } | Self::Wipe | Self::FailedSync { .. } => 1,
            _ => 0,
        }
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { number, at_ms, lasts_ms, node, aim, kind } = self;
        let aim = aim.map(|it| format!("{it:?} or else ")).unwrap_or_default();
        write!(out, "fault {number} at {at_ms} ms of the load, for {lasts_ms} ms, {aim}node {node}: {kind:?}")
    }
}
