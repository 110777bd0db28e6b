//! The viewers that are signed in. Sessions and their passwords are only in the memory of this process.

use std::collections::HashMap;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::Mutex;
use std::time::{Duration, Instant};

use milena_client::Login;

const LIFETIME: Duration = Duration::from_secs(8 * 3600);
/// Most sessions of one user; a further one ends the oldest.
const PER_USER: usize = 32;
/// Time between two attempts to sign in from one address, on average.
const ATTEMPT_INTERVAL: Duration = Duration::from_secs(2);
/// Attempts that need not wait.
const ATTEMPT_BURST: u32 = 10;
/// Most addresses with recent failures. Further ones wait.
const ADDRESSES: usize = 4_096;

/// As whom a browser sees the cluster.
#[derive(Clone)]
pub(crate) struct SignedIn {
    /// The value of the cookie; empty where the console has no logins.
    pub id: String,
    /// Empty without a login.
    pub user: String,
    pub login: Option<Login>,
    /// Every form carries it. Pages of other sites cannot read it.
    pub form_token: String,
    began: Instant,
}

impl SignedIn {
    pub fn new(user: &str, login: Option<Login>) -> Self {
        Self { id: new_token(), user: user.to_owned(), login, form_token: new_token(), began: Instant::now() }
    }
}

pub(crate) struct Sessions {
    /// Of all browsers without a session.
    pub anonymous: SignedIn,
    open: Mutex<HashMap<String, SignedIn>>,
    /// When the attempts of each address are forgotten. Brokers see only the console's address.
    attempts: Mutex<HashMap<IpAddr, Instant>>,
}

impl Sessions {
    pub fn new() -> Self {
        Self {
            anonymous: SignedIn { id: String::new(), ..SignedIn::new("", None) },
            open: Mutex::default(),
            attempts: Mutex::default(),
        }
    }

    pub fn find(&self, id: &str, now: Instant) -> Option<SignedIn> {
        let mut open = self.open.lock().unwrap();
        open.retain(|_, it| now - it.began < LIFETIME);
        open.get(id).cloned()
    }

    /// Begins a session. Its own attempt no longer counts, but earlier failures do.
    pub fn begin(&self, session: SignedIn, address: IpAddr) {
        self.attempts.lock().unwrap().entry(network(address)).and_modify(|it| *it -= ATTEMPT_INTERVAL);
        let mut open = self.open.lock().unwrap();
        let of_user: Vec<_> =
            open.values().filter(|it| it.user == session.user).map(|it| (it.began, it.id.clone())).collect();
        if let Some((_, oldest)) = of_user.iter().min().filter(|_| of_user.len() >= PER_USER) {
            open.remove(oldest);
        }
        open.insert(session.id.clone(), session);
    }

    pub fn end(&self, id: &str) {
        self.open.lock().unwrap().remove(id);
    }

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
}

/// A secret of 128 random bits.
pub fn new_token() -> String {
    let mut random = [0; 16];
    getrandom::fill(&mut random).expect("the system has randomness");
    milena_formats::hex(&random)
}

/// Compares in a time that does not depend on the place of the difference.
pub(crate) fn is_same_token(one: &str, other: &str) -> bool {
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
        let (sessions, now, address) = (Sessions::new(), Instant::now(), IpAddr::from([192, 0, 2, 1]));
        let attempts = |address, at| (0..99).filter(|_| sessions.may_attempt(address, at)).count();
        assert_eq!(attempts(address, now), 10);
        sessions.begin(SignedIn::new("a", None), address);
        assert_eq!(attempts(address, now), 1);
        assert_eq!(attempts([192, 0, 2, 2].into(), now), 10);
        assert_eq!(attempts(address, now + 3 * ATTEMPT_INTERVAL), 3);
    }

    #[test]
    fn sessions_end_with_time_but_not_by_logins_of_other_users() {
        let (sessions, first, address) = (Sessions::new(), SignedIn::new("a", None), IpAddr::from([0; 4]));
        sessions.begin(first.clone(), address);
        (0..99).for_each(|_| sessions.begin(SignedIn::new("b", None), address));
        assert_eq!(sessions.open.lock().unwrap().len(), PER_USER + 1);
        assert!(sessions.find(&first.id, first.began).is_some());
        assert!(sessions.find(&first.id, first.began + LIFETIME).is_none());
    }
}
