//! How fast records were sent, and how long they took.

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use tokio::time::Instant;

/// Latencies that are kept for the percentiles; of more records every n-th counts.
const MAX_SAMPLES: u64 = 500_000;

/// The figures, shared by the tasks that collect them.
#[derive(Clone)]
pub struct Stats(Arc<Mutex<Figures>>);

impl Stats {
    /// Allocates for the latencies of this many records.
    pub fn new(records: u64) -> Self {
        Self(Arc::new(Mutex::new(Figures {
            total: Span::new(Instant::now()),
            window: Span::new(Instant::now()),
            failed: 0,
            every: records.div_ceil(MAX_SAMPLES).max(1),
            samples: Vec::new(),
        })))
    }

    /// The figures so far.
    pub fn lock(&self) -> MutexGuard<'_, Figures> {
        self.0.lock().unwrap()
    }
}

/// What was acknowledged, as a whole and since the last line about it.
pub struct Figures {
    total: Span,
    window: Span,
    failed: u64,
    /// One in this many records is kept for the percentiles.
    every: u64,
    samples: Vec<u32>,
}

/// A span of time and what was acknowledged in it.
struct Span {
    began: Instant,
    records: u64,
    bytes: u64,
    latency_ms: f64,
    longest_ms: f64,
}

impl Span {
    fn new(began: Instant) -> Self {
        Self { began, records: 0, bytes: 0, latency_ms: 0.0, longest_ms: 0.0 }
    }

    fn record(&mut self, latency_ms: f64, bytes: usize) {
        self.records += 1;
        self.bytes += bytes as u64;
        self.latency_ms += latency_ms;
        self.longest_ms = self.longest_ms.max(latency_ms);
    }

    /// Records and MiB a second, mean latency.
    fn rates(&self) -> (f64, f64, f64) {
        let seconds = self.began.elapsed().as_secs_f64().max(0.001);
        let mebibytes = self.bytes as f64 / 1024.0 / 1024.0;
        (self.records as f64 / seconds, mebibytes / seconds, self.latency_ms / self.records.max(1) as f64)
    }
}

impl Figures {
    /// Forgets what came before.
    pub fn restart(&mut self, now: Instant) {
        (self.total, self.window) = (Span::new(now), Span::new(now));
        self.samples.clear();
    }

    /// Counts a record that was acknowledged.
    pub fn record(&mut self, latency: Duration, bytes: usize) {
        let latency_ms = latency.as_secs_f64() * 1000.0;
        if self.total.records.is_multiple_of(self.every) {
            self.samples.push(latency_ms as u32);
        }
        self.total.record(latency_ms, bytes);
        self.window.record(latency_ms, bytes);
    }

    /// Counts a record that has failed.
    pub fn fail(&mut self) {
        self.failed += 1;
    }

    /// The line of figures since the previous such line.
    pub fn window(&mut self) -> String {
        let (records, mebibytes, latency) = self.window.rates();
        let line = format!(
            "{} records sent, {records:.1} records/sec ({mebibytes:.2} MB/sec), {latency:.1} ms avg latency, {:.1} ms max latency.",
            self.window.records, self.window.longest_ms
        );
        self.window = Span::new(Instant::now());
        line
    }

    /// What Kafka's producer counts of this, by its names.
    pub fn metrics(&self) -> [(&'static str, f64); 4] {
        let (rate, _, _) = self.total.rates();
        [
            ("record-error-total", self.failed as f64),
            ("record-send-rate", rate),
            ("record-send-total", self.total.records as f64),
            ("record-size-avg", self.total.bytes as f64 / self.total.records.max(1) as f64),
        ]
    }

    /// The line of figures for the whole run. `what` names the records.
    pub fn total(&mut self, what: &str) -> String {
        self.samples.sort_unstable();
        let samples = &self.samples;
        let percentile = |share: f64| {
            let at = (samples.len() as f64 * share) as usize;
            samples.get(at.min(samples.len().saturating_sub(1))).copied().unwrap_or(0)
        };
        let [half, most, nearly_all, all_but_one] = [0.5, 0.95, 0.99, 0.999].map(percentile);
        let (records, mebibytes, latency) = self.total.rates();
        format!(
            "{} {what} sent, {records:.6} records/sec ({mebibytes:.2} MB/sec), {latency:.2} ms avg latency, {:.2} ms max latency, \
             {half} ms 50th, {most} ms 95th, {nearly_all} ms 99th, {all_but_one} ms 99.9th.",
            self.total.records, self.total.longest_ms
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn figures_are_of_the_records_after_the_warm_up() {
        let stats = Stats::new(4);
        stats.lock().record(Duration::from_millis(900), 1);
        stats.lock().restart(Instant::now());
        tokio::time::advance(Duration::from_secs(2)).await;
        for latency in [1, 2, 3, 10] {
            stats.lock().record(Duration::from_millis(latency), 1 << 20);
        }
        assert_eq!(
            stats.lock().total("records"),
            "4 records sent, 2.000000 records/sec (2.00 MB/sec), 4.00 ms avg latency, 10.00 ms max latency, \
             3 ms 50th, 10 ms 95th, 10 ms 99th, 10 ms 99.9th."
        );
        assert!(
            stats.lock().window().starts_with("4 records sent, 2.0 records/sec (2.00 MB/sec), 4.0 ms avg")
        );
        assert!(stats.lock().window().starts_with("0 records sent"));
        stats.lock().fail();
        assert_eq!(stats.lock().metrics().map(|(_, value)| value), [1.0, 2.0, 4.0, 1_048_576.0]);
    }
}
