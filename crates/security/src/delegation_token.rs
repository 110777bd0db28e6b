//! Delegation tokens (KIP-48): a program logs in with a token in place of its owner's password.
//!
//! A token is an id and an HMAC of it, which only holders of the cluster's secret can make. Clients log in by SCRAM, with
//! the id as their name and the HMAC in base64 as their password.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;

use crate::{MIN_ITERATIONS, Principal, ScramCredential, ScramHash, Secret};

/// The public part of a token. It cannot be used to log in. Times are in milliseconds since 1970.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DelegationToken {
    /// Its id, which is not secret.
    pub id: String,
    /// The principal that the token's holder acts as.
    pub owner: Principal,
    /// The principal that requested it. It is in unknown groups if it is the user of an identity provider.
    pub requester: Principal,
    /// Principals other than the owner that may renew or expire it.
    pub renewers: Vec<Principal>,
    /// When it was made.
    pub issued_ms: i64,
    /// When it expires, unless it is renewed.
    pub expires_ms: i64,
    /// Until when it can be renewed.
    pub ends_ms: i64,
    /// [`digest`] of its HMAC.
    pub digest: [u8; 32],
    /// The SCRAM credential derived from its HMAC, for each of [`ScramHash::ALL`].
    pub credentials: [ScramCredential; 2],
}

impl DelegationToken {
    pub fn has_expired(&self, now_ms: i64) -> bool {
        self.expires_ms.min(self.ends_ms) < now_ms
    }

    /// Whether `principal` is its owner or a renewer.
    pub fn is_of(&self, principal: &Principal) -> bool {
        self.owner == *principal || self.renewers.contains(principal)
    }

    /// Whether `principal` is its owner, a renewer or its requester. They may describe it without a further permission.
    pub fn concerns(&self, principal: &Principal) -> bool {
        self.is_of(principal) || self.requester == *principal
    }

    /// The SCRAM credential derived from its HMAC.
    pub fn credential(&self, hash: ScramHash) -> &ScramCredential {
        let at = ScramHash::ALL.iter().position(|it| *it == hash);
        &self.credentials[at.expect("all hashes are listed")]
    }
}

/// The HMAC of the token with this id.
pub fn hmac(secret: &Secret, id: &str) -> Secret {
    ScramHash::Sha512.hmac(secret.expose(), id.as_bytes()).as_ref().to_vec().into()
}

/// A digest that identifies an HMAC but cannot be used in its place.
pub fn digest(hmac: &[u8]) -> [u8; 32] {
    let digest = ScramHash::Sha256.digest(hmac);
    digest.as_ref().try_into().expect("SHA-256 has 32 bytes")
}

/// Derives the SCRAM credentials from an HMAC. This takes milliseconds.
pub fn credentials(hmac: &Secret, salts: [Vec<u8>; 2]) -> [ScramCredential; 2] {
    let password = Secret::from(BASE64_STANDARD.encode(hmac.expose()));
    let [first, second] = salts;
    [(ScramHash::ALL[0], first), (ScramHash::ALL[1], second)].map(|(hash, salt)| {
        ScramCredential::from_password(hash, &password, salt, MIN_ITERATIONS)
            .expect("the fewest iterations are allowed")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requester_sees_a_token_but_does_not_renew_it() {
        let user = |name: &str| format!("User:{name}").parse::<Principal>().unwrap();
        let token = DelegationToken {
            id: "id".to_owned(),
            owner: user("owner"),
            requester: user("requester"),
            renewers: vec![user("renewer")],
            issued_ms: 0,
            expires_ms: 0,
            ends_ms: 0,
            digest: [0; 32],
            credentials: credentials(&"hmac".into(), [vec![1], vec![2]]),
        };
        for (name, sees, renews) in [
            ("owner", true, true),
            ("renewer", true, true),
            ("requester", true, false),
            ("other", false, false),
        ] {
            assert_eq!((token.concerns(&user(name)), token.is_of(&user(name))), (sees, renews), "{name}");
        }
    }

    /// The values come from Python's `hmac` and `hashlib`.
    #[test]
    fn hmac_is_that_of_apache_kafka() {
        let hmac = hmac(&"secret".into(), "4RAQBB7OSWuF_tyvQMSnVw");
        assert_eq!(
            BASE64_STANDARD.encode(hmac.expose()),
            "uqRSm9HL1YvNCbgkaqhJ7wVt/JPJ7K5zQ+o9aq1BEC5g9zi2lz6LthjwvNxqNgX1uqbffuIwuxPXbt/4/5DW6Q=="
        );
        assert_eq!(
            BASE64_STANDARD.encode(digest(hmac.expose())),
            "stOV9L7W6/EJIcwm1u7J/ezG5tFdqjNwopEtZ+BQB6o="
        );
    }
}
