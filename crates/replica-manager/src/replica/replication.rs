//! What the replication streams and the ISR task call on a replica, as leader and as follower.

use std::sync::atomic::Ordering;

use bytes::Bytes;
use milena_host::NodeLocal;
use milena_partition::{EpochEnd, IsrAnswer, IsrChange, IsrLimits};
use milena_records::LeaderEpoch;
use milena_replica::{FollowStep, Follower, Outcome, Position, PositionResult, Response};
use tokio::sync::watch;

use super::append::will_roll;
use super::{Replica, now};

/// Changes whenever a follower of this process refuses to truncate its log.
pub(crate) static REFUSED: NodeLocal<watch::Sender<()>> = NodeLocal::new(watch::Sender::default);

impl Replica {
    /// As [`Replica::end`], if this follower [refuses its leader](milena_replica::Replica::refuses_leader).
    pub(crate) fn end_if_refusing(&self) -> Option<(LeaderEpoch, EpochEnd)> {
        self.with(|state| state.refuses_leader().then(|| (state.leader_epoch(), state.end())))?
    }

    /// See [`milena_replica::Replica::protected_end`].
    pub(crate) fn protected_end(&self) -> Option<milena_records::Offset> {
        self.with(|state| state.protected_end())
    }

    /// See [`milena_replica::Replica::later_epoch`].
    pub(crate) fn later_epoch(&self) -> Option<LeaderEpoch> {
        self.with(|state| state.later_epoch())?
    }

    /// Processes a follower's position; `None` if the replica is closed.
    pub(crate) fn take_position(&self, follower: &Follower, position: &Position) -> Option<PositionResult> {
        self.change(|state| state.take_position(follower, position, now()))
    }

    /// The ISR change to request now, if any, and the log end that a recovering leader reports with it.
    pub(crate) fn next_isr_change(
        &self,
        limits: &IsrLimits,
        excluded: &[i32],
    ) -> Option<(IsrChange, Option<milena_records::Offset>)> {
        self.isr_considered.store(false, Ordering::Release);
        self.change(|state| {
            let change = state.next_isr_change_without(limits, excluded, now())?;
            Some((change, state.state().owes_end().then(|| state.log_end())))
        })?
    }

    /// Applies the controller's answer to a change returned by [`Replica::next_isr_change`].
    pub(crate) fn isr_answered(&self, change: &IsrChange, answer: IsrAnswer) {
        self.change(|state| state.isr_answered(change, answer, now()));
    }

    /// Whether the ISR must be checked as time passes.
    pub(crate) fn needs_isr_checks(&self) -> bool {
        let found = self.with(|state| (state.needs_isr_checks(), state.state().uncommitted_since_ms()));
        let (needs_checks, since_ms) = found.unwrap_or_default();
        self.uncommitted_since_ms.store(since_ms.unwrap_or(i64::MAX), Ordering::Relaxed);
        needs_checks
    }

    /// For how long the high watermark has not moved although records wait, by the latest check of the ISR.
    pub fn uncommitted_ms(&self) -> Option<u64> {
        let since_ms = self.uncommitted_since_ms.load(Ordering::Relaxed);
        (since_ms != i64::MAX).then(|| (now().monotonic_ms - since_ms).max(0) as u64)
    }

    /// The position for the leader, if this replica follows, and whether it may be sent now. It waits while the log's end
    /// is not saved. It also waits while it would bring a replica back into an ISR that does not need it, although its
    /// folder is unwritable or its disk has just stalled.
    pub(crate) fn position(&self) -> Option<(Position, bool)> {
        let is_unfit = |folder: &std::path::Path| {
            let disk = self.disk.load();
            disk.is_backing_off() || disk.write_faults().of(folder).is_some()
        };
        self.with(|state| {
            let (position, leadership) = (state.position()?, state.state().leadership());
            let stays_out = !state.state().is_in_sync()
                && leadership.isr.len() >= leadership.required_copies()
                && is_unfit(state.log().dir());
            Some((position, state.log().is_end_saved() && !stays_out))
        })?
    }

    /// See [`milena_replica::Replica::uncompared_position`].
    pub(crate) fn uncompared_position(&self) -> Option<Position> {
        self.with(|state| state.uncompared_position())?
    }

    /// See [`milena_replica::Replica::compare_end`].
    pub(crate) fn compare_end(&self, position: &Position, leaders: &Bytes) -> Option<Response> {
        self.change(|state| state.compare_end(position, leaders))?
    }

    /// Processes a response of the leader.
    pub(crate) fn follow(&self, response: &Response) -> FollowStep {
        let step = self.change(|state| {
            let now = now();
            let is_slow = matches!(&response.outcome, Outcome::Batches(it) if will_roll(state, it, now));
            let step = self.slowly_if(is_slow, || state.follow(response, now));
            if !matches!(response.outcome, Outcome::Batches(_)) {
                self.publish_files_aside(state);
            }
            if state.refuses_leader() {
                REFUSED.send_replace(());
            }
            let lag = response.high_watermark.0.saturating_sub(state.log_end().0);
            self.follower_lag.store(lag, Ordering::Relaxed);
            step
        });
        self.touched.store(true, Ordering::Relaxed);
        step.unwrap_or(FollowStep::Wait)
    }

    /// Records that this replica lacks of the leader's high watermark; 0 on the leader.
    pub fn follower_lag(&self) -> i64 {
        let lag = self.follower_lag.load(Ordering::Relaxed);
        if lag > 0 && !self.is_leader() { lag } else { 0 }
    }
}
