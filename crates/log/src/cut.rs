//! Decides where a partly unreadable log ends. Data that never reached the disk is truncated; damage to durable data is
//! an error.

use std::sync::Arc;

use milena_records::Offset;

use crate::error::{Damage, Error};
use crate::log_dir::LastShutdown;
use crate::names::LOG;
use crate::open::{DamagePolicy, TornTail};
use crate::recovery::Recovery;
use crate::removal::{self, Reason, Records};
use crate::segment::Place;

/// The position where a segment becomes unreadable.
pub(crate) struct Cut {
    pub at: usize,
    pub position: u64,
    pub end: u64,
    pub expected: Offset,
    pub damage: Damage,
}

impl Recovery<'_> {
    /// Handles bytes that are not a batch. A torn write is truncated; the owner's policy decides on other damage. Bytes
    /// that are `followed` by valid batches are not a torn write.
    pub fn bad(&mut self, cut: Cut, dirty: bool, followed: bool) -> Result<Offset, Error> {
        let later = self.log.segments[cut.at + 1..].iter().any(|segment| segment.size > 0);
        let torn = dirty && !followed && !later && cut.expected >= self.options.recovery_point;
        if !torn && !self.may_cut_at(cut.expected) {
            return Err(self.damaged(cut.at, cut.position, cut.damage));
        }
        while self.log.segments.len() > cut.at + 1 {
            self.remove_segment(self.log.segments.len() - 1)?;
        }
        self.log.forget_summary()?;
        self.log.sync_segments_before(cut.at)?;
        let (storage, dir) = (Arc::clone(&self.log.storage), self.log.dir.clone());
        let place = Place { storage: &storage, dir: &dir };
        let segment = &mut self.log.segments[cut.at];
        let path = place.path(segment.base_offset, LOG);
        let file = segment.log_file(place)?;
        let tail = Records::Tail { segment, file: &*file, position: cut.position, first: cut.expected };
        let reason = if torn { Reason::NeverCommitted } else { Reason::Damage };
        self.log.aside.extend(removal::remove(place, tail, reason, self.options.now_ms)?);
        file.sync().map_err(Error::io("sync", &path))?;
        segment.truncate_entries(place, cut.expected)?;
        segment.rescan(place, cut.position, self.log.config.index_interval_bytes)?;
        segment.load_first_timestamp(place)?;
        self.report.torn_tail = Some(TornTail {
            path,
            position: cut.position,
            bytes: cut.end - cut.position,
            damage: cut.damage,
            log_end: cut.expected,
        });
        let mut flush = self.log.flush.lock().expect("the log is not shared yet");
        flush.recovery_point = flush.recovery_point.min(cut.expected);
        Ok(cut.expected)
    }

    /// Whether a power failure lost the batches missing before segment `at`. A segment begins where the previous one
    /// ends, and compaction leaves gaps only below the checkpointed recovery point. A segment's name does not prove
    /// that earlier batches reached the disk.
    pub fn lost_before(&self, at: usize) -> bool {
        // Kafka's cleaner ignores the recovery point, but checkpoints its own progress at once.
        let whole_from = self.options.recovery_point.max(self.options.cleaned_to);
        let is_unclean = self.options.shutdown == LastShutdown::Unclean;
        at > 0 && is_unclean && self.log.segments[at].base_offset > whole_from
    }

    /// Ends the log at `end`, where batches are missing before segment `at`. Whether those that follow are cut off is up to
    /// the owner.
    pub fn without_lost(&mut self, at: usize, end: Offset) -> Result<Offset, Error> {
        let later = &self.log.segments[at..];
        let (bytes, base) = (later.iter().map(|segment| segment.size).sum(), later[0].base_offset);
        let damage = Damage::Gap { from: end, to: base };
        if bytes > 0 && !self.may_cut_at(end) {
            return Err(self.damaged(at, 0, damage));
        }
        while self.log.segments.len() > at {
            self.remove_segment(self.log.segments.len() - 1)?;
        }
        let (storage, dir) = (Arc::clone(&self.log.storage), self.log.dir.clone());
        let place = Place { storage: &storage, dir: &dir };
        let segment = &mut self.log.segments[at - 1];
        let (path, position) = (place.path(segment.base_offset, LOG), segment.size);
        segment.rescan(place, position, self.log.config.index_interval_bytes)?;
        self.report.torn_tail = Some(TornTail { path, position, bytes, damage, log_end: end });
        Ok(end)
    }

    /// Whether readable batches after a hole at `end` may be truncated.
    fn may_cut_at(&self, end: Offset) -> bool {
        match self.options.damage {
            DamagePolicy::Refuse => false,
            // The kernel writes files back in any order: a hole in unflushed data is not corruption.
            DamagePolicy::CutUnflushed => {
                self.options.shutdown == LastShutdown::Unclean && end >= self.options.recovery_point
            }
            DamagePolicy::CutThere => true,
        }
    }
}
