//! What a seed draws: the cluster, its settings, and the faults.

use std::fmt;
use std::ops::RangeInclusive;
use std::time::Duration;

use rand::RngExt;

use crate::fault::{Fault, Kind, SHORT_PACKETS_PASS, Step};
use crate::randomness::{Dice, Use, dice, pick};

/// Partitions of the topic at its creation.
pub const PARTITIONS: i32 = 3;
const CACHING: &str = "milena.write.caching";
/// The faults begin within this time after the start of the load.
const FAULTS_WITHIN_MS: u64 = 6_000;
/// With the network's own delay, half of the longest round trip that the defaults bear.
const LONGEST_DISTANCE_MS: i64 = 148;
/// Work may stand still for this time without an excuse, and without an alarm.
pub const LONGEST_STALL: Duration = Duration::from_secs(30);
/// Longer than that.
const LASTING_MS: u64 = 40_000;

#[derive(Debug, Clone, Copy)]
pub struct Cluster {
    pub nodes: usize,
    /// The first so many nodes.
    pub voters: usize,
    /// The first so many nodes are no brokers.
    pub controllers: usize,
    /// The first so many nodes are `distance_ms` away from all others, in each direction.
    pub distant: usize,
    pub distance_ms: i64,
    pub lost_per_mille: u32,
    /// The longest time of a sync on a sound disk.
    pub sync_ms: u64,
    pub takes_direct_writes: bool,
    pub survivors: Survivors,
    /// See [`milena_host::shortened`].
    pub divisor: u64,
}

/// What a loss of power leaves of the writes that were not synced.
#[derive(Debug, Clone, Copy)]
pub enum Survivors {
    None,
    Beginnings,
    AnySectors,
}

#[derive(Clone)]
pub struct Plan {
    pub seed: u64,
    pub cluster: Cluster,
    /// When each node first starts.
    pub starts_ms: Vec<u64>,
    pub topic_settings: Vec<(String, String)>,
    pub faults: Vec<Fault>,
    pub sequel: Option<Sequel>,
    /// The usual pause of each client.
    pub pause: Duration,
}

/// What happens to the stopped cluster after the verdict on the faults.
#[derive(Debug, Clone)]
pub enum Sequel {
    /// All volumes are put back to snapshots, each from its own time of the load.
    Restore { snapshots_ms: Vec<u64> },
    /// Only this node's volume is put back to a snapshot.
    OlderCopy { node: usize, snapshot_ms: u64 },
    /// All nodes but the last voter return first, and are empty.
    LostMajority { may_found: bool },
}

impl Cluster {
    pub fn brokers(&self) -> RangeInclusive<usize> {
        self.controllers + 1..=self.nodes
    }

    fn draw(dice: &mut Dice) -> Self {
        let others = [(4, 3, 0), (5, 3, 0), (5, 5, 0), (4, 3, 1), (6, 3, 3)];
        let (nodes, voters, controllers) =
            if dice.random_bool(0.6) { (3, 3, 0) } else { pick(dice, &others) };
        let distant = pick(dice, &[0, 0, 0, 0, 0, 0, 1, nodes]);
        Self {
            nodes,
            voters,
            controllers,
            distant,
            distance_ms: if distant > 0 { pick(dice, &[10, 50, LONGEST_DISTANCE_MS]) } else { 0 },
            lost_per_mille: if dice.random_bool(0.1) { 10 } else { 0 },
            sync_ms: pick(dice, &[1, 8, 8, 60]),
            takes_direct_writes: dice.random_bool(0.7),
            survivors: pick(dice, &[Survivors::None, Survivors::Beginnings, Survivors::AnySectors]),
            divisor: pick(dice, &[16, 64, 256]),
        }
    }
}

impl Plan {
    pub fn of(seed: u64) -> Self {
        let dice = &mut dice(seed, Use::Plan);
        let cluster = Cluster::draw(dice);
        let starts_ms = (0..cluster.nodes).map(|_| pick(dice, &[0, 0, 30, 400, 2_000])).collect();
        let mut faults = match dice.random_range(0..40) {
            0 => lasting(dice, &cluster, 2),
            1 | 2 => lasting(dice, &cluster, 1),
            3..6 => {
                let first = lasting(dice, &cluster, 1);
                passing(dice, &cluster, first)
            }
            _ => passing(dice, &cluster, Vec::new()),
        };
        let changed_votes = faults.iter().filter(|it| it.kind == Kind::Operator(Step::ChangeVote)).count();
        let sequel = match dice.random_range(0..20) {
            _ if faults.iter().any(|it| it.kind == Kind::Wipe) => None,
            // After two changes, no node may be a voter by its own snapshot and electable by the others'.
            0 | 1 if changed_votes < 2 => {
                let (first_ms, within_ms) =
                    (dice.random_range(0..FAULTS_WITHIN_MS), pick(dice, &[1, 100, 2_000]));
                let times = (0..cluster.nodes).map(|_| first_ms + dice.random_range(0..within_ms));
                Some(Sequel::Restore { snapshots_ms: times.collect() })
            }
            2 => Some(Sequel::LostMajority { may_found: dice.random_bool(0.6) }),
            // The older copy of a sole voter would be all that is left.
            3 if changed_votes == 0 => Some(Sequel::OlderCopy {
                node: dice.random_range(cluster.brokers()),
                snapshot_ms: dice.random_range(0..FAULTS_WITHIN_MS),
            }),
            _ => None,
        };
        let caches = sequel.is_none() && dice.random_bool(0.25) && !cache_may_need_operator(&faults);
        let settings = [
            ("segment.ms", pick(dice, &["1000", "604800000"])),
            ("index.interval.bytes", pick(dice, &["64", "4096"])),
        ];
        let settings = settings.into_iter().chain(caches.then_some((CACHING, "true")));
        let topic_settings = settings.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        let is_busy = faults[0].lasts_ms < LASTING_MS && dice.random_bool(0.3);
        let pause = Duration::from_millis(if is_busy { 60 } else { 250 });
        // Only a loss of power shows what a failed sync has cost.
        if let Some(last) = faults.iter().rfind(|it| matches!(it.kind, Kind::FailedSync { .. })) {
            let times = (last.at_ms + last.lasts_ms + dice.random_range(300..2_000), 100);
            faults.push(Fault::draw(dice, &cluster, faults.len(), times, Kind::PowerLossOfAll));
        }
        Self { seed, cluster, starts_ms, topic_settings, faults, sequel, pause }
    }

    /// Whether the promises say that work goes on when only one fault is left. A damaged disk or lost vote counts as a second.
    pub fn bears_one_fault(&self) -> bool {
        self.lost_caches() == 0 && !self.faults.iter().any(|it| costs_a_copy(&it.kind))
    }

    /// The longest time for which a kind of work may fail without an excuse. It includes the clients' time-outs.
    pub fn longest_stall(&self) -> Duration {
        let is_easy =
            self.faults.len() == 1 && self.longest_delay().is_zero() && self.cluster.lost_per_mille == 0;
        if is_easy { LONGEST_STALL / 2 } else { LONGEST_STALL }
    }

    /// Whether the topic may lose acknowledged records, apart from those of transactions.
    pub fn may_lose_records(&self) -> bool {
        self.lost_caches() >= 2
    }

    pub fn has_wrong_mtu(&self) -> bool {
        self.faults
            .iter()
            .any(|it| matches!(it.kind, Kind::LongWritesLost { above_bytes: SHORT_PACKETS_PASS, .. }))
    }

    /// Between two nodes, in one direction.
    pub fn longest_delay(&self) -> Duration {
        let of = |it: &Fault| if let Kind::SlowLinks { delay_ms } = it.kind { delay_ms } else { 0 };
        Duration::from_millis((self.cluster.distance_ms + self.faults.iter().map(of).sum::<i64>()) as u64)
    }

    fn lost_caches(&self) -> usize {
        let caches = self.topic_settings.iter().any(|it| it.0 == CACHING);
        self.faults.iter().filter(|_| caches).map(|it| it.kind.lost_caches()).sum()
    }
}

/// Adds several short faults, which may overlap.
fn passing(dice: &mut Dice, cluster: &Cluster, mut faults: Vec<Fault>) -> Vec<Fault> {
    let mut times =
        Vec::from_iter((0..dice.random_range(2..=8)).map(|_| dice.random_range(0..FAULTS_WITHIN_MS)));
    times.sort_unstable();
    for mut at_ms in times {
        // A second fault often comes while the cluster handles the first.
        if let Some(last) = faults.last().filter(|_| dice.random_bool(0.3)) {
            at_ms = at_ms.min(last.at_ms + dice.random_range(0..300));
        }
        let has = |fits: fn(&Kind) -> bool| faults.iter().any(|it| fits(&it.kind));
        let kind = match Kind::draw(dice, cluster) {
            kind if costs_a_copy(&kind) && has(|it| *it == Kind::Wipe) => Kind::Kill,
            Kind::Wipe if has(costs_a_copy) => Kind::Kill,
            kind => kind,
        };
        let longest_ms = pick(dice, &[300, 2_000, 2_000, 6_000]);
        let lasts_ms = dice.random_range(1..=longest_ms);
        faults.push(Fault::draw(dice, cluster, faults.len(), (at_ms, lasts_ms), kind));
    }
    faults
}

/// Lost writes can leave a hole in every copy of a log that caches. And beside a lost disk, a lost cache may leave no
/// replica that is known to have been in sync.
fn cache_may_need_operator(faults: &[Fault]) -> bool {
    let losses = faults.iter().filter(|it| it.kind.lost_caches() > 0).count();
    faults.iter().any(|it| match it.kind {
        Kind::FailedSync { everywhere, .. } => everywhere,
        Kind::Wipe => losses > 1,
        _ => false,
    })
}

/// Whether the cluster has one eligible replica or one voter less afterwards. A lost disk may then be one too many.
fn costs_a_copy(kind: &Kind) -> bool {
    matches!(kind, Kind::Wipe | Kind::FailedSync { .. } | Kind::Operator(Step::ChangeVote))
}

fn lasting(dice: &mut Dice, cluster: &Cluster, count: usize) -> Vec<Fault> {
    let fault = |number| {
        let kind = match Kind::draw_lasting(dice, cluster) {
            Kind::PowerLoss { .. } => Kind::PowerLossOfAll,
            Kind::SlowLinks { .. } => Kind::SlowLinks { delay_ms: LONGEST_DISTANCE_MS - cluster.distance_ms },
            kind => kind,
        };
        let at_ms = dice.random_range(0..FAULTS_WITHIN_MS / 2);
        Fault::draw(dice, cluster, number, (at_ms, LASTING_MS), kind)
    };
    (0..count).map(fault).collect()
}

impl fmt::Display for Plan {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "seed {}: {:?}\ntopic: {:?}", self.seed, self.cluster, self.topic_settings)?;
        self.faults.iter().try_for_each(|it| write!(out, "\n{it}"))?;
        self.sequel.iter().try_for_each(|it| write!(out, "\nafterwards: {it:?}"))
    }
}
