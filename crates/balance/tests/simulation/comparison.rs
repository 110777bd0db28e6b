//! Lets the same happen to a cluster under the balancer and under each rival, and measures the results.

use std::collections::BTreeSet;

use milena_metadata::decide::moves::MoveStep;

use crate::cluster::{MINUTE, SimulatedCluster};
use crate::rivals::{Assignment, Measure};

/// What happens to the cluster.
#[derive(Debug, Clone, Copy)]
pub enum Scenario {
    /// So many brokers are added.
    Growth(i32),
    /// Broker 1 is lost.
    Loss,
    /// The disk of broker 1 is 88 % full, the others about 55 %.
    FullDisk,
    /// The traffic that every tenth broker leads triples.
    HotLeaders,
    /// For six hours, the size and traffic of each partition change hourly, by up to 1:2 and 1:4.
    Noise,
}

#[derive(Debug, Default)]
pub struct Score {
    /// The highest load of a broker over its lower bound: replicas, bytes, and the traffic that it leads.
    pub distances: [f64; 3],
    pub highest_disk_use: f64,
    pub bytes_moved: f64,
    pub leaders_moved: usize,
    /// Replicas and leaderships that went back to a broker that they had left.
    pub returns: usize,
    left: BTreeSet<(String, bool, usize)>,
}

pub struct Comparison {
    /// Of the balancer, the greedy rule, and the model of Cruise Control.
    pub scores: [Score; 3],
    /// Bytes that the cause calls for: the share of new brokers, the data of a lost one, or what is above 70 % of a disk.
    pub bytes_needed: f64,
    /// From the first to the last step of the balancer.
    pub minutes: i64,
}

pub fn compare(cluster: &mut SimulatedCluster, scenario: Scenario) -> Comparison {
    let mut scores: [Score; 3] = Default::default();
    let mut replicas = [(); 2].map(|()| Assignment::of(cluster, None).replicas);
    let bytes_needed = happen(cluster, scenario);
    let (usual, is_noise) = (cluster.loads.clone(), matches!(scenario, Scenario::Noise));
    for _ in 0..if is_noise { 6 } else { 1 } {
        for (id, usual) in usual.iter().filter(|_| is_noise) {
            let changed = (usual.bytes * cluster.spread(2.0), usual.rate * cluster.spread(4.0));
            let load = cluster.loads.get_mut(id).unwrap();
            (load.bytes, load.rate) = changed;
        }
        for (at, rival) in [Assignment::balance_greedily, Assignment::balance_by_goals].iter().enumerate() {
            let mut assignment = Assignment::of(cluster, Some(replicas[at].clone()));
            rival(&mut assignment);
            scores[at + 1].count_difference(&replicas[at], &assignment);
            scores[at + 1].measure(&assignment);
            replicas[at] = assignment.replicas;
        }
        cluster.run(60);
    }
    cluster.settle();
    scores[0].measure(&Assignment::of(cluster, None));
    for it in cluster.steps(MoveStep::Replica).into_iter().chain(cluster.steps(MoveStep::Leader)) {
        let bytes = (it.step == MoveStep::Replica).then_some(it.bytes as f64);
        scores[0].count(format!("{}-{}", it.topic, it.index), it.from.0 as usize, it.to.0 as usize, bytes);
    }
    let took_ms = cluster.made.last().map_or(0, |(last_ms, _)| last_ms - cluster.made[0].0);
    Comparison { scores, bytes_needed, minutes: took_ms / MINUTE }
}

fn happen(cluster: &mut SimulatedCluster, scenario: Scenario) -> f64 {
    let (brokers, on_first) = (cluster.machines.len() as i32, cluster.bytes_on(1));
    let all: f64 =
        cluster.partitions().map(|(id, it)| cluster.loads[&id].bytes * it.replicas.len() as f64).sum();
    match scenario {
        Scenario::Growth(added) => {
            (1..=added).for_each(|new| cluster.start(brokers + new));
            all * f64::from(added) / f64::from(brokers + added)
        }
        Scenario::Loss => {
            cluster.stop(1);
            on_first
        }
        Scenario::FullDisk => {
            (2..=brokers).for_each(|id| cluster.set_disk(id, all / f64::from(brokers) / 0.55));
            cluster.set_disk(1, on_first / 0.88);
            on_first * (1.0 - 0.7 / 0.88)
        }
        Scenario::HotLeaders => {
            let hot: Vec<_> =
                cluster.partitions().filter(|(_, it)| it.replicas[0].0 % 10 == 1).map(|(id, _)| id).collect();
            hot.iter().for_each(|id| cluster.loads.get_mut(id).unwrap().rate *= 3.0);
            0.0
        }
        Scenario::Noise => 0.0,
    }
}

impl Score {
    fn measure(&mut self, assignment: &Assignment) {
        self.distances =
            [Measure::Replicas, Measure::Bytes, Measure::LeaderTraffic].map(|it| assignment.distance(it));
        self.highest_disk_use = assignment.highest_disk_use();
    }

    /// A rival pays only for its result, not for detours on the way there.
    fn count_difference(&mut self, before: &[Vec<usize>], after: &Assignment) {
        for (at, (was, is)) in before.iter().zip(&after.replicas).enumerate() {
            for (from, to) in
                was.iter().filter(|it| !is.contains(it)).zip(is.iter().filter(|it| !was.contains(it)))
            {
                self.count(at.to_string(), *from, *to, Some(after.loads[at].bytes));
            }
            if is[1..].contains(&was[0]) {
                self.count(at.to_string(), was[0], is[0], None);
            }
        }
    }

    /// Counts the move of a replica, or without `bytes` of a leadership.
    fn count(&mut self, partition: String, from: usize, to: usize, bytes: Option<f64>) {
        self.bytes_moved += bytes.unwrap_or(0.0);
        self.leaders_moved += usize::from(bytes.is_none());
        self.returns += usize::from(self.left.contains(&(partition.clone(), bytes.is_some(), to)));
        self.left.insert((partition, bytes.is_some(), from));
    }
}
