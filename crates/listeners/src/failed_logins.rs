//! Slows down the search for passwords: each failed login from an address is answered later than the one before.
//!
//! Only the answer to a failed login waits. A client with the right password is served at once, also behind the same
//! address, and no user can be locked out.

use std::collections::HashMap;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::Mutex;
use std::time::Duration;

use tokio::time::Instant;

/// Longest delay of an answer, unless `connection.failed.authentication.delay.ms` is longer.
const LONGEST: Duration = Duration::from_secs(5);
/// Time after which failures are forgotten if no further login fails.
const MEMORY: Duration = Duration::from_secs(300);
/// Limit of the addresses that are remembered. Beyond it, the one with the oldest failure is forgotten.
const MOST: usize = 4_096;

/// The failed logins of each address on one listener.
pub struct FailedLogins {
    first_delay: Duration,
    addresses: Mutex<HashMap<IpAddr, Failures>>,
}

struct Failures {
    count: u32,
    last: Instant,
}

impl FailedLogins {
    /// The answer to the first failed login of an address waits for `first_delay`, each later one twice as long.
    pub(crate) fn new(first_delay: Duration) -> Self {
        Self { first_delay, addresses: Mutex::default() }
    }

    /// Counts a failed login, and waits until it may be answered.
    pub async fn failed(&self, address: IpAddr) {
        let count = self.count(network(address), Instant::now());
        tokio::time::sleep(delay(self.first_delay, count)).await;
    }

    /// Forgets the failures of an address from which a client has logged in.
    pub fn succeeded(&self, address: IpAddr) {
        self.addresses.lock().unwrap().remove(&network(address));
    }

    /// Whether the last login from the address has failed, and not long ago.
    pub fn has_failed(&self, address: IpAddr) -> bool {
        let addresses = self.addresses.lock().unwrap();
        addresses.get(&network(address)).is_some_and(|failures| failures.last.elapsed() < MEMORY)
    }

    fn count(&self, address: IpAddr, now: Instant) -> u32 {
        let mut addresses = self.addresses.lock().unwrap();
        if addresses.len() >= MOST && !addresses.contains_key(&address) {
            addresses.retain(|_, failures| now - failures.last < MEMORY);
            let oldest = addresses.iter().min_by_key(|(_, failures)| failures.last).map(|(at, _)| *at);
            if let Some(oldest) = oldest.filter(|_| addresses.len() >= MOST) {
                addresses.remove(&oldest);
            }
        }
        let failures = addresses.entry(address).or_insert(Failures { count: 0, last: now });
        let before = if now - failures.last < MEMORY { failures.count } else { 0 };
        *failures = Failures { count: before.saturating_add(1), last: now };
        failures.count
    }
}

/// What counts as one address: for IPv6 its network, because a client can choose the rest.
fn network(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
        address => address,
    }
}

fn delay(first: Duration, failures: u32) -> Duration {
    let doubled = 1_u32.checked_shl(failures.saturating_sub(1)).unwrap_or(u32::MAX);
    first.saturating_mul(doubled).min(LONGEST.max(first))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delay_doubles_up_to_five_seconds() {
        for (first_ms, failures, want_ms) in [
            (100, 1, 100),
            (100, 2, 200),
            (100, 6, 3_200),
            (100, 7, 5_000),
            (100, 32, 5_000),
            (100, u32::MAX, 5_000),
            (0, 50, 0),
            (7_000, 1, 7_000),
            (7_000, 9, 7_000),
        ] {
            let got = delay(Duration::from_millis(first_ms), failures);
            assert_eq!(got.as_millis(), want_ms, "{failures} failures from {first_ms} ms");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn each_address_waits_for_its_own_failures_until_a_login_succeeds() {
        let failed_logins = FailedLogins::new(Duration::from_millis(100));
        let (one, other) = ("10.0.0.1", "10.0.0.2");
        for (address, succeeds_before, pause_s, want_ms) in [
            (one, false, 0, 100),
            (one, false, 0, 200),
            (other, false, 0, 100),
            ("::ffff:10.0.0.1", false, 0, 400),
            (one, true, 0, 100),
            (one, false, 299, 200),
            (one, false, 301, 100),
            ("2001:db8::1", false, 0, 100),
            ("2001:db8::2", false, 0, 200),
            ("2001:db8:0:1::2", false, 0, 100),
        ] {
            let address = address.parse().unwrap();
            if succeeds_before {
                failed_logins.succeeded(address);
            }
            assert!(!succeeds_before || !failed_logins.has_failed(address));
            tokio::time::advance(Duration::from_secs(pause_s)).await;
            let start = Instant::now();
            failed_logins.failed(address).await;
            assert_eq!(start.elapsed().as_millis(), want_ms, "{address}");
            assert!(failed_logins.has_failed(address));
        }
    }

    #[test]
    fn few_addresses_are_remembered_and_the_oldest_is_forgotten() {
        let (failed_logins, start) = (FailedLogins::new(Duration::ZERO), Instant::now());
        let address = |number: usize| IpAddr::from(std::net::Ipv4Addr::from_bits(number as u32));
        for number in 0..=MOST {
            failed_logins.count(address(number), start + Duration::from_millis(number as u64));
        }
        let now = start + Duration::from_secs(10);
        assert_eq!(failed_logins.addresses.lock().unwrap().len(), MOST);
        assert_eq!(failed_logins.count(address(MOST), now), 2);
        assert_eq!(failed_logins.count(address(0), now), 1);
        assert_eq!(failed_logins.addresses.lock().unwrap().len(), MOST);
    }
}
