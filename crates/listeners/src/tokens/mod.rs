//! The tokens of OAUTHBEARER that a listener accepts, and the public keys by which it checks them.
//!
//! The keys are fetched again from time to time, and when a client shows a token of a key that is not known yet. While
//! that fails the earlier keys stay in use: a server that is down must not log clients out. For the same reason
//! the broker keeps them on its disk, for a start at which the first fetch fails.

mod names;
mod options;
mod settings;

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use arc_swap::ArcSwap;
use milena_http_client::{Document, FetchError, InvalidAddress, Unencrypted};
use milena_security::{
    ClaimRules, ClientLogin, InvalidKeySet, KeySet, Principal, Secret, TokenFault, TokenRules,
};
use milena_server_common::{clock, task};
use milena_tls::Settings;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep_until, timeout};
use tracing::{debug, info, warn};

pub use names::{SharedNames, shared_names};
pub use settings::TokenError;

/// Shortest time between two fetches for unknown keys, which any client can name before its login.
const ASKED_INTERVAL: Duration = Duration::from_secs(10);
/// Longest time that a client with an unknown key waits for new ones.
const TIMEOUT: Duration = Duration::from_secs(3);
/// Interval at which a file is read again.
const FILE_INTERVAL: Duration = Duration::from_secs(10);

/// Checks the tokens of one listener.
pub struct Tokens {
    listener: String,
    /// As in the settings.
    address: String,
    document: Document,
    /// How the server of the keys is trusted.
    provider: (Settings, Unencrypted),
    bearer: Option<Bearer>,
    rules: TokenRules,
    claim_rules: ClaimRules,
    user_prefix: names::Prefix,
    group_prefix: names::Prefix,
    /// `sasl.oauthbearer.allow.unverified.audience`.
    allows_unverified_audience: bool,
    refresh: Duration,
    /// Age from which keys that cannot be renewed are dropped.
    expiry: Option<Duration>,
    /// First and longest pause after a fetch that failed.
    retry: (Duration, Duration),
    keys: ArcSwap<KeySet>,
    state: Mutex<State>,
    /// A client has shown a token of an unknown key.
    asked: Notify,
    /// The number of fetches that have ended.
    fetched: watch::Sender<u64>,
}

/// The token that the server of the keys asks for, as that of Kubernetes does.
enum Bearer {
    /// Read for each fetch, because Kubernetes replaces it.
    File(String),
    Given(Secret),
}

#[derive(Default)]
struct State {
    /// The last key set, on one line. It may be of an earlier run.
    document: Option<String>,
    /// When this run has last read it.
    read_at: Option<Instant>,
    /// Why the last fetch has failed.
    failure: Option<String>,
}

/// Why the keys are not renewed.
#[derive(Debug, thiserror::Error)]
enum Failed {
    #[error(transparent)]
    Fetch(#[from] FetchError),
    #[error("it is {0}")]
    Content(#[from] InvalidKeySet),
    #[error("oauth.server.bearer.token.location: {0}: {1}")]
    Bearer(String, std::io::Error),
}

impl Tokens {
    pub fn listener(&self) -> &str {
        &self.listener
    }

    /// Whether its clients get the groups of their tokens.
    pub fn reads_groups(&self) -> bool {
        self.claim_rules.groups.is_some()
    }

    /// The principal whom a token proves, and when it expires. Waits a moment for the token's key if that is new.
    pub async fn authenticate(&self, token: &str) -> Result<(Principal, u64), TokenFault> {
        self.await_key_of(&ClientLogin::by_token(&token.into(), &[]).1).await;
        self.check(token)
    }

    /// Another document of the identity provider, whose server is trusted like that of the keys.
    pub fn document_at(&self, address: &str) -> Result<Document, InvalidAddress> {
        Document::new(address, &self.provider.0, self.provider.1)
    }

    /// The principal whom a token proves now, and when it expires.
    pub(crate) fn check(&self, token: &str) -> Result<(Principal, u64), TokenFault> {
        self.keys.load().authenticate(
            token,
            (&self.rules, &self.claim_rules),
            self.allows_unverified_audience,
            clock::unix_ms().max(0) as u64,
        )
    }

    /// Why every token is refused, as long as no keys have been read.
    pub fn missing_keys(&self) -> Option<String> {
        self.keys.load().is_empty().then(|| format!("listener {} has no keys for tokens yet", self.listener))
    }

    /// Why the keys cannot be read, if the last fetch has failed.
    pub fn key_fault(&self) -> Option<String> {
        let (listener, failure) = (&self.listener, self.state().failure.clone()?);
        Some(match self.keys.load().is_empty() {
            true => {
                format!("listener {listener} has no keys for tokens, and refuses all of them ({failure})")
            }
            false => format!("listener {listener} cannot renew its keys for tokens ({failure})"),
        })
    }

    /// Counts the fetches that have ended.
    pub fn fetches(&self) -> watch::Receiver<u64> {
        self.fetched.subscribe()
    }

    /// A line with address and keys, for [`Tokens::remember`] after a restart. A file needs no copy.
    pub fn line_to_keep(&self) -> Option<String> {
        let document = self.state().document.clone().filter(|_| !self.document.is_file())?;
        Some(format!("{}\t{document}\n", self.address))
    }

    /// Takes the keys of its address from the lines of an earlier run. They are used only if a fetch fails.
    pub fn remember(&self, lines: &str) {
        let own = lines.lines().find_map(|line| line.strip_prefix(&self.address)?.strip_prefix('\t'));
        self.state().document = own.map(str::to_owned);
    }

    /// The address of the keys, if they come from another machine without encryption.
    pub(crate) fn exposed_address(&self) -> Option<&str> {
        self.document.is_exposed().then_some(&self.address)
    }

    /// Waits for newer keys if the token in a client's first message needs one that is not known. Does not wait long: the
    /// client can log in again.
    pub(crate) async fn await_key_of(&self, message: &[u8]) {
        if self.keys.load().lacks_key_of(message) {
            let mut fetched = self.fetched.subscribe();
            self.asked.notify_one();
            let _ = timeout(TIMEOUT, fetched.changed()).await;
        }
    }

    /// Keeps the keys up to date, as long as it is polled.
    pub async fn watch(self: Arc<Self>) {
        if let Some(address) = self.exposed_address() {
            warn!(
                listener = self.listener,
                address,
                "keys for tokens come without encryption: a program that can change this traffic can log in as any user"
            );
        }
        let (mut pause, mut failing) = (self.retry.0, false);
        let mut may_be_asked = Instant::now();
        loop {
            let next = match self.fetch().await {
                Ok(()) => {
                    (pause, failing) = (self.retry.0, false);
                    self.refresh
                }
                Err(error) => {
                    self.fall_back(&error);
                    self.report(&error, failing);
                    failing = true;
                    let next = pause;
                    pause = (2 * pause).min(self.retry.1);
                    next
                }
            };
            self.fetched.send_modify(|count| *count += 1);
            let due = Instant::now() + next;
            tokio::select! {
                () = sleep_until(due) => {}
                () = self.asked.notified() => {
                    sleep_until(due.min(may_be_asked)).await;
                    may_be_asked = Instant::now() + ASKED_INTERVAL;
                }
            }
        }
    }

    async fn fetch(&self) -> Result<(), Failed> {
        let document = self.document.read(self.authorization().await?, None).await?;
        let keys = KeySet::parse(&document)?;
        let document = Some(String::from_utf8_lossy(&document).replace(['\r', '\n'], " "));
        *self.state() = State { document, read_at: Some(Instant::now()), failure: None };
        if **self.keys.load() != keys {
            info!(
                listener = self.listener,
                address = self.address,
                keys = keys.len(),
                "keys for tokens read"
            );
            self.keys.store(Arc::new(keys));
        }
        Ok(())
    }

    async fn authorization(&self) -> Result<Option<String>, Failed> {
        let token = match &self.bearer {
            None => return Ok(None),
            Some(Bearer::Given(token)) => token.expose().to_vec(),
            Some(Bearer::File(path)) => {
                let file = path.clone();
                let read = task::blocking(move || std::fs::read(file)).await.transpose();
                read.map_err(|error| Failed::Bearer(path.clone(), error))?.unwrap_or_default()
            }
        };
        Ok(Some(format!("Bearer {}", String::from_utf8_lossy(&token).trim())))
    }

    /// Notes a failure, and drops keys that have expired, or takes those of an earlier run if there are no others.
    fn fall_back(&self, error: &Failed) {
        let mut state = self.state();
        // The query may have a secret.
        state.failure = Some(format!("{}: {error}", self.address.split('?').next().unwrap_or_default()));
        if self.expiry.is_some_and(|expiry| state.read_at.is_none_or(|at| at.elapsed() >= expiry)) {
            self.keys.store(Arc::default());
        } else if self.keys.load().is_empty()
            && let Some(Ok(keys)) = state.document.as_ref().map(|it| KeySet::parse(it.as_bytes()))
        {
            self.keys.store(Arc::new(keys));
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    /// Logs the first failure of several.
    fn report(&self, error: &Failed, failing: bool) {
        let (listener, address) = (&self.listener, &self.address);
        if failing {
            debug!(listener, address, %error, "keys for tokens still cannot be read");
        } else if self.keys.load().is_empty() {
            warn!(listener, address, %error, "keys for tokens cannot be read: clients with tokens are refused until they are");
        } else {
            warn!(listener, address, %error, "keys for tokens cannot be read anew; the earlier ones stay in use");
        }
    }
}

#[cfg(test)]
mod tests;
