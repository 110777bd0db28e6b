//! Why a login fails, and what to do about it.

use milena_security::{Mechanism, ServerFault};

/// Why a login fails.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LoginFault {
    /// The broker does not accept user and password.
    #[error(
        "{message} (user {user}, {mechanism}); check user and password, and that the user has one for {mechanism}"
    )]
    Refused {
        user: String,
        mechanism: Mechanism,
        /// The broker's error message.
        message: String,
    },
    /// The client could not get a token.
    #[error("no token for the login: {0}")]
    NoToken(String),
    /// The broker does not accept the token.
    #[error("the broker does not accept the token: {0}; the broker's log says why")]
    Token(String),
    #[error(
        "the broker does not offer {mechanism}, but {}; set sasl.mechanism to one that both sides know: {}",
        .enabled.join(", "), known()
    )]
    NotEnabled {
        /// What the client asked for.
        mechanism: Mechanism,
        /// What the broker offers.
        enabled: Vec<String>,
    },
    #[error(
        "this port asks for no login; set security.protocol to PLAINTEXT or SSL, or connect to the port of a SASL listener"
    )]
    NotExpected,
    /// The broker has not proved that it knows the password, or does not follow the protocol.
    #[error("{0}; is this the right broker?")]
    Server(#[from] ServerFault),
}

/// Names of the mechanisms that this client has.
pub(super) fn known() -> String {
    Mechanism::ALL.map(Mechanism::name).join(", ")
}
