//! Limits the connections whose clients have not logged in yet, so that silent ones leave room for known users.
//!
//! A new client takes the place of the one that has kept the broker waiting for the longest time. Clients that have only
//! just sent something are left alone: in a burst of clients, further ones wait until those before them are done.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;
use tracing::warn;

/// Time that a client has for its next request before a new client may take its place.
const UNDISTURBED: Duration = Duration::from_secs(1);
/// Fewest clients that may be busy with their logins.
const FEWEST: usize = 16;
/// Shortest time between two log lines about the limit.
const LOG_INTERVAL: Duration = Duration::from_secs(60);

/// The connections that have not logged in, of all listeners that ask for logins or certificates together.
#[derive(Default)]
pub struct PendingLogins {
    state: Mutex<PendingState>,
    /// A login has ended, or waits for its client.
    changed: Notify,
}

#[derive(Default)]
struct PendingState {
    count: usize,
    next: u64,
    /// Those that wait for their clients, since when, and how to end them. The longest wait comes first.
    waiting: BTreeMap<u64, (Instant, CancellationToken)>,
    logged_at: Option<Instant>,
}

/// One connection until its client has logged in; dropped then.
pub(crate) struct PendingLogin {
    logins: Arc<PendingLogins>,
    /// Its place among those that wait for their clients.
    place: Mutex<Option<u64>>,
    /// Cancelled when the login must end.
    pub(crate) end: CancellationToken,
}

impl PendingLogins {
    /// Waits until another login may begin, where there may be so many connections in all.
    pub(crate) async fn free(&self, connections: usize) {
        loop {
            let changed = self.changed.notified();
            let now = Instant::now();
            let next = {
                let state = self.state();
                if state.count < most(connections) {
                    return;
                }
                state.waiting.first_key_value().map_or(now, |(_, (since, _))| *since) + UNDISTURBED
            };
            if next <= now {
                return;
            }
            let _ = timeout_at(next, changed).await;
        }
    }

    /// Counts a client that begins to log in. If there are too many, ends the login that waits for the longest time.
    pub(crate) fn begin(self: &Arc<Self>, connections: usize, shutdown: &CancellationToken) -> PendingLogin {
        let mut state = self.state();
        if state.count >= most(connections)
            && let Some((_, (_, oldest))) = state.waiting.pop_first()
        {
            oldest.cancel();
            let now = Instant::now();
            if state.logged_at.is_none_or(|at| now - at > LOG_INTERVAL) {
                state.logged_at = Some(now);
                let most = most(connections);
                warn!(
                    most,
                    "many clients connect and do not log in; those that take longest are disconnected"
                );
            }
        }
        state.count += 1;
        drop(state);
        let login =
            PendingLogin { logins: Arc::clone(self), place: Mutex::default(), end: shutdown.child_token() };
        login.waits_for_client(true);
        login
    }

    fn state(&self) -> MutexGuard<'_, PendingState> {
        self.state.lock().unwrap()
    }
}

/// A quarter of the connections may be busy with their logins.
fn most(connections: usize) -> usize {
    (connections / 4).max(FEWEST)
}

impl PendingLogin {
    /// Whether the next step is the client's. While it is the broker's, no other client takes this one's place.
    pub(crate) fn waits_for_client(&self, waits: bool) {
        let (mut place, mut state) = (self.place.lock().unwrap(), self.logins.state());
        if let Some(place) = place.take() {
            state.waiting.remove(&place);
        }
        if waits {
            *place = Some(state.next);
            let next = state.next;
            state.waiting.insert(next, (Instant::now(), self.end.clone()));
            state.next += 1;
            drop(state);
            self.logins.changed.notify_waiters();
        }
    }
}

impl Drop for PendingLogin {
    fn drop(&mut self) {
        self.waits_for_client(false);
        self.logins.state().count -= 1;
        self.logins.changed.notify_waiters();
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use futures_util::FutureExt;

    use super::*;

    const CONNECTIONS: usize = 4 * FEWEST;

    /// The only login of a broker.
    pub(crate) fn alone() -> PendingLogin {
        Arc::new(PendingLogins::default()).begin(CONNECTIONS, &CancellationToken::new())
    }

    #[tokio::test(start_paused = true)]
    async fn new_client_takes_the_place_of_the_one_that_is_silent_for_longest() {
        let (logins, shutdown) = (Arc::new(PendingLogins::default()), CancellationToken::new());
        let mut pending = Vec::new();
        for _ in 0..FEWEST {
            logins.free(CONNECTIONS).await;
            pending.push(logins.begin(CONNECTIONS, &shutdown));
            tokio::time::advance(Duration::from_millis(10)).await;
        }
        assert!(logins.free(CONNECTIONS).now_or_never().is_none());

        // A login that succeeds makes room at once.
        pending.remove(3);
        logins.free(CONNECTIONS).await;
        pending.push(logins.begin(CONNECTIONS, &shutdown));

        // The first has sent something, and the broker still works on what the second has sent.
        pending[0].waits_for_client(false);
        pending[0].waits_for_client(true);
        pending[1].waits_for_client(false);
        let start = Instant::now();
        logins.free(CONNECTIONS).await;
        assert_eq!(start.elapsed().as_millis(), 860, "the third began 140 ms before");
        let new = logins.begin(CONNECTIONS, &shutdown);
        let ended: Vec<_> = (0..FEWEST).filter(|at| pending[*at].end.is_cancelled()).collect();
        assert_eq!(ended, [2]);

        drop(pending);
        let counted = |state: &PendingState| (state.count, state.waiting.len());
        assert_eq!(counted(&logins.state()), (1, 1));
        shutdown.cancel();
        assert!(new.end.is_cancelled());
    }

    #[tokio::test(start_paused = true)]
    async fn logins_that_the_broker_works_on_are_never_ended() {
        let (logins, shutdown) = (Arc::new(PendingLogins::default()), CancellationToken::new());
        let pending: Vec<_> = (0..FEWEST).map(|_| logins.begin(CONNECTIONS, &shutdown)).collect();
        pending.iter().for_each(|login| login.waits_for_client(false));
        let waiting = tokio::time::timeout(UNDISTURBED * 5, logins.free(CONNECTIONS));
        assert!(waiting.await.is_err());
        pending[5].waits_for_client(true);
        tokio::time::timeout(UNDISTURBED * 2, logins.free(CONNECTIONS)).await.unwrap();
    }
}
