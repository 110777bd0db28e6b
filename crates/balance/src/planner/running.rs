//! Moves of earlier rounds: counts them, completes those of leaderships, and cancels those that have lost their purpose.

use milena_metadata::decide::moves::{MoveStep, may_cancel};
use milena_metadata::{BrokerId, MoveCause, Partition};

use super::Planner;
use crate::Move;
use crate::layout::BrokerState;

impl Planner<'_> {
    pub(super) fn follow_running_moves(&mut self) {
        for at in 0..self.layout.partitions.len() {
            let record = self.layout.partitions[at].record;
            let (Some(cause), Some(leader)) = (record.moving, record.leader) else { continue };
            let leader = self.layout.position(leader);
            if record.is_changing_leader() {
                let between = (leader, self.layout.position(record.replicas[0]));
                self.plan.moves.push(self.step(MoveStep::Elect, at, between, cause, String::new()));
            }
            for (from, to) in record.removing.iter().zip(&record.adding) {
                let between = (self.layout.position(*from), self.layout.position(*to));
                if let Some(why) = self.reason_to_cancel(record, *to, cause).filter(|_| may_cancel(record)) {
                    self.plan.moves.push(self.step(MoveStep::Cancel, at, between, cause, why));
                    break;
                }
                let copy = self.step(MoveStep::Replica, at, between, cause, String::new());
                let bytes = copy.bytes.saturating_sub(self.layout.partitions[at].history.copied_bytes);
                if !record.isr.contains(to) {
                    self.fetched[between.1].push(bytes as f64);
                    self.sent[leader].push(bytes as f64);
                }
                self.plan.running.push(Move { bytes, ..copy });
            }
        }
    }

    fn reason_to_cancel(&self, record: &Partition, to: BrokerId, cause: MoveCause) -> Option<String> {
        let receiver = self.layout.broker(to);
        let state = receiver.now.state;
        // A copy survives a restart of its receiver.
        let stays_down =
            state == BrokerState::Down && self.age_ms(receiver.history.changed_ms) >= self.policy.settle_ms;
        let is_back =
            |id: &BrokerId| record.isr.contains(id) && self.layout.broker(*id).now.state.is_serving();
        if !self.policy.is_enabled {
            Some("the balancer is off".to_owned())
        } else if stays_down || state.is_leaving() || record.is_lost(to) {
            Some(format!("broker {to} cannot take the replica any more"))
        } else if receiver.now.disk_use.is_some_and(|used| used > receiver.hard_limit.midpoint(1.0)) {
            Some(format!("the disk of broker {to} is nearly full"))
        } else if matches!(cause, MoveCause::Dead | MoveCause::Drain) && record.removing.iter().all(is_back) {
            Some("the old replica is in sync and may stay".to_owned())
        } else {
            None
        }
    }
}
