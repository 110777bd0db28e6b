//! The logins of one listener: its mechanisms, and the users that it knows.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use milena_cluster::Committed;
use milena_metadata::Image;
use milena_security::delegation_token::{self, digest};
use milena_security::{
    Accounts, DelegationToken, Login, Mechanism, Principal, Reason, ScramCredential, ScramHash, Secret, Step,
    TokenFault,
};
use milena_server_common::{clock, task};
use tokio::sync::Semaphore;

use crate::failed_logins::FailedLogins;
use crate::sasl_settings::SaslSettings;

/// So many cores hash one password at a time: more hashing would take them from clients that have logged in.
const CORES_PER_HASHER: usize = 8;
/// Longest lifetime of a token, whatever its expiry: a hundred years.
const LONGEST_MS: u64 = 100 * 365 * 24 * 60 * 60 * 1000;

/// The logins of a listener.
pub struct ListenerSasl {
    pub mechanisms: Vec<Mechanism>,
    /// Delays the answers to failed logins.
    pub failed_logins: FailedLogins,
    /// Most bytes of one message of a login.
    pub max_token: usize,
    settings: SaslSettings,
    committed: Committed,
    /// Makes the salts of unknown users before the cluster has a secret.
    own_secret: Secret,
    hashers: Semaphore,
    /// Of the addresses whose logins have failed, one waits for its turn to be hashed: a search for passwords delays
    /// no other client.
    suspects: Semaphore,
}

/// The identity of a client, and the proof that it has shown.
pub struct Identity {
    pub principal: Principal,
    /// The mechanism of its login.
    pub mechanism: Mechanism,
    /// When its token expires, in milliseconds since 1970.
    ends_ms: Option<u64>,
    /// The stored credential at the time of the login; none for a user of the JAAS text or of a token.
    credential: Option<(ScramHash, ScramCredential)>,
    /// Id of its delegation token, if it has logged in by one.
    pub delegation_token: Option<String>,
}

impl ListenerSasl {
    /// Logins by these settings, and by the users in `committed`.
    pub fn new(settings: SaslSettings, committed: Committed) -> Self {
        Self {
            mechanisms: settings.mechanisms.clone(),
            failed_logins: FailedLogins::new(settings.failure_delay),
            max_token: settings.max_token,
            settings,
            committed,
            own_secret: milena_random::bytes::<32>().to_vec().into(),
            hashers: Semaphore::new(task::cores().div_ceil(CORES_PER_HASHER)),
            suspects: Semaphore::new(1),
        }
    }

    /// Judges the token of a client at this address.
    pub async fn judge(self: &Arc<Self>, address: IpAddr, mut login: Login, token: Bytes) -> (Login, Step) {
        if let (Mechanism::OAuthBearer, Some(tokens)) = (login.mechanism(), &self.settings.tokens) {
            tokens.await_key_of(&token).await;
        }
        if login.mechanism() != Mechanism::Plain || !self.settings.is_encrypted {
            let step = login.step(&token, &self.known());
            return (login, step);
        }
        // The password may have to be hashed, which takes milliseconds.
        let _suspect = match self.failed_logins.has_failed(address) {
            true => Some(self.suspects.acquire().await),
            false => None,
        };
        let _turn = self.hashers.acquire().await;
        let sasl = Arc::clone(self);
        let judged = milena_host::thread::spawn_blocking(move || {
            let step = login.step(&token, &sasl.known());
            (login, step)
        });
        judged.await.expect("judging a password does not panic")
    }

    /// The client that has logged in, by a proof that expires at `ends_ms` or by a password.
    pub fn identity(
        &self,
        principal: Principal,
        login: &Login,
        ends_ms: Option<u64>,
        delegation_token: Option<String>,
    ) -> Identity {
        let (mechanism, credential) = (login.mechanism(), login.credential().cloned());
        Identity { principal, mechanism, ends_ms, credential, delegation_token }
    }

    /// How long a client's login lasts from now on, if not for ever: no longer than its token.
    pub fn lifetime(&self, identity: &Identity) -> Option<Duration> {
        let limit = self.settings.lifetimes.iter().find(|(it, _)| *it == identity.mechanism);
        // 0 would mean for ever. A token can have expired within the tolerated difference of the clocks.
        let left = |ends_ms: u64| ends_ms.saturating_sub(clock::unix_ms() as u64).clamp(1, LONGEST_MS);
        let of_token = identity.ends_ms.map(|ends_ms| Duration::from_millis(left(ends_ms)));
        limit.map(|(_, lifetime)| *lifetime).into_iter().chain(of_token).min()
    }

    /// Whether the user still exists with the password that the client has shown, or the delegation token has not ended.
    pub fn is_valid(&self, identity: &Identity) -> bool {
        let (user, image) = (identity.principal.name(), self.committed.image());
        let is_kept = |(hash, known): &(ScramHash, ScramCredential)| {
            image.credential(user, *hash).is_some_and(|now| **now == *known)
        };
        match &identity.delegation_token {
            Some(id) => image.delegation_token(id).is_some_and(|token| !token.has_expired(clock::unix_ms())),
            None => identity.credential.as_ref().is_none_or(is_kept),
        }
    }

    fn known(&self) -> Known<'_> {
        Known { settings: &self.settings, image: self.committed.image(), own_secret: &self.own_secret }
    }
}

/// The users at one moment.
struct Known<'a> {
    settings: &'a SaslSettings,
    image: Arc<Image>,
    own_secret: &'a Secret,
}

impl Accounts for Known<'_> {
    fn password(&self, user: &str) -> Option<Secret> {
        self.settings.users.get(user).cloned()
    }

    fn scram(&self, user: &str, hash: ScramHash) -> Option<ScramCredential> {
        self.image.credential(user, hash).map(|credential| ScramCredential::clone(credential))
    }

    fn delegation_token(&self, id: &str) -> Result<Arc<DelegationToken>, Reason> {
        let secret = self.settings.delegation_secret.as_ref().ok_or(Reason::UnknownDelegationToken)?;
        let is_valid =
            |it: &&Arc<DelegationToken>| it.digest == digest(delegation_token::hmac(secret, id).expose());
        match self.image.delegation_token(id).filter(is_valid) {
            Some(token) if token.has_expired(clock::unix_ms()) => Err(Reason::ExpiredDelegationToken),
            Some(token) => Ok(Arc::clone(token)),
            None => Err(Reason::UnknownDelegationToken),
        }
    }

    fn token_principal(&self, token: &str) -> Result<(Principal, u64), TokenFault> {
        self.settings.tokens.as_ref().map_or(Err(TokenFault::NotExpected), |tokens| tokens.check(token))
    }

    fn plain_for_scram_users(&self) -> bool {
        self.settings.is_encrypted
    }

    fn decoy_secret(&self) -> Secret {
        self.image.secret().unwrap_or(self.own_secret).clone()
    }
}
