//! A login as the client sees it, for our own tools.

use thiserror::Error;

use crate::login::Mechanism;
use crate::scram::client::Exchange;
use crate::scram::{RANDOM_BYTES, ScramHash, random_text};
use crate::{Secret, TokenExtension, oauth, plain};

/// A server's answer that ends the login, because the server may not be what it claims to be.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum ServerFault {
    #[error("the server's SASL token is malformed")]
    Malformed,
    #[error("the server's SASL token answers another login")]
    Nonce,
    #[error("the server asks for {0} iterations of the password's hash")]
    Iterations(u32),
    #[error("the server cannot prove that it knows the password")]
    Proof,
    #[error("the server sent a SASL token after the end of the login")]
    Over,
}

/// A client's login by one mechanism.
pub struct ClientLogin(State);

enum State {
    /// The server has to answer the first message.
    First(Box<Exchange>),
    /// The server has to end with exactly this token.
    Last(Vec<u8>),
    /// The client has sent its bearer token. The server accepts it with an empty response.
    Shown,
    Over,
}

impl ClientLogin {
    /// Begins a login; returns the first token for the server. The random bytes must be new for each.
    ///
    /// For OAUTHBEARER the password is the token of the client, which names the user.
    pub fn new(
        mechanism: Mechanism,
        user: &str,
        password: Secret,
        random: [u8; RANDOM_BYTES],
    ) -> (Self, Vec<u8>) {
        match mechanism {
            Mechanism::Plain => (Self(State::Last(Vec::new())), plain::token(user, &password)),
            Mechanism::Scram(hash) => {
                let (exchange, token) = Exchange::begin(hash, user, password, random_text(random), false);
                (Self(State::First(Box::new(exchange))), token)
            }
            Mechanism::OAuthBearer => Self::by_token(&password, &[]),
        }
    }

    /// Begins a login by OAUTHBEARER.
    pub fn by_token(token: &Secret, extensions: &[TokenExtension]) -> (Self, Vec<u8>) {
        (Self(State::Shown), oauth::InitialMessage::write(token, extensions))
    }

    /// Begins a login with the id and the HMAC of a delegation token in place of user and password. Only SCRAM has such
    /// logins.
    pub fn by_delegation_token(
        hash: ScramHash,
        id: &str,
        hmac: Secret,
        random: [u8; RANDOM_BYTES],
    ) -> (Self, Vec<u8>) {
        let (exchange, token) = Exchange::begin(hash, id, hmac, random_text(random), true);
        (Self(State::First(Box::new(exchange))), token)
    }

    /// Takes the server's answer; returns the next token, or nothing once the login is done.
    pub fn step(&mut self, token: &[u8]) -> Result<Option<Vec<u8>>, ServerFault> {
        match std::mem::replace(&mut self.0, State::Over) {
            State::First(exchange) => {
                let (answer, last) = exchange.prove(token)?;
                self.0 = State::Last(last);
                Ok(Some(answer))
            }
            // Extensions may follow the server's proof.
            State::Last(last) if token.split(|byte| *byte == b',').next() == Some(&last[..]) => Ok(None),
            State::Last(_) => Err(ServerFault::Proof),
            State::Shown if token.is_empty() => Ok(None),
            // The server ends the login only after this answer.
            State::Shown => Ok(Some(oauth::CONTINUE.to_vec())),
            State::Over => Err(ServerFault::Over),
        }
    }
}
