//! Relieves disks that are filling up.

use milena_metadata::MoveCause;

use super::{MAX_MOVES, Planner};
use crate::Wait;
use crate::layout::{PlannedPartition, is_movable};
use crate::policy::DISK_MARGIN;

/// How long a replica that was moved is not moved again for disk space.
const REST_MS: i64 = 6 * 3_600_000;
/// A replica that takes less than this fraction of the disk is not worth a move.
const SMALLEST_RELIEF: f64 = 1e-5;

impl Planner<'_> {
    pub(super) fn relieve_disks(&mut self) {
        for from in 0..self.layout.brokers.len() {
            let broker = &self.layout.brokers[from];
            let (id, is_full) =
                (broker.now.id, broker.now.disk_use.is_some_and(|it| it > self.policy.disk_mark));
            match broker.history.full_since_ms {
                _ if !broker.can_receive() && !broker.now.is_full() => {}
                // It serves no client until it has space, so there is nothing to wait for.
                Some(_) if broker.now.is_full() => self.relieve(from),
                Some(since_ms) => {
                    let left_ms = self.policy.settle_ms - self.age_ms(since_ms);
                    if left_ms > 0 {
                        self.wait(Wait::DiskFills { broker: id, left_ms });
                    }
                    if left_ms <= 0 || self.is_forecast {
                        self.relieve(from);
                    }
                }
                // The other disks are about as full.
                None if is_full && broker.disk_use(broker.final_bytes) > self.policy.disk_mark => {
                    self.wait(Wait::NoRelief(id));
                }
                None => {}
            }
        }
    }

    fn relieve(&mut self, from: usize) {
        let near_mean = self.history.mean_disk_use + DISK_MARGIN / 2.0;
        let aim = near_mean.max(self.policy.disk_mark - 2.0 * DISK_MARGIN);
        let limit = near_mean.clamp(self.policy.soft_disk_limit(), self.policy.hard_disk_limit());
        for _ in 0..MAX_MOVES {
            let giver = &self.layout.brokers[from];
            let (id, used) = (giver.now.id, giver.disk_use(giver.final_bytes));
            let Some((at, to)) = self.best_relief(from, used - aim, limit) else {
                match used > self.policy.disk_mark.max(aim) {
                    true => self.wait(Wait::NoRelief(id)),
                    false => self.plan.relieved.push(id),
                }
                return;
            };
            let why = format!(
                "the disk of broker {id} is {:.0} % full, the aim is {:.0} %",
                100.0 * used,
                100.0 * aim
            );
            if !self.start_copy(at, (from, to), MoveCause::Disk, why) {
                return;
            }
        }
    }

    /// The partition whose size is closest to `excess`, which is a fraction of the disk, and the broker that should
    /// receive it.
    fn best_relief(&self, from: usize, excess: f64, limit: f64) -> Option<(usize, usize)> {
        let giver = &self.layout.brokers[from];
        let disk_bytes = giver.history.disk.filter(|_| excess > 0.0)?.size;
        let mut best = None;
        for (at, partition) in self.layout.partitions.iter().enumerate() {
            let relief = partition.bytes() / disk_bytes;
            let miss = (relief - excess).abs();
            let may_move = || match giver.now.is_full() {
                true => {
                    is_movable(partition.record, self.policy, Some(giver.now.id)) && !partition.is_planned
                }
                false => {
                    partition.is_movable
                        && !partition.has_arrived(giver.now.id, self.history.now_ms - REST_MS)
                }
            };
            if relief >= SMALLEST_RELIEF
                && !partition.is_deleted
                && partition.replicas.contains(&from)
                && best.is_none_or(|(_, least)| miss < least)
                && may_move()
                && let Some(to) = self.emptiest_disk(partition, from, limit)
            {
                best = Some(((at, to), miss));
            }
        }
        best.map(|(found, _)| found)
    }

    fn emptiest_disk(&self, partition: &PlannedPartition<'_>, from: usize, limit: f64) -> Option<usize> {
        let layout = &self.layout;
        let giver = &layout.brokers[from];
        let limit = limit.min(giver.disk_use(giver.final_bytes));
        let used =
            |to: &usize| layout.brokers[*to].disk_use(layout.brokers[*to].peak_bytes + partition.bytes());
        (0..layout.brokers.len())
            .filter(|to| {
                layout.brokers[*to].can_receive()
                    && !partition.replicas.contains(to)
                    && used(to) < limit
                    && self.keeps_clients(partition, from, *to)
            })
            .filter(|to| {
                layout.in_same_rack(partition, from, *to) <= layout.in_same_rack(partition, from, from)
            })
            .min_by(|one, other| used(one).total_cmp(&used(other)))
    }
}
