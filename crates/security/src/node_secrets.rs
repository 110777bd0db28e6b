//! Secrets by which nodes of a cluster recognise each other.
//!
//! Each end of an encrypted connection proves that it knows a secret, without sending it. A proof covers bytes that
//! only the two ends of this connection know, so it is useless on another connection, and a relay attack fails.

use std::fmt;
use std::num::NonZeroU32;
use std::sync::OnceLock;

use ring::{hmac, pbkdf2};

use crate::Secret;

/// Bytes that only the two ends of a connection know.
pub type KeyingMaterial = [u8; 32];
/// The proof that one end sends instead of its secret.
pub type Code = [u8; 32];

/// Rounds that make it slow to guess a short secret. They cost each node some milliseconds once.
const ROUNDS: NonZeroU32 = NonZeroU32::new(10_000).unwrap();

/// The secrets of a node. Those of Kafka's settings belong to users; Milena's own have an empty name.
#[derive(Debug, Default)]
pub struct NodeSecrets {
    keys: Vec<Key>,
    /// Number of leading keys that this node proves to others. The remaining keys are only accepted.
    own: usize,
}

struct Key {
    name: String,
    secret: Secret,
    key: OnceLock<hmac::Key>,
}

/// A proof, with the name of its secret.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Proof {
    pub name: String,
    /// The code that proves that the sender knows the secret.
    pub code: Code,
}

impl NodeSecrets {
    /// Proves the secrets in `own`, and accepts those in `others` too.
    pub fn new(
        own: impl IntoIterator<Item = (String, Secret)>,
        others: impl IntoIterator<Item = (String, Secret)>,
    ) -> Self {
        let key = |(name, secret)| Key { name, secret, key: OnceLock::new() };
        let mut keys: Vec<_> = own.into_iter().map(key).collect();
        let own = keys.len();
        keys.extend(others.into_iter().map(key));
        Self { keys, own }
    }

    /// Whether one of this node's own secrets is empty, so that everyone can prove it.
    pub fn proves_empty_secret(&self) -> bool {
        self.keys[..self.own].iter().any(|key| key.secret.expose().is_empty())
    }

    /// The proofs with which `node` opens a connection.
    pub fn prove(&self, material: &KeyingMaterial, node: u64) -> Vec<Proof> {
        let own = self.keys[..self.own].iter();
        own.map(|key| Proof { name: key.name.clone(), code: key.code(OPENS, material, node) }).collect()
    }

    /// Checks the proofs of a node that claims to be `node`. Returns the position of the first valid proof, and the
    /// answer, which proves that this node knows the same secret.
    pub fn judge(&self, material: &KeyingMaterial, node: u64, proofs: &[Proof]) -> Option<(usize, Code)> {
        proofs.iter().enumerate().find_map(|(at, proof)| {
            let mut named = self.keys.iter().filter(|key| key.name == proof.name);
            let known = named.find(|key| key.fits(OPENS, material, node, &proof.code))?;
            Some((at, known.code(ANSWERS, material, node)))
        })
    }

    /// Whether `answer` proves the secret of this node's proof at position `at`.
    pub fn is_answer(&self, material: &KeyingMaterial, node: u64, at: usize, answer: &Code) -> bool {
        self.keys[..self.own].get(at).is_some_and(|key| key.fits(ANSWERS, material, node, answer))
    }
}

/// The purpose is part of a code, so that a peer cannot answer by repeating the proof that it received.
const OPENS: &[u8] = b"milena node opens";
const ANSWERS: &[u8] = b"milena node answers";

impl Key {
    fn key(&self) -> &hmac::Key {
        self.key.get_or_init(|| {
            let mut derived = [0; 32];
            let salt = [b"milena node ", self.name.as_bytes()].concat();
            pbkdf2::derive(pbkdf2::PBKDF2_HMAC_SHA256, ROUNDS, &salt, self.secret.expose(), &mut derived);
            hmac::Key::new(hmac::HMAC_SHA256, &derived)
        })
    }

    fn code(&self, purpose: &[u8], material: &KeyingMaterial, node: u64) -> Code {
        let tag = hmac::sign(self.key(), &covered(purpose, material, node));
        tag.as_ref().try_into().expect("SHA-256 has 32 bytes")
    }

    fn fits(&self, purpose: &[u8], material: &KeyingMaterial, node: u64, code: &Code) -> bool {
        hmac::verify(self.key(), &covered(purpose, material, node), code).is_ok()
    }
}

fn covered(purpose: &[u8], material: &KeyingMaterial, node: u64) -> Vec<u8> {
    [purpose, material, &node.to_be_bytes()].concat()
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Key").field("name", &self.name).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn secrets(own: &[(&str, &str)], others: &[(&str, &str)]) -> NodeSecrets {
        let owned = |list: &[(&str, &str)]| {
            list.iter().map(|(name, it)| ((*name).into(), (*it).into())).collect::<Vec<_>>()
        };
        NodeSecrets::new(owned(own), owned(others))
    }

    #[test]
    fn nodes_recognise_each_other_by_a_common_secret() {
        let material = [7; 32];
        let one = secrets(&[("", "old")], &[]);
        for (other, want) in [
            (secrets(&[("", "old")], &[]), true),
            (secrets(&[("", "new"), ("", "old")], &[]), true),
            (secrets(&[("", "new")], &[]), false),
            (secrets(&[("admin", "old")], &[]), false),
            (secrets(&[("", "new")], &[("", "old")]), true),
            (secrets(&[], &[]), false),
        ] {
            let judged = other.judge(&material, 1, &one.prove(&material, 1));
            let is_known = judged.is_some_and(|(at, answer)| one.is_answer(&material, 1, at, &answer));
            assert_eq!(is_known, want, "{other:?}");
        }
    }

    #[test]
    fn proof_holds_for_one_connection_one_node_and_one_direction() {
        let (one, other) = (secrets(&[("", "s")], &[]), secrets(&[("", "s")], &[]));
        let proofs = one.prove(&[1; 32], 4);
        let (at, answer) = other.judge(&[1; 32], 4, &proofs).unwrap();
        assert!(one.is_answer(&[1; 32], 4, at, &answer));
        assert_eq!(other.judge(&[2; 32], 4, &proofs), None, "another connection");
        assert_eq!(other.judge(&[1; 32], 5, &proofs), None, "another node");
        assert!(!one.is_answer(&[2; 32], 4, at, &answer));
        assert!(!one.is_answer(&[1; 32], 4, at, &proofs[0].code), "the question repeated");
        assert!(!one.is_answer(&[1; 32], 4, 1, &answer), "a secret that was not proved");
    }
}
