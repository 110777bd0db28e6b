//! What a producer waits for, and the producers that wait for all in-sync replicas.

use std::collections::VecDeque;

use milena_partition::Replication;
use milena_records::{LeaderEpoch, Offset};
use milena_wire::ErrorCode;

use crate::{Appended, Replica};

/// The `acks` setting of a producer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Acks {
    /// No response is sent.
    None,
    /// Wait for the leader's write.
    Leader,
    /// Wait for all in-sync replicas.
    All,
}

impl Acks {
    /// 0, 1 or -1; anything else is INVALID_REQUIRED_ACKS.
    pub fn from_wire(acks: i16) -> Option<Self> {
        match acks {
            0 => Some(Self::None),
            1 => Some(Self::Leader),
            -1 => Some(Self::All),
            _ => None,
        }
    }
}

impl Replica {
    /// State of a batch that ends at `end` and was appended in `epoch`, for `acks=all`. A leader whose log still has the
    /// batch answers for it in a later epoch too: after an error, a producer without idempotence would write it again.
    pub fn replication_of(&self, epoch: LeaderEpoch, end: Offset) -> Replication {
        let current = self.leader_epoch();
        let is_kept = epoch != current
            && self
                .log
                .end_offset_for_epoch(epoch)
                .is_some_and(|it| it.epoch == epoch && it.end_offset >= end);
        self.state.replication_of(if is_kept { current } else { epoch }, end)
    }
}

/// Batches of one partition that wait for the in-sync replicas. `T` is how the owner reaches the producer.
///
/// They are ordered by offset, so that an advance of the high watermark looks only at the batches that it passed.
#[derive(Debug)]
pub struct WaitingAcks<T> {
    waiting: VecDeque<WaitingAck<T>>,
}

#[derive(Debug)]
struct WaitingAck<T> {
    leader_epoch: LeaderEpoch,
    end: Offset,
    producer: T,
}

impl<T> Default for WaitingAcks<T> {
    fn default() -> Self {
        Self { waiting: VecDeque::new() }
    }
}

impl<T> WaitingAcks<T> {
    /// Adds a batch. Call [`WaitingAcks::settle`] afterwards: the batch may have been replicated already.
    pub fn push(&mut self, appended: &Appended, producer: T) {
        let Appended { leader_epoch, end, .. } = *appended;
        let at = self.waiting.partition_point(|ack| ack.end <= end);
        self.waiting.insert(at, WaitingAck { leader_epoch, end, producer });
    }

    /// Removes the batches whose result is now known, and passes each to `answer`. After an error the batch may still be
    /// replicated later, since it is in the leader's log.
    pub fn settle(&mut self, replica: &Replica, mut answer: impl FnMut(T, ErrorCode)) {
        while let Some(first) = self.waiting.front() {
            let code = match replica.replication_of(first.leader_epoch, first.end) {
                Replication::Pending => return,
                Replication::Done => ErrorCode::None,
                Replication::NotEnoughReplicas => ErrorCode::NotEnoughReplicasAfterAppend,
                Replication::EpochOver => ErrorCode::NotLeaderOrFollower,
            };
            answer(self.waiting.pop_front().expect("looked at just now").producer, code);
        }
    }

    /// Keeps only the batches whose producers still wait.
    pub fn retain(&mut self, mut waits: impl FnMut(&T) -> bool) {
        self.waiting.retain(|ack| waits(&ack.producer));
    }

    /// Removes all batches, when the replica is closed.
    pub fn drain(&mut self) -> impl Iterator<Item = T> {
        self.waiting.drain(..).map(|ack| ack.producer)
    }

    /// Number of batches.
    pub fn len(&self) -> usize {
        self.waiting.len()
    }

    /// Whether no batch waits.
    pub fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }
}
