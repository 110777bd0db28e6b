//! The server's side of a SCRAM login.

use std::sync::Arc;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;

use super::message::{ClientFinal, ClientFirst, server_final};
use super::{ScramCredential, ScramHash};
use crate::DelegationToken;
use crate::login::{Accounts, Proved, Reason};
use crate::secret::same;

/// A login between its two rounds.
pub(crate) struct Exchange {
    hash: ScramHash,
    user: String,
    /// The token by which the client logs in, if it is not a user itself.
    token: Option<Arc<DelegationToken>>,
    /// Set if the user has no credential. The second round then refuses any proof.
    unknown: Option<Reason>,
    credential: ScramCredential,
    /// The client's header, which its final message has to repeat.
    header: Vec<u8>,
    /// The client's nonce, followed by the server's.
    nonce: String,
    client_nonce: String,
    /// Both first messages, which the proofs cover.
    transcript: String,
}

impl Exchange {
    /// Answers the client's first message. An unknown user gets a salt, too: the answer does not reveal which users
    /// exist.
    pub fn begin(
        hash: ScramHash,
        token: &[u8],
        nonce: &str,
        accounts: &dyn Accounts,
    ) -> Result<(Self, Vec<u8>), Reason> {
        let first = ClientFirst::parse(token).ok_or(Reason::Malformed)?;
        if first.authorization_id.as_ref().is_some_and(|id| *id != first.user) {
            return Err(Reason::OtherAuthorizationId);
        }
        // The decoy is computed in either case, so that both take the same time.
        let decoy =
            ScramCredential::decoy(hash, &accounts.decoy_secret(), &first.user, accounts.decoy_iterations());
        let token = first.is_token.then(|| accounts.delegation_token(&first.user));
        let (credential, unknown) = match (&token, accounts.scram(&first.user, hash)) {
            (Some(Ok(token)), _) => (token.credential(hash).clone(), None),
            (Some(Err(reason)), _) => (decoy, Some(reason.clone())),
            (None, Some(credential)) => (credential, None),
            (None, None) => {
                let others = ScramHash::ALL.into_iter().filter(|other| *other != hash);
                let stored = others.into_iter().find(|other| accounts.scram(&first.user, *other).is_some());
                (decoy, Some(stored.map_or(Reason::UnknownUser, Reason::OnlyMechanism)))
            }
        };
        let nonce = format!("{}{nonce}", first.nonce);
        let salt = BASE64_STANDARD.encode(&credential.salt);
        let answer = format!("r={nonce},s={salt},i={}", credential.iterations);
        let exchange = Self {
            hash,
            token: token.and_then(Result::ok),
            unknown,
            credential,
            header: first.header.into(),
            nonce,
            client_nonce: first.nonce.to_string(),
            transcript: format!("{},{answer}", first.bare),
            user: first.user,
        };
        Ok((exchange, answer.into_bytes()))
    }

    /// Checks the client's proof; returns the user and the server's proof.
    pub fn finish(self, token: &[u8]) -> Result<(String, Vec<u8>), Reason> {
        let last = ClientFinal::parse(token).ok_or(Reason::Malformed)?;
        // librdkafka before 2.6.1 repeats its own nonce before the combined nonce.
        let repeated = last.nonce.strip_prefix(&*self.client_nonce);
        // The whole nonce must match. Accepting a part would allow the replay of a recorded login.
        let is_whole = last.nonce == self.nonce || repeated == Some(&*self.nonce);
        // franz-go repeats the header without the authorization id, which the first round has compared with the user.
        let has_header = last.header == self.header || last.header == b"n,,";
        if !is_whole || !has_header {
            return Err(Reason::OtherExchange);
        }
        let covered = format!("{},{}", self.transcript, last.without_proof);
        let stored_key = self.credential.stored_key.expose();
        let signature = self.hash.hmac(stored_key, covered.as_bytes());
        let client_key = xor(&last.proof, signature.as_ref()).ok_or(Reason::Malformed)?;
        let fits = same(self.hash.digest(&client_key).as_ref(), stored_key);
        match self.unknown {
            Some(reason) => Err(reason),
            None if !fits => Err(Reason::WrongPassword),
            None => {
                let proof = self.hash.hmac(self.credential.server_key.expose(), covered.as_bytes());
                Ok((self.user, server_final(proof.as_ref())))
            }
        }
    }

    /// The credential of the user, as it was in the first round. A delegation token has none.
    pub fn credential(&self) -> Option<Proved> {
        (self.token.is_none() && self.unknown.is_none()).then(|| (self.hash, self.credential.clone()))
    }

    /// The user that the client named.
    pub fn user(&self) -> &str {
        &self.user
    }

    /// The delegation token that the client named, if there is such a token.
    pub fn token(&self) -> Option<Arc<DelegationToken>> {
        self.token.clone()
    }
}

/// Joins a key and a signature of the same length.
pub(crate) fn xor(one: &[u8], other: &[u8]) -> Option<Vec<u8>> {
    (one.len() == other.len()).then(|| one.iter().zip(other).map(|(a, b)| a ^ b).collect())
}
