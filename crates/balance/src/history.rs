//! What the balancer knows beyond the metadata: loads, how long each cause has lasted, and its recent moves.

use std::collections::{BTreeMap, BTreeSet};

use milena_metadata::decide::broker_lists::BrokerList;
use milena_metadata::decide::moves::MoveStep;
use milena_metadata::{BrokerEpoch, BrokerId, Image, MoveCause, Partition, Topic};
use milena_wire::Uuid;

use crate::copy_rate::{CopyRate, NetworkUse, UNSAMPLED_COPY_RATE};
use crate::plan::{Move, Plan};
use crate::policy::{DISK_MARGIN, Policy};
use crate::sample::{ReplicaSample, Sample};

/// A broker is busy if it leads this multiple of the average traffic.
const BUSY: f64 = 1.25;
/// Bytes a second below which no broker is busy.
const LITTLE_TRAFFIC: f64 = 1_048_576.0;

/// The observations of one controller. Times are monotonic milliseconds.
#[derive(Debug, Clone, Default)]
pub struct History {
    /// Time of the last observation. A plan uses it as the current time.
    pub(crate) now_ms: i64,
    pub(crate) brokers: BTreeMap<BrokerId, BrokerHistory>,
    pub(crate) topics: BTreeMap<Uuid, Vec<PartitionHistory>>,
    /// The used fraction of all disks together.
    pub(crate) mean_disk_use: f64,
    filling: BTreeSet<BrokerId>,
    /// When a broker was last added to the list of brokers to fill.
    pub(crate) fill_began_ms: i64,
    /// Whether leaderships have begun to move for traffic, and more must follow.
    pub(crate) is_evening_traffic: bool,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct BrokerHistory {
    /// Its broker epoch; `None` while it is down.
    pub(crate) running_as: Option<BrokerEpoch>,
    /// When it last started or stopped.
    pub(crate) changed_ms: i64,
    /// `None` if it has sent no sample in the last round.
    pub(crate) disk: Option<DiskUse>,
    pub(crate) full_since_ms: Option<i64>,
    pub(crate) busy_since_ms: Option<i64>,
    copy_rate: CopyRate,
}

/// A broker's disk space, in bytes.
#[derive(Debug, Clone, Copy)]
pub(crate) struct DiskUse {
    pub(crate) size: f64,
    pub(crate) used: f64,
    /// Used by something other than replicas; negative on a file system that compresses.
    pub(crate) foreign: f64,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct PartitionHistory {
    pub(crate) size_bytes: u64,
    /// Size of the replica that is being added.
    pub(crate) copied_bytes: u64,
    /// Bytes a second, written and read, as a moving average.
    pub(crate) traffic: Option<f64>,
    rate_in: f64,
    rate_out: f64,
    counters: Option<LeaderCounters>,
    /// The replicas that the balancer has placed, and when.
    pub(crate) arrivals: Vec<(BrokerId, i64)>,
    pub(crate) leader_moved_ms: Option<i64>,
}

#[derive(Debug, Clone, Copy)]
struct LeaderCounters {
    leader_epoch: i32,
    at_ms: i64,
    bytes_in: u64,
    bytes_out: u64,
}

impl History {
    /// Takes the state of the cluster at the start of a round. Brokers that did not answer are absent from `samples`,
    /// and so are fenced ones, unless a full disk is the reason.
    pub fn observe(
        &mut self,
        image: &Image,
        samples: &BTreeMap<BrokerId, Sample>,
        policy: &Policy,
        now_ms: i64,
    ) {
        self.now_ms = now_ms;
        self.observe_brokers(image);
        self.topics.retain(|id, _| image.stored_topic(*id).is_some());
        for topic in image.stored_topics() {
            self.topics.entry(topic.id).or_default().resize_with(topic.partitions.len(), Default::default);
        }
        let planned = topics(image, &[]).map(|it| it.id).collect();
        for (id, sample) in samples.iter().filter(|(_, sample)| sample.is_plausible()) {
            self.take_sample(image, &planned, (*id, sample), policy);
        }
        self.observe_disks(policy);
        self.observe_traffic(image, samples, policy);
    }

    /// Notes that `made` are the moves of `plan` that were committed.
    pub fn remember(&mut self, plan: &Plan, made: &[Move]) {
        let has_begun = made.iter().any(|it| (it.step, it.cause) == (MoveStep::Leader, MoveCause::Traffic));
        self.is_evening_traffic = (self.is_evening_traffic || has_begun) && !plan.evens_traffic;
        for made in made {
            let partitions = self.topics.get_mut(&made.topic_id);
            let Some(partition) = partitions.and_then(|it| it.get_mut(made.index as usize)) else { continue };
            match made.step {
                MoveStep::Replica => {
                    partition.arrivals.retain(|(id, _)| ![made.from, made.to].contains(id));
                    partition.arrivals.push((made.to, self.now_ms));
                    partition.copied_bytes = 0;
                }
                MoveStep::Leader => partition.leader_moved_ms = Some(self.now_ms),
                MoveStep::Elect | MoveStep::Cancel => {}
            }
        }
        for (id, broker) in &mut self.brokers {
            broker.full_since_ms.take_if(|_| plan.relieved.contains(id));
            broker.busy_since_ms.take_if(|_| plan.evens_traffic);
        }
    }

    /// Bytes a second that a broker may send for the balancer's copies, and fetch for them.
    pub fn copy_rate(&self, broker: BrokerId) -> u64 {
        self.brokers.get(&broker).map_or(UNSAMPLED_COPY_RATE, |it| it.copy_rate.granted())
    }

    fn observe_brokers(&mut self, image: &Image) {
        let (ids, now_ms) = (broker_ids(image, &[]), self.now_ms);
        self.brokers.retain(|id, _| ids.contains(id));
        for id in ids {
            let running_as = image.broker(id).filter(|it| it.is_active()).map(|it| it.epoch);
            let fresh = || BrokerHistory { running_as, ..BrokerHistory::since(now_ms) };
            let broker = self.brokers.entry(id).or_insert_with(fresh);
            if broker.running_as != running_as {
                *broker = fresh();
            }
            broker.disk = None;
        }
        let mut filling = BrokerList::Fill.read(image);
        filling.retain(|id| image.is_active(*id));
        if !filling.is_subset(&self.filling) {
            self.fill_began_ms = now_ms;
        }
        self.filling = filling;
    }

    fn take_sample(
        &mut self,
        image: &Image,
        planned: &BTreeSet<Uuid>,
        (id, sample): (BrokerId, &Sample),
        policy: &Policy,
    ) {
        let Some(broker) = self.brokers.get_mut(&id) else { return };
        let used = (sample.disk_bytes - sample.free_bytes) as f64;
        let held: f64 = sample
            .replicas
            .iter()
            .filter(|it| planned.contains(&it.topic))
            .map(|it| it.size_bytes as f64)
            .sum();
        broker.disk = Some(DiskUse { size: sample.disk_bytes as f64, used, foreign: used - held });
        for replica in &sample.replicas {
            let known =
                image.stored_partition(replica.topic, replica.index).zip(self.topics.get_mut(&replica.topic));
            let Some((partition, histories)) = known else { continue };
            let history = &mut histories[replica.index as usize];
            if partition.leader == Some(id) {
                history.count(partition, replica, policy, self.now_ms);
            } else if partition.adding.contains(&id) {
                history.copied_bytes = replica.size_bytes;
            }
        }
    }

    fn observe_disks(&mut self, policy: &Policy) {
        let disks = self.brokers.values().filter_map(|it| it.disk);
        let (used, size) = disks.fold((0.0, 0.0), |(used, size), it| (used + it.used, size + it.size));
        self.mean_disk_use = used / f64::max(size, 1.0);
        let mark = policy.disk_mark.max(self.mean_disk_use + DISK_MARGIN);
        for broker in self.brokers.values_mut() {
            if broker.disk.is_some_and(|disk| disk.used > mark * disk.size) {
                broker.full_since_ms.get_or_insert(self.now_ms);
            } else {
                // Moves that relieve a disk continue below the mark, until a plan ends them.
                broker.full_since_ms.take_if(|since| self.now_ms - *since <= policy.settle_ms);
            }
        }
    }

    fn observe_traffic(&mut self, image: &Image, samples: &BTreeMap<BrokerId, Sample>, policy: &Policy) {
        let mut network: BTreeMap<BrokerId, NetworkUse> = BTreeMap::new();
        let mut led: BTreeMap<BrokerId, f64> = BTreeMap::new();
        for topic in image.stored_topics() {
            for (partition, history) in topic.partitions.iter().zip(&self.topics[&topic.id]) {
                let Some(leader) = partition.leader else { continue };
                *led.entry(leader).or_default() += history.traffic.unwrap_or(0.0);
                history.add_network_use(image, partition, leader, &mut network);
            }
        }
        let drained = BrokerList::Drain.read(image);
        let serving = image.live_brokers().filter(|it| !drained.contains(&it.id)).count();
        let busy = (BUSY * led.values().sum::<f64>() / serving.max(1) as f64).max(LITTLE_TRAFFIC);
        for (id, broker) in &mut self.brokers {
            let is_busy = led.get(id).is_some_and(|traffic| *traffic > busy);
            broker.busy_since_ms = is_busy.then(|| broker.busy_since_ms.unwrap_or(self.now_ms));
            if let Some(sample) = samples.get(id) {
                broker.copy_rate.adapt(network.remove(id).unwrap_or_default(), sample, policy, self.now_ms);
            }
        }
    }
}

impl BrokerHistory {
    /// A broker that has just started or stopped.
    pub(crate) fn since(changed_ms: i64) -> Self {
        Self { changed_ms, ..Self::default() }
    }
}

impl PartitionHistory {
    fn count(&mut self, partition: &Partition, sample: &ReplicaSample, policy: &Policy, at_ms: i64) {
        let (&ReplicaSample { size_bytes, bytes_in, bytes_out, .. }, leader_epoch) =
            (sample, partition.leader_epoch.0);
        self.size_bytes = size_bytes;
        let before = self.counters.replace(LeaderCounters { leader_epoch, at_ms, bytes_in, bytes_out });
        // Another leader has other counters.
        let Some(before) = before.filter(|it| it.leader_epoch == leader_epoch && it.at_ms < at_ms) else {
            return;
        };
        let passed_ms = (at_ms - before.at_ms) as f64;
        self.rate_in = bytes_in.saturating_sub(before.bytes_in) as f64 * 1e3 / passed_ms;
        self.rate_out = bytes_out.saturating_sub(before.bytes_out) as f64 * 1e3 / passed_ms;
        // The average decays fast enough that a short peak causes no move.
        let weight = (10.0 * passed_ms / policy.traffic_after_ms.max(1) as f64).min(1.0);
        let now = self.rate_in + self.rate_out;
        self.traffic = Some(self.traffic.map_or(now, |average| average + weight * (now - average)));
    }

    fn add_network_use(
        &self,
        image: &Image,
        partition: &Partition,
        leader: BrokerId,
        network: &mut BTreeMap<BrokerId, NetworkUse>,
    ) {
        let followers = partition.replicas.len() - 1;
        network.entry(leader).or_default().sent += self.rate_out + self.rate_in * followers as f64;
        for id in &partition.replicas {
            network.entry(*id).or_default().received += self.rate_in;
            if partition.isr.contains(id) || !image.is_active(*id) || partition.is_lost(*id) {
                continue;
            }
            for end in [leader, *id] {
                let used = network.entry(end).or_default();
                if !partition.adding.contains(id) {
                    used.has_lagging_replica = true;
                } else if partition.moving.is_some() {
                    used.is_copying = true;
                    used.growth_of_copies += self.rate_in;
                }
            }
        }
    }
}

/// The topics that plans know. A deleted one moves only for a drain, which could take its last replica otherwise.
pub(crate) fn topics<'a>(
    image: &'a Image,
    also_drained: &[BrokerId],
) -> impl Iterator<Item = &'a Topic> + use<'a> {
    let mut drained = BrokerList::Drain.read(image);
    drained.extend(also_drained);
    let moves = move |it: &Partition| {
        (it.moving.is_some() && it.leader.is_some()) || it.replicas.iter().any(|id| drained.contains(id))
    };
    image
        .stored_topics()
        .filter(move |topic| image.deletion(topic.id).is_none() || topic.iter().any(|it| moves(it.1)))
}

/// All brokers, including unregistered ones to which replicas are still assigned.
pub(crate) fn broker_ids(image: &Image, also_drained: &[BrokerId]) -> BTreeSet<BrokerId> {
    let mut ids: BTreeSet<BrokerId> = image.brokers().map(|it| it.id).collect();
    let partitions = topics(image, also_drained).flat_map(|topic| &topic.partitions);
    ids.extend(partitions.filter(|it| it.isr.len() < it.replicas.len()).flat_map(|it| &it.replicas));
    ids
}
