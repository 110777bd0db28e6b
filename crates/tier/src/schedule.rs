//! Decides when the leader of a partition has work in the store. It needs no request for that.

#[cfg(test)]
mod tests;

use std::ops::Range;
use std::sync::Arc;

use milena_bug_switches::{Bug, is_on};
use milena_config::{AgeAndSize, TopicConfig};
use milena_metadata::tier::{ObjectSummary, TierPointer};
use milena_partition::Origin;
use milena_records::{LeaderEpoch, Offset};
use milena_replica::Replica;
use milena_wire::Uuid;

use crate::{RoundResult, TierError};

/// After so many times `milena.tier.delete.delay.ms` a leader compares the folder with the manifest again.
const SWEEP_DELAYS: i64 = 6;
/// The shortest and the longest time for that.
const SWEEP_INTERVAL_MS: (i64, i64) = (5_000, 24 * 3_600_000);
/// A search costs more with each object, so for each so many objects its interval passes once more.
const SWEEP_OBJECTS: u64 = 10_000;
/// The pause after a first failure. It doubles up to eight times as much.
const RETRY_MS: i64 = 1_000;

/// The time, and the broker's settings about it.
#[derive(Debug, Clone, Copy)]
pub struct Timing {
    /// Milliseconds since 1970, without recent jumps of the clock.
    pub now_ms: i64,
    /// `milena.tier.delete.delay.ms`
    pub delete_delay_ms: i64,
    /// `remote.log.manager.task.interval.ms`
    pub interval_ms: i64,
    /// `producer.id.expiration.ms`
    pub producer_expiration_ms: i64,
}

/// What a leader remembers of a partition from one round to the next, within its epoch.
#[derive(Debug)]
pub struct Schedule {
    /// Since when records wait for their upload.
    pending_since_ms: Option<i64>,
    /// When the folder is next searched for objects that no manifest names.
    sweep_at_ms: i64,
    /// See [`Schedule::postpone_search`].
    postpones_sweep: bool,
    /// Since when the oldest dropped object waits for its deletion.
    dropped_ms: Option<i64>,
    /// The objects dropped up to this time are deleted, although the manifest may still list them.
    deleted_to_ms: i64,
    /// How far the log was cleaned when its size was last compared with the tier's.
    compared_at: Offset,
    compared_ms: i64,
    /// See [`Schedule::suspect_loss`].
    suspects_loss: bool,
    /// See [`Schedule::suspect_damage`].
    suspects: Vec<String>,
    /// A stable offset of a mirrored partition that the backup has not reached, and when it was seen.
    settling: Option<(Offset, i64)>,
    /// An object that the last search did not find.
    missing: Option<String>,
    /// A log start offset that the store has not reached, and from when it may.
    deferred_start: Option<(Offset, i64)>,
    failures: u32,
    retry_at_ms: i64,
}

/// The work of one round.
#[derive(Debug, Clone)]
pub struct Work {
    pub(crate) timing: Timing,
    pub(crate) config: Arc<TopicConfig>,
    pub(crate) leader_epoch: LeaderEpoch,
    pub(crate) before: Option<Arc<TierPointer>>,
    pub(crate) epochs: Vec<(LeaderEpoch, Offset)>,
    pub(crate) upload: Range<Offset>,
    /// At most so many bytes are uploaded.
    pub(crate) bytes: u64,
    pub(crate) expiry: Expiry,
    pub(crate) cleaned: Option<Cleaned>,
    pub(crate) sweeps: bool,
    pub(crate) suspects: Vec<String>,
    /// Set this if no [claim](crate::claims) tells the cluster from a copy. Objects beside a newer manifest may then be the
    /// original's, and are not taken for orphans.
    pub may_be_copy: bool,
    pub(crate) deleted_to_ms: i64,
}

/// A compacted log that may have become much smaller than its objects.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Cleaned {
    pub to: Offset,
    pub local_bytes: u64,
    /// Whether `max.compaction.lag.ms` asks for new objects, however little was removed.
    pub must_erase: bool,
}

/// Retention over both tiers. Each offset counts once: in the tier up to its end, and on the disk from there on.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Expiry {
    /// The log start offset; it follows the objects that expire.
    pub start: Offset,
    /// From here on the log's own retention decides.
    pub local_start: Offset,
    kept_from: Offset,
    older_than_ms: i64,
    excess_bytes: u64,
}

impl Schedule {
    /// For a new leader. It looks for what its predecessor has left once that is due for deletion.
    pub fn new(replica: &Replica, timing: Timing) -> Self {
        // Before the first upload, the oldest record tells how long earlier leaders have waited.
        let oldest_ms = || {
            let first = replica.log().outline_from(replica.local_start()).into_iter().find(|it| it.bytes > 0);
            first.map(|it| it.first_time_ms)
        };
        Self::with(replica.tier().map(|it| it.uploaded_ms).or_else(oldest_ms), timing)
    }

    fn with(pending_since_ms: Option<i64>, timing: Timing) -> Self {
        Self {
            pending_since_ms,
            sweep_at_ms: timing.now_ms.saturating_add(timing.delete_delay_ms),
            postpones_sweep: false,
            dropped_ms: None,
            deleted_to_ms: i64::MIN,
            compared_at: Offset::ZERO,
            compared_ms: i64::MIN,
            suspects_loss: false,
            suspects: Vec::new(),
            settling: None,
            missing: None,
            deferred_start: None,
            failures: 0,
            retry_at_ms: i64::MIN,
        }
    }

    /// Since when records wait for their upload.
    pub fn pending_since_ms(&self) -> Option<i64> {
        self.pending_since_ms
    }

    /// Keeps deleted records in the store for `milena.tier.delete.delay.ms` if the partition `has_groups`: a restore may
    /// give these older offsets. Call this before [`Schedule::next`].
    pub fn defer_deletion(&mut self, replica: &Replica, timing: Timing, has_groups: bool) {
        let (start, known) = (replica.log_start(), self.deferred_start.take());
        // The objects must have no gap, and lost ones are of no use.
        if let Some(tier) = replica.tier().filter(|it| {
            has_groups && it.start < start && start <= it.end && self.missing.is_none() && self.failures == 0
        }) {
            self.deferred_start = known
                .filter(|it| it.0 > tier.start)
                .or(Some((start, timing.now_ms.saturating_add(timing.delete_delay_ms))));
        }
    }

    /// While this is set, a search that is only due by the time waits. Other work goes on.
    pub fn postpone_search(&mut self, postpones: bool) {
        self.postpones_sweep = postpones;
    }

    /// The key of an object that the manifest needs, and that is lost or damaged.
    pub fn missing(&self) -> Option<&str> {
        self.missing.as_deref()
    }

    /// Makes the next rounds search for lost objects, until those are uploaded again.
    pub fn suspect_loss(&mut self) {
        self.suspects_loss = true;
    }

    /// Sets the keys of the partition's objects that a search reads whole. A new one begins a search.
    pub fn suspect_damage(&mut self, keys: Vec<String>) {
        self.suspects_loss |= keys.iter().any(|it| !self.suspects.contains(it));
        self.suspects = keys;
    }

    /// Whether that search has not ended. The disk may have the only copy of uploaded records meanwhile.
    pub fn suspects_loss(&self) -> bool {
        self.suspects_loss
    }

    /// The work that is due, if `replica` leads. Call [`Schedule::finish`] before the next call.
    pub fn next(&mut self, replica: &Replica, store_id: Uuid, timing: Timing) -> Option<Work> {
        let (before, now_ms) = (replica.tier(), timing.now_ms);
        let from = first_pending(replica);
        let is_pending = replica.config().uploads() && from < replica.log_end();
        self.pending_since_ms = is_pending.then(|| self.pending_since_ms.map_or(now_ms, |it| it.min(now_ms)));
        let must_pause = (1..=8 * RETRY_MS).contains(&self.retry_at_ms.saturating_sub(now_ms));
        if !replica.is_leader() || replica.state().is_held() || must_pause {
            return None;
        }
        let settling = self.settling.filter(|it| it.0 > from && it.1 <= now_ms);
        self.settling = settling.or(Some((replica.last_stable_offset(), now_ms)));
        let (upload, mut expiry, cleaned) = (
            from..self.due_end(replica, from, timing),
            Expiry::of(replica, now_ms),
            self.cleaned(replica, timing),
        );
        if let Some((tier, (start, due_ms))) = before.zip(self.deferred_start) {
            expiry.start = if now_ms < due_ms { tier.start } else { start };
        }
        self.suspects_loss |= self.failures == 0 && before.is_some_and(|it| it.owner != store_id);
        self.suspects_loss &= before.is_some();
        let may_sweep = !self.postpones_sweep || self.failures > 0;
        let sweeps = self.suspects_loss || (may_sweep && now_ms >= self.sweep_at_ms);
        let needs_upkeep = before.is_some_and(|it| {
            // The cluster that this one was restored from may delete its manifest.
            it.owner != store_id
                || it.start < expiry.start.min(it.end)
                || (it.objects > 0 && { expiry }.takes(it.first))
                || sweeps
                || self.dropped_ms.is_some_and(|since| now_ms.saturating_sub(since) > timing.delete_delay_ms)
        });
        // After a failure a round runs even without work, so that the failure is seen to end.
        (!upload.is_empty() || cleaned.is_some() || needs_upkeep || self.failures > 0).then(|| Work {
            timing,
            config: Arc::clone(replica.config()),
            leader_epoch: replica.leader_epoch(),
            before: before.cloned(),
            epochs: replica.log().epochs().entries().iter().map(|it| (it.epoch, it.start_offset)).collect(),
            upload,
            bytes: if sweeps || cleaned.is_some() {
                replica.log().size_bytes()
            } else {
                pending_bytes(replica)
            },
            expiry,
            cleaned,
            sweeps,
            suspects: self.suspects.clone(),
            may_be_copy: false,
            deleted_to_ms: self.deleted_to_ms,
        })
    }

    /// Notes how a round has ended.
    pub fn finish(&mut self, work: &Work, result: &Result<RoundResult, TierError>, now_ms: i64) {
        match result.as_ref().map_or_else(Some, |it| it.failure.as_ref()) {
            Some(TierError::Missing(_)) if !work.sweeps => self.suspects_loss = true,
            // Only an operator can help, and the other partitions must not wait for that.
            Some(TierError::Missing(_) | TierError::Damaged(_) | TierError::Refused(_)) if work.sweeps => {
                (self.suspects_loss, self.sweep_at_ms) = (false, now_ms);
            }
            None if work.sweeps => self.suspects_loss = result.as_ref().is_ok_and(|it| !it.has_searched),
            _ => {}
        }
        if let Ok(result) = result {
            (self.dropped_ms, self.deleted_to_ms) = (result.dropped_ms, result.deleted_to_ms);
            if let Some(cleaned) = work.cleaned {
                (self.compared_at, self.compared_ms) = (cleaned.to, now_ms);
            }
            if !work.upload.is_empty() && result.end >= work.upload.end {
                self.pending_since_ms = Some(work.timing.now_ms);
            }
            if work.sweeps {
                self.missing =
                    result.missing.clone().or(self.missing.take().filter(|_| result.failure.is_some()));
                let (delay_ms, (least, most)) = (work.timing.delete_delay_ms, SWEEP_INTERVAL_MS);
                let intervals = 1 + (work.searched_objects() / SWEEP_OBJECTS) as i64;
                let pause_ms = match self.missing {
                    Some(_) => delay_ms,
                    None => {
                        delay_ms.saturating_mul(SWEEP_DELAYS).clamp(least, most).saturating_mul(intervals)
                    }
                };
                self.sweep_at_ms = now_ms.saturating_add(pause_ms);
            }
            if result.failure.is_none() {
                self.failures = 0;
                return;
            }
        }
        self.retry_at_ms = now_ms + (RETRY_MS << self.failures.min(3));
        self.failures += 1;
        self.sweep_at_ms = self.sweep_at_ms.min(now_ms.saturating_add(work.timing.delete_delay_ms));
    }

    /// The end of what must be uploaded now. All transactions below the last stable offset are decided, so an object can
    /// name the aborted ones.
    fn due_end(&self, replica: &Replica, from: Offset, timing: Timing) -> Offset {
        let Some(since_ms) = self.pending_since_ms else { return from };
        let stable = if is_on(Bug::UploadUnstableRecords) {
            replica.high_watermark()
        } else {
            replica.up_to_consistent_point(replica.last_stable_offset())
        };
        let (config, segments) = (replica.config(), replica.log().outline_from(from));
        let is_mirrored = replica.state().origin() == Origin::Mirrored;
        let lag = if is_mirrored { settling(config) } else { config.copy_lag() };
        let waited_ms = timing.now_ms - since_ms;
        let reaches = |value: i64, limit: i64| limit >= 0 && value.max(0) >= limit;
        let age_ms = |time_ms| timing.now_ms.saturating_sub(time_ms);
        let (active, closed) = segments.split_last().expect("a log has an active segment");

        let is_eager =
            lag.ms == 0 || lag.bytes == 0 || replica.gives_way() || (config.tier_backup() && !is_mirrored);
        let kept_ms = if is_mirrored { lag.ms } else { config.local_retention().ms };
        let must_leave = replica.gives_way()
            || (config.remote_storage_enable() && reaches(age_ms(active.time_ms), kept_ms));
        if replica.owes_upload()
            || (is_eager && reaches(waited_ms, config.tier_max_delay_ms()))
            || (must_leave && waited_ms >= timing.interval_ms)
        {
            return stable;
        }
        let mut newer: u64 = segments.iter().map(|it| it.bytes).sum();
        let due = closed.iter().take_while(|it| {
            newer -= it.bytes;
            it.end <= stable
                && (is_eager || reaches(age_ms(it.time_ms), lag.ms) || reaches(newer as i64, lag.bytes))
        });
        // The active segment of a busy mirror never grows old, and a backup cannot wait until it is closed.
        let settled = self.settling.filter(|it| {
            is_mirrored && config.tier_backup() && reaches(age_ms(it.1), config.tier_max_delay_ms())
        });
        due.last().map_or(from, |it| it.end).max(settled.map_or(from, |it| it.0.min(stable)))
    }

    fn cleaned(&self, replica: &Replica, timing: Timing) -> Option<Cleaned> {
        let (log, config, pointer) = (replica.log(), replica.config(), replica.tier()?);
        // The values that have replaced older ones must be uploaded first.
        if log.cleaned_to() > pointer.end {
            return None;
        }
        let is_readable = replica.local_start() < pointer.end && pointer.end <= replica.last_stable_offset();
        if !config.uploads() || !is_readable || [Offset::ZERO, self.compared_at].contains(&log.cleaned_to()) {
            return None;
        }
        // Replaced objects stay for the delay, so replacing them more often would erase little sooner.
        let (lag_ms, local_bytes) = (config.max_compaction_lag_ms(), log.size_bytes());
        let must_erase = lag_ms != i64::MAX
            && timing.now_ms.saturating_sub(self.compared_ms) >= lag_ms.max(timing.delete_delay_ms)
            && pointer.bytes + pending_bytes(replica) != local_bytes;
        (must_erase || pointer.bytes > 2 * local_bytes).then(|| Cleaned {
            to: log.cleaned_to(),
            local_bytes,
            must_erase,
        })
    }
}

impl Work {
    /// How many objects the round compares with the store. It has all their entries and names in memory.
    pub fn searched_objects(&self) -> u64 {
        self.before.as_ref().filter(|_| self.sweeps).map_or(0, |it| it.objects)
    }
}

impl Expiry {
    fn of(replica: &Replica, now_ms: i64) -> Self {
        let (kept, from) = (replica.total_retention(), first_pending(replica));
        let excess_bytes = match replica.tier() {
            // The objects of a compacted topic have records that no longer count.
            Some(pointer) if kept.bytes >= 0 && !replica.config().compacts() => {
                let newer = replica.log().outline_from(from).into_iter().filter(|it| it.start >= from);
                (pointer.bytes + newer.map(|it| it.bytes).sum::<u64>()).saturating_sub(kept.bytes as u64)
            }
            _ => 0,
        };
        let older_than_ms = if kept.ms < 0 { i64::MIN } else { now_ms.saturating_sub(kept.ms) };
        Self {
            start: replica.log_start(),
            local_start: replica.local_start(),
            kept_from: replica.up_to_kept(Offset(i64::MAX)),
            older_than_ms,
            excess_bytes,
        }
    }

    /// Whether the oldest remaining object expires.
    pub fn takes(&mut self, object: ObjectSummary) -> bool {
        let is_beyond_limits = object.time_ms < self.older_than_ms || object.bytes <= self.excess_bytes;
        let expires = object.end <= self.start
            || (self.start < self.local_start && is_beyond_limits && object.end <= self.kept_from);
        if expires {
            (self.start, self.excess_bytes) =
                (self.start.max(object.end), self.excess_bytes.saturating_sub(object.bytes));
        }
        expires
    }
}

/// About the bytes of a replica that are not uploaded.
pub fn pending_bytes(replica: &Replica) -> u64 {
    replica.log().bytes_from(first_pending(replica))
}

/// The lag of a mirrored partition. The source may still lose its newest records, and what is uploaded cannot be cut off.
fn settling(config: &TopicConfig) -> AgeAndSize {
    let local = config.local_retention();
    let ms = [local.ms, config.tier_max_delay_ms()].into_iter().filter(|it| *it >= 0).min();
    AgeAndSize { ms: ms.unwrap_or(-1), ..local }
}

fn first_pending(replica: &Replica) -> Offset {
    replica.tier().map_or(Offset::ZERO, |it| it.end).max(replica.local_start())
}
