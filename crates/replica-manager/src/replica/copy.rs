//! What a mirror calls on the leader of a mirrored partition.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use milena_partition::Origin;
use milena_records::{LeaderEpoch, Offset};
use milena_replica::{AbortedCopy, CopyPermits, CopyStep, SourcePosition, SourceResponse};

use super::append::will_roll;
use super::{Replica, now};

/// The offsets of a leader at one moment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeaderOffsets {
    pub leader_epoch: LeaderEpoch,
    /// Whether it still copies. Offsets of a promoted partition say nothing about the source.
    pub is_mirrored: bool,
    /// Whether the log has no record.
    pub is_empty: bool,
    pub high_watermark: Offset,
    pub last_stable_offset: Offset,
    /// The source's transactions that it has aborted.
    pub aborted: Vec<AbortedCopy>,
}

impl Replica {
    /// Call this before each [`Replica::apply`].
    pub(crate) fn set_origin(&self, origin: Origin) {
        self.with(|state| state.set_origin(origin));
    }

    /// See [`milena_replica::Replica::source_position`].
    pub fn source_position(&self) -> Option<SourcePosition> {
        self.with(|state| state.source_position())?
    }

    /// See [`milena_replica::Replica::set_consistent_point`].
    pub fn set_consistent_point(&self, end: Option<Offset>) {
        self.with(|state| state.set_consistent_point(end));
    }

    /// Processes a response of the source, and wakes the followers.
    pub fn copy(
        self: &Arc<Self>,
        asked: &SourcePosition,
        response: &SourceResponse,
        permits: &CopyPermits,
    ) -> CopyStep {
        let copied = self.change(|state| {
            let before = state.checkpointed();
            let now = now();
            let is_slow = match response {
                SourceResponse::Batches { bytes, .. } => will_roll(state, bytes, now),
                SourceResponse::EmptyUpTo(_) => false,
                // It may truncate the log.
                _ => true,
            };
            let step = self.slowly_if(is_slow, || state.copy(asked, response, permits, now));
            (step, state.log_end() != asked.fetch_offset, state.checkpointed() != before)
        });
        let Some((step, has_grown, has_moved)) = copied else { return CopyStep::Again };
        if has_grown {
            self.waiters.wake_followers();
            self.isr.watch(self);
        }
        self.touched.fetch_or(has_grown || has_moved, Ordering::Relaxed);
        step
    }

    /// `None` unless this replica leads.
    pub fn leader_offsets(&self) -> Option<LeaderOffsets> {
        self.with(|state| {
            state.is_leader().then(|| LeaderOffsets {
                leader_epoch: state.leader_epoch(),
                is_mirrored: state.state().origin() == Origin::Mirrored,
                is_empty: state.log_start() == state.log_end(),
                high_watermark: state.high_watermark(),
                last_stable_offset: state.last_stable_offset(),
                aborted: state.aborted_copies().to_vec(),
            })
        })?
    }
}
