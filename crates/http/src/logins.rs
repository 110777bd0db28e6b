//! The parts of a login: the password of a request, sessions, and a limit for guesses. The caller checks the password.

use std::collections::HashMap;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::Mutex;
use std::time::{Duration, Instant};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use hyper::HeaderMap;
use hyper::header::AUTHORIZATION;

/// How long a session lasts.
const LIFETIME: Duration = Duration::from_secs(8 * 3600);
/// Most sessions of one user; a further one ends the oldest.
const PER_USER: usize = 32;
/// Time between two attempts to sign in from one address, on average.
const ATTEMPT_INTERVAL: Duration = Duration::from_secs(2);
/// Attempts that need not wait.
const ATTEMPT_BURST: u32 = 10;
/// Most addresses with recent failures. Further ones wait.
const ADDRESSES: usize = 4_096;

/// User and password of a request (RFC 7617), as the client has sent them.
pub fn basic_credentials(headers: &HeaderMap) -> Option<(Vec<u8>, Vec<u8>)> {
    let (scheme, credentials) = headers.get(AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    if !scheme.eq_ignore_ascii_case("basic") {
        return None;
    }
    let credentials = STANDARD.decode(credentials.trim()).ok()?;
    let colon = credentials.iter().position(|byte| *byte == b':')?;
    Some((credentials[..colon].to_vec(), credentials[colon + 1..].to_vec()))
}

/// The token of a request (RFC 6750).
pub fn bearer_token(headers: &HeaderMap) -> Option<&str> {
    let (scheme, token) = headers.get(AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then(|| token.trim())
}

/// The open sessions by their ids, each with a value `S`. They exist only in the memory of this process.
pub struct Sessions<S>(Mutex<HashMap<String, Session<S>>>);

struct Session<S> {
    user: String,
    began: Instant,
    value: S,
}

impl<S> Default for Sessions<S> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<S: Clone> Sessions<S> {
    /// Begins a session of `user`. Its `id` must be a secret: [`new_token`].
    pub fn begin(&self, id: String, user: String, value: S, now: Instant) {
        let mut open = self.0.lock().unwrap();
        let of_user: Vec<_> =
            open.iter().filter(|(_, it)| it.user == user).map(|(id, it)| (it.began, id.clone())).collect();
        if let Some((_, oldest)) = of_user.iter().min().filter(|_| of_user.len() >= PER_USER) {
            open.remove(oldest);
        }
        open.insert(id, Session { user, began: now, value });
    }

    /// The value of a session that has not ended.
    pub fn find(&self, id: &str, now: Instant) -> Option<S> {
        let mut open = self.0.lock().unwrap();
        open.retain(|_, it| now - it.began < LIFETIME);
        open.get(id).map(|it| it.value.clone())
    }

    pub fn end(&self, id: &str) {
        self.0.lock().unwrap().remove(id);
    }
}

/// Limits the attempts to sign in from each address. Brokers cannot do that: they see only the address of this server.
#[derive(Default)]
pub struct LoginAttempts {
    /// When the attempts of each address are forgotten.
    attempts: Mutex<HashMap<IpAddr, Instant>>,
}

impl LoginAttempts {
    /// Counts an attempt to sign in, unless the address has made too many.
    pub fn may_attempt(&self, address: IpAddr, now: Instant) -> bool {
        let mut attempts = self.attempts.lock().unwrap();
        attempts.retain(|_, until| *until > now);
        let until = *attempts.get(&network(address)).unwrap_or(&now) + ATTEMPT_INTERVAL;
        let may = until - now <= ATTEMPT_INTERVAL * ATTEMPT_BURST && attempts.len() < ADDRESSES;
        if may {
            attempts.insert(network(address), until);
        }
        may
    }

    /// Takes back the attempt that has succeeded. Earlier failures still count.
    pub fn succeeded(&self, address: IpAddr) {
        self.attempts.lock().unwrap().entry(network(address)).and_modify(|it| *it -= ATTEMPT_INTERVAL);
    }
}

/// A secret of 128 random bits.
pub fn new_token() -> String {
    format!("{:032x}", u128::from_be_bytes(milena_random::bytes()))
}

/// Compares in a time that does not depend on the place of the difference.
pub fn is_same_token(one: &str, other: &str) -> bool {
    one.len() == other.len()
        && one.bytes().zip(other.bytes()).fold(0, |all, (a, b)| std::hint::black_box(all | (a ^ b))) == 0
}

/// A client with IPv6 chooses the second half of its address.
fn network(address: IpAddr) -> IpAddr {
    match address {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
        address => address,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_valid_login_does_not_buy_further_guesses() {
        let (limit, now, address) = (LoginAttempts::default(), Instant::now(), IpAddr::from([192, 0, 2, 1]));
        let attempts = |address, at| (0..99).filter(|_| limit.may_attempt(address, at)).count();
        assert_eq!(attempts(address, now), 10);
        limit.succeeded(address);
        assert_eq!(attempts(address, now), 1);
        assert_eq!(attempts([192, 0, 2, 2].into(), now), 10);
        assert_eq!(attempts(address, now + 3 * ATTEMPT_INTERVAL), 3);
    }

    #[test]
    fn sessions_end_with_time_but_not_by_logins_of_other_users() {
        let (sessions, now) = (Sessions::default(), Instant::now());
        sessions.begin("first".to_owned(), "a".to_owned(), 7, now);
        (0..99).for_each(|_| sessions.begin(new_token(), "b".to_owned(), 0, now));
        assert_eq!(sessions.0.lock().unwrap().len(), PER_USER + 1);
        assert_eq!(sessions.find("first", now), Some(7));
        assert_eq!(sessions.find("first", now + LIFETIME), None);
    }
}
