//! Figures about the last minute, from counters that only grow. Scrapes take the samples, so no timer is needed.

use milena_host::Instant;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Mutex;
use std::time::Duration;

/// Time that the figures are about.
const WINDOW: Duration = Duration::from_secs(60);
/// Shortest time between two samples.
const INTERVAL: Duration = Duration::from_secs(10);

/// Earlier values of some counters, oldest first.
#[derive(Debug, Default)]
pub(crate) struct Samples(VecDeque<(Instant, Vec<u64>)>);

impl Samples {
    /// The sample of a minute ago, or else the oldest one; `None` at the first call. Remembers `counts`.
    pub(crate) fn before(&mut self, now: Instant, counts: &[u64]) -> Option<(Instant, Vec<u64>)> {
        while self.0.get(1).is_some_and(|(at, _)| now.duration_since(*at) >= WINDOW) {
            self.0.pop_front();
        }
        let oldest = self.0.front().cloned();
        if self.0.back().is_none_or(|(at, _)| now.duration_since(*at) >= INTERVAL) {
            self.0.push_back((now, counts.to_vec()));
        }
        oldest
    }
}

/// Rates for metrics that Apache Kafka reports per second instead of as counters.
#[derive(Debug, Default)]
pub struct Rates(Mutex<BTreeMap<String, Samples>>);

impl Rates {
    /// Growth per second of the counter `name`, which stands at `count`; `None` at the first call.
    pub fn of(&self, name: &str, count: u64, now: Instant) -> Option<f64> {
        let (at, before) =
            self.0.lock().unwrap().entry(name.to_owned()).or_default().before(now, &[count])?;
        (now > at).then(|| count.saturating_sub(before[0]) as f64 / (now - at).as_secs_f64())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rate_is_about_the_last_minute() {
        let (rates, start) = (Rates::default(), Instant::now());
        for (seconds, count, want) in [(0, 500, None), (30, 800, Some(10.0)), (90, 860, Some(1.0))] {
            assert_eq!(rates.of("a", count, start + Duration::from_secs(seconds)), want, "{seconds}");
        }
    }
}
