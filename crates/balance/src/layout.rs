//! The cluster as it will be when all running and planned moves are complete. Plans are made on this layout, so that no
//! cause leads to the same move twice. It refers to brokers and partitions by index.

use std::ops::Range;

use milena_metadata::decide::broker_lists::BrokerList;
use milena_metadata::{BrokerId, Image, Partition, Topic};

use crate::history::{BrokerHistory, History, PartitionHistory, broker_ids, topics};
use crate::policy::{DISK_MARGIN, Policy};

/// Number, size and traffic of replicas. The average replica counts 1 in each, so the three can be added.
pub(crate) type Weight = [f64; 3];
pub(crate) const COUNT: usize = 0;
pub(crate) const SIZE: usize = 1;
pub(crate) const TRAFFIC: usize = 2;

/// Lower bounds of the averages, so that the noise in an empty or idle cluster weighs little.
const SMALLEST_AVERAGE: Weight = [1.0, 65_536.0, 1_024.0];

/// The state of a broker, as the balancer sees it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BrokerState {
    /// It runs.
    Up,
    /// It runs and receives its share from the others.
    Filling,
    /// It is fenced or shutting down, and expected back.
    Down,
    /// It has been down for `milena.balance.dead.after.ms`.
    Dead,
    /// An operator wants it empty.
    Draining,
}

/// A broker as reports show it.
#[derive(Debug, Clone, PartialEq)]
pub struct BrokerSummary {
    pub id: BrokerId,
    /// Its state, as the balancer sees it.
    pub state: BrokerState,
    /// Its replicas, including those that are being added or removed. Those of deleted topics count only in a drain.
    pub replicas: usize,
    pub size_bytes: u64,
    /// Partitions that it leads.
    pub leaders: usize,
    /// Bytes a second that clients write to them and read from them.
    pub leader_rate: f64,
    /// The used fraction of its disk space, from 0 to 1, if it has reported.
    pub disk_use: Option<f64>,
}

pub(crate) struct Layout<'a> {
    pub(crate) brokers: Vec<PlannedBroker>,
    pub(crate) partitions: Vec<PlannedPartition<'a>>,
    /// The positions of each topic's partitions.
    pub(crate) topics: Vec<Range<usize>>,
}

pub(crate) struct PlannedBroker {
    pub(crate) now: BrokerSummary,
    /// One number for all brokers of a rack.
    pub(crate) rack: Option<usize>,
    pub(crate) history: BrokerHistory,
    /// Its replicas together.
    pub(crate) load: Weight,
    /// The load that would be its share. The share of bytes follows the size of its disk.
    pub(crate) share: Weight,
    /// Bytes of its replicas after all moves.
    pub(crate) final_bytes: f64,
    /// As `final_bytes`, including the replicas that leave. They need space until their copies are complete.
    pub(crate) peak_bytes: f64,
    /// The disk use up to which a move that is not urgent may fill it.
    pub(crate) soft_limit: f64,
    /// The disk use up to which any move may fill it.
    pub(crate) hard_limit: f64,
    /// Its replicas of each topic.
    pub(crate) of_topic: Vec<u32>,
}

pub(crate) struct PlannedPartition<'a> {
    pub(crate) topic: &'a Topic,
    pub(crate) topic_at: usize,
    pub(crate) index: i32,
    pub(crate) record: &'a Partition,
    pub(crate) history: PartitionHistory,
    pub(crate) replicas: Vec<usize>,
    pub(crate) weight: Weight,
    pub(crate) is_deleted: bool,
    /// Whether it may move for a cause that is not urgent.
    pub(crate) is_movable: bool,
    /// Whether this plan moves one of its replicas.
    pub(crate) is_planned: bool,
}

impl BrokerSummary {
    /// Whether it runs, and is down only because its disk is full.
    pub fn is_full(&self) -> bool {
        self.state == BrokerState::Down && self.disk_use.is_some()
    }
}

impl BrokerState {
    pub(crate) fn is_serving(self) -> bool {
        matches!(self, Self::Up | Self::Filling)
    }

    pub(crate) fn is_leaving(self) -> bool {
        matches!(self, Self::Dead | Self::Draining)
    }
}

impl<'a> Layout<'a> {
    pub(crate) fn new(
        image: &'a Image,
        history: &History,
        policy: &Policy,
        also_drained: &[BrokerId],
    ) -> Self {
        let brokers = brokers(image, history, policy, also_drained);
        let mut layout = Self { brokers, partitions: Vec::new(), topics: Vec::new() };
        for topic in topics(image, also_drained) {
            let is_deleted = image.deletion(topic.id).is_some();
            let (first, histories) = (layout.partitions.len(), history.topics.get(&topic.id));
            for (index, record) in topic.iter() {
                let history = histories.and_then(|it| it.get(index as usize)).cloned().unwrap_or_default();
                layout.count_present(record, &history, is_deleted);
                layout.partitions.push(PlannedPartition {
                    topic,
                    topic_at: layout.topics.len(),
                    index,
                    record,
                    replicas: record.target().into_iter().map(|id| layout.position(id)).collect(),
                    weight: [1.0, history.size_bytes as f64, history.traffic.unwrap_or(0.0)],
                    history,
                    is_deleted,
                    is_movable: !is_deleted && is_movable(record, policy, None),
                    is_planned: false,
                });
            }
            layout.topics.push(first..layout.partitions.len());
        }
        layout.weigh();
        layout
    }

    pub(crate) fn position(&self, id: BrokerId) -> usize {
        self.brokers.binary_search_by_key(&id, |it| it.now.id).expect("every replica's broker is listed")
    }

    pub(crate) fn broker(&self, id: BrokerId) -> &PlannedBroker {
        &self.brokers[self.position(id)]
    }

    /// How many other replicas of the partition are in the rack of `to`, if the replica on `from` moves there.
    pub(crate) fn in_same_rack(&self, partition: &PlannedPartition<'_>, from: usize, to: usize) -> usize {
        let others = partition.replicas.iter().filter(|at| **at != from);
        others.filter(|at| self.brokers[**at].rack == self.brokers[to].rack).count()
    }

    /// A broker's replicas of the partition's topic, as a multiple of an even share.
    pub(crate) fn topic_level(&self, partition: &PlannedPartition<'_>, replicas: u32) -> f64 {
        let all = self.topics[partition.topic_at].len() * partition.replicas.len();
        f64::from(replicas) / (all as f64 / self.brokers.len() as f64).max(1.0)
    }

    pub(crate) fn move_replica(&mut self, at: usize, from: usize, to: usize) {
        let partition = &mut self.partitions[at];
        partition.replicas.iter_mut().filter(|it| **it == from).for_each(|it| *it = to);
        (partition.is_movable, partition.is_planned) = (false, true);
        self.brokers[from].add(partition, -1);
        self.brokers[to].add(partition, 1);
        self.brokers[to].peak_bytes += partition.bytes();
    }

    fn count_present(&mut self, record: &Partition, history: &PartitionHistory, is_deleted: bool) {
        for id in &record.replicas {
            let at = self.position(*id);
            let broker = &mut self.brokers[at];
            broker.peak_bytes += history.size_bytes as f64;
            if is_deleted && broker.now.state != BrokerState::Draining {
                continue;
            }
            broker.now.replicas += 1;
            broker.now.size_bytes = broker.now.size_bytes.saturating_add(history.size_bytes);
            if record.leader == Some(*id) {
                broker.now.leaders += 1;
                broker.now.leader_rate += history.traffic.unwrap_or(0.0);
            }
        }
    }

    /// Scales the weights to the average replica, and sums them up for each broker.
    fn weigh(&mut self) {
        let sum = |of: usize| {
            self.partitions.iter().map(|it| it.weight[of] * it.replicas.len() as f64).sum::<f64>()
        };
        let replicas = sum(COUNT).max(1.0);
        let average: Weight = std::array::from_fn(|of| (sum(of) / replicas).max(SMALLEST_AVERAGE[of]));
        for partition in &mut self.partitions {
            partition.weight = std::array::from_fn(|of| partition.weight[of] / average[of]);
            partition.replicas.iter().for_each(|at| self.brokers[*at].add(partition, 1));
        }
        let staying = || self.brokers.iter().filter(|it| !it.now.state.is_leaving());
        let even = replicas / staying().count().max(1) as f64;
        let disks: Vec<f64> = staying().filter_map(|it| Some(it.history.disk?.size)).collect();
        let average_disk = (disks.iter().sum::<f64>() / disks.len().max(1) as f64).max(1.0);
        for broker in &mut self.brokers {
            broker.share = [even, even * broker.history.disk.map_or(1.0, |it| it.size / average_disk), even];
        }
    }
}

impl PlannedBroker {
    pub(crate) fn can_receive(&self) -> bool {
        self.now.state.is_serving() && self.history.disk.is_some()
    }

    /// The used fraction of its disk with replicas of this many bytes; 0 without a sample.
    pub(crate) fn disk_use(&self, bytes: f64) -> f64 {
        self.history.disk.map_or(0.0, |disk| (disk.foreign + bytes) / disk.size)
    }

    /// The increase of the imbalance if it receives a replica. The imbalance is half the sum of load² / share over all
    /// brokers, which is lowest when each has its share.
    pub(crate) fn cost_of_receiving(&self, weight: &Weight) -> f64 {
        self.slope(weight, 0.5)
    }

    /// The decrease of the imbalance if it gives a replica away.
    pub(crate) fn gain_of_giving(&self, weight: &Weight) -> f64 {
        self.slope(weight, -0.5)
    }

    fn slope(&self, weight: &Weight, half: f64) -> f64 {
        let part = |of: usize| weight[of] * (self.load[of] + half * weight[of]) / self.share[of];
        part(COUNT) + part(SIZE) + part(TRAFFIC)
    }

    fn add(&mut self, partition: &PlannedPartition<'_>, replicas: i32) {
        self.load = std::array::from_fn(|of| self.load[of] + f64::from(replicas) * partition.weight[of]);
        self.final_bytes += f64::from(replicas) * partition.bytes();
        let of_topic = &mut self.of_topic[partition.topic_at];
        *of_topic = of_topic.saturating_add_signed(replicas);
    }
}

impl PlannedPartition<'_> {
    pub(crate) fn name(&self) -> String {
        format!("{}-{}", self.topic.name, self.index)
    }

    pub(crate) fn bytes(&self) -> f64 {
        self.history.size_bytes as f64
    }

    /// Whether the balancer has placed the replica on `broker` at `since_ms` or later.
    pub(crate) fn has_arrived(&self, broker: BrokerId, since_ms: i64) -> bool {
        self.history.arrivals.iter().any(|(id, at_ms)| *id == broker && *at_ms >= since_ms)
    }
}

/// Whether a copy would stop the producers: the minimum in force rises with the number of replicas, up to the setting.
pub(crate) fn copy_raises_minimum(record: &Partition) -> bool {
    record.min_insync_replicas as usize > record.replicas.len() - record.removing.len()
}

/// Whether a partition may move for a cause that is not urgent. The replica on `excused` need not be in sync.
pub(crate) fn is_movable(record: &Partition, policy: &Policy, excused: Option<BrokerId>) -> bool {
    let is_in_sync = |id: &BrokerId| record.isr.contains(id) || Some(*id) == excused;
    let is_healthy = record.replicas.iter().all(is_in_sync) && record.leader.is_some() && !record.recovering;
    let is_at_rest = !record.is_reassigning() && record.moving.is_none();
    let is_allowed = policy.moves_manual_assignments || !record.assigned_manually;
    is_healthy && is_at_rest && is_allowed && !copy_raises_minimum(record)
}

fn brokers(image: &Image, all: &History, policy: &Policy, also_drained: &[BrokerId]) -> Vec<PlannedBroker> {
    let (drained, filling) = (BrokerList::Drain.read(image), BrokerList::Fill.read(image));
    let topic_count = topics(image, also_drained).count();
    let broker = |id: BrokerId| {
        let is_active = image.is_active(id);
        // A report is made between two rounds, when the image may be ahead of the history.
        let known = all.brokers.get(&id).filter(|it| it.running_as.is_some() == is_active);
        let history = known.cloned().unwrap_or_else(|| BrokerHistory::since(all.now_ms));
        let state = match is_active {
            _ if drained.contains(&id) || also_drained.contains(&id) => BrokerState::Draining,
            true if filling.contains(&id) => BrokerState::Filling,
            true => BrokerState::Up,
            false if all.now_ms - history.changed_ms >= policy.dead_after_ms => BrokerState::Dead,
            false => BrokerState::Down,
        };
        let disk_use = history.disk.map(|it| it.used / it.size);
        // Where other files fill all disks, as on a developer's machine, replicas still get a quarter of the rest.
        let foreign = history.disk.map_or(0.0, |it| it.foreign / it.size);
        let tolerated = (foreign + (1.0 - foreign) / 4.0).min(all.mean_disk_use + DISK_MARGIN / 2.0);
        PlannedBroker {
            now: BrokerSummary {
                id,
                state,
                replicas: 0,
                size_bytes: 0,
                leaders: 0,
                leader_rate: 0.0,
                disk_use,
            },
            rack: image.broker(id).and_then(|own| image.brokers().position(|it| it.rack == own.rack)),
            history,
            load: Weight::default(),
            share: Weight::default(),
            final_bytes: 0.0,
            peak_bytes: 0.0,
            soft_limit: policy.soft_disk_limit().max(tolerated),
            hard_limit: policy.hard_disk_limit().max(tolerated),
            of_topic: vec![0; topic_count],
        }
    };
    broker_ids(image, also_drained).into_iter().map(broker).collect()
}
