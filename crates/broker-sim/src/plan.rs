//! What a seed draws: the cluster, its settings, and the faults.

use std::fmt;

use rand::RngExt;
use rand::seq::IndexedRandom;

use crate::randomness::{Dice, Use, dice};

/// The faults begin within this time after the start of the load.
const FAULTS_WITHIN_MS: u64 = 8_000;
/// Partitions of the topic at its creation.
pub const PARTITIONS: i32 = 3;

pub struct Plan {
    pub seed: u64,
    pub nodes: usize,
    pub voters: usize,
    /// When each node first starts.
    pub starts_ms: Vec<u64>,
    /// The longest time of a sync on a sound disk.
    pub sync_ms: u64,
    pub topic_settings: Vec<(String, String)>,
    /// In the order of their times.
    pub faults: Vec<Fault>,
}

#[derive(Debug, Clone)]
pub struct Fault {
    /// It stays the same when other faults are left out.
    pub number: usize,
    pub at_ms: u64,
    pub lasts_ms: u64,
    pub node: usize,
    pub kind: Kind,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Kind {
    Kill,
    Stop,
    Pause,
    /// In the middle of a change of a file, after so many others.
    PowerLoss {
        after_changes: u64,
    },
    PowerLossOfAll,
    Wipe,
    FailedSync,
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
    Cut {
        other: usize,
    },
    SlowLinks {
        delay_ms: i64,
    },
    Operator(Step),
}

/// What an operator asks of the cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    Reassign { partition: i32, replicas: Vec<i32> },
    AddPartition,
}

impl Plan {
    pub fn of(seed: u64) -> Self {
        let dice = &mut dice(seed, Use::Plan);
        let (nodes, voters) = pick(dice, &[(3, 3), (3, 3), (3, 3), (4, 3), (5, 3), (5, 5)]);
        let starts_ms = (0..nodes).map(|_| pick(dice, &[0, 0, 30, 400, 2_000])).collect();
        let settings = [
            ("segment.ms", pick(dice, &["1000", "604800000"])),
            ("index.interval.bytes", pick(dice, &["64", "4096"])),
        ];
        let topic_settings = settings.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        let mut times =
            Vec::from_iter((0..dice.random_range(2..=8)).map(|_| dice.random_range(0..FAULTS_WITHIN_MS)));
        times.sort_unstable();
        let mut faults = Vec::<Fault>::new();
        for (number, mut at_ms) in times.into_iter().enumerate() {
            // A second fault often comes while the cluster handles the first.
            if let Some(last) = faults.last().filter(|_| dice.random_bool(0.3)) {
                at_ms = at_ms.min(last.at_ms + dice.random_range(0..300));
            }
            let node = dice.random_range(1..=nodes);
            let kind = match Kind::draw(dice, nodes, node) {
                // With a minimum of two in-sync replicas, a second lost disk may lose records.
                Kind::Wipe if faults.iter().any(|it| it.kind == Kind::Wipe) => Kind::Kill,
                kind => kind,
            };
            let longest_ms = pick(dice, &[300, 2_000, 2_000, 8_000]);
            faults.push(Fault { number, at_ms, lasts_ms: dice.random_range(1..=longest_ms), node, kind });
        }
        Self { seed, nodes, voters, starts_ms, sync_ms: pick(dice, &[1, 8, 60]), topic_settings, faults }
    }
}

impl Kind {
    fn draw(dice: &mut Dice, nodes: usize, node: usize) -> Self {
        match dice.random_range(0..18) {
            0 | 1 => Self::Kill,
            2 => Self::Stop,
            3 | 4 => Self::Pause,
            5 | 6 => Self::PowerLoss { after_changes: dice.random_range(0..20) },
            7 => Self::PowerLossOfAll,
            8 => Self::Wipe,
            9 => Self::FailedSync,
            10 => Self::SlowDisk { sync_ms: pick(dice, &[20, 200]) },
            11 => Self::StalledDisk,
            12 => Self::ClockJump { by_ms: pick(dice, &[-3_600_000, -5_000, 5_000, 400 * 86_400_000]) },
            13 => Self::Isolate { from_clients: dice.random_bool(0.5) },
            14 => Self::Cut { other: (node + dice.random_range(0..nodes - 1)) % nodes + 1 },
            15 => Self::SlowLinks { delay_ms: pick(dice, &[10, 60, 300]) },
            16 => {
                let replicas = (0..3).map(|at| ((node + at) % nodes + 1) as i32).collect();
                Self::Operator(Step::Reassign { partition: dice.random_range(0..PARTITIONS), replicas })
            }
            _ => Self::Operator(Step::AddPartition),
        }
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { seed, nodes, voters, sync_ms, faults, .. } = self;
        write!(out, "seed {seed}: {nodes} nodes, {voters} voters, syncs of up to {sync_ms} ms")?;
        faults.iter().try_for_each(|it| write!(out, "\n{it}"))
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { number, at_ms, lasts_ms, node, kind } = self;
        write!(out, "fault {number} at {at_ms} ms of the load, for {lasts_ms} ms, node {node}: {kind:?}")
    }
}

fn pick<T: Copy>(dice: &mut Dice, among: &[T]) -> T {
    *among.choose(dice).expect("there is a choice")
}
