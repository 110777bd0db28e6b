//! Logs refused connections, with a rate limit for repeated attempts.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::net::IpAddr;
use std::sync::Mutex;
use std::time::Duration;

use milena_host::Instant;
use tracing::warn;

/// Shortest time between two equal log lines about the same address.
const INTERVAL: Duration = Duration::from_secs(600);
/// Most log lines that are remembered.
const LIMIT: usize = 1_024;

#[derive(Debug, Default)]
pub(super) struct Refusals(Mutex<BTreeMap<(IpAddr, String), Instant>>);

impl Refusals {
    pub(super) fn log(&self, address: IpAddr, reason: impl Display) {
        let reason = reason.to_string();
        if self.is_new(address, &reason, Instant::now()) {
            warn!(%address, "connection to the port for other nodes refused: {reason}");
        }
    }

    fn is_new(&self, address: IpAddr, reason: &str, now: Instant) -> bool {
        let (mut logged, line) = (self.0.lock().unwrap(), (address, reason.to_owned()));
        if logged.get(&line).is_some_and(|at| now.duration_since(*at) < INTERVAL) {
            return false;
        }
        logged.retain(|_, at| now.duration_since(*at) < INTERVAL);
        if logged.len() >= LIMIT {
            return false;
        }
        logged.insert(line, now);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_problem_of_an_address_is_logged_once_in_ten_minutes() {
        let (refusals, start) = (Refusals::default(), Instant::now());
        for (last, reason, seconds, want) in [
            (1, "plain", 0, true),
            (1, "plain", 599, false),
            (1, "secret", 599, true),
            (2, "plain", 599, true),
            (1, "plain", 601, true),
            (1, "plain", 602, false),
        ] {
            let (address, now) = (IpAddr::from([127, 0, 0, last]), start + Duration::from_secs(seconds));
            assert_eq!(refusals.is_new(address, reason, now), want, "{last} {reason} {seconds}");
        }
    }
}
