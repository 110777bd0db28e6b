//! Makes a plan: one file for each cause, the most urgent first. This file has what they share.

mod disks;
mod fill;
mod leaders;
mod leaving;
mod racks;
mod running;

use milena_metadata::decide::moves::MoveStep;
use milena_metadata::{BrokerId, Image, ListenerFault, ListenerFaultKind, MoveCause};

use crate::layout::{BrokerState, Layout, PlannedBroker, PlannedPartition};
use crate::{History, Move, Plan, Policy, Wait};

/// Large copies that one broker fetches at a time.
const MAX_FETCHED: usize = 2;
/// Large copies that one broker sends at a time.
const MAX_SENT: usize = 4;
/// The limit for concurrent copies that are small enough to finish together within a round.
const MAX_SMALL: usize = 32;
/// The maximum number of moves for even load in one plan; each makes clients refresh their metadata.
const MAX_MOVES: usize = 200;
/// The weight of spreading each topic. The number, size and traffic of replicas each have the weight 1.
const TOPIC_WEIGHT: f64 = 0.25;

/// The steps to take now.
pub fn plan(image: &Image, history: &History, policy: &Policy) -> Plan {
    Planner::new(image, history, policy, &[]).run()
}

/// The moves that would follow if nothing had to wait and `also_drained` were drained; for reports only.
pub fn forecast(image: &Image, history: &History, policy: &Policy, also_drained: &[BrokerId]) -> Plan {
    Planner { is_forecast: true, ..Planner::new(image, history, policy, also_drained) }.run()
}

struct Planner<'a> {
    image: &'a Image,
    history: &'a History,
    policy: &'a Policy,
    is_forecast: bool,
    layout: Layout<'a>,
    /// For each broker, the first fault that shuts the clients of others out.
    listener_faults: Vec<Option<ListenerFault>>,
    /// Sizes of the copies that each broker fetches.
    fetched: Vec<Vec<f64>>,
    /// Sizes of the copies that each broker sends.
    sent: Vec<Vec<f64>>,
    plan: Plan,
}

impl<'a> Planner<'a> {
    fn new(image: &'a Image, history: &'a History, policy: &'a Policy, also_drained: &[BrokerId]) -> Self {
        let layout = Layout::new(image, history, policy, also_drained);
        let plan =
            Plan { brokers: layout.brokers.iter().map(|it| it.now.clone()).collect(), ..Plan::default() };
        let none = vec![Vec::new(); layout.brokers.len()];
        let fault = |id| image.listener_faults(id).into_iter().find(ListenerFault::shuts_clients_out);
        let listener_faults = layout.brokers.iter().map(|it| fault(it.now.id)).collect();
        Self {
            image,
            history,
            policy,
            is_forecast: false,
            layout,
            listener_faults,
            fetched: none.clone(),
            sent: none,
            plan,
        }
    }

    fn run(mut self) -> Plan {
        self.follow_running_moves();
        // The layout counts a cancelled move as complete, so no further move can be planned on it.
        let cancels = self.plan.moves.iter().any(|it| it.step == MoveStep::Cancel);
        if !self.policy.is_enabled || ((self.policy.is_paused || cancels) && !self.is_forecast) {
            return self.plan;
        }
        let is_emptying = self.empty_leaving_brokers();
        self.relieve_disks();
        let has_filling = self.layout.brokers.iter().any(|it| it.now.state == BrokerState::Filling);
        let has_busy = self.has_busy_broker();
        let crowded = self.crowded_partitions();
        if is_emptying || !(has_filling || has_busy || !crowded.is_empty()) || !self.is_calm() {
            return self.plan;
        }
        if has_filling {
            self.fill_brokers();
        }
        if !has_filling || self.is_at_rest() {
            self.separate_racks(&crowded);
        }
        if has_busy && self.is_at_rest() {
            self.even_out_traffic();
        }
        self.plan
    }

    /// Whether load may be evened out; notes the reason if not.
    fn is_calm(&mut self) -> bool {
        let Some(incident) = self.incident() else { return true };
        let only_takes_time = matches!(incident, Wait::Settling { .. });
        self.plan.waiting.retain(|it| *it != incident);
        self.plan.waiting.insert(0, incident);
        self.is_forecast && only_takes_time
    }

    fn incident(&self) -> Option<Wait> {
        let Layout { brokers, partitions, .. } = &self.layout;
        if let Some(wait) = self.outage().or_else(|| self.down_brokers().into_iter().next()) {
            return Some(wait);
        }
        if let Some(silent) = brokers.iter().find(|it| it.now.state.is_serving() && !it.can_receive()) {
            return Some(Wait::NoSample(silent.now.id));
        }
        for partition @ PlannedPartition { record, .. } in partitions.iter().filter(|it| !it.is_deleted) {
            if record.is_reassigned_by_client() {
                return Some(Wait::Reassignment(partition.name()));
            }
            let mut missing =
                record.replicas.iter().filter(|id| !record.isr.contains(id) && !record.adding.contains(id));
            if missing.any(|id| !self.layout.broker(*id).now.state.is_leaving()) {
                return Some(Wait::Unhealthy(partition.name()));
            }
        }
        let changed_ms = brokers.iter().map(|it| it.history.changed_ms).max()?;
        let left_ms = self.policy.settle_ms - self.age_ms(changed_ms);
        (left_ms > 0).then_some(Wait::Settling { left_ms })
    }

    fn down_brokers(&self) -> Vec<Wait> {
        let down = self.layout.brokers.iter().filter(|it| it.now.state == BrokerState::Down);
        let wait = |it: &PlannedBroker| {
            let (broker, left_ms) =
                (it.now.id, self.policy.dead_after_ms - self.age_ms(it.history.changed_ms));
            if it.now.is_full() { Wait::Full { broker, left_ms } } else { Wait::Down { broker, left_ms } }
        };
        down.map(wait).collect()
    }

    /// Detects that many brokers are down at once, which points to a common cause. They are likely to return, and
    /// copies of all their data would overload the others.
    fn outage(&self) -> Option<Wait> {
        let is_down = |state| matches!(state, BrokerState::Down | BrokerState::Dead);
        let down = self.plan.brokers.iter().filter(|it| is_down(it.state) && it.replicas > 0).count();
        let brokers = down + self.plan.brokers.iter().filter(|it| it.state.is_serving()).count();
        (down > 1 && 4 * down > brokers).then_some(Wait::Outage { down, brokers })
    }

    fn is_at_rest(&self) -> bool {
        self.plan.moves.is_empty() && self.plan.running.is_empty()
    }

    /// Whether the partition's clients could still reach its leader after a move between these brokers.
    fn keeps_clients(&self, partition: &PlannedPartition<'_>, from: usize, to: usize) -> bool {
        let id = |at: usize| self.layout.brokers[at].now.id;
        partition.record.leader.is_none_or(|leader| {
            let passes_leadership = id(from) == leader || partition.replicas.first() == Some(&from);
            let shares_address = matches!(
                self.listener_faults[to],
                Some(ListenerFault { kind: ListenerFaultKind::SharedAddress { .. }, .. })
            );
            !passes_leadership || (!shares_address && self.image.keeps_listeners(leader, id(to)))
        })
    }

    fn age_ms(&self, since_ms: i64) -> i64 {
        self.history.now_ms - since_ms
    }

    fn wait(&mut self, wait: Wait) {
        if !self.plan.waiting.contains(&wait) {
            self.plan.waiting.push(wait);
        }
    }

    /// Moves a replica, unless its leader or the receiver has reached its limit of concurrent copies.
    fn start_copy(&mut self, at: usize, (from, to): (usize, usize), cause: MoveCause, why: String) -> bool {
        let partition = &self.layout.partitions[at];
        let Some(leader) = partition.record.leader.map(|id| self.layout.position(id)) else { return false };
        let bytes = partition.bytes();
        let has_capacity = |broker: usize, copies: &[f64], most: usize| {
            let rate = self.history.copy_rate(self.layout.brokers[broker].now.id) as f64;
            let in_one_round = rate * self.policy.interval_ms as f64 / 1e3;
            copies.len() < most
                || (copies.len() < MAX_SMALL && copies.iter().sum::<f64>() + bytes <= in_one_round)
        };
        let may_start = self.is_forecast
            || (has_capacity(to, &self.fetched[to], MAX_FETCHED)
                && has_capacity(leader, &self.sent[leader], MAX_SENT));
        if may_start {
            self.fetched[to].push(bytes);
            self.sent[leader].push(bytes);
            self.plan.moves.push(self.step(MoveStep::Replica, at, (from, to), cause, why));
            self.layout.move_replica(at, from, to);
        }
        may_start
    }

    fn step(
        &self,
        step: MoveStep,
        at: usize,
        (from, to): (usize, usize),
        cause: MoveCause,
        why: String,
    ) -> Move {
        let partition = &self.layout.partitions[at];
        Move {
            step,
            topic: partition.topic.name.clone(),
            topic_id: partition.topic.id,
            index: partition.index,
            from: self.layout.brokers[from].now.id,
            to: self.layout.brokers[to].now.id,
            bytes: if step == MoveStep::Replica { partition.history.size_bytes } else { 0 },
            cause,
            why,
        }
    }
}
