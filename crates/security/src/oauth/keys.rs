//! Key sets (JWKS, RFC 7517): the public keys of a server that signs tokens.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::Value;
use thiserror::Error;

use super::algorithm::{Algorithm, PublicKey};

/// The name prefixes of the public-key encryption algorithms of RFC 7518.
const FOR_ENCRYPTION: [&str; 3] = ["RSA1_5", "RSA-OAEP", "ECDH-ES"];

/// The public keys of a server that signs tokens. An empty set accepts no token.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct KeySet(Vec<Key>);

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Key {
    id: Option<String>,
    /// The only algorithm for which the key may be used, if it names one.
    algorithm: Option<Algorithm>,
    key: PublicKey,
}

/// A document that is not a key set.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum InvalidKeySet {
    #[error("not a key set (JWKS): expected a JSON document with a list of keys")]
    Form,
    #[error(
        "a key set without a usable key (of {0}): a key must be of RSA, P-256, P-384 or Ed25519, and its use, key_ops and \
         alg must allow signatures"
    )]
    NoKey(usize),
}

impl KeySet {
    /// Reads a key set. Keys for other purposes and of other kinds are ignored.
    pub fn parse(document: &[u8]) -> Result<Self, InvalidKeySet> {
        let document: Value = serde_json::from_slice(document).map_err(|_| InvalidKeySet::Form)?;
        let all = document.get("keys").and_then(Value::as_array).ok_or(InvalidKeySet::Form)?;
        let keys: Vec<_> = all.iter().filter_map(Key::read).collect();
        if keys.is_empty() { Err(InvalidKeySet::NoKey(all.len())) } else { Ok(Self(keys)) }
    }

    /// The number of keys.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether there is no key.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The keys that can have made a signature: the one with this id, or all if the token names none.
    pub(super) fn candidates(&self, id: Option<&str>) -> impl Iterator<Item = &Key> {
        self.0.iter().filter(move |key| id.is_none() || key.id.as_deref() == id)
    }
}

impl Key {
    /// Whether this key has signed `content`.
    pub fn has_signed(&self, algorithm: Algorithm, content: &[u8], signature: &[u8]) -> bool {
        self.algorithm.is_none_or(|own| own == algorithm) && algorithm.verifies(&self.key, content, signature)
    }

    fn read(json: &Value) -> Option<Self> {
        let text = |name: &str| json.get(name).and_then(Value::as_str);
        let number = |name| {
            let bytes = decoded(text(name)?)?;
            let zeros = bytes.iter().take_while(|byte| **byte == 0).count();
            Some(bytes[zeros..].to_vec())
        };
        let verifies = |uses: &Vec<Value>| uses.iter().any(|it| it == "verify");
        if text("use").is_some_and(|it| it != "sig")
            || json.get("key_ops").and_then(Value::as_array).is_some_and(|uses| !verifies(uses))
        {
            return None;
        }
        // Some servers leave out the leading zeros of a coordinate.
        let point = |length: usize| {
            let mut point = vec![4];
            for name in ["x", "y"] {
                let coordinate = number(name)?;
                point.resize(point.len() + length.checked_sub(coordinate.len())?, 0);
                point.extend(coordinate);
            }
            Some(point)
        };
        let key = match (text("kty")?, text("crv")) {
            ("RSA", _) => PublicKey::Rsa { n: number("n")?, e: number("e")? },
            ("EC", Some("P-256")) => PublicKey::P256(point(32)?),
            ("EC", Some("P-384")) => PublicKey::P384(point(48)?),
            ("OKP", Some("Ed25519")) => PublicKey::Ed25519(decoded(text("x")?)?),
            _ => return None,
        };
        // A name that is not an algorithm, such as `RSA`, is ignored. An encryption algorithm means that the key is not
        // for signatures.
        let name = text("alg").unwrap_or_default();
        if FOR_ENCRYPTION.iter().any(|it| name.starts_with(it)) {
            return None;
        }
        let algorithm = Algorithm::named(name);
        Some(Self { id: text("kid").map(str::to_owned), algorithm, key })
    }
}

/// Reads base64 of either alphabet, with or without padding and line breaks, as Kafka's library does. RFC 7518 allows
/// only one form, but providers use the others too.
fn decoded(text: &str) -> Option<Vec<u8>> {
    let text = text.replace(|it: char| it.is_ascii_whitespace(), "").replace('+', "-").replace('/', "_");
    URL_SAFE_NO_PAD.decode(text.trim_end_matches('=')).ok()
}
