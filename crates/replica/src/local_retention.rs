//! Removes uploaded segments from the disk: beyond the local retention, and when the disk is short of space.

use milena_bug_switches::{Bug, is_on};
use milena_log::{Error, Expired};
use milena_records::Offset;

use crate::Replica;

/// No smaller segment is closed early: each one costs an upload.
const SMALLEST_SEGMENT_BYTES: u64 = 1 << 20;
/// While space is short, a log gives way by this part of its size at a time.
const PARTS: u64 = 8;

impl Replica {
    /// Says whether the disk runs low.
    pub fn set_short_of_space(&mut self, is_short: bool) {
        self.is_short_of_space = is_short;
    }

    /// Whether records are uploaded and removed before their local retention has passed.
    pub fn gives_way(&self) -> bool {
        self.is_short_of_space && self.moves_to_tier()
    }

    /// Closes an active segment that keeps too much on the disk, so that it can be uploaded and removed. This needs no
    /// store: on a full disk the last records may never be committed, and they keep their whole segment.
    pub fn roll_for_tier(&mut self, unix_ms: i64) -> Result<bool, Error> {
        let kept = u64::try_from(self.config.local_retention().bytes).unwrap_or(u64::MAX);
        let most = if self.gives_way() { kept.min(self.log.size_bytes() / PARTS) } else { kept };
        let active = self.log.outline_from(self.log_end()).last().map_or(0, |it| it.bytes);
        let is_due =
            self.moves_to_tier() && active > most.max(SMALLEST_SEGMENT_BYTES) && !self.producers_are_old;
        if is_due && self.log.roll(unix_ms)? {
            self.segment_rolled(self.log_end());
        }
        Ok(is_due)
    }

    /// Removes the segments that are uploaded, and are beyond the local retention or must give way.
    pub fn retain_locally(&mut self, unix_ms: i64) -> Result<Vec<(Offset, Expired)>, Error> {
        self.retain_locally_below(self.log_end(), unix_ms)
    }

    /// The end of the segments that [`Self::retain_locally`] would leave to the store, if there are any.
    pub fn local_retention_end(&mut self, unix_ms: i64) -> Option<Offset> {
        let upper = self.removable_end().filter(|_| self.moves_to_tier())?;
        self.log.local_retention_end(self.local_limits(), unix_ms, upper)
    }

    /// Like [`Self::retain_locally`], but the store is trusted only with the records below `found_end`.
    pub fn retain_locally_below(
        &mut self,
        found_end: Offset,
        unix_ms: i64,
    ) -> Result<Vec<(Offset, Expired)>, Error> {
        let Some(upper) = self.removable_end() else { return Ok(Vec::new()) };
        let (limits, found_end) = (self.local_limits(), found_end.max(self.log_start()));
        let producers = || self.producers.entries();
        let removed = match self.moves_to_tier() {
            true => self.log.local_retention(limits, unix_ms, upper.min(found_end), producers),
            false => self.log.retention_within(limits, unix_ms, self.up_to_kept(upper), producers),
        };
        self.settle_log_start();
        removed
    }

    /// The bytes of the uploaded segments that leave a disk which runs low; `None` if this log does not give way.
    pub fn removable_bytes(&mut self) -> Option<u64> {
        self.moves_to_tier().then(|| {
            let (upper, segments) = (self.removable_end(), self.log.outline_from(self.local_start()));
            segments.iter().take_while(|it| Some(it.end) <= upper).map(|it| it.bytes).sum()
        })
    }

    /// The bytes beyond `local.retention.bytes`, if they move to the tier.
    pub(crate) fn local_excess(&self) -> u64 {
        let kept = u64::try_from(self.config.local_retention().bytes).ok().filter(|_| self.moves_to_tier());
        kept.map_or(0, |it| self.log.size_bytes().saturating_sub(it))
    }

    /// The offset up to which segments may leave the disk.
    pub(crate) fn removable_end(&mut self) -> Option<Offset> {
        let tier_end = self.tier()?.end;
        // A follower with a full disk cannot catch up first.
        let agrees = (self.gives_way() && self.is_prefix_of_tier()) || self.agrees_with_tier() == Some(true);
        if !agrees && !is_on(Bug::RemoveSegmentsOfOtherHistory) {
            return None;
        }
        let uploaded = if is_on(Bug::RemoveSegmentsBeforeCommit) { self.log_end() } else { tier_end };
        let upper = uploaded.min(self.high_watermark());
        // A snapshot that no truncation removes must have the producers of those segments.
        let snapshot = self.log.snapshot_up_to(self.high_watermark()).unwrap_or(Offset::ZERO);
        Some(if self.high_watermark() == self.log_end() { upper } else { upper.min(snapshot) })
    }

    /// Whether the log ends before the tier does, with a record of the leader epoch that the tier has there.
    fn is_prefix_of_tier(&self) -> bool {
        let last = self.log_end() + -1;
        let longer = self.tier().filter(|it| self.log_end() < it.end);
        let in_tier = longer.and_then(|it| it.epochs.iter().rfind(|(_, start)| *start <= last));
        in_tier.is_some_and(|(epoch, _)| self.log.epochs().epoch_of(last) == Some(*epoch))
    }

    fn local_limits(&self) -> (i64, i64) {
        (self.config.local_retention().ms, self.local_bytes_to_keep())
    }

    /// Negative for no limit.
    fn local_bytes_to_keep(&self) -> i64 {
        let kept = self.config.local_retention().bytes;
        // Files that are about to be deleted may make enough room.
        if !self.gives_way() || self.log.has_deleted() {
            return kept;
        }
        let (size, segments) = (self.log.size_bytes(), self.log.outline_from(self.local_start()));
        let left = (size - segments.first().map_or(0, |it| it.bytes).max(size / PARTS)) as i64;
        if kept < 0 { left } else { left.min(kept) }
    }

    fn moves_to_tier(&self) -> bool {
        self.config.remote_storage_enable() && self.config.uploads()
    }
}
