//! Two other ways to balance, on a plain assignment where moves take no time.
//!
//! The second is a model of Cruise Control, written from its published list of goals and default thresholds. It is not
//! Cruise Control's code, and has neither its swaps of two replicas nor its goals for CPU and for each topic.

use milena_metadata::BrokerId;

use crate::cluster::{PartitionLoad, SimulatedCluster};

/// What can be evened out, in the order of Cruise Control's soft goals.
#[derive(Clone, Copy, PartialEq, PartialOrd)]
pub enum Measure {
    Replicas,
    Bytes,
    Inbound,
    LeaderTraffic,
    Leaders,
}

use Measure::{Bytes, Inbound, LeaderTraffic, Leaders, Replicas};

const MEASURES: [Measure; 5] = [Replicas, Bytes, Inbound, LeaderTraffic, Leaders];
/// Cruise Control's default distance from the average.
const BAND: f64 = 0.1;
/// Cruise Control's default limit of a disk.
const CAPACITY: f64 = 0.8;

type Measures = [f64; MEASURES.len()];

/// Brokers are known by their ids less one. The first replica of a partition leads.
pub struct Assignment {
    pub replicas: Vec<Vec<usize>>,
    pub loads: Vec<PartitionLoad>,
    live: Vec<usize>,
    racks: Vec<Option<usize>>,
    disks: Vec<f64>,
    average_disk: f64,
    sums: Vec<Measures>,
    held: Vec<Vec<usize>>,
}

impl Assignment {
    /// The cluster's brokers and loads, with its own replicas unless others are given.
    pub fn of(cluster: &SimulatedCluster, replicas: Option<Vec<Vec<usize>>>) -> Self {
        let at = |id: BrokerId| id.0 as usize - 1;
        let own = || cluster.partitions().map(|(_, it)| it.target().into_iter().map(at).collect()).collect();
        let brokers = cluster.image.brokers().count();
        let mut assignment = Self {
            replicas: replicas.unwrap_or_else(own),
            loads: cluster.partitions().map(|(id, _)| cluster.loads[&id]).collect(),
            live: cluster.image.live_brokers().map(|it| at(it.id)).collect(),
            racks: cluster
                .image
                .brokers()
                .map(|own| cluster.image.brokers().position(|it| it.rack == own.rack))
                .collect(),
            disks: cluster.machines.values().map(|it| it.disk_bytes as f64).collect(),
            average_disk: cluster.machines.values().map(|it| it.disk_bytes as f64).sum::<f64>()
                / brokers as f64,
            sums: vec![Measures::default(); brokers],
            held: vec![Vec::new(); brokers],
        };
        (0..assignment.replicas.len()).for_each(|partition| assignment.count(partition, 1.0));
        assignment
    }

    /// The highest load of a broker over a lower bound of it: the average, or the largest partition.
    pub fn distance(&self, measure: Measure) -> f64 {
        let of = measure as usize;
        let bound = (0..self.loads.len()).map(|it| self.weight(it, true)[of]).fold(self.mean()[of], f64::max);
        let bound = if matches!(measure, Replicas | Leaders) { bound.ceil() } else { bound };
        self.live.iter().map(|it| self.sums[*it][of]).fold(0.0, f64::max) / bound
    }

    pub fn highest_disk_use(&self) -> f64 {
        self.live.iter().map(|it| self.value(*it, Bytes) / self.disks[*it]).fold(0.0, f64::max)
    }

    /// The fullest broker gives its largest replica that narrows the gap to the emptiest one, until none is left; then
    /// the same with leaderships by traffic.
    pub fn balance_greedily(&mut self) {
        self.empty_dead_brokers(Bytes);
        for measure in [Bytes, LeaderTraffic] {
            let narrows = |it: &Self, from, to, shift: &Measures| {
                it.level(to, measure, shift[measure as usize]) < 0.999 * it.level(from, measure, 0.0)
            };
            loop {
                let order = self.ascending(measure);
                if !self.move_one(measure, &order[order.len() - 1..], &order, &narrows) {
                    break;
                }
            }
        }
    }

    /// Goal after goal brings brokers into the band around the average, and takes none out of an earlier goal's band.
    pub fn balance_by_goals(&mut self) {
        self.empty_dead_brokers(Replicas);
        let mean = self.mean();
        let is_allowed = |it: &Self, from, to, shift: &Measures, goal: Measure| {
            MEASURES.into_iter().filter(|earlier| *earlier <= goal).all(|earlier| {
                let (shift, mean) = (shift[earlier as usize], mean[earlier as usize]);
                shift == 0.0
                    || (it.level(from, earlier, -shift) >= (1.0 - BAND) * mean
                        && it.level(to, earlier, shift) <= (1.0 + BAND) * mean)
            })
        };
        for broker in self.live.clone() {
            while self.value(broker, Bytes) > CAPACITY * self.disks[broker]
                && self.move_one(Bytes, &[broker], &self.ascending(Bytes), &|_, _, _, _| true)
            {}
        }
        for goal in MEASURES {
            let allowed = |it: &Self, from, to, shift: &Measures| is_allowed(it, from, to, shift, goal);
            for broker in self.live.clone() {
                let level = |it: &Self| it.level(broker, goal, 0.0) / mean[goal as usize];
                while level(self) > 1.0 + BAND
                    && self.move_one(goal, &[broker], &self.ascending(goal), &allowed)
                {}
                let descending = |it: &Self| it.ascending(goal).into_iter().rev().collect::<Vec<_>>();
                while level(self) < 1.0 - BAND && self.move_one(goal, &descending(self), &[broker], &allowed)
                {
                }
            }
        }
    }

    fn empty_dead_brokers(&mut self, measure: Measure) {
        let dead: Vec<usize> = (0..self.sums.len()).filter(|it| !self.live.contains(it)).collect();
        while self.move_one(measure, &dead, &self.ascending(measure), &|_, _, _, _| true) {}
    }

    /// Makes the first allowed move, trying the heaviest partitions first; of a leadership if `measure` is about leaders.
    fn move_one(
        &mut self,
        measure: Measure,
        givers: &[usize],
        receivers: &[usize],
        allowed: &dyn Fn(&Self, usize, usize, &Measures) -> bool,
    ) -> bool {
        for &from in givers {
            let mut held = self.held[from].clone();
            // Equal ones in an order that is unrelated to their topics.
            held.sort_by_cached_key(|it| {
                (-self.weight(*it, true)[measure as usize] as i64, it * 7919 % 1009)
            });
            for partition in held {
                let (replicas, leads) = (&self.replicas[partition], self.replicas[partition][0] == from);
                let mut shift = self.weight(partition, leads);
                let is_of_leaders = measure >= LeaderTraffic;
                if is_of_leaders {
                    shift[..LeaderTraffic as usize].fill(0.0);
                }
                let is_possible = |to: usize| match is_of_leaders {
                    true => leads && replicas[1..].contains(&to),
                    false => self.may_take(partition, from, to),
                };
                if let Some(&to) =
                    receivers.iter().find(|to| is_possible(**to) && allowed(self, from, **to, &shift))
                {
                    self.exchange(partition, from, to);
                    return true;
                }
            }
        }
        false
    }

    fn may_take(&self, partition: usize, from: usize, to: usize) -> bool {
        let replicas = &self.replicas[partition];
        let in_rack = |of: usize| {
            replicas.iter().filter(|it| **it != from && self.racks[**it] == self.racks[of]).count()
        };
        let fits = self.value(to, Bytes) + self.loads[partition].bytes <= CAPACITY * self.disks[to];
        fits && !replicas.contains(&to) && in_rack(to) <= in_rack(from)
    }

    fn exchange(&mut self, partition: usize, one: usize, other: usize) {
        self.count(partition, -1.0);
        for broker in self.replicas[partition].iter_mut().filter(|it| [one, other].contains(it)) {
            *broker = one + other - *broker;
        }
        self.count(partition, 1.0);
    }

    fn count(&mut self, partition: usize, sign: f64) {
        for (position, &broker) in self.replicas[partition].iter().enumerate() {
            let weight = self.weight(partition, position == 0);
            self.sums[broker].iter_mut().zip(weight).for_each(|(sum, weight)| *sum += sign * weight);
            match sign > 0.0 {
                true => self.held[broker].push(partition),
                false => self.held[broker].retain(|it| *it != partition),
            }
        }
    }

    fn weight(&self, partition: usize, leads: bool) -> Measures {
        let (load, leads) = (self.loads[partition], f64::from(leads));
        [1.0, load.bytes, load.rate, leads * load.rate, leads]
    }

    fn value(&self, broker: usize, measure: Measure) -> f64 {
        self.sums[broker][measure as usize]
    }

    /// A broker's load after a change. Bytes are scaled to a disk of average size.
    fn level(&self, broker: usize, measure: Measure, change: f64) -> f64 {
        (self.value(broker, measure) + change)
            * if measure == Bytes { self.average_disk / self.disks[broker] } else { 1.0 }
    }

    fn mean(&self) -> Measures {
        std::array::from_fn(|of| self.sums.iter().map(|it| it[of]).sum::<f64>() / self.live.len() as f64)
    }

    fn ascending(&self, measure: Measure) -> Vec<usize> {
        let mut order = self.live.clone();
        order.sort_by_cached_key(|it| self.level(*it, measure, 0.0) as i64);
        order
    }
}
