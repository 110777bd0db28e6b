//! Connects the leader of a mirrored partition with the metadata: what it may do, and what the cluster must learn.

use milena_config::TopicConfig;
use milena_metadata::decide::mirrors::findings::FindingKind;
use milena_metadata::mirror::{Mirror, MirrorFault, MirroredPartition};
use milena_records::Offset;
use milena_replica::{CopyPermits, CopyStep};

use crate::lag::may_miss_tombstones;

/// For how long the source must not know an epoch before the topic fails. A former leader there does not know it either.
const UNKNOWN_EPOCH_PATIENCE_MS: i64 = 10_000;
/// The shortest interval at which the metadata gets the time of a compacted copy.
const SHORTEST_NOTE_INTERVAL_MS: i64 = 10_000;

/// A mirrored partition as its leader knows it.
#[derive(Debug, Clone, Copy)]
pub struct MirrorLeader<'a> {
    pub mirror: &'a Mirror,
    pub index: i32,
    /// What the metadata has about it.
    pub notes: &'a MirroredPartition,
    pub config: &'a TopicConfig,
    /// See [`crate::Lag::complete_ms`].
    pub complete_ms: Option<i64>,
}

/// What follows from a step of the replica.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StepOutcome {
    /// Why the partition rests for a moment.
    pub error: Option<String>,
    /// What the metadata must learn before the partition goes on.
    pub finding: Option<FindingKind>,
}

impl MirrorLeader<'_> {
    /// What the replica may do with the next response.
    pub fn permits(&self, now_ms: i64) -> CopyPermits {
        let Self { mirror, notes, config, .. } = self;
        let complete_ms = self.complete_ms.max(notes.complete_ms);
        let is_late =
            may_miss_tombstones((complete_ms, notes.began_ms), config.delete_retention_ms(), now_ms);
        CopyPermits {
            truncate: notes.may_truncate || mirror.follows_truncation,
            skip_to: Offset(notes.skipped_to),
            begin_anywhere: complete_ms.is_none() && notes.lost.is_empty(),
            compacted: !(config.compacts() && is_late),
        }
    }

    /// Judges a step of a log that ended at `end`. `unknown_for_ms`: for how long each step was an unknown epoch.
    pub fn judge(&self, step: CopyStep, end: Offset, unknown_for_ms: i64) -> StepOutcome {
        let found = |kind| StepOutcome { error: None, finding: Some(kind) };
        let failed = |fault, reason: String| StepOutcome {
            finding: Some(FindingKind::Failed(fault, format!("partition {}: {reason}", self.index))),
            error: Some(reason),
        };
        let last = end + -1;
        match step {
            CopyStep::Agreed if self.notes.may_truncate => found(FindingKind::Resynced),
            CopyStep::Agreed | CopyStep::Again | CopyStep::LowerRecoveryPoint => StepOutcome::default(),
            CopyStep::Later(why) => StepOutcome { error: Some(why), finding: None },
            CopyStep::NeedsEpochAbove(epoch) => found(FindingKind::SourceEpoch(epoch)),
            CopyStep::NeedsNewEpoch => found(FindingKind::Resynced),
            CopyStep::BeginsAt(start) => found(FindingKind::BeginsAt(start.0)),
            CopyStep::Overtaken(lost) => found(FindingKind::Lost(lost.start.0..lost.end.0)),
            CopyStep::Truncated(from) => failed(
                MirrorFault::Truncated,
                format!(
                    "the source no longer has the records at the offsets {from} to {last}; this may be their only copy"
                ),
            ),
            CopyStep::TruncatedInTier(from) => failed(
                MirrorFault::Replaced,
                format!(
                    "the source no longer has the records at the offsets {from} to {last}; this may be their only copy. \
                     They cannot be cut off, because tiered storage has some of them"
                ),
            ),
            CopyStep::Compacted(from) => failed(
                MirrorFault::MissedTombstones,
                format!(
                    "the copy lagged for longer than delete.retention.ms, and the source has compacted records from \
                     offset {from} on; deleted keys may stay here"
                ),
            ),
            CopyStep::UnknownEpoch(epoch) => {
                let why = format!(
                    "the source does not know leader epoch {epoch} of offset {last}: it has lost data, or was restored"
                );
                match unknown_for_ms >= UNKNOWN_EPOCH_PATIENCE_MS {
                    true => failed(MirrorFault::Replaced, why),
                    false => StepOutcome { error: Some(why), finding: None },
                }
            }
            CopyStep::Unreadable(why) => failed(MirrorFault::Unreadable, why),
        }
    }

    /// The end of the first copy, and the times by which a later leader judges a compacted one.
    pub fn time_to_note(&self, has_records: bool, now_ms: i64) -> Option<FindingKind> {
        let Self { notes, config, .. } = self;
        let interval_ms = (config.delete_retention_ms() / 10).max(SHORTEST_NOTE_INTERVAL_MS);
        match (self.complete_ms, notes.complete_ms) {
            (Some(time_ms), None) => Some(FindingKind::Complete(time_ms)),
            (Some(time_ms), Some(noted_ms)) => (config.compacts() && time_ms - noted_ms >= interval_ms)
                .then_some(FindingKind::Complete(time_ms)),
            (None, None) => (config.compacts() && has_records && notes.began_ms.is_none())
                .then_some(FindingKind::Began(now_ms)),
            (None, Some(_)) => None,
        }
    }
}
