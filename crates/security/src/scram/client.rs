//! The client's side of a SCRAM login, for our own tools.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;

use super::credential::{CLIENT_KEY, SERVER_KEY};
use super::message::{ServerFirst, escape, server_final};
use super::server::xor;
use super::{MIN_ITERATIONS, ScramHash};
use crate::Secret;
use crate::client::ServerFault;

/// The maximum number of iterations that a server may ask for; each million costs about a second.
const MAX_ASKED: u32 = 1_000_000;

/// The header of a client without channel binding that acts as itself.
const HEADER: &str = "n,,";

/// A client that has sent its first message.
pub(crate) struct Exchange {
    hash: ScramHash,
    password: Secret,
    nonce: String,
    bare: String,
}

impl Exchange {
    /// The first message. The user may be the id of a delegation token, and the password its HMAC.
    pub fn begin(
        hash: ScramHash,
        user: &str,
        password: Secret,
        nonce: String,
        is_token: bool,
    ) -> (Self, Vec<u8>) {
        let extension = if is_token { ",tokenauth=true" } else { "" };
        let bare = format!("n={},r={nonce}{extension}", escape(user));
        let token = format!("{HEADER}{bare}").into_bytes();
        (Self { hash, password, nonce, bare }, token)
    }

    /// Answers the server's first message with the proof; also returns the message with which the server must end.
    pub fn prove(self, token: &[u8]) -> Result<(Vec<u8>, Vec<u8>), ServerFault> {
        let first = ServerFirst::parse(token).ok_or(ServerFault::Malformed)?;
        if !first.nonce.starts_with(&self.nonce) || first.nonce == self.nonce {
            return Err(ServerFault::Nonce);
        }
        if !(MIN_ITERATIONS..=MAX_ASKED).contains(&first.iterations) {
            return Err(ServerFault::Iterations(first.iterations));
        }
        let salted = self.hash.salt_password(&self.password, &first.salt, first.iterations);
        let without_proof = format!("c={},r={}", BASE64_STANDARD.encode(HEADER), first.nonce);
        let server_first = std::str::from_utf8(token).map_err(|_| ServerFault::Malformed)?;
        let covered = format!("{},{server_first},{without_proof}", self.bare);
        let client_key = self.hash.hmac(salted.expose(), CLIENT_KEY);
        let stored_key = self.hash.digest(client_key.as_ref());
        let signature = self.hash.hmac(stored_key.as_ref(), covered.as_bytes());
        let proof = xor(client_key.as_ref(), signature.as_ref()).expect("both have the hash's length");
        let server_key = self.hash.hmac(salted.expose(), SERVER_KEY);
        let server_proof = self.hash.hmac(server_key.as_ref(), covered.as_bytes());
        let answer = format!("{without_proof},p={}", BASE64_STANDARD.encode(proof));
        Ok((answer.into_bytes(), server_final(server_proof.as_ref())))
    }
}
