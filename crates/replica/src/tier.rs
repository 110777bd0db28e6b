//! A replica whose older records are in tiered storage.
//!
//! What the committed pointer covers is final. A leader whose log ends earlier, or has other records there, drops its log
//! and goes on at the tier's end. So does a follower whose next record the leader no longer has on its disk.

use std::ops::Range;
use std::sync::Arc;

use milena_bug_switches::{Bug, is_on};
use milena_config::TopicConfig;
use milena_log::{Error, Reason};
use milena_metadata::tier::TierPointer;
use milena_partition::{LogBounds, Marker, Origin, ProducerEntry, ReplicaState};
use milena_records::{LeaderEpoch, Offset, TransactionResult};
use tracing::{info, warn};

use crate::{FollowStep, HeaderRead, Now, Read, RecoveredLog, Replica};

/// Offsets that must be read from the tier.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RemoteRange {
    /// Names their manifest.
    pub pointer: Arc<TierPointer>,
    /// Never empty.
    pub offsets: Range<Offset>,
}

/// Where a log begins anew.
#[derive(Debug, Clone)]
pub struct TierEnd {
    /// At the end of this pointer.
    pub pointer: Arc<TierPointer>,
    /// The producers there, from the manifest.
    pub producers: Vec<ProducerEntry>,
}

#[derive(Debug)]
pub(crate) struct TierState {
    pointer: Arc<TierPointer>,
    /// Whether the leader's latest response said that the next record is only in the tier.
    is_moved: bool,
    /// Where this follower begins if the leader says so again.
    offered: Option<TierEnd>,
}

impl Replica {
    /// Like [`Replica::new`], for a partition that may have older records in the tier.
    pub fn tiered(
        broker: i32,
        config: Arc<TopicConfig>,
        log: RecoveredLog,
        pointer: Option<Arc<TierPointer>>,
    ) -> Self {
        let checkpointed = log.log_start;
        let mut replica = Self::new(broker, config, log);
        if pointer.is_some() {
            let bounds = LogBounds { start: checkpointed.min(replica.local_start()), end: replica.log_end() };
            replica.state = ReplicaState::new(broker, bounds, replica.high_watermark());
            replica.set_tier(pointer);
        }
        replica
    }

    /// Applies a newer pointer. Call this before [`Replica::apply`] with the same metadata.
    pub fn set_tier(&mut self, pointer: Option<Arc<TierPointer>>) {
        let before = self.tier.take();
        let same = before.filter(|it| pointer.as_ref().is_some_and(|now| now.folder == it.pointer.folder));
        let (is_moved, offered) = same.map(|it| (it.is_moved, it.offered)).unwrap_or_default();
        self.tier = pointer.map(|pointer| Box::new(TierState { pointer, is_moved, offered }));
        if self.tier.is_none() {
            self.state.hold(self.later_epoch().is_some());
            self.log.set_earlier_epochs(&[], self.local_start());
        }
        self.settle_log_start();
    }

    /// The newest pointer that was applied.
    pub fn tier(&self) -> Option<&Arc<TierPointer>> {
        self.tier.as_ref().map(|it| &it.pointer)
    }

    /// Makes the stable records below `end` due for their upload, unless the topic delays that on purpose.
    pub fn want_upload(&mut self, end: Offset) {
        let lag = self.config.copy_lag();
        if self.state.origin() != Origin::Mirrored
            && (lag.ms == 0 || lag.bytes == 0 || self.config.tier_backup())
        {
            self.wanted_upload = self.wanted_upload.max(end).min(self.last_stable_offset());
        }
    }

    /// Whether this leader has not uploaded such records yet.
    pub fn owes_upload(&self) -> bool {
        let uploaded = self.tier().map_or(Offset::ZERO, |it| it.end).max(self.local_start());
        self.is_leader() && self.config.uploads() && uploaded < self.wanted_upload
    }

    /// The settings in force.
    pub fn config(&self) -> &Arc<TopicConfig> {
        &self.config
    }

    /// The offsets that this replica has only in the tier.
    pub fn remote_range(&self) -> Option<RemoteRange> {
        let offsets = self.log_start()..self.local_start();
        self.tier().filter(|_| !offsets.is_empty()).map(|it| RemoteRange { pointer: Arc::clone(it), offsets })
    }

    /// The pointer at whose end this replica must go on, while it waits for [`Replica::offer_tier_end`].
    pub fn wanted_tier_end(&self) -> Option<&Arc<TierPointer>> {
        let tier = self.tier.as_ref()?;
        let is_behind = tier.is_moved && tier.offered.is_none() && self.log_end() < tier.pointer.end;
        (self.state.is_held() || (is_behind && !self.is_leader())).then_some(&tier.pointer)
    }

    /// Lets a leader begin at the tier's end now, and a follower with its next response. Returns false if the owner must
    /// write the checkpoints and call this again.
    pub fn offer_tier_end(&mut self, end: &TierEnd, now: Now) -> Result<bool, Error> {
        let Some(tier) = self.tier.as_mut().filter(|it| it.pointer.folder == end.pointer.folder) else {
            return Ok(true);
        };
        if !self.state.is_held() || tier.pointer != end.pointer {
            tier.offered = Some(end.clone());
            return Ok(true);
        }
        let has_batches = self.log.size_bytes() > 0;
        if !self.contradicts_tier() {
            // Only markers were missing.
        } else if !self.start_at_tier_end(end, now)? {
            return Ok(false);
        } else if has_batches {
            warn!(
                dir = %self.log.dir().display(), at = %end.pointer.end, event = "truncation",
                "the new leader lacked records that tiered storage has; it goes on after them"
            );
        }
        self.lead_after_tier(now);
        Ok(true)
    }

    /// A new leader serves nothing until its log continues the tier, and has the markers of the tier's transactions.
    pub(crate) fn lead_after_tier(&mut self, now: Now) {
        if self.later_epoch().is_some() {
            return self.state.hold(true);
        }
        // The epochs and the markers of a mirrored log are the source's alone.
        let is_mirrored = self.state.origin() == Origin::Mirrored;
        if !is_mirrored || is_on(Bug::BeginOwnEpochInMirror) {
            self.log.assign_epoch(self.leader_epoch());
        }
        let is_held = self.contradicts_tier() || !(is_mirrored || self.mark_tiered_transactions(now));
        self.state.hold(is_held);
        if !is_held {
            self.abort_copied_transactions(now);
        }
    }

    /// Handles the leader's response that the next record is only in the tier.
    pub(crate) fn follow_moved(&mut self, leader_start: Offset, now: Now) -> Result<FollowStep, Error> {
        let Some(tier) = &mut self.tier else { return Ok(FollowStep::SendPositionLater) };
        tier.is_moved = true;
        tier.offered.take_if(|it| it.pointer.end <= self.log.log_end());
        let Some(end) = tier.offered.clone() else { return Ok(FollowStep::SendPositionLater) };
        if !self.start_at_tier_end(&end, now)? {
            return Ok(FollowStep::LowerRecoveryPoint);
        }
        self.raise_log_start(leader_start);
        Ok(FollowStep::SendPosition)
    }

    /// The offset below which a compacted topic may be cleaned. A newer value must be in the backup before an older goes.
    /// Only a disk that runs low does not wait for a backup that lags: on a full one the cleaner could never run again.
    pub(crate) fn cleanable_end(&self) -> Offset {
        let cannot_wait = |end| self.is_short_of_space && self.log.outline_from(end).len() > 1;
        let awaited = self.uploaded_end().filter(|end| self.config.uploads() && !cannot_wait(*end));
        let stable = if is_on(Bug::CompactUncommitted) { self.log_end() } else { self.last_stable_offset() };
        awaited.filter(|_| !is_on(Bug::CompactBeforeBackup)).map_or(stable, |end| stable.min(end))
    }

    /// Whether a cleaning up to `end` must keep tombstones and markers, because the tier may have records that they concern.
    pub(crate) fn keeps_tombstones(&self, end: Offset) -> bool {
        self.remote_range().is_some()
            || self.uploaded_end().is_some_and(|it| it < end || !self.config.uploads())
    }

    /// Says that nobody uploads this partition, whatever its settings are. The cleaner then waits for no first upload.
    pub fn expect_no_upload(&mut self) {
        self.expects_upload = false;
    }

    /// Where the next upload begins; `None` if the tier has nothing, and will get nothing.
    fn uploaded_end(&self) -> Option<Offset> {
        // Only stable records are uploaded, so the wait would hide that mistake.
        let awaits_first = self.expects_upload && self.config.uploads() && !is_on(Bug::CompactUncommitted);
        self.tier().map(|it| it.end).or(awaits_first.then(|| self.local_start()))
    }

    /// Raises the log start offset to the first record that one of the tiers has.
    pub(crate) fn settle_log_start(&mut self) {
        let adjoining = self.tier().filter(|it| it.end >= self.local_start());
        // Not beyond the high watermark: a former leader would acknowledge what lies below.
        self.raise_log_start(adjoining.map_or(self.local_start(), |it| it.start.min(self.high_watermark())));
    }

    /// Gives the log the epochs of the records before its first one, for followers and consumers.
    pub(crate) fn add_tiered_epochs(&mut self) {
        if let Some(tier) = self.tier.as_ref().filter(|_| !is_on(Bug::ForgetTieredEpochs)) {
            self.log.set_earlier_epochs(&tier.pointer.epochs, self.state.log_start());
        }
    }

    fn contradicts_tier(&mut self) -> bool {
        self.agrees_with_tier() == Some(false) && !is_on(Bug::LeadBelowTierEnd)
    }

    /// Whether the log reaches the tier's end with the same batch; `None` if it cannot be read.
    pub(crate) fn agrees_with_tier(&mut self) -> Option<bool> {
        let Some((last, epoch)) = self.tier().map(|it| (it.end + -1, it.last_epoch)) else {
            return Some(true);
        };
        if self.log_end() <= last {
            return Some(false);
        }
        if epoch == LeaderEpoch::NONE
            || self.local_start() > last
            || self.log.epochs().epoch_of(last) == Some(epoch)
        {
            return Some(true);
        }
        // A follower counts offsets that compaction has removed to the next epoch, so only a batch proves a difference.
        let batch = HeaderRead(last).complete(self).ok()?;
        Some(batch.is_none_or(|it| it.base_offset > last || it.partition_leader_epoch == epoch))
    }

    /// Returns false if a lowered recovery point must be checkpointed first.
    fn start_at_tier_end(&mut self, end: &TierEnd, now: Now) -> Result<bool, Error> {
        if self.log.recovery_point() > Offset::ZERO {
            self.log.lower_recovery_point(Offset::ZERO);
            return Ok(false);
        }
        let (at, start) = (end.pointer.end, self.log_start());
        info!(dir = %self.log.dir().display(), %at, log_end = %self.log_end(), "log begins at the end of tiered storage");
        // A log that reaches the tier's end is dropped only if it has other records.
        let reason = if self.log_end() < at { Reason::Moved } else { Reason::Diverged };
        let begun = self.start_over(at, reason, now);
        if begun.is_err() && (self.log_end(), self.log.size_bytes()) != (at, 0) {
            // The log is unchanged, or has failed.
            return begun.map(|()| true);
        }
        self.state.log_start_moved(start.min(at));
        self.settle_log_start();
        self.tier.iter_mut().for_each(|it| (it.is_moved, it.offered) = (false, None));
        if !is_on(Bug::ForgetTieredProducers) {
            self.producers.restore(&end.producers);
        }
        begun?;
        self.segment_rolled(at);
        Ok(true)
    }

    /// Writes the markers that were lost with the end of the log: no coordinator would. Returns whether all are there.
    fn mark_tiered_transactions(&mut self, now: Now) -> bool {
        let pointer = self.tier().filter(|it| !it.unmarked.is_empty() && !is_on(Bug::LeaveTieredTxnOpen));
        let Some(pointer) = pointer.cloned() else { return true };
        let (known, ends_with_tier) = (self.producers.entries(), self.log_end() == pointer.end);
        pointer.unmarked.iter().all(|it| {
            let entry = known.iter().find(|entry| entry.producer_id == it.producer_id);
            let is_open = entry
                .is_some_and(|it| (Offset::ZERO..pointer.end).contains(&it.current_transaction_first_offset));
            let marker = Marker {
                producer_id: it.producer_id,
                producer_epoch: entry.map_or(it.producer_epoch, |it| it.epoch),
                coordinator_epoch: entry.map_or(0, |it| it.coordinator_epoch.max(0)),
                result: if it.is_aborted { TransactionResult::Abort } else { TransactionResult::Commit },
                transaction_version: 0,
            };
            !(is_open || ends_with_tier) || self.write_marker(&marker, now).is_some()
        })
    }
}
