//! Counts the records that groups miss in the partitions that this broker leads: from a group's offset to the log start,
//! and on to the offset at which its consumer goes on. A default consumer goes on at the end.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use milena_replica_manager::listings::Listing;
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

/// The offsets that a group has had in a partition since the last measurement, of which one is below the log start.
#[derive(Debug)]
pub(super) struct Course {
    /// The oldest comes first, and the present one last.
    offsets: Vec<i64>,
    log_start: i64,
    has_members: bool,
}

impl Course {
    pub(super) fn new(
        earlier: impl Iterator<Item = i64> + Clone,
        committed: i64,
        log_start: i64,
        has_members: bool,
    ) -> Option<Self> {
        // Some clients commit -1 for "no offset".
        let offsets = earlier.filter(|it| *it >= 0).chain([committed]);
        let is_overtaken = offsets.clone().any(|it| it < log_start);
        is_overtaken.then(|| Self { offsets: offsets.collect(), log_start, has_members })
    }

    /// Whether the offset is deleted, and the group's consumers may have fetched from there.
    pub(super) fn has_passed(&self, offset: i64) -> bool {
        offset < self.log_start && self.offsets.iter().any(|it| *it <= offset)
    }

    pub(super) fn has_stood_at(&self, offset: i64) -> bool {
        offset < self.log_start && self.offsets.contains(&offset)
    }

    /// One sighting for each jump that a later commit has covered, and then one of the present. `listings` are those of
    /// the group's consumers.
    pub(super) fn sightings(&self, listings: &[Listing]) -> Vec<Sighting> {
        let Self { ref offsets, log_start, has_members } = *self;
        let (first, committed) = (offsets[0], offsets[offsets.len() - 1]);
        let last_below = |limit: i64| offsets.iter().copied().rfind(|it| *it < limit);
        let latest = last_below(log_start).unwrap_or(committed);
        let highest = if committed < log_start { i64::MAX } else { committed };
        let is_start = |it: &&Listing| {
            it.is_fetched && (it.refused.map_or(log_start, |at| at + 1)..=highest).contains(&it.offset)
        };
        // A client that has also asked for the end fetches from there when it has read up to it.
        let is_first = |it: &&Listing| {
            let mut lower = listings.iter().filter(is_start).filter(|other| other.offset < it.offset);
            !lower.any(|other| other.port == it.port && (it.refused.is_none() || it.refused == other.refused))
        };
        let mut jumps = BTreeMap::from([(latest, None)]);
        for it in listings.iter().filter(is_start).filter(is_first) {
            let covered = it.refused.filter(|_| it.offset <= latest).and_then(|at| last_below(at + 1));
            let began = jumps.entry(covered.unwrap_or(latest)).or_default();
            *began = Some(it.offset).max(*began);
        }
        let sighting = |(from, began): (i64, Option<i64>)| match began {
            Some(to) if from != latest => {
                Sighting { before: from, committed: to, log_start: to, has_members, began }
            }
            _ if committed < log_start => {
                Sighting { before: first, committed, log_start, has_members, began }
            }
            _ => Sighting { before: from, committed, log_start, has_members, began },
        };
        jumps.into_iter().map(sighting).collect()
    }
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
        let (known, is_overtaken) = (self.behind.remove(&place), seen.committed < seen.log_start);
        let from = if is_overtaken { seen.committed } else { seen.before };
        let mut behind = known.filter(|it| from <= it.counted_to).unwrap_or(Behind::at(from));
        let stands_still = known.is_some() && seen.before == seen.committed;
        // A member may have read on, and be about to commit.
        let is_passed = is_overtaken && (stands_still || !seen.has_members);
        let to = seen.began.max(is_passed.then_some(seen.log_start)).unwrap_or(behind.counted_to);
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
    fn each_jump_between_two_measurements_is_told() {
        let listed = |&(refused, offset)| Listing {
            is_fetched: true,
            refused: Some(refused),
            ..Listing::new(offset, 0, "", 1)
        };
        for (earlier, committed, jumps, want) in [
            (&[10, 10, 120][..], 200, &[(10, 100), (120, 200)][..], &[(10, 100), (120, 200)][..]),
            // It has not committed between the jumps, or after the second.
            (&[10, 10, 10], 200, &[(10, 100), (120, 200)], &[(10, 200)]),
            (&[10, 10, 120], 120, &[(10, 100), (120, 200)], &[(10, 100), (120, 200)]),
            // It has gone on at the log start, and has listed the end too.
            (&[10], 200, &[(10, 150), (10, 200)], &[(10, 150)]),
            // It has read the records that were deleted after its jump.
            (&[10], 200, &[(10, 100)], &[(10, 100)]),
            (&[10, 120], 200, &[], &[]),
        ] {
            let course = Course::new(earlier.iter().copied(), committed, 150, true).unwrap();
            let (mut missed, listings) = (Missed::default(), Vec::from_iter(jumps.iter().map(listed)));
            let seen = course.sightings(&listings).into_iter();
            let told = seen.filter_map(|it| missed.see((Arc::from("g"), Uuid::ZERO, 0), it, 0));
            assert_eq!(Vec::from_iter(told.map(|it| (it.start, it.end))), want, "{earlier:?} {jumps:?}");
        }
    }

    #[test]
    fn late_commits_and_markers_are_no_loss() {
        assert_eq!(run(true, None, &[(10, 50, None), (75, 50, None)]), (vec![], 0));
        assert_eq!(run(true, None, &[(10, 50, None), (50, 90, None), (90, 99, None)]), (vec![], 0));
        assert_eq!(run(false, Some(11), &[(10, 11, None), (10, 11, None)]), (vec![], 0));
        assert_eq!(run(false, Some(11), &[(10, 11, None), (25, 11, Some(20))]), (vec![(11, 20)], 9));
    }
}
