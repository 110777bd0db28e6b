//! Moves leaderships among the replicas of a partition, which copies nothing.

use milena_metadata::MoveCause;
use milena_metadata::decide::moves::MoveStep;

use super::{MAX_MOVES, Planner};
use crate::Wait;
use crate::layout::{PlannedPartition, TRAFFIC};

/// The loads of source and destination must differ by this fraction of the average, beyond the leadership itself.
const SMALLEST_GAP: f64 = 0.03;

/// What differs between the two causes for which leaderships move.
struct LeaderGoal<'a> {
    cause: MoveCause,
    /// The weight of the number of leaderships. Their traffic has the weight 1.
    count_weight: f64,
    /// A leadership that was moved at this time or later stays.
    rests_since_ms: i64,
    /// Whether a leadership may move from the first broker to the second. The number is the first one's traffic as a
    /// multiple of the average.
    allows: &'a dyn Fn(usize, usize, f64) -> bool,
}

/// The partitions that one broker leads.
#[derive(Clone, Default)]
struct Leaderships {
    count: f64,
    traffic: f64,
    movable: Vec<usize>,
}

impl Planner<'_> {
    /// Whether a broker has been busy for long enough; notes those that have not.
    pub(super) fn has_busy_broker(&mut self) -> bool {
        let mut is_due = self.history.is_evening_traffic;
        for broker in self.layout.brokers.iter().filter(|_| self.policy.moves_leaders) {
            match broker
                .history
                .busy_since_ms
                .map(|since_ms| self.policy.traffic_after_ms - self.age_ms(since_ms))
            {
                Some(left_ms @ 1..) => self.plan.waiting.push(Wait::Busy { broker: broker.now.id, left_ms }),
                Some(_) => is_due = true,
                None => {}
            }
        }
        is_due
    }

    pub(super) fn even_out_traffic(&mut self) {
        self.move_leaderships(&LeaderGoal {
            cause: MoveCause::Traffic,
            count_weight: 0.0,
            rests_since_ms: self
                .history
                .now_ms
                .saturating_sub(self.policy.traffic_after_ms.saturating_mul(2)),
            allows: &|_, _, level| level > 1.05,
        });
        self.plan.evens_traffic = self.plan.moves.len() < MAX_MOVES;
    }

    pub(super) fn share_leaderships(&mut self, filling: &[usize]) {
        self.move_leaderships(&LeaderGoal {
            cause: MoveCause::Fill,
            count_weight: 1.0,
            rests_since_ms: self.history.fill_began_ms,
            allows: &|from, to, _| filling.contains(&from) || filling.contains(&to),
        });
    }

    fn move_leaderships(&mut self, goal: &LeaderGoal<'_>) {
        let mut led = self.leaderships(goal);
        let serving = self.layout.brokers.iter().filter(|it| it.can_receive()).count().max(1) as f64;
        let mean_count = led.iter().map(|it| it.count).sum::<f64>() / serving;
        let mean_traffic = (led.iter().map(|it| it.traffic).sum::<f64>() / serving).max(f64::EPSILON);
        while self.plan.moves.len() < MAX_MOVES
            && let Some((at, from, to)) = self.best_leadership(goal, &led, mean_count, mean_traffic)
        {
            let describe = |at: usize| {
                let (id, percent) = (self.layout.brokers[at].now.id, 100.0 * led[at].traffic / mean_traffic);
                format!("broker {id} leads {:.0} ({percent:.0} % of the average traffic)", led[at].count)
            };
            let why = format!("{}, {}", describe(from), describe(to));
            self.plan.moves.push(self.step(MoveStep::Leader, at, (from, to), goal.cause, why));
            led[from].movable.retain(|it| *it != at);
            led[from].add(&self.layout.partitions[at], -1.0);
            led[to].add(&self.layout.partitions[at], 1.0);
        }
    }

    fn leaderships(&self, goal: &LeaderGoal<'_>) -> Vec<Leaderships> {
        let mut led = vec![Leaderships::default(); self.layout.brokers.len()];
        for (at, partition) in self.layout.partitions.iter().enumerate() {
            let Some(leader) = partition.record.leader else { continue };
            // Soon after a broker's start, preferred replicas are still getting their leaderships back.
            let returns = goal.cause == MoveCause::Fill && partition.is_movable;
            let broker = &mut led[if returns { partition.replicas[0] } else { self.layout.position(leader) }];
            broker.add(partition, 1.0);
            let rests = partition.history.leader_moved_ms.is_some_and(|at_ms| at_ms >= goal.rests_since_ms);
            if partition.is_movable && !rests && (!returns || partition.record.has_preferred_leader()) {
                broker.movable.push(at);
            }
        }
        led
    }

    /// The partition, source and destination of the move that lowers the sum of the squared loads most.
    fn best_leadership(
        &self,
        goal: &LeaderGoal<'_>,
        led: &[Leaderships],
        mean_count: f64,
        mean_traffic: f64,
    ) -> Option<(usize, usize, usize)> {
        let mut best = None;
        for (from, giver) in led.iter().enumerate() {
            for &at in &giver.movable {
                let partition = &self.layout.partitions[at];
                let traffic = partition.weight[TRAFFIC];
                // A partition with next to no traffic relieves no broker.
                if goal.count_weight == 0.0 && traffic < 0.1 * mean_traffic / mean_count {
                    continue;
                }
                for &to in &partition.replicas {
                    let by_count = giver.count - led[to].count - 1.0 - SMALLEST_GAP * mean_count;
                    let by_traffic = giver.traffic - led[to].traffic - traffic - SMALLEST_GAP * mean_traffic;
                    let gain = goal.count_weight * by_count + traffic * by_traffic;
                    if gain > best.map_or(0.0, |(_, most)| most)
                        && self.layout.brokers[to].can_receive()
                        && self.keeps_clients(partition, from, to)
                        && (goal.allows)(from, to, giver.traffic / mean_traffic)
                    {
                        best = Some(((at, from, to), gain));
                    }
                }
            }
        }
        best.map(|(found, _)| found)
    }
}

impl Leaderships {
    fn add(&mut self, partition: &PlannedPartition<'_>, count: f64) {
        self.count += count;
        self.traffic = (self.traffic + count * partition.weight[TRAFFIC]).max(0.0);
    }
}
