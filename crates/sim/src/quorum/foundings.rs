//! Empty nodes that start first: they found a cluster while node 0, which has a history, is down. Then it returns.
//!
//! Each history has its own oracle, and node 0 must keep all that it has acknowledged. The identities are drawn, stored
//! and compared by the product. The simulation stands in for crate `peer`, which refuses the calls.

use milena_bug_switches::{Bug, is_on};
use milena_levels::Level;
use milena_metadata::decide::{features, founding};
use milena_metadata::records::ProducerIdsAllocated;
use milena_metadata::{Command, Outcome};
use milena_quorum::GroupId;

use super::cluster::Cluster;
use super::{BLOCK, Machine, Outline, Views, view};
use crate::queue::Time;
use crate::random::Random;

const OLD: usize = 0;
const NODES: usize = 3;
/// Time between two commands.
const PACE_US: Time = 50_000;
/// Commands after which a cluster must have committed.
const ATTEMPTS: usize = 200;

pub fn run(seed: u64, trace: bool) -> Outline {
    let (mut random, views) = (Random::new(seed, 26), Views::default());
    // Either a single node gets a longer list of voters, or two of three voters lose their disks.
    let founders = [1, NODES][random.below(2)];
    let mut cluster =
        Cluster::new(seed, &[1_000_000; NODES], founders, GroupId::CLUSTER, Machine::of(&views));
    let known = views.clone();
    cluster.refuses = Box::new(move |from, to| {
        let [ours, theirs] = [to, from].map(|node| view(&known, node).founding());
        let is_same = ours.zip(theirs).and_then(|(ours, theirs)| ours.is_same_as(theirs));
        is_same == Some(false) && !is_on(Bug::IgnoreFounding)
    });
    Outline::of(&mut World { cluster, random, views }, |it| &mut it.cluster, trace, |it| it.live(founders))
}

struct World {
    cluster: Cluster<Outcome>,
    random: Random,
    views: Views,
}

impl World {
    fn live(&mut self, founders: usize) -> Result<(), String> {
        let (old, new) = (Vec::from_iter(0..founders), Vec::from_iter(OLD + 1..NODES));
        // The history may be one of a release without identities.
        let level = [Level(11), founding::FIRST_LEVEL][self.random.below(2)];
        self.found(&old, level)?;
        let before = view(&self.views, OLD);
        self.cluster.stop(OLD, false);
        self.cluster.empty_all_but(OLD);
        self.views.lock().expect("no panic while the lock is held").retain(|node, _| *node == OLD);
        self.found(&new, founding::FIRST_LEVEL)?;
        self.cluster.start(OLD);
        // Each restart of a new node brings an election, in which the old node may be asked or be a candidate.
        for _ in 0..3 {
            for _ in 0..self.random.range(1, 40) {
                self.write(&new, level)?;
            }
            let node = self.random.below(NODES);
            self.cluster.stop(node, false);
            self.cluster.start(node);
        }
        self.commit(&new, level, 1)?;
        if founders == 1 {
            self.commit(&old, level, 1)?;
        }
        let after = view(&self.views, OLD);
        if after.founding() != before.founding() || after.next_producer_id() < before.next_producer_id() {
            return Err(format!("node {OLD} has lost its history: {}", self.cluster.stands()));
        }
        Ok(())
    }

    /// Either history may get the longer log.
    fn found(&mut self, nodes: &[usize], level: Level) -> Result<(), String> {
        nodes.iter().for_each(|node| self.cluster.start(*node));
        let blocks = self.random.range(1, 30) as i64;
        self.commit(nodes, level, blocks)
    }

    /// Writes until all `nodes` have applied so many more blocks of producer ids.
    fn commit(&mut self, nodes: &[usize], level: Level, blocks: i64) -> Result<(), String> {
        let next_id = |views: &Views, node: &usize| view(views, *node).next_producer_id();
        let target = nodes.iter().map(|it| next_id(&self.views, it)).max().unwrap_or(0) + blocks * BLOCK;
        for _ in 0..ATTEMPTS {
            self.write(nodes, level)?;
            if nodes.iter().all(|it| next_id(&self.views, it) >= target) {
                return Ok(());
            }
        }
        Err(format!("the nodes {nodes:?} do not commit: {}", self.cluster.stands()))
    }

    /// The leader among `nodes` formats the cluster at `level`, or gives producer ids away.
    fn write(&mut self, nodes: &[usize], level: Level) -> Result<(), String> {
        if let Some(&leader) = nodes.iter().find(|it| self.cluster.leader(**it).is_self) {
            let image = view(&self.views, leader);
            let mut records = features::format(&image, "cluster", level).records;
            records.extend(founding::draw(&image, &records, || self.random.bits().into()));
            records.push(ProducerIdsAllocated { next: image.next_producer_id() + BLOCK }.into());
            self.cluster.propose(leader, 0, Command { decided_at: image.index(), records }.encode());
        }
        self.cluster.run(PACE_US).map(drop)
    }
}
