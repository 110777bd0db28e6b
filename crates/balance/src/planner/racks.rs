//! Separates replicas that share a rack, as they do after racks were set on a running cluster.
//!
//! Each move lowers the number of such pairs, so the moves come to an end.

use std::collections::BTreeMap;

use milena_metadata::MoveCause;

use super::{MAX_MOVES, Planner};
use crate::layout::PlannedPartition;

pub(super) const SAME_RACK: &str = "two replicas are in one rack";

impl Planner<'_> {
    /// The partitions for which another rack would be better. There are none while a broker lacks its rack: the next
    /// restart may put it into any of them.
    pub(super) fn crowded_partitions(&self) -> Vec<usize> {
        let serving = self.layout.brokers.iter().enumerate().filter(|(_, it)| it.now.state.is_serving());
        let one_of_each = BTreeMap::from_iter(serving.map(|(at, it)| (it.rack, at)));
        if one_of_each.len() < 2 || self.image.live_brokers().any(|it| it.rack.is_none()) {
            return Vec::new();
        }
        let is_crowded = |at: &usize| {
            let partition = &self.layout.partitions[*at];
            let can_improve =
                |from: &usize| one_of_each.values().any(|to| self.separates(partition, *from, *to));
            partition.is_movable && partition.replicas.iter().any(can_improve)
        };
        (0..self.layout.partitions.len()).filter(is_crowded).collect()
    }

    pub(super) fn separate_racks(&mut self, crowded: &[usize]) {
        for &at in crowded {
            if self.plan.moves.len() < MAX_MOVES
                && let Some(brokers) = self.separation(&self.layout.partitions[at])
            {
                self.start_copy(at, brokers, MoveCause::Rack, SAME_RACK.to_owned());
            }
        }
    }

    /// The source and the destination of the best move. The preferred leader stays, so leaderships stay as even as
    /// they are.
    fn separation(&self, partition: &PlannedPartition<'_>) -> Option<(usize, usize)> {
        let moves = partition.replicas.iter().skip(1).filter_map(|&from| {
            let to = self.receiver(partition, from).ok()?;
            let receiver = &self.layout.brokers[to];
            let fits = receiver.disk_use(receiver.peak_bytes + partition.bytes()) <= receiver.soft_limit;
            (fits && receiver.can_receive() && self.separates(partition, from, to)).then_some((from, to))
        });
        let gain = |from: usize| self.layout.brokers[from].gain_of_giving(&partition.weight);
        moves.max_by(|one, other| gain(one.0).total_cmp(&gain(other.0)))
    }

    fn separates(&self, partition: &PlannedPartition<'_>, from: usize, to: usize) -> bool {
        self.layout.in_same_rack(partition, from, to) < self.layout.in_same_rack(partition, from, from)
    }
}
