//! How much of its quota each client has used, and how long it must wait.
//!
//! What a client does not use it may use later, up to what the quota allows in one window. After that it waits until
//! its rate is back at the quota: a bucket of tokens, as Apache Kafka has it for changes of metadata (KIP-599). Kafka's
//! other quotas count samples, which makes a client wait again for what it has waited for already.
#![allow(
    clippy::disallowed_types,
    reason = "every request looks up a client, and reports sort their results"
)]

use std::collections::HashMap;
use std::time::Duration;

use crate::{Entity, Held};

/// Number of clients whose usage is kept. Further ones share the quota that was set for them all, or a client with ever
/// new ids would need ever more memory, or escape its quota.
const MOST: usize = 10_000;

/// Shortest time between two searches for clients that have used nothing lately.
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);

/// Seconds that are no wait, but an error in the last digits of a sum.
const ROUNDING: f64 = 1e-6;

/// The longest throttle time that a response can have.
const LONGEST_WAIT: Duration = Duration::from_millis(i32::MAX as u64);

/// What clients have used of the quotas of one kind.
#[derive(Debug)]
pub struct Usage {
    /// Seconds whose allowance may be used at once.
    window: f64,
    /// The longest wait, in seconds. A client never owes more than that.
    longest_wait: f64,
    shares: HashMap<Entity, Share>,
    swept_at: Duration,
}

/// What the clients that share a quota have used.
#[derive(Debug, Clone, Copy, Default)]
struct Share {
    /// When they may use a whole window's allowance again, in seconds.
    full_at: f64,
    /// The quota's value by which this was computed.
    limit: f64,
    /// What they had used per second at `spent_at`; earlier use fades with the length of the window.
    rate: f64,
    spent_at: f64,
}

impl Share {
    fn rate(&self, window: f64, now: f64) -> f64 {
        self.rate * ((self.spent_at - now) / window).exp()
    }

    /// Seconds of allowance that are used up.
    fn used(&self, held: &Held, now: Duration) -> f64 {
        let of_limit = (self.full_at - now.as_secs_f64()).max(0.0);
        // After a change of the quota, what was used counts by the new one. An infinite one has no ratio to others.
        (of_limit * self.limit / held.limit.get()).max(0.0)
    }
}

impl Usage {
    /// Nothing is used yet. Clients may use the allowance of a `window` at once, and wait no longer than
    /// `longest_wait`.
    pub fn new(window: Duration, longest_wait: Option<Duration>) -> Self {
        Self {
            window: window.as_secs_f64(),
            longest_wait: longest_wait.unwrap_or(LONGEST_WAIT).as_secs_f64(),
            shares: HashMap::new(),
            swept_at: Duration::ZERO,
        }
    }

    /// How long the client must wait until it is within its quota; zero if it is.
    pub fn wait(&self, held: &Held, now: Duration) -> Duration {
        self.wait_after(self.used(held, now))
    }

    /// How much the client may use at once and remain within its quota.
    pub fn room(&self, held: &Held, now: Duration) -> f64 {
        (self.window - self.used(held, now)).max(0.0) * held.limit.get()
    }

    /// Counts what the client has used. Returns how long it must wait.
    pub fn spend(&mut self, held: &Held, amount: f64, now: Duration) -> Duration {
        let limit = held.limit.get();
        let used = (self.used(held, now) + amount / limit).min(self.window + self.longest_wait);
        let key = self.key(held, now).clone();
        let now = now.as_secs_f64();
        let share = self.shares.entry(key).or_default();
        let rate = share.rate(self.window, now) + amount / self.window;
        *share = Share { full_at: now + used, limit, rate, spent_at: now };
        self.wait_after(used)
    }

    /// Counts what the client wants to use if it remains within its quota. Otherwise nothing is counted, and it must
    /// wait.
    pub fn try_spend(&mut self, held: &Held, amount: f64, now: Duration) -> Result<(), Duration> {
        match self.wait_after(self.used(held, now) + amount / held.limit.get()) {
            Duration::ZERO => {
                self.spend(held, amount, now);
                Ok(())
            }
            wait => Err(wait),
        }
    }

    /// The clients that have used the largest part of their quota lately, at most `most`, with that part: above 1 they wait.
    pub fn busiest(&self, most: usize, now: Duration) -> Vec<(&Entity, f64)> {
        let now = now.as_secs_f64();
        let used = self.shares.iter().map(|(share, it)| (share, (it.full_at - now) / self.window));
        let mut used: Vec<_> = used.filter(|(_, part)| *part > 0.0).collect();
        used.sort_unstable_by(|(one, more), (other, less)| less.total_cmp(more).then_with(|| one.cmp(other)));
        used.truncate(most);
        used
    }

    /// The clients with the highest use per second lately, at most `most`: that rate, and how long they must wait.
    pub fn rates(&self, most: usize, now: Duration) -> Vec<(Entity, f64, Duration)> {
        let now = now.as_secs_f64();
        let mut all: Vec<_> =
            self.shares.iter().map(|(key, it)| (key, it.rate(self.window, now), it)).collect();
        all.sort_unstable_by(|one, other| other.1.total_cmp(&one.1).then_with(|| one.0.cmp(other.0)));
        let highest = all.into_iter().take(most);
        highest.map(|(key, rate, it)| (key.clone(), rate, self.wait_after(it.full_at - now))).collect()
    }

    fn used(&self, held: &Held, now: Duration) -> f64 {
        let own = self.shares.get(&held.share);
        let share = own.or_else(|| if self.is_full() { self.shares.get(&held.entity) } else { None });
        share.map_or(0.0, |share| share.used(held, now))
    }

    fn wait_after(&self, used: f64) -> Duration {
        let wait = (used - self.window - ROUNDING).clamp(0.0, self.longest_wait);
        // Clients are told milliseconds, and those that wait a little less would have to wait again.
        Duration::from_millis((wait * 1000.0).ceil() as u64)
    }

    fn is_full(&self) -> bool {
        self.shares.len() >= MOST
    }

    /// Under which name the client's usage is kept.
    fn key<'a>(&mut self, held: &'a Held, now: Duration) -> &'a Entity {
        if self.is_full() && !self.shares.contains_key(&held.share) {
            if now.saturating_sub(self.swept_at) >= SWEEP_INTERVAL {
                self.swept_at = now;
                self.shares.retain(|_, share| share.full_at > now.as_secs_f64());
            }
            if self.is_full() {
                return &held.entity;
            }
        }
        &held.share
    }
}

#[cfg(test)]
mod tests;
