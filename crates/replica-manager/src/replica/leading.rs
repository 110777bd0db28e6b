//! The leader's work for its followers: takes their positions, reads batches for them, maintains the ISR.
//!
//! [`milena_partition::ReplicaState`] decides.

use std::sync::atomic::Ordering;

use milena_log::ReadPlan;
use milena_partition::{
    EpochRefusal, FetchRefusal, FetchVerdict, FollowerFetch, IsrAnswer, IsrChange, Patience, Role,
};
use milena_peer::replica::message::{Diverging, PartitionBatches, Position, Refusal};
use milena_records::{LeaderEpoch, Offset};
use milena_server_common::clock;
use tracing::error;

use super::{OpenReplica, Replica};

/// The follower that sends a position.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Follower {
    /// Its broker id.
    pub(crate) broker: i32,
    /// Its broker epoch (KIP-903).
    pub(crate) broker_epoch: i64,
}

/// Result of a follower's position.
pub(crate) enum PositionResult {
    /// Accepted: to be answered when there are new batches.
    Accepted {
        /// The follower is outside the ISR and may qualify for it.
        isr_may_change: bool,
    },
    /// Refused, with this response.
    Refused(Box<PartitionBatches>),
    /// The partition was deleted, or the broker is shutting down.
    Closed,
}

impl Replica {
    /// Processes a follower's position: the follower has everything before it.
    pub(crate) fn take_position(&self, follower: &Follower, position: &Position) -> PositionResult {
        let judged = self.with(|state| {
            let before = state.replica.high_watermark();
            let log_start =
                |state: &OpenReplica| state.replica.follower(follower.broker).map(|it| it.log_start);
            let start_before = log_start(state);
            let stated = state.take_position(follower, position);
            let moved = state.replica.high_watermark() > before;
            if moved {
                state.settle_acks();
            }
            // DeleteRecords waits for the log start of the followers.
            (stated, moved || log_start(state) != start_before)
        });
        let Some((stated, moved)) = judged else { return PositionResult::Closed };
        if moved {
            self.waiters.wake();
        }
        stated
    }

    /// The response to a position that was accepted in `leader_epoch`. Without records and refusal it only reports the
    /// leader's offsets.
    pub(crate) fn feed(&self, leader_epoch: i32, fetch_offset: i64, max_bytes: usize) -> PartitionBatches {
        let answer = PartitionBatches { leader_epoch, fetch_offset, ..PartitionBatches::default() };
        let mut from = Offset(fetch_offset);
        loop {
            let planned =
                self.with(|state| (state.plan_feed(answer.clone(), from, max_bytes), state.log.removals()));
            let ((mut answer, plan), removals) =
                planned.unwrap_or_else(|| ((refuse(answer.clone(), Refusal::UnknownTopic), None), 0));
            let beyond = plan.as_ref().and_then(ReadPlan::beyond);
            match plan.map(ReadPlan::run) {
                None => {}
                Some(Ok(slice)) => {
                    if let Some(next) = beyond.filter(|next| slice.is_gap_up_to(*next)) {
                        from = next;
                        continue;
                    }
                    answer.records = slice.bytes;
                }
                Some(Err(error)) => {
                    error!(topic = %self.topic, partition = self.index, %error, "read for a follower failed");
                    self.read_failed(&error, removals);
                    answer = refuse(answer, Refusal::StorageError);
                }
            }
            return answer;
        }
    }

    /// The ISR change to request now, if any.
    pub(crate) fn next_isr_change(&self, patience: &Patience) -> Option<IsrChange> {
        self.isr_considered.store(false, Ordering::Release);
        self.with_wakeup(|state| state.replica.next_isr_change(clock::monotonic_ms(), patience)).flatten()
    }

    /// Applies the controller's answer to a change returned by [`Replica::next_isr_change`].
    pub(crate) fn isr_answered(&self, change: &IsrChange, answer: IsrAnswer) {
        self.with_wakeup(|state| state.replica.isr_answered(change, answer, clock::monotonic_ms()));
    }

    /// Whether the ISR must be checked as time passes: some records are not committed, a member of the ISR lags behind,
    /// or a change of the ISR is pending.
    pub(crate) fn needs_isr_checks(&self) -> bool {
        self.with(|state| state.needs_isr_checks()).unwrap_or(false)
    }

    /// Runs `act`, which may advance the high watermark, and wakes the waiting requests if it did.
    fn with_wakeup<T>(&self, act: impl FnOnce(&mut OpenReplica) -> T) -> Option<T> {
        let done = self.with(|state| {
            let before = state.replica.high_watermark();
            let done = act(state);
            state.settle_acks();
            (done, state.replica.high_watermark() > before)
        });
        let (done, moved) = done?;
        if moved {
            self.waiters.wake();
        }
        Some(done)
    }
}

impl OpenReplica {
    fn take_position(&mut self, follower: &Follower, position: &Position) -> PositionResult {
        let fetch = FollowerFetch {
            replica: follower.broker,
            broker_epoch: follower.broker_epoch,
            leader_epoch: LeaderEpoch(position.leader_epoch),
            fetch_offset: Offset(position.fetch_offset),
            last_fetched_epoch: position.last_fetched_epoch.map_or(LeaderEpoch::NONE, LeaderEpoch),
            log_start: Offset(position.log_start),
        };
        let verdict = self.replica.follower_fetched(&fetch, clock::monotonic_ms(), self.log.epochs());
        let answer = PartitionBatches {
            leader_epoch: position.leader_epoch,
            fetch_offset: position.fetch_offset,
            last_fetched_epoch: position.last_fetched_epoch,
            high_watermark: self.replica.high_watermark().0,
            log_start: self.log.log_start().0,
            log_end: self.log.log_end().0,
            ..PartitionBatches::default()
        };
        let refusal = match verdict {
            Ok(FetchVerdict::Read) => {
                let isr_may_change = !self.replica.leadership().isr.contains(&follower.broker);
                return PositionResult::Accepted { isr_may_change };
            }
            Ok(FetchVerdict::Diverging(end)) => {
                let diverging = Diverging { epoch: end.epoch.0, end_offset: end.end_offset.0 };
                return PositionResult::Refused(Box::new(PartitionBatches {
                    diverging: Some(diverging),
                    ..answer
                }));
            }
            Err(FetchRefusal::Epoch(EpochRefusal::Fenced { .. })) => Refusal::FencedLeaderEpoch,
            Err(FetchRefusal::Epoch(EpochRefusal::Unknown { .. }) | FetchRefusal::NotReplica(_)) => {
                Refusal::UnknownLeaderEpoch
            }
            Err(FetchRefusal::NotLeader | FetchRefusal::EarlierLife { .. }) => Refusal::NotLeader,
            Err(FetchRefusal::OutOfRange { .. }) => Refusal::OffsetOutOfRange,
        };
        PositionResult::Refused(Box::new(refuse(answer, refusal)))
    }

    fn plan_feed(
        &self,
        mut answer: PartitionBatches,
        from: Offset,
        max_bytes: usize,
    ) -> (PartitionBatches, Option<ReadPlan>) {
        let (log_start, log_end) = (self.log.log_start(), self.log.log_end());
        answer.high_watermark = self.replica.high_watermark().0;
        (answer.log_start, answer.log_end) = (log_start.0, log_end.0);
        let leadership = self.replica.leadership();
        if self.replica.role() != Role::Leader || leadership.leader_epoch.0 != answer.leader_epoch {
            return (refuse(answer, Refusal::NotLeader), None);
        }
        if from >= log_end {
            return (answer, None);
        }
        if from < log_start {
            return (refuse(answer, Refusal::OffsetOutOfRange), None);
        }
        match self.log.plan_read(from, max_bytes, log_end, true) {
            Ok(plan) => (answer, Some(plan)),
            Err(error) => {
                error!(%error, "read for a follower failed");
                (refuse(answer, Refusal::StorageError), None)
            }
        }
    }

    fn needs_isr_checks(&self) -> bool {
        if self.replica.role() != Role::Leader {
            return false;
        }
        let end = self.replica.log_end();
        let lags =
            |id: &i32| self.replica.follower(*id).is_some_and(|it| it.log_end.is_none_or(|at| at < end));
        self.replica.is_isr_change_pending()
            || self.replica.high_watermark() < end
            || self.replica.leadership().isr.iter().any(lags)
            || self.replica.has_joiners()
    }
}

fn refuse(answer: PartitionBatches, refusal: Refusal) -> PartitionBatches {
    PartitionBatches { refusal: refusal.into(), ..answer }
}
