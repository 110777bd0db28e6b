//! Replication quotas `leader.replication.throttled.rate` and `follower.replication.throttled.rate` (KIP-73): limit
//! what a reassignment copies per second, so that clients keep their share of network and disk.
//!
//! All bytes of a throttled replica count, but only replicas outside the ISR are delayed: a delayed member of the ISR
//! would delay producers.
//!
//! The balancer's copies have quotas of their own, with a rate from the controller. An operator's throttle wins.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use milena_balance::UNSAMPLED_COPY_RATE;
use milena_config::{BrokerConfig, TopicConfig};
use milena_host::Instant;
use milena_server_common::settings::Settings;

/// Longest wait before the rate is read again: it may have been changed or removed.
const LONGEST: Duration = Duration::from_millis(250);
/// A second's bytes are sent in this many parts, so that a low rate is a steady flow and not a burst with a pause.
const PIECES: u64 = 8;
/// Timers fire late: this share of a second's unused bytes may be sent later.
const SLACK: f64 = 0.1;

/// The side of replication that is throttled.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Side {
    /// Sending to followers.
    Leader,
    /// Fetching from leaders.
    Follower,
}

/// The quota of one side, for all throttled partitions together.
pub struct ReplicationQuota {
    rate: RateSource,
    debt: Mutex<Debt>,
}

enum RateSource {
    Setting(Arc<Settings>, Side),
    Balancer(Arc<AtomicU64>),
}

/// The quotas of the balancer's copies.
pub struct CopyQuotas {
    rate: Arc<AtomicU64>,
    pub(crate) sent: ReplicationQuota,
    pub(crate) fetched: ReplicationQuota,
}

impl Default for CopyQuotas {
    fn default() -> Self {
        let rate = Arc::new(AtomicU64::new(UNSAMPLED_COPY_RATE));
        let quota =
            || ReplicationQuota { rate: RateSource::Balancer(Arc::clone(&rate)), debt: Mutex::default() };
        Self { sent: quota(), fetched: quota(), rate }
    }
}

impl CopyQuotas {
    /// Sets the bytes a second of each side.
    pub fn set_rate(&self, rate: u64) {
        self.rate.store(rate, Ordering::Relaxed);
    }
}

/// Bytes copied ahead of the rate, at a certain time.
#[derive(Default)]
struct Debt {
    bytes: f64,
    at: Option<Instant>,
}

impl ReplicationQuota {
    /// Reads the current rate from the settings at each call.
    pub fn new(settings: Arc<Settings>, side: Side) -> Arc<Self> {
        Arc::new(Self { rate: RateSource::Setting(settings, side), debt: Mutex::default() })
    }

    /// Counts bytes of a throttled replica.
    pub(crate) fn spend(&self, bytes: usize, now: Instant) {
        if let Some(rate) = self.rate() {
            let mut debt = self.debt.lock().unwrap();
            debt.pay(rate, now);
            debt.bytes += bytes as f64;
        }
    }

    /// How long a throttled replica outside the ISR must wait. The caller asks again afterwards, as the rate may have
    /// changed.
    pub(crate) fn wait(&self, now: Instant) -> Duration {
        let Some(rate) = self.rate() else { return Duration::ZERO };
        let mut debt = self.debt.lock().unwrap();
        debt.pay(rate, now);
        if debt.bytes <= 0.0 {
            return Duration::ZERO;
        }
        // In Apache Kafka a rate of zero stops the copying.
        Duration::try_from_secs_f64(debt.bytes / rate).unwrap_or(LONGEST).min(LONGEST)
    }

    /// How many bytes to read at once for a throttled replica outside the ISR, at most `most`.
    pub(crate) fn piece(&self, most: usize) -> usize {
        match self.rate() {
            None => most,
            Some(rate) => most.min((rate as u64 / PIECES).max(1) as usize),
        }
    }

    /// Bytes per second; `None` if there is no limit.
    fn rate(&self) -> Option<f64> {
        let rate = match &self.rate {
            RateSource::Setting(settings, side) => of_side(&settings.broker(), *side),
            RateSource::Balancer(rate) => return Some(rate.load(Ordering::Relaxed) as f64),
        };
        (rate != i64::MAX).then_some(rate.max(0) as f64)
    }
}

fn of_side(config: &BrokerConfig, side: Side) -> i64 {
    match side {
        Side::Leader => config.leader_replication_throttled_rate(),
        Side::Follower => config.follower_replication_throttled_rate(),
    }
}

impl Debt {
    /// Subtracts the bytes allowed since the last call.
    fn pay(&mut self, rate: f64, now: Instant) {
        let passed = self.at.map_or(Duration::ZERO, |at| now.saturating_duration_since(at));
        self.bytes = (self.bytes - rate * passed.as_secs_f64()).max(-rate * SLACK);
        self.at = Some(now);
    }
}

/// Whether the replica on this broker is throttled, by `leader.replication.throttled.replicas` and
/// `follower.replication.throttled.replicas` of its topic.
#[derive(Default)]
pub(crate) struct Throttled {
    leader: AtomicBool,
    follower: AtomicBool,
}

impl Throttled {
    pub(crate) fn new(config: &TopicConfig, index: i32, broker: i32) -> Self {
        let throttled = Self::default();
        throttled.configure(config, index, broker);
        throttled
    }

    /// Takes changed settings of the topic.
    pub(crate) fn configure(&self, config: &TopicConfig, index: i32, broker: i32) {
        let names = |list: &[String]| list.iter().any(|entry| entry == "*" || is_pair(entry, index, broker));
        self.leader.store(names(config.leader_replication_throttled_replicas()), Ordering::Relaxed);
        self.follower.store(names(config.follower_replication_throttled_replicas()), Ordering::Relaxed);
    }

    /// Whether replication on this `side` is throttled.
    pub(crate) fn on(&self, side: Side) -> bool {
        match side {
            Side::Leader => self.leader.load(Ordering::Relaxed),
            Side::Follower => self.follower.load(Ordering::Relaxed),
        }
    }
}

/// Whether `entry` is `partition:broker`.
fn is_pair(entry: &str, index: i32, broker: i32) -> bool {
    entry.split_once(':').is_some_and(|(partition, id)| {
        partition.trim().parse() == Ok(index) && id.trim().parse() == Ok(broker)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn quota(rate: &str, side: Side) -> Arc<ReplicationQuota> {
        let name = match side {
            Side::Leader => "leader.replication.throttled.rate",
            Side::Follower => "follower.replication.throttled.rate",
        };
        let config = BrokerConfig::new(Default::default()).unwrap();
        let config = config.with_dynamic(&[(name.to_owned(), rate.to_owned())].into(), &Default::default());
        ReplicationQuota::new(Arc::new(Settings::new(config)), side)
    }

    #[test]
    fn bytes_take_the_time_that_the_rate_gives_them() {
        for side in [Side::Leader, Side::Follower] {
            let quota = quota("10000", side);
            let start = Instant::now();
            assert_eq!(quota.wait(start), Duration::ZERO, "the first bytes need not wait");
            quota.spend(2000, start);
            assert_eq!(quota.wait(start), Duration::from_millis(200));
            let later = start + Duration::from_millis(150);
            assert_eq!(quota.wait(later).as_millis(), 50);
            quota.spend(1000, later);
            assert_eq!(quota.wait(later).as_millis(), 150, "of two partitions");
            quota.spend(1 << 30, later);
            assert_eq!(quota.wait(later), LONGEST, "the rate may change meanwhile");
        }
    }

    #[test]
    fn time_that_was_not_used_is_gone_but_for_a_tenth_of_a_second() {
        let quota = quota("10000", Side::Leader);
        let start = Instant::now();
        quota.spend(0, start);
        let later = start + Duration::from_secs(60);
        quota.spend(1500, later);
        assert_eq!(quota.wait(later).as_millis(), 50);
    }

    #[test]
    fn without_a_rate_nothing_waits_and_with_zero_everything() {
        let free = quota("9223372036854775807", Side::Leader);
        let now = Instant::now();
        free.spend(usize::MAX, now);
        assert_eq!((free.wait(now), free.piece(77)), (Duration::ZERO, 77));
        let stopped = quota("0", Side::Follower);
        stopped.spend(1, now);
        assert_eq!(stopped.wait(now + Duration::from_secs(3600)), LONGEST);
        assert_eq!(quota("80000", Side::Leader).piece(1 << 20), 10_000);
    }

    #[test]
    fn lists_name_partitions_and_the_brokers_they_are_on() {
        let broker = BrokerConfig::new(Default::default()).unwrap();
        for (list, want) in
            [("", false), ("*", true), ("3:1", true), ("0:1,3:1", true), ("3:2,1:1,31:1", false)]
        {
            let overrides = [("leader.replication.throttled.replicas".to_owned(), list.to_owned())].into();
            let throttled = Throttled::new(&TopicConfig::resolve(&overrides, &broker), 3, 1);
            assert_eq!(throttled.on(Side::Leader), want, "{list:?}");
            assert!(!throttled.on(Side::Follower), "{list:?}");
        }
    }
}
