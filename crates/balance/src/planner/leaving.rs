//! Takes all replicas off brokers that are drained or dead.

use std::cmp::Reverse;

use milena_metadata::{MoveCause, Partition};

use super::{Planner, TOPIC_WEIGHT};
use crate::layout::{BrokerState, PlannedPartition, copy_raises_minimum};
use crate::{Obstacle, Wait};

impl Planner<'_> {
    /// Returns whether there are replicas that can leave, now or in a later round.
    pub(super) fn empty_leaving_brokers(&mut self) -> bool {
        let outage = self.outage();
        self.plan.waiting.extend(self.down_brokers().into_iter().chain(outage.clone()));
        // No other tool lists the partitions of a deleted topic.
        let mut deleted = self.layout.partitions.iter().filter(|it| it.is_deleted);
        let offline = deleted.clone().find(|it| it.record.leader.is_none());
        self.plan.waiting.extend(offline.map(|it| Wait::Unhealthy(it.name())));
        let unlisted = deleted.find(|it| it.record.is_reassigned_by_client());
        self.plan.waiting.extend(unlisted.map(|it| Wait::Reassignment(it.name())));
        let mut is_emptying = false;
        for (at, from) in self.leaving_replicas() {
            let (partition, giver) = (&self.layout.partitions[at], &self.layout.brokers[from]);
            let (id, is_dead) = (giver.now.id, giver.now.state == BrokerState::Dead);
            let is_at_risk = partition.record.isr.len() < partition.record.effective_min_isr().max(2);
            if is_dead && outage.is_some() && !is_at_risk {
                continue;
            }
            let to = match self.receiver(partition, from) {
                Ok(to) => to,
                // Deleting a topic is the way past its obstacle.
                Err(_) if partition.is_deleted && !self.loses_last_copy(partition.record) => {
                    self.plan.brokers[from].replicas -= 1;
                    continue;
                }
                Err(obstacle) => {
                    self.plan.stuck.entry((id, obstacle)).or_default().push(partition.name());
                    continue;
                }
            };
            is_emptying = true;
            let down_s = self.age_ms(giver.history.changed_ms) / 1000;
            let (cause, why) = match is_dead {
                true => (MoveCause::Dead, format!("broker {id} has been down for {down_s} s")),
                false => (MoveCause::Drain, format!("broker {id} is being drained")),
            };
            let receiver = &self.layout.brokers[to];
            if receiver.can_receive() {
                self.start_copy(at, (from, to), cause, why);
            } else if receiver.now.state.is_serving() {
                self.wait(Wait::NoSample(receiver.now.id));
            }
        }
        is_emptying
    }

    /// Whether the partition is online, and no replica that stays is in sync.
    fn loses_last_copy(&self, record: &Partition) -> bool {
        let leaves = |id| record.removing.contains(id) || self.layout.broker(*id).now.state.is_leaving();
        record.leader.is_some() && record.isr.iter().all(leaves)
    }

    /// Returns the partition and broker of each. Partitions with few in-sync replicas come first, then large ones, so
    /// that small ones fill the gaps at the end. Deleted topics come last.
    fn leaving_replicas(&self) -> Vec<(usize, usize)> {
        let mut replicas = Vec::new();
        for (at, partition) in self.layout.partitions.iter().enumerate() {
            // A move that has lost its leader does not go on.
            let halted = partition.record.removing.iter().filter(|_| partition.record.leader.is_none());
            let all = partition.replicas.iter().copied().chain(halted.map(|id| self.layout.position(*id)));
            let leaving = all.filter(|it| match self.layout.brokers[*it].now.state {
                BrokerState::Dead => !partition.is_deleted,
                state => state.is_leaving(),
            });
            replicas.extend(leaving.map(|from| (at, from)));
        }
        replicas.sort_by_key(|(at, _)| {
            let partition = &self.layout.partitions[*at];
            (partition.is_deleted, partition.record.isr.len(), Reverse(partition.history.size_bytes))
        });
        replicas
    }

    /// The best broker for a replica. It may be down: racks are not given up because of a restart.
    pub(super) fn receiver(&self, partition: &PlannedPartition<'_>, from: usize) -> Result<usize, Obstacle> {
        let (layout, record) = (&self.layout, partition.record);
        if record.leader.is_none() {
            return Err(Obstacle::NoLeader);
        } else if record.is_reassigned_by_client() {
            return Err(Obstacle::Reassignment);
        } else if copy_raises_minimum(record) && !partition.is_deleted {
            return Err(Obstacle::MinimumAboveReplicas);
        }
        let (mut best, mut obstacle) = (None, Obstacle::NoBroker);
        for (to, broker) in layout.brokers.iter().enumerate() {
            let holds_it = partition.replicas.contains(&to) || record.replicas.contains(&broker.now.id);
            if holds_it || broker.now.state.is_leaving() || self.image.broker(broker.now.id).is_none() {
                continue;
            }
            // A listener that only few brokers have may be for their tools, and ends with a broker that leaves.
            if !(self.keeps_clients(partition, from, to)
                || layout.brokers[from].now.state.is_leaving() && self.listener_faults[to].is_none())
            {
                obstacle = obstacle.max(Obstacle::Listener);
                continue;
            }
            let disk_use = broker.disk_use(broker.peak_bytes + partition.bytes());
            if disk_use > broker.hard_limit {
                obstacle = Obstacle::NoSpace;
                continue;
            }
            let of_topic = layout.topic_level(partition, broker.of_topic[partition.topic_at]);
            let rank = (
                layout.in_same_rack(partition, from, to),
                !broker.can_receive(),
                disk_use > broker.soft_limit,
                broker.cost_of_receiving(&partition.weight) + TOPIC_WEIGHT * of_topic,
            );
            if best.is_none_or(|(_, best)| rank < best) {
                best = Some((to, rank));
            }
        }
        best.map(|(to, _)| to).ok_or(obstacle)
    }
}
