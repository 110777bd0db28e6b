//! Users that log in with a password. Stored as `u/`, the code of the SCRAM mechanism in one byte, and the user's name.

use std::sync::Arc;

use bytes::Bytes;
use milena_levels::{Level, whole};
use milena_security::{ScramCredential, ScramHash};
use milena_state_machine::Changes;

use super::{Kind, Record};
use crate::Image;
use crate::stored::{DecodeError, encoded, proto, text};

/// A user's password was set or removed, for one mechanism.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ScramCredentialSet {
    pub user: String,
    /// The mechanism.
    pub hash: ScramHash,
    /// The stored credential; `None` removes it.
    pub credential: Option<ScramCredential>,
}

impl Kind for ScramCredentialSet {
    type Message = proto::ScramCredentialSet;

    fn level(&self) -> Level {
        if self.credential.as_ref().is_some_and(|it| it.is_single) { Level::DURABLE } else { Level::FIRST }
    }

    fn to_message(&self) -> proto::ScramCredentialSet {
        proto::ScramCredentialSet {
            user: self.user.clone(),
            mechanism: self.hash.code().into(),
            credential: self.credential.as_ref().map(to_message),
        }
    }

    fn from_message(it: proto::ScramCredentialSet) -> Result<Self, DecodeError> {
        Ok(Self {
            user: it.user,
            hash: hash(i8::try_from(it.mechanism).unwrap_or_default())?,
            credential: it.credential.map(from_message),
        })
    }

    fn replay(&self, image: &mut Image, changes: &mut Changes) {
        let key = [b"u/", &self.hash.code().to_be_bytes()[..], self.user.as_bytes()].concat();
        let at = (self.user.as_str().into(), self.hash);
        match &self.credential {
            Some(credential) => {
                image.users.insert(at, Arc::new(credential.clone()));
                changes.put(key, encoded(&to_message(credential)));
            }
            None => {
                image.users.remove(&at);
                changes.remove(key);
            }
        }
    }
}

pub(super) fn read(key: &[u8], value: &Bytes) -> Result<Vec<Record>, DecodeError> {
    let (code, user) = key.split_first().ok_or(DecodeError::Missing("SCRAM mechanism"))?;
    let credential = Some(from_message(whole(&**value)?));
    let hash = hash(i8::from_be_bytes([*code]))?;
    Ok(vec![ScramCredentialSet { user: text(user)?, hash, credential }.into()])
}

fn hash(code: i8) -> Result<ScramHash, DecodeError> {
    ScramHash::from_code(code).ok_or(DecodeError::Missing("SCRAM mechanism"))
}

pub(super) fn to_message(credential: &ScramCredential) -> proto::ScramCredential {
    proto::ScramCredential {
        salt: credential.salt.clone(),
        stored_key: credential.stored_key.expose().to_vec(),
        server_key: credential.server_key.expose().to_vec(),
        iterations: credential.iterations,
        is_single: credential.is_single,
    }
}

pub(super) fn from_message(it: proto::ScramCredential) -> ScramCredential {
    ScramCredential {
        salt: it.salt,
        stored_key: it.stored_key.into(),
        server_key: it.server_key.into(),
        iterations: it.iterations,
        is_single: it.is_single,
    }
}
