//! Chooses the partition to clean next.

use std::sync::Arc;

use milena_log::Cleanable;

use super::CleanerMeters;
use crate::replica::Replica;

/// A partition to clean.
pub(super) struct Candidate {
    pub(super) replica: Arc<Replica>,
    pub(super) range: Cleanable,
}

/// The partition with the largest share of dirty bytes among those above their `min.cleanable.dirty.ratio`. Partitions
/// whose oldest dirty record has waited for longer than `max.compaction.lag.ms` come first.
pub(super) fn dirtiest(
    all: impl Iterator<Item = Arc<Replica>>,
    now_ms: i64,
    meters: &CleanerMeters,
) -> Option<Candidate> {
    let mut chosen: Option<(bool, f64, Candidate)> = None;
    let (mut most_dirty, mut longest_delay_ms) = (0.0_f64, 0);
    for replica in all {
        let Some((range, limits)) = replica.survey(now_ms) else { continue };
        if range.dirty_bytes == 0 {
            continue;
        }
        let ratio = range.dirty_ratio();
        most_dirty = most_dirty.max(ratio);
        let waited_ms = range.oldest_dirty_ms.map_or(0, |since| now_ms.saturating_sub(since));
        let delay_ms = waited_ms.saturating_sub(limits.max_lag_ms).max(0);
        longest_delay_ms = longest_delay_ms.max(delay_ms);
        let rank = (delay_ms > 0, ratio);
        let is_due = rank.0 || ratio > limits.min_dirty_ratio;
        if is_due && chosen.as_ref().is_none_or(|(is_late, best, _)| rank > (*is_late, *best)) {
            chosen = Some((rank.0, ratio, Candidate { replica, range }));
        }
    }
    meters.surveyed(most_dirty, longest_delay_ms, now_ms);
    chosen.map(|(_, _, candidate)| candidate)
}
