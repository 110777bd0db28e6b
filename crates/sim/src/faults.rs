//! Starts and ends faults, and makes operators' requests.

use milena_metadata::BrokerId;

use crate::control::Intent;
use crate::message::Event;
use crate::plan::Fault;
use crate::world::{TOPIC, World};

impl World {
    /// Stops a broker in controlled shutdown that leads no partition any more.
    pub(crate) fn complete_shutdown(&mut self, node: usize) {
        let down_ms = self.nodes[node].stopping.take().unwrap_or(0);
        let now = self.clock(node);
        let it = &mut self.nodes[node];
        let mut closed = Vec::new();
        for (partition, hosted) in it.hosted.iter_mut().enumerate() {
            let Some(hosted) = hosted.take() else { continue };
            it.ends[partition] = hosted.replica.log_end().0;
            closed.push(hosted.replica.close(now).map(|offsets| (partition, offsets)));
        }
        // A log that is not open, or cannot be closed, must be recovered at the next start.
        let id = BrokerId(node as i32);
        let records =
            (0..self.plan.partitions).filter_map(|index| it.image.stored_partition(TOPIC, index as i32));
        let are_all_open = records.filter(|record| record.replicas.contains(&id)).count() == closed.len();
        let closed: Result<Vec<_>, _> = closed.into_iter().collect();
        if let (Some(epoch), Ok(closed), true) = (it.epoch, closed, are_all_open) {
            it.disk.mark_clean(epoch, &closed);
        }
        self.trace(|_| format!("node {node} stops"));
        self.kill(node, down_ms);
    }

    pub(crate) fn inject_fault(&mut self, number: usize) {
        let fault = self.plan.faults[number].1.clone();
        self.stats.faults += 1;
        self.trace(|_| format!("fault {fault:?}"));
        let now = self.now;
        let mut heal = |after_ms: u64| self.queue.push(now + after_ms * 1_000, Event::Heal { number });
        match fault {
            Fault::Kill { node, down_ms } => self.kill(node, down_ms),
            Fault::DiskError { node } => {
                if self.nodes[node].epoch.is_some() {
                    self.nodes[node].disk.fail_once(&mut self.random);
                }
            }
            Fault::PowerLoss { node, down_ms } => {
                if !self.may_lose_power(node) {
                    return;
                }
                self.stop(node, true);
                self.queue.push(now + down_ms * 1_000, Event::Restart { node });
            }
            Fault::Blackout { down_ms } => {
                for node in 0..self.nodes.len() {
                    self.stop(node, true);
                    self.queue.push(now + self.random.range(1, down_ms) * 1_000, Event::Restart { node });
                }
            }
            Fault::Damage { node, partition } if self.acts.is_some() => self.handle_files(node, partition),
            Fault::Damage { node, partition } => self.damage(node, partition),
            Fault::Pause { node, for_ms } => {
                // Do not extend a pause: messages already waiting for its end would arrive after later ones.
                let it = &mut self.nodes[node];
                if it.paused_until <= now {
                    it.paused_until = now + for_ms * 1_000;
                }
            }
            Fault::Cut { from, to, for_ms } => {
                heal(for_ms);
                self.network.cut(from, to, 1);
            }
            Fault::Isolate { node, for_ms } => {
                heal(for_ms);
                self.isolate(node, 1);
            }
            Fault::Slow { for_ms } => {
                heal(for_ms);
                self.network.slow += 1;
            }
            Fault::MuteAnswers { for_ms } => {
                heal(for_ms);
                self.network.mute_answers += 1;
            }
            Fault::Elect => self.elect(),
            Fault::Shutdown { node, down_ms } => {
                if self.nodes[node].epoch.is_some() {
                    self.nodes[node].stopping = Some(down_ms);
                }
            }
            Fault::Reassign { partition, shift, count } => {
                let nodes = self.nodes.len();
                let replicas = (0..count).map(|at| BrokerId(((shift + at) % nodes) as i32)).collect();
                self.operate(Intent::Reassign { partition, replicas });
            }
            Fault::MinIsr { to } => self.operate(Intent::MinIsr { to }),
            Fault::Preferred if self.acts.is_some() => self.operate(Intent::Delete),
            Fault::Preferred => self.operate(Intent::Preferred),
            Fault::DeleteRecords { partition } => self.delete_records(partition),
        }
    }

    pub(crate) fn end_fault(&mut self, number: usize) {
        match self.plan.faults[number].1 {
            Fault::Cut { from, to, .. } => self.network.cut(from, to, -1),
            Fault::Isolate { node, .. } => self.isolate(node, -1),
            Fault::Slow { .. } => self.network.slow = self.network.slow.saturating_sub(1),
            Fault::MuteAnswers { .. } => {
                self.network.mute_answers = self.network.mute_answers.saturating_sub(1);
            }
            _ => {}
        }
    }

    fn delete_records(&mut self, partition: usize) {
        let leads = |node: &usize| {
            self.runs(*node) && self.replica(*node, partition).is_some_and(|it| it.is_leader())
        };
        let Some(node) = (0..self.nodes.len()).find(leads) else { return };
        let it = &mut self.nodes[node];
        let Some(hosted) = &mut it.hosted[partition] else { return };
        // Keep records that a producer may still retry: a new replica would not recognize the duplicates.
        let start = (hosted.replica.high_watermark().0 - 400).max(0);
        hosted.replica.delete_records(start).expect("the offset is committed");
        it.disk.checkpoints[partition] = hosted.replica.checkpointed();
        self.settle(node, partition);
    }

    fn isolate(&mut self, node: usize, by: i32) {
        for other in 0..self.nodes.len() {
            self.network.cut(node, other, by);
            self.network.cut(other, node, by);
        }
    }

    /// An operator asks some broker that runs.
    fn operate(&mut self, intent: Intent) {
        let asked = self.random.below(self.nodes.len());
        if self.runs(asked) && self.nodes[asked].epoch.is_some() {
            self.propose(asked, intent);
        }
    }

    /// Whether a power failure leaves the guaranteed number of copies: every other broker has recovered from its
    /// earlier losses.
    fn may_lose_power(&mut self, node: usize) -> bool {
        let image = self.raft.image().clone();
        for (number, it) in self.nodes.iter_mut().enumerate().filter(|(_, it)| it.tainted) {
            let id = BrokerId(number as i32);
            let in_sync = (0..self.plan.partitions).all(|partition| {
                let record = image.stored_partition(TOPIC, partition as i32);
                record.is_none_or(|record| !record.replicas.contains(&id) || record.isr.contains(&id))
            });
            let is_known = it.epoch.is_some() && image.broker(id).map(|broker| broker.epoch) == it.epoch;
            it.tainted = !(in_sync && is_known && it.up);
        }
        (0..self.nodes.len()).all(|other| other == node || !self.nodes[other].tainted)
    }
}
