//! Counts the producer ids, groups or topics that one user creates, and says whether its budget has room for another.

use std::collections::VecDeque;
use std::hash::{DefaultHasher, Hash, Hasher};

use milena_reports::usage::Creations;

const HOUR_MS: f64 = 3_600_000.0;
/// Names that are remembered. The members of a new group ask for it many times before it exists.
const REMEMBERED: usize = 256;
/// Limit of the characters of an example.
const EXAMPLE_LENGTH: usize = 64;

/// The count of the last hour fades, so a user at its limit gets that many an hour, evenly spread.
#[derive(Debug, Default)]
pub(super) struct CreationCount {
    total: u64,
    last_hour: f64,
    counted_at_ms: i64,
    example: String,
    /// Hashes of the newest names.
    names: VecDeque<u64>,
}

impl CreationCount {
    /// Whether something of this name was counted lately.
    pub(super) fn has(&self, name: &str) -> bool {
        self.names.contains(&hash(name))
    }

    /// What a user has created beyond the limit, before that was enforced, does not lock it out for hours.
    pub(super) fn has_room(&self, limit: u64, now_ms: i64) -> bool {
        (self.last_hour.min(limit as f64 + 0.5) * self.fading(now_ms)).round() < limit as f64
    }

    /// Counts one. A `name` is remembered for [`Self::has`].
    pub(super) fn add(&mut self, name: Option<&str>, example: &str, now_ms: i64) {
        (self.last_hour, self.counted_at_ms) = (self.last_hour(now_ms) + 1.0, now_ms);
        self.total += 1;
        self.example = example.chars().take(EXAMPLE_LENGTH).collect();
        if let Some(name) = name {
            self.names.truncate(REMEMBERED - 1);
            self.names.push_front(hash(name));
        }
    }

    pub(super) fn last_hour(&self, now_ms: i64) -> f64 {
        self.last_hour * self.fading(now_ms)
    }

    fn fading(&self, now_ms: i64) -> f64 {
        ((self.counted_at_ms - now_ms).min(0) as f64 / HOUR_MS).exp()
    }

    pub(super) fn report(&self, now_ms: i64) -> Creations {
        Creations {
            total: self.total,
            last_hour: self.last_hour(now_ms).round() as u64,
            example: self.example.clone(),
        }
    }
}

fn hash(name: &str) -> u64 {
    let mut hasher = DefaultHasher::new();
    name.hash(&mut hasher);
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn user_gets_its_limit_at_once_and_then_about_as_many_each_hour() {
        for limit in [0, 1, 10, 1_000] {
            let (mut count, mut totals) = (CreationCount::default(), Vec::new());
            for second in 0..=10 * 3_600 {
                while count.has_room(limit, second * 1_000) {
                    count.add(None, "app", second * 1_000);
                }
                totals.push(count.total);
            }
            assert_eq!(totals[0], limit);
            let later = totals[10 * 3_600] - limit;
            assert!(later.abs_diff(10 * limit) <= limit.div_ceil(10), "{later} with a limit of {limit}");
        }
    }

    #[test]
    fn limit_that_is_set_after_a_leak_gives_its_rate_at_once() {
        let mut count = CreationCount::default();
        (0..20_000).for_each(|_| count.add(None, "app", 0));
        for now_ms in (0..37_000).step_by(10) {
            if count.has_room(1_000, now_ms) {
                count.add(None, "app", now_ms);
            }
        }
        assert_eq!(count.total, 20_010);
    }

    #[test]
    fn only_the_newest_names_are_remembered() {
        let mut count = CreationCount::default();
        (0..=REMEMBERED).for_each(|it| count.add(Some(&it.to_string()), "", 0));
        assert_eq!([count.has("0"), count.has("1"), count.has("256")], [false, true, true]);
    }
}
