//! Limits the log lines about clients that cannot be served: a client retries forever, so the same problem is logged
//! only from time to time.

use milena_host::Instant;
use std::collections::HashMap;
use std::sync::Mutex;
use std::time::Duration;

/// Time after which the same problem is logged again.
const AGAIN_AFTER: Duration = Duration::from_secs(600);
/// Limit of the problems that are remembered; further ones are not logged.
const MOST: usize = 256;

/// When each problem was last logged.
#[derive(Default)]
pub struct UnservedClients(Mutex<HashMap<String, Instant>>);

impl UnservedClients {
    /// Whether to log this problem now. `subject` identifies the client and its problem.
    pub(crate) fn is_due(&self, subject: String, now: Instant) -> bool {
        let mut logged = self.0.lock().expect("no panic while the lock is held");
        if logged.len() >= MOST {
            logged.retain(|_, at| now.duration_since(*at) < AGAIN_AFTER);
        }
        let is_old = logged.get(&subject).is_some_and(|at| now.duration_since(*at) < AGAIN_AFTER);
        let is_due = !is_old && (logged.len() < MOST || logged.contains_key(&subject));
        if is_due {
            logged.insert(subject, now);
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_problem_is_logged_at_intervals_and_few_are_remembered() {
        let (unserved_clients, start) = (UnservedClients::default(), Instant::now());
        let is_due =
            |subject: &str, after: Duration| unserved_clients.is_due(subject.to_owned(), start + after);
        assert!(is_due("a", Duration::ZERO));
        assert!(!is_due("a", AGAIN_AFTER - Duration::from_secs(1)));
        assert!(is_due("b", Duration::from_secs(1)));
        assert!(is_due("a", AGAIN_AFTER));
        for other in 2..MOST {
            assert!(is_due(&other.to_string(), AGAIN_AFTER));
        }
        assert!(!is_due("one too many", AGAIN_AFTER));
        assert!(is_due("one too many", AGAIN_AFTER * 2));
    }
}
