//! How long requests take, and in which step.

use std::sync::{Mutex, OnceLock};
use std::time::Duration;

use milena_host::Instant;
use milena_wire::ApiKey;

use crate::meters::Counter;
use crate::recent::Samples;

/// Buckets for each doubling of the time. The error of a quantile is below a tenth.
const STEPS: usize = 4;
/// Upper bound of the first bucket, in microseconds.
const FIRST_US: f64 = 16.0;
/// Up to about a minute; the last bucket has no upper bound.
const BUCKETS: usize = 22 * STEPS + 1;
/// All API keys are below this.
const API_KEYS: usize = 128;

/// The parts of a request's time, as Apache Kafka divides it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RequestTimes {
    /// Received, but not started.
    pub request_queue: Duration,
    /// Work of this broker, including its disk.
    pub local: Duration,
    /// Waiting for replicas, records, a flush or the quorum.
    pub remote: Duration,
    /// The response was ready, but earlier ones were not sent.
    pub response_queue: Duration,
    /// Writing to the connection.
    pub send: Duration,
}

impl RequestTimes {
    /// Kafka's names of the parts, in the order of the fields.
    pub const PARTS: [&str; 5] = ["requestqueue", "local", "remote", "responsequeue", "responsesend"];

    /// The time of all steps together.
    #[inline]
    pub fn total(&self) -> Duration {
        self.parts().iter().sum()
    }

    fn parts(&self) -> [Duration; 5] {
        [self.request_queue, self.local, self.remote, self.response_queue, self.send]
    }
}

/// The latencies of each API.
pub struct Latencies([RequestLatency; API_KEYS]);

/// The latencies of one kind of request. Takes no memory before the first request.
#[derive(Debug, Default)]
pub struct RequestLatency(OnceLock<Box<Histograms>>);

/// Requests in each bucket.
pub type Buckets = [u64; BUCKETS];

#[derive(Debug)]
struct Histograms {
    /// The whole time, then its parts.
    rows: [[Counter; BUCKETS]; 6],
    total_us: Counter,
    earlier: Mutex<Samples>,
}

/// What is known about the latencies of one kind of request.
pub struct Summary {
    /// Since the start.
    pub all: Buckets,
    /// The time of all requests together.
    pub total_seconds: f64,
    /// In the last minute.
    pub recent: Buckets,
    /// As `recent`, for each of [`RequestTimes::PARTS`].
    pub parts: [Buckets; 5],
}

impl Default for Latencies {
    fn default() -> Self {
        Self(std::array::from_fn(|_| RequestLatency::default()))
    }
}

impl Latencies {
    /// The times of one API.
    #[inline]
    pub fn of(&self, api: ApiKey) -> &RequestLatency {
        &self.0[api.code() as usize]
    }
}

impl RequestLatency {
    /// Counts a request.
    pub fn add(&self, times: &RequestTimes) {
        let histograms = self.0.get_or_init(|| {
            let rows = std::array::from_fn(|_| std::array::from_fn(|_| Counter::default()));
            // The first window begins here, and not when a scraper or the balancer first looks.
            let mut earlier = Samples::default();
            earlier.before(Instant::now(), &[0; 6 * BUCKETS]);
            Box::new(Histograms { rows, total_us: Counter::default(), earlier: Mutex::new(earlier) })
        });
        let total = times.total();
        histograms.rows[0][bucket(total)].add(1);
        histograms.total_us.add(total.as_micros() as u64);
        for (row, part) in histograms.rows[1..].iter().zip(times.parts()) {
            // Most parts fall into the first bucket. It is computed as the rest, which saves threads a shared write.
            if let at @ 1.. = bucket(part) {
                row[at].add(1);
            }
        }
    }

    /// `None` before the first request.
    pub fn summary(&self, now: Instant) -> Option<Summary> {
        let histograms = self.0.get()?;
        let counts: Vec<u64> = histograms.rows.iter().flatten().map(Counter::get).collect();
        let before = histograms.earlier.lock().unwrap().before(now, &counts);
        let grown =
            |at: usize| counts[at].saturating_sub(before.as_ref().map_or(0, |(_, before)| before[at]));
        let row = |row: usize| -> Buckets { std::array::from_fn(|at| grown(row * BUCKETS + at)) };
        let recent = row(0);
        let parts = std::array::from_fn(|part| {
            let mut part = row(part + 1);
            part[0] = recent.iter().sum::<u64>().saturating_sub(part.iter().sum());
            part
        });
        let total_seconds = histograms.total_us.get() as f64 / 1e6;
        Some(Summary { all: std::array::from_fn(|at| counts[at]), total_seconds, recent, parts })
    }
}

fn bucket(took: Duration) -> usize {
    let us = took.as_micros() as u64 as f64;
    if us <= FIRST_US {
        return 0;
    }
    (((us / FIRST_US).log2() * STEPS as f64).ceil() as usize).min(BUCKETS - 1)
}

/// Upper bound of a bucket in seconds; infinite for the last one.
pub fn bound(bucket: usize) -> f64 {
    match bucket {
        it if it + 1 >= BUCKETS => f64::INFINITY,
        it => FIRST_US / 1e6 * 2f64.powf(it as f64 / STEPS as f64),
    }
}

/// Seconds within which this share of the requests was answered; 0 without any.
pub fn quantile(buckets: &Buckets, share: f64) -> f64 {
    let count: u64 = buckets.iter().sum();
    let wanted = (count as f64 * share).ceil() as u64;
    let mut seen = 0;
    for (at, in_bucket) in buckets.iter().enumerate() {
        seen += in_bucket;
        if seen >= wanted && *in_bucket > 0 {
            return middle(at);
        }
    }
    0.0
}

/// Seconds that a request took on average; 0 without any.
pub fn mean(buckets: &Buckets) -> f64 {
    let sum: f64 = buckets.iter().enumerate().map(|(at, count)| middle(at) * *count as f64).sum();
    sum / buckets.iter().sum::<u64>().max(1) as f64
}

/// The time that stands for a bucket. That of the first is 0, because it also holds steps that a request skipped.
fn middle(bucket: usize) -> f64 {
    if bucket == 0 { 0.0 } else { bound(bucket - 1) * 2f64.powf(0.5 / STEPS as f64) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantiles_are_close_and_about_the_last_minute() {
        let (latency, start) = (RequestLatency::default(), Instant::now());
        let of_produce = |seconds| latency.summary(start + Duration::from_secs(seconds)).unwrap();
        let waited = |remote| latency.add(&RequestTimes { remote, ..RequestTimes::default() });
        for ms in 1..=100 {
            waited(Duration::from_millis(ms));
        }
        let first = of_produce(0);
        for (share, want) in [(0.5, 0.050), (0.99, 0.099), (0.0, 0.001)] {
            let found = quantile(&first.recent, share);
            assert!((found / want - 1.0).abs() < 0.1, "{share}: {found}, not {want}");
        }
        assert!((first.total_seconds - 5.05).abs() < 0.01);
        assert!((mean(&first.recent) / 0.0505 - 1.0).abs() < 0.05);
        let [_, local, remote, ..] = first.parts;
        assert_eq!((local[0], quantile(&local, 0.99), remote), (100, 0.0, first.recent));

        of_produce(30);
        waited(Duration::from_secs(2));
        let later = of_produce(95);
        assert_eq!(later.recent.iter().sum::<u64>(), 1, "those of the first minute are forgotten");
        assert_eq!(later.all.iter().sum::<u64>(), 101);
        assert_eq!(quantile(&[0; BUCKETS], 0.5), 0.0);
    }

    #[test]
    fn every_time_has_a_bucket_whose_bound_is_above_it() {
        for us in [0, 1, 16, 17, 1_000, 999_999, 60_000_000, 4_000_000_000] {
            let at = bucket(Duration::from_micros(us));
            assert!(us as f64 / 1e6 <= bound(at) * 1.000_001, "{us}");
            assert!(at == 0 || us as f64 / 1e6 > bound(at - 1) * 0.999_999, "{us}");
        }
    }
}
