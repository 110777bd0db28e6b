//! Why a token is refused. Only the broker's log shows it: clients learn only that the token is invalid.

use thiserror::Error;

/// Maximum number of characters of untrusted text in an error.
const QUOTED_LENGTH: usize = 100;

/// Why a token is refused.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum TokenFault {
    #[error("this listener accepts no tokens")]
    NotExpected,
    #[error("the token is not a signed JSON Web Token")]
    Malformed,
    #[error("the token is not signed")]
    Unsigned,
    #[error(
        "the token is signed by {0:?}; RS, PS and ES with 256 or 384, RS512, PS512 and EdDSA are accepted"
    )]
    Algorithm(String),
    #[error("the token's header \"crit\" requires extensions that this broker does not support")]
    Critical,
    #[error("the key set has no key {0:?} for this signature")]
    UnknownKey(String),
    #[error("the signature is wrong")]
    Signature,
    #[error("the token has no usable claim {0:?}")]
    Claim(String),
    // The text has no number, so that the log can count a client's repeated failures as one.
    #[error("the token has expired, or the clocks of this machine and the token's issuer differ")]
    Expired,
    #[error("the token is not valid yet, or the clocks of this machine and the token's issuer differ")]
    NotYetValid,
    #[error("the token is of the issuer {found:?}, but sasl.oauthbearer.expected.issuer is {expected:?}")]
    Issuer { found: String, expected: String },
    #[error("the token is for {0:?}; to accept it, add that to sasl.oauthbearer.expected.audience")]
    Audience(String),
    #[error("the token names no audience, but sasl.oauthbearer.expected.audience asks for one")]
    NoAudience,
}

/// The beginning of an untrusted text.
pub(crate) fn quoted(text: &str) -> String {
    text.chars().take(QUOTED_LENGTH).collect()
}
