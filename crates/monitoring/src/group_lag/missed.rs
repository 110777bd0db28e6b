//! Counts the records that groups miss in the partitions that this broker leads: from a group's offset to the log start,
//! and on to the offset at which its consumer goes on. A default consumer goes on at the end.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use milena_wire::Uuid;

/// For how long after its last loss a group is a finding.
const REPORTED_MS: i64 = 60 * 60_000;

/// A group, a topic and a partition.
pub(super) type Place = (Arc<str>, Uuid, i32);

/// What a measurement has seen of a group in a partition.
#[derive(Debug, Clone, Copy)]
pub(super) struct Sighting {
    /// Its offset at the measurement before, and now.
    pub(super) before: i64,
    pub(super) committed: i64,
    pub(super) log_start: i64,
    pub(super) has_members: bool,
    /// The highest offset at which one of its consumers has begun lately.
    pub(super) began: Option<i64>,
}

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Missed {
    /// The places whose offsets were below the log start at the last measurement, or only had markers behind them.
    behind: BTreeMap<Place, Behind>,
    next: BTreeMap<Place, Behind>,
    /// By group: the records that it has missed since this broker's start, and the time of the last.
    totals: BTreeMap<Arc<str>, (i64, i64)>,
}

#[derive(Debug, Clone, Copy)]
struct Behind {
    /// The first offset that the group has missed.
    first: i64,
    counted_to: i64,
    told_to: i64,
    /// Whether a consumer was seen to begin elsewhere.
    has_jumped: bool,
}

impl Behind {
    fn at(offset: i64) -> Self {
        Self { first: offset, counted_to: offset, told_to: offset, has_jumped: false }
    }
}

impl Missed {
    /// Takes a sighting with an offset below the log start. Returns all that the group has missed there, if that is worth
    /// an event: at first, when it has doubled, and when the group goes on.
    pub(super) fn see(&mut self, place: Place, seen: Sighting, now_ms: i64) -> Option<Range<i64>> {
        let (known, is_overtaken) = (self.behind.get(&place).copied(), seen.committed < seen.log_start);
        let from = if is_overtaken { seen.committed } else { seen.before };
        let mut behind = known.filter(|it| from <= it.counted_to).unwrap_or(Behind::at(from));
        let stands_still = known.is_some() && seen.before == seen.committed;
        let to = match seen.began {
            Some(began) => began.max(seen.log_start),
            // A member may have read on, and be about to commit.
            None if is_overtaken && (stands_still || !seen.has_members) => seen.log_start,
            None => behind.counted_to,
        };
        let has_missed = to > behind.first;
        if to > behind.counted_to || (has_missed && is_overtaken) {
            let total = self.totals.entry(Arc::clone(&place.0)).or_default();
            *total = (total.0 + (to - behind.counted_to).max(0), now_ms);
            behind.counted_to = behind.counted_to.max(to);
        }
        behind.has_jumped |= seen.began.is_some();
        // Its members had read on, and have only committed late.
        if let Some(total) =
            self.totals.get_mut(&place.0).filter(|_| !is_overtaken && seen.has_members && !behind.has_jumped)
        {
            total.1 = now_ms - REPORTED_MS;
        }
        let has_doubled = behind.counted_to - behind.first >= 2 * (behind.told_to - behind.first);
        let tells =
            behind.counted_to > behind.told_to && (has_doubled || seen.began.is_some() || !is_overtaken);
        if tells {
            behind.told_to = behind.counted_to;
        }
        if is_overtaken {
            self.next.insert(place, behind);
        }
        tells.then_some(behind.first..behind.counted_to)
    }

    /// Notes that the offsets up to `end` are no records, so that their removal takes nothing.
    pub(super) fn see_only_markers(&mut self, place: Place, end: i64) {
        self.next.entry(place).or_insert(Behind::at(end));
    }

    /// Whether the group was behind the log start, or had only markers left.
    pub(super) fn follows(&self, place: &Place) -> bool {
        self.behind.contains_key(place)
    }

    pub(super) fn end_measurement(&mut self, exists: impl Fn(&str) -> bool) {
        self.behind = std::mem::take(&mut self.next);
        self.totals.retain(|group, _| exists(group));
    }

    /// By group: the records that it has missed, and whether it still is or lately was behind.
    pub(super) fn totals(&self, now_ms: i64) -> BTreeMap<Arc<str>, (i64, bool)> {
        let total = |(group, (count, at_ms)): (&Arc<str>, &(i64, i64))| {
            (Arc::clone(group), (*count, now_ms - at_ms < REPORTED_MS))
        };
        self.totals.iter().map(total).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each step is the group's offset, the log start, and where a consumer has begun. Returns the events and the count.
    fn run(
        has_members: bool,
        markers_to: Option<i64>,
        steps: &[(i64, i64, Option<i64>)],
    ) -> (Vec<(i64, i64)>, i64) {
        let (mut missed, mut before, mut events) = (Missed::default(), 10, Vec::new());
        let place = || (Arc::from("g"), Uuid::ZERO, 0);
        markers_to.into_iter().for_each(|end| missed.see_only_markers(place(), end));
        for &(committed, log_start, began) in steps {
            missed.end_measurement(|_| true);
            let before = std::mem::replace(&mut before, committed);
            let told = missed.see(place(), Sighting { before, committed, log_start, has_members, began }, 0);
            events.extend(told.map(|it| (it.start, it.end)));
        }
        (events, missed.totals(0).get("g").map_or(0, |it| it.0))
    }

    #[test]
    fn each_missed_record_counts_once_up_to_where_the_group_goes_on() {
        let stopped = [(10, 50, None), (10, 50, None), (10, 60, None), (10, 90, None)];
        assert_eq!(run(false, None, &stopped), (vec![(10, 50), (10, 90)], 80));
        // It jumps to the end, and commits later.
        let jumps = [(10, 50, None), (10, 50, Some(70)), (75, 50, Some(70))];
        assert_eq!(run(false, None, &jumps), (vec![(10, 50), (10, 70)], 60));
        // Between two measurements.
        assert_eq!(run(true, None, &[(75, 50, Some(70))]), (vec![(10, 70)], 60));
        assert_eq!(run(true, None, &[(75, 50, Some(50))]), (vec![(10, 50)], 40));
    }

    #[test]
    fn late_commits_and_markers_are_no_loss() {
        assert_eq!(run(true, None, &[(10, 50, None), (75, 50, None)]), (vec![], 0));
        assert_eq!(run(true, None, &[(10, 50, None), (50, 90, None), (90, 99, None)]), (vec![], 0));
        assert_eq!(run(false, Some(11), &[(10, 11, None), (10, 11, None)]), (vec![], 0));
        assert_eq!(run(false, Some(11), &[(10, 11, None), (25, 11, Some(20))]), (vec![(11, 20)], 9));
    }
}
