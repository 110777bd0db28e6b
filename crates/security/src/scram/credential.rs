//! What is stored of a user's password, and how it is made.

use std::fmt;
use std::num::NonZeroU32;

use ring::{digest, hmac, pbkdf2};
use thiserror::Error;

use crate::Secret;

/// The minimum number of iterations that Kafka accepts.
pub const MIN_ITERATIONS: u32 = 4_096;
/// The maximum number of iterations that Kafka accepts: the client does the work at each login.
pub const MAX_ITERATIONS: u32 = 16_384;
/// The default number of iterations.
pub const DEFAULT_ITERATIONS: u32 = 8_192;

/// Random bytes in a salt or a nonce.
pub const RANDOM_BYTES: usize = 17;

/// The hash of a SCRAM mechanism.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ScramHash {
    /// SCRAM-SHA-256.
    Sha256 = 1,
    /// SCRAM-SHA-512.
    Sha512 = 2,
}

/// A number of iterations that Kafka refuses. The code for clients is UNACCEPTABLE_CREDENTIAL.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum InvalidIterations {
    #[error("Too few iterations")]
    TooFew,
    #[error("Too many iterations")]
    TooMany,
}

impl ScramHash {
    /// Both.
    pub const ALL: [Self; 2] = [Self::Sha256, Self::Sha512];

    /// The mechanism's code in requests about users.
    pub const fn code(self) -> i8 {
        self as i8
    }

    /// The mechanism with this code.
    pub fn from_code(code: i8) -> Option<Self> {
        Self::ALL.into_iter().find(|hash| hash.code() == code)
    }

    pub const fn mechanism(self) -> &'static str {
        match self {
            Self::Sha256 => "SCRAM-SHA-256",
            Self::Sha512 => "SCRAM-SHA-512",
        }
    }

    fn algorithms(self) -> (&'static digest::Algorithm, hmac::Algorithm, pbkdf2::Algorithm) {
        match self {
            Self::Sha256 => (&digest::SHA256, hmac::HMAC_SHA256, pbkdf2::PBKDF2_HMAC_SHA256),
            Self::Sha512 => (&digest::SHA512, hmac::HMAC_SHA512, pbkdf2::PBKDF2_HMAC_SHA512),
        }
    }

    /// The plain hash.
    pub(crate) fn digest(self, data: &[u8]) -> digest::Digest {
        digest::digest(self.algorithms().0, data)
    }

    /// The hash with a key.
    pub(crate) fn hmac(self, key: &[u8], data: &[u8]) -> hmac::Tag {
        hmac::sign(&hmac::Key::new(self.algorithms().1, key), data)
    }

    /// The slow hash of a password. It stays plain UTF-8: clients in Java do not normalise it either.
    pub fn salt_password(self, password: &Secret, salt: &[u8], iterations: u32) -> Secret {
        let (digest, _, algorithm) = self.algorithms();
        let mut salted = vec![0; digest.output_len()];
        let iterations = NonZeroU32::new(iterations).unwrap_or(NonZeroU32::MIN);
        pbkdf2::derive(algorithm, iterations, salt, password.expose(), &mut salted);
        salted.into()
    }
}

/// What is stored of a password for one mechanism. Neither the password nor a login can be made from it.
#[derive(Clone, PartialEq, Eq)]
pub struct ScramCredential {
    /// Sent to any client that names the user.
    pub salt: Vec<u8>,
    /// Checks the client's proof.
    pub stored_key: Secret,
    /// Makes the server's proof.
    pub server_key: Secret,
    /// How often the password is hashed.
    pub iterations: u32,
    /// Whether it is known to be independent of the user's other credential. Releases up to 0.12.0 did not note that.
    pub is_single: bool,
}

/// Without salt and keys.
impl fmt::Debug for ScramCredential {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ScramCredential").field("iterations", &self.iterations).finish_non_exhaustive()
    }
}

impl ScramCredential {
    /// The credential of a password. This takes milliseconds.
    pub fn from_password(
        hash: ScramHash,
        password: &Secret,
        salt: Vec<u8>,
        iterations: u32,
    ) -> Result<Self, InvalidIterations> {
        check_iterations(iterations)?;
        let salted = hash.salt_password(password, &salt, iterations);
        Self::from_salted_password(hash, &salted, salt, iterations)
    }

    /// The credential of a password that the client has salted, as in AlterUserScramCredentials.
    pub fn from_salted_password(
        hash: ScramHash,
        salted: &Secret,
        salt: Vec<u8>,
        iterations: u32,
    ) -> Result<Self, InvalidIterations> {
        check_iterations(iterations)?;
        let client_key = hash.hmac(salted.expose(), CLIENT_KEY);
        Ok(Self {
            salt,
            stored_key: hash.digest(client_key.as_ref()).as_ref().to_vec().into(),
            server_key: hash.hmac(salted.expose(), SERVER_KEY).as_ref().to_vec().into(),
            iterations,
            is_single: false,
        })
    }

    /// Whether this is the credential of the password. This takes milliseconds.
    pub fn verify(&self, hash: ScramHash, password: &Secret) -> bool {
        let salted = hash.salt_password(password, &self.salt, self.iterations);
        let client_key = hash.hmac(salted.expose(), CLIENT_KEY);
        crate::secret::same(hash.digest(client_key.as_ref()).as_ref(), self.stored_key.expose())
    }

    /// A decoy credential for an unknown user. It is the same at each attempt, and no password matches it.
    ///
    /// The secret must be the same on all brokers of a cluster and unknown outside.
    pub(crate) fn decoy(hash: ScramHash, secret: &Secret, user: &str, iterations: u32) -> Self {
        let tag = |purpose: &str| {
            let text = format!("{purpose} {} {user}", hash.mechanism());
            ScramHash::Sha512.hmac(secret.expose(), text.as_bytes())
        };
        let key_length = hash.algorithms().0.output_len();
        // A user has one salt for both mechanisms or two, so an unknown one has either, too.
        let shared = ScramHash::Sha512.hmac(secret.expose(), format!("one salt {user}").as_bytes());
        let salt = if shared.as_ref()[RANDOM_BYTES].is_multiple_of(2) { shared } else { tag("salt") };
        let random = salt.as_ref()[..RANDOM_BYTES].try_into().expect("the tag is longer");
        Self {
            salt: random_text(random).into_bytes(),
            stored_key: tag("stored key").as_ref()[..key_length].to_vec().into(),
            server_key: tag("server key").as_ref()[..key_length].to_vec().into(),
            iterations,
            is_single: false,
        }
    }
}

pub(crate) const CLIENT_KEY: &[u8] = b"Client Key";
pub(crate) const SERVER_KEY: &[u8] = b"Server Key";

fn check_iterations(iterations: u32) -> Result<(), InvalidIterations> {
    match iterations {
        ..MIN_ITERATIONS => Err(InvalidIterations::TooFew),
        MIN_ITERATIONS..=MAX_ITERATIONS => Ok(()),
        _ => Err(InvalidIterations::TooMany),
    }
}

/// Random bytes as the text that Kafka's tools make of them: a number of 130 bits in base 36.
///
/// Salts and nonces have this form. The salts of unknown users cannot be told from those that Kafka's tools stored.
pub fn random_text(mut random: [u8; RANDOM_BYTES]) -> String {
    random[0] &= 0b11;
    let mut digits = Vec::new();
    while random.iter().any(|byte| *byte != 0) || digits.is_empty() {
        let rest = random.iter_mut().fold(0, |rest, byte| {
            let value = rest << 8 | u32::from(*byte);
            *byte = (value / 36) as u8;
            value % 36
        });
        digits.extend(char::from_digit(rest, 36));
    }
    digits.iter().rev().collect()
}
