//! Producers that wait for all in-sync replicas (`acks=all`).
//!
//! They are ordered by offset, so that an advance of the high watermark wakes only producers whose batches it passed.

use std::collections::VecDeque;

use milena_partition::{ReplicaState, Replication};
use milena_records::{LeaderEpoch, Offset};
use tokio::sync::oneshot;

/// Producers that wait for one partition, ordered by the end offset of their batches.
#[derive(Default)]
pub(super) struct ParkedAcks {
    waiting: VecDeque<ParkedAck>,
    /// Length at which abandoned entries are removed next.
    sweep_at: usize,
}

struct ParkedAck {
    leader_epoch: LeaderEpoch,
    end: Offset,
    done: oneshot::Sender<Replication>,
}

/// Fewest entries among which abandoned ones are searched for.
const SWEEP: usize = 64;

impl ParkedAcks {
    /// Waits for the replication of the batch that ends at `end` and was written in `leader_epoch`. The receiver gets
    /// the result.
    pub(super) fn park(&mut self, leader_epoch: LeaderEpoch, end: Offset) -> oneshot::Receiver<Replication> {
        if self.waiting.len() >= self.sweep_at.max(SWEEP) {
            self.waiting.retain(|ack| !ack.done.is_closed());
            self.sweep_at = 2 * self.waiting.len();
        }
        let (done, outcome) = oneshot::channel();
        let at = self.waiting.partition_point(|ack| ack.end <= end);
        self.waiting.insert(at, ParkedAck { leader_epoch, end, done });
        outcome
    }

    /// Answers all producers whose result is now known.
    pub(super) fn settle(&mut self, replica: &ReplicaState) {
        while let Some(first) = self.waiting.front() {
            let outcome = replica.replication_of(first.leader_epoch, first.end);
            if outcome == Replication::Pending {
                return;
            }
            let first = self.waiting.pop_front().expect("looked at just now");
            // The receiver may be gone after a time-out.
            let _ = first.done.send(outcome);
        }
    }
}
