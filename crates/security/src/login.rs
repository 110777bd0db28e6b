//! A client's login as the server sees it: tokens in, answers out.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use thiserror::Error;

use crate::scram::server::Exchange;
use crate::scram::{DEFAULT_ITERATIONS, RANDOM_BYTES, ScramCredential, ScramHash, random_text};
use crate::{DelegationToken, Principal, Secret, TokenFault, TokenUser, UnknownName, oauth, plain};

/// A way to log in.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Mechanism {
    /// User and password in plain text.
    Plain,
    /// Proofs that user and server know the password.
    Scram(ScramHash),
    /// A signed token that names the user.
    OAuthBearer,
}

impl Mechanism {
    /// All that are offered.
    pub const ALL: [Self; 4] =
        [Self::Plain, Self::Scram(ScramHash::Sha256), Self::Scram(ScramHash::Sha512), Self::OAuthBearer];

    /// Its name in SaslHandshake and in settings.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Plain => "PLAIN",
            Self::Scram(hash) => hash.mechanism(),
            Self::OAuthBearer => "OAUTHBEARER",
        }
    }
}

impl fmt::Display for Mechanism {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

/// Compares exactly, as Kafka does.
impl FromStr for Mechanism {
    type Err = UnknownName;

    fn from_str(name: &str) -> Result<Self, UnknownName> {
        let named = Self::ALL.into_iter().find(|mechanism| mechanism.name() == name);
        named.ok_or_else(|| UnknownName { what: "SASL mechanism", name: name.to_owned() })
    }
}

/// The users that a server knows.
pub trait Accounts {
    /// The password of a user of PLAIN, from the JAAS text.
    fn password(&self, user: &str) -> Option<Secret>;

    /// A user's stored credential for a SCRAM mechanism.
    fn scram(&self, user: &str, hash: ScramHash) -> Option<ScramCredential>;

    /// The delegation token with this id, if its holder may log in now.
    fn delegation_token(&self, _id: &str) -> Result<Arc<DelegationToken>, Reason> {
        Err(Reason::UnknownDelegationToken)
    }

    /// Whether users of SCRAM may log in with PLAIN, too.
    ///
    /// Only for encrypted connections. A login then takes milliseconds: run it where it delays no other client.
    fn plain_for_scram_users(&self) -> bool {
        false
    }

    /// The user that an OAUTHBEARER token authenticates now.
    fn token_user(&self, _token: &str) -> Result<TokenUser, TokenFault> {
        Err(TokenFault::NotExpected)
    }

    /// As [`Self::token_user`], with the user's groups: the principal, and when the token expires.
    fn token_principal(&self, token: &str) -> Result<(Principal, u64), TokenFault> {
        self.token_user(token).map(|user| (Principal::user(&user.name), user.ends_ms))
    }

    /// The secret from which the salts of unknown users are derived. The same on all brokers, and unknown outside.
    fn decoy_secret(&self) -> Secret;

    /// The iteration count to report for unknown users: the one that most users have.
    fn decoy_iterations(&self) -> u32 {
        DEFAULT_ITERATIONS
    }
}

/// The result of checking a client's token.
#[derive(PartialEq, Eq)]
pub enum Step {
    /// The answer; the client sends another token.
    Continue(Vec<u8>),
    /// The client is authenticated.
    Done {
        /// Its name from now on.
        principal: Principal,
        /// The last answer, which may be empty.
        token: Vec<u8>,
        /// When the proof expires, in milliseconds since 1970. Passwords do not.
        ends_ms: Option<u64>,
        /// Id of the delegation token that is the proof, if it is one.
        delegation_token: Option<String>,
    },
    /// The login has failed.
    Refused(Refusal),
}

/// Without the tokens.
impl fmt::Debug for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Continue(_) => f.write_str("Continue"),
            Self::Done { principal, .. } => f.debug_tuple("Done").field(principal).finish(),
            Self::Refused(refusal) => f.debug_tuple("Refused").field(refusal).finish(),
        }
    }
}

/// A failed login.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Refusal {
    /// For the client, in Kafka's words. It does not tell whether the user exists.
    pub message: String,
    /// For the server's log only.
    pub reason: Reason,
}

/// Why a login has failed.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum Reason {
    #[error("the token is malformed")]
    Malformed,
    #[error("the token has {0} parts instead of 3")]
    Parts(usize),
    #[error("the user name is empty")]
    NoUser,
    #[error("the password is empty")]
    NoPassword,
    #[error("the user is unknown")]
    UnknownUser,
    #[error("the user has a password for {} only", .0.mechanism())]
    OnlyMechanism(ScramHash),
    #[error("the password is wrong")]
    WrongPassword,
    #[error("the client wants to act as another user")]
    OtherAuthorizationId,
    #[error("the proof belongs to another login")]
    OtherExchange,
    #[error(transparent)]
    Token(TokenFault),
    #[error("the client wants to act as {asked:?}, but its token is that of {proved:?}")]
    OtherTokenUser { asked: String, proved: String },
    #[error("the delegation token is unknown, or was made with another delegation.token.secret.key")]
    UnknownDelegationToken,
    #[error("the delegation token has expired")]
    ExpiredDelegationToken,
    #[error("the user was deleted or got another password during the login")]
    Revoked,
    #[error("the login is over")]
    Over,
}

impl Reason {
    /// The message that Kafka sends to the client.
    fn message(&self, mechanism: Mechanism) -> String {
        let text = match (self, mechanism) {
            (Self::OtherAuthorizationId, _) => {
                "Authentication failed: Client requested an authorization id that is different from username"
            }
            (Self::OtherTokenUser { asked, proved }, _) => {
                return format!(
                    "Authentication failed: Client requested an authorization id ({asked}) that is different from the \
                     token's principal name ({proved})"
                );
            }
            (Self::Parts(parts), _) => {
                return format!("Invalid SASL/PLAIN response: expected 3 tokens, got {parts}");
            }
            (Self::Token(_), _) => oauth::REFUSAL,
            (Self::NoUser, _) => "Authentication failed: username not specified",
            (Self::NoPassword, _) => "Authentication failed: password not specified",
            (Self::UnknownUser | Self::WrongPassword, Mechanism::Plain) => {
                "Authentication failed: Invalid username or password"
            }
            _ => {
                return format!(
                    "Authentication failed during authentication due to invalid credentials with SASL \
                     mechanism {mechanism}"
                );
            }
        };
        text.to_owned()
    }
}

/// The stored credential against which a password was checked.
pub(crate) type Proved = (ScramHash, ScramCredential);

/// One client's login by one mechanism.
pub struct Login {
    mechanism: Mechanism,
    state: State,
    /// The user name that the client claims, not verified.
    user: Option<String>,
    /// The delegation token that a client of SCRAM names in place of a user.
    token: Option<Arc<DelegationToken>>,
    credential: Option<Proved>,
}

enum State {
    Started {
        random: [u8; RANDOM_BYTES],
    },
    Proof(Box<Exchange>),
    /// The client knows that its token is not accepted, and has to answer.
    Denied(TokenFault),
    Over,
}

impl Login {
    /// A login that waits for the client's first token. The random bytes must be new for each.
    pub fn new(mechanism: Mechanism, random: [u8; RANDOM_BYTES]) -> Self {
        Self { mechanism, state: State::Started { random }, user: None, token: None, credential: None }
    }

    /// Checks the client's next token.
    pub fn step(&mut self, token: &[u8], accounts: &dyn Accounts) -> Step {
        let judged = match (std::mem::replace(&mut self.state, State::Over), self.mechanism) {
            (State::Started { .. }, Mechanism::Plain) => {
                self.user = plain::named_user(token);
                plain::check(token, accounts).map(|(user, credential)| {
                    self.credential = credential;
                    (user, Vec::new())
                })
            }
            (State::Started { random }, Mechanism::Scram(hash)) => {
                match Exchange::begin(hash, token, &random_text(random), accounts) {
                    Ok((exchange, answer)) => {
                        self.user = Some(exchange.user().to_owned());
                        self.token = exchange.token();
                        self.credential = exchange.credential();
                        self.state = State::Proof(Box::new(exchange));
                        return Step::Continue(answer);
                    }
                    Err(reason) => Err(reason),
                }
            }
            (State::Started { .. }, Mechanism::OAuthBearer) => match self.check_token(token, accounts) {
                Ok((principal, ends_ms)) => {
                    return Step::Done {
                        principal,
                        token: Vec::new(),
                        ends_ms: Some(ends_ms),
                        delegation_token: None,
                    };
                }
                Err(Reason::Token(fault)) => {
                    self.state = State::Denied(fault);
                    return Step::Continue(oauth::REFUSAL.into());
                }
                Err(reason) => Err(reason),
            },
            (State::Denied(fault), _) => Err(Reason::Token(fault)),
            (State::Proof(exchange), _) => exchange.finish(token).and_then(|(user, answer)| {
                let is_kept = |(hash, known): &Proved| accounts.scram(&user, *hash).as_ref() == Some(known);
                if self.credential.as_ref().is_none_or(is_kept) {
                    Ok((user, answer))
                } else {
                    Err(Reason::Revoked)
                }
            }),
            (State::Over, _) => Err(Reason::Over),
        };
        match judged {
            Ok((user, token)) => {
                let by = self.token.take();
                Step::Done {
                    principal: by.as_ref().map_or_else(|| Principal::user(&user), |by| by.owner.clone()),
                    token,
                    ends_ms: by.as_ref().map(|by| by.expires_ms.max(0) as u64),
                    delegation_token: by.map(|by| by.id.clone()),
                }
            }
            Err(reason) => Step::Refused(Refusal { message: reason.message(self.mechanism), reason }),
        }
    }

    fn check_token(&mut self, message: &[u8], accounts: &dyn Accounts) -> Result<(Principal, u64), Reason> {
        let message = oauth::InitialMessage::read(message).ok_or(Reason::Malformed)?;
        self.user = oauth::claimed_user(message.token);
        let (user, ends_ms) = accounts.token_principal(message.token).map_err(Reason::Token)?;
        if !message.authorization_id.is_empty() && message.authorization_id != user.name() {
            return Err(Reason::OtherTokenUser {
                asked: oauth::quoted(&message.authorization_id),
                proved: user.name().to_owned(),
            });
        }
        Ok((user, ends_ms))
    }

    /// The user name that the client claims, for the log. It may be false.
    pub fn user(&self) -> Option<&str> {
        self.user.as_deref()
    }

    /// The stored credential by which the client has logged in, if any. Its session ends when that credential is
    /// removed.
    pub fn credential(&self) -> Option<&(ScramHash, ScramCredential)> {
        self.credential.as_ref()
    }

    pub fn mechanism(&self) -> Mechanism {
        self.mechanism
    }
}
