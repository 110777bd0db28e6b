//! Gives new and returned brokers their share: first replicas, then leaderships.
//!
//! Replicas move only to these brokers, and each replica at most once, so the moves come to an end.

use std::cmp::Ordering;
use std::collections::VecDeque;

use milena_metadata::MoveCause;

use super::racks::SAME_RACK;
use super::{MAX_MOVES, Planner, TOPIC_WEIGHT};
use crate::Wait;
use crate::layout::{BrokerState, COUNT, SIZE, TRAFFIC, Weight};

/// The loads of source and destination must differ by this fraction of a share, beyond the replica itself.
const SMALLEST_GAP: f64 = 0.01;
/// As [`SMALLEST_GAP`], for brokers that have equally many replicas of the topic.
const EXCHANGE_GAP: f64 = 0.1;
/// Partitions among which one plan chooses for a receiver.
const SHORTLIST: usize = 1_000;

/// A replica that could move to a receiver.
struct Offer {
    at: usize,
    from: usize,
    separates_racks: bool,
    gain: f64,
}

impl Planner<'_> {
    pub(super) fn fill_brokers(&mut self) {
        let mut filling = Vec::new();
        for (at, broker) in self.layout.brokers.iter().enumerate() {
            let is_full = broker.disk_use(broker.peak_bytes) > broker.soft_limit;
            match broker.now.state {
                BrokerState::Filling if let Some(fault) = &self.listener_faults[at] => {
                    self.plan.waiting.push(Wait::Listener(fault.clone()));
                }
                BrokerState::Filling if is_full => self.plan.waiting.push(Wait::TooFullToFill(broker.now.id)),
                BrokerState::Filling => filling.push(at),
                _ => {}
            }
        }
        // The receivers take turns, so that the first one does not get all the best replicas.
        let mut turns: VecDeque<_> = filling.iter().map(|to| (*to, Vec::new())).collect();
        while self.plan.moves.len() < MAX_MOVES
            && let Some((to, mut shortlist)) = turns.pop_front()
        {
            let Some(Offer { at, from, separates_racks, .. }) = self.best_offer(to, &mut shortlist) else {
                continue;
            };
            let (cause, why) = match separates_racks {
                true => (MoveCause::Rack, SAME_RACK.to_owned()),
                false => (MoveCause::Fill, format!("{}, {}", self.holdings(from), self.holdings(to))),
            };
            if self.start_copy(at, (from, to), cause, why) {
                turns.push_back((to, shortlist));
            }
        }
        if self.is_at_rest() && self.policy.moves_leaders {
            self.share_leaderships(&filling);
        }
        if self.is_at_rest() {
            self.plan.filled = filling.iter().map(|at| self.layout.brokers[*at].now.id).collect();
        }
    }

    fn holdings(&self, at: usize) -> String {
        let broker = &self.layout.brokers[at];
        let mib = broker.final_bytes / 1_048_576.0;
        format!("broker {} has {:.0} replicas ({mib:.0} MiB)", broker.now.id, broker.load[COUNT])
    }

    /// The best move to `to`. `shortlist` keeps the best partitions from one call to the next, because a search of all
    /// partitions for each move would take seconds in a large cluster.
    fn best_offer(&self, to: usize, shortlist: &mut Vec<usize>) -> Option<Offer> {
        let aim = self.aim(to);
        shortlist.iter().filter_map(|at| self.offer(*at, to, &aim)).max_by(Offer::compare).or_else(|| {
            let mut offers: Vec<Offer> =
                (0..self.layout.partitions.len()).filter_map(|at| self.offer(at, to, &aim)).collect();
            if offers.len() > SHORTLIST {
                offers.select_nth_unstable_by(SHORTLIST, |one, other| other.compare(one));
                offers.truncate(SHORTLIST);
            }
            *shortlist = offers.iter().map(|it| it.at).collect();
            offers.into_iter().max_by(Offer::compare)
        })
    }

    /// The best move of a replica of one partition to `to`, if any is of use.
    fn offer(&self, at: usize, to: usize, aim: &Weight) -> Option<Offer> {
        let layout = &self.layout;
        let (partition, receiver) = (&layout.partitions[at], &layout.brokers[to]);
        let fits = receiver.disk_use(receiver.peak_bytes + partition.bytes()) <= receiver.soft_limit;
        if !partition.is_movable || !fits || partition.replicas.contains(&to) {
            return None;
        }
        let weight = &partition.weight;
        let (cost, length) = (receiver.cost_of_receiving(weight), dot(weight, weight).sqrt());
        let from_broker = |&from: &usize| {
            let giver = &layout.brokers[from];
            let racks =
                layout.in_same_rack(partition, from, to).cmp(&layout.in_same_rack(partition, from, from));
            // Relative to the replica's weight, so that number, size and traffic reach the share together. With the
            // largest replicas first, the bytes would overshoot while the number catches up.
            let gain = (giver.gain_of_giving(weight) - cost) / length;
            let surplus =
                giver.of_topic[partition.topic_at].checked_sub(receiver.of_topic[partition.topic_at]);
            let least_gain = match surplus {
                Some(1..) => SMALLEST_GAP,
                // The topic becomes less even, but the source can take a smaller replica in exchange.
                Some(0) if giver.now.state == BrokerState::Filling => EXCHANGE_GAP,
                _ => f64::INFINITY,
            };
            let evens_out = racks.is_eq() && gain > least_gain && cost < dot(weight, aim);
            let is_of_use = (evens_out || racks.is_lt())
                && self.keeps_clients(partition, from, to)
                && !partition.has_arrived(giver.now.id, self.history.fill_began_ms);
            is_of_use.then(|| {
                let gain = gain
                    + TOPIC_WEIGHT * layout.topic_level(partition, surplus.unwrap_or(0).saturating_sub(1));
                Offer { at, from, separates_racks: racks.is_lt(), gain }
            })
        };
        partition.replicas.iter().filter_map(from_broker).max_by(Offer::compare)
    }

    /// The load to which a broker is filled, as a multiple of its share. It is above 1 in a rack with few brokers.
    fn aim(&self, to: usize) -> Weight {
        let rack = self.layout.brokers[to].rack;
        let in_rack = || self.layout.brokers.iter().filter(|it| it.rack == rack && it.now.state.is_serving());
        std::array::from_fn(|of| {
            (in_rack().map(|it| it.load[of]).sum::<f64>() / in_rack().map(|it| it.share[of]).sum::<f64>())
                .max(1.0)
        })
    }
}

impl Offer {
    fn compare(&self, other: &Self) -> Ordering {
        self.separates_racks.cmp(&other.separates_racks).then(self.gain.total_cmp(&other.gain))
    }
}

fn dot(one: &Weight, other: &Weight) -> f64 {
    one[COUNT] * other[COUNT] + one[SIZE] * other[SIZE] + one[TRAFFIC] * other[TRAFFIC]
}
