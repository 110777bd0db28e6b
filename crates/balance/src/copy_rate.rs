//! How many bytes a second the balancer's copies may take at one broker.
//!
//! The limit is half of the spare bandwidth. Bandwidth is an estimate and the disk may be slower than the network, so
//! the rate begins low, rises while the latency of clients is normal, and halves when it is not.

use crate::{Policy, Sample};

/// Bytes a second for copies at a broker whose load is not known yet.
pub const UNSAMPLED_COPY_RATE: u64 = 64 << 10;
/// Bytes a second with which copies begin.
const FIRST_COPY_RATE: u64 = 20 << 20;
/// 1 Gbit/s.
const ASSUMED_BANDWIDTH: f64 = 125e6;
/// Copies always get this fraction of the bandwidth: an overloaded broker is relieved only if they finish.
const SMALLEST_PART: f64 = 0.02;
/// A Produce latency below this counts as normal.
const TOLERATED_P99_US: u64 = 20_000;

/// A broker's traffic in bytes a second, and the state of its replicas.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct NetworkUse {
    pub(crate) received: f64,
    pub(crate) sent: f64,
    /// Whether it sends or fetches a copy.
    pub(crate) is_copying: bool,
    /// The rate at which producers write to the partitions that are being copied.
    pub(crate) growth_of_copies: f64,
    /// Whether it leads or holds a replica that runs and is not in sync.
    pub(crate) has_lagging_replica: bool,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct CopyRate {
    /// The rate, and when it was last raised or halved.
    current: Option<(f64, i64)>,
    growth_of_copies: f64,
    highest_traffic: f64,
    /// Latency of Produce when nothing was copied.
    usual_p99_us: u64,
}

impl CopyRate {
    pub(crate) fn adapt(&mut self, used: NetworkUse, sample: &Sample, policy: &Policy, now_ms: i64) {
        let traffic = used.received.max(used.sent);
        self.highest_traffic = self.highest_traffic.max(traffic);
        self.growth_of_copies = used.growth_of_copies;
        let (rate, at_ms) = match self.current {
            Some((rate, at_ms)) if used.is_copying && now_ms - at_ms < policy.interval_ms => (rate, at_ms),
            Some((rate, _)) if used.is_copying => {
                let is_slow =
                    sample.produce_p99_us > self.usual_p99_us.saturating_mul(2).max(TOLERATED_P99_US);
                let suffers = is_slow || sample.disk_stands_still || used.has_lagging_replica;
                (if suffers { rate / 2.0 } else { rate * 1.25 }, now_ms)
            }
            // There is a short gap between two copies.
            Some((rate, at_ms)) if now_ms - at_ms < 6 * policy.interval_ms => (rate, at_ms),
            _ => {
                self.usual_p99_us = sample.produce_p99_us;
                (FIRST_COPY_RATE as f64, now_ms)
            }
        };
        let bandwidth = policy.bandwidth.unwrap_or(ASSUMED_BANDWIDTH.max(1.5 * self.highest_traffic));
        self.current = Some((rate.min((bandwidth - traffic) / 2.0).max(bandwidth * SMALLEST_PART), at_ms));
    }

    /// New records come on top of the rate; otherwise the copy of a busy partition would never catch up.
    pub(crate) fn granted(&self) -> u64 {
        self.current.map_or(UNSAMPLED_COPY_RATE, |(rate, _)| (rate + self.growth_of_copies) as u64)
    }
}
