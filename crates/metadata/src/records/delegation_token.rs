//! Delegation tokens. Each is stored as `k/` and its id.

use std::sync::Arc;

use bytes::Bytes;
use milena_levels::whole;
use milena_security::{DelegationToken, Principal};
use milena_state_machine::Changes;

use super::{Kind, Record, user};
use crate::Image;
use crate::stored::{DecodeError, encoded, proto};

/// A delegation token was made or renewed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DelegationTokenSet(pub DelegationToken);

/// A delegation token expired or was withdrawn.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DelegationTokenRemoved {
    pub id: String,
}

impl Kind for DelegationTokenSet {
    type Message = proto::DelegationToken;

    fn to_message(&self) -> proto::DelegationToken {
        let token = &self.0;
        proto::DelegationToken {
            id: token.id.clone(),
            owner: token.owner.to_string(),
            requester: token.requester.to_string(),
            renewers: token.renewers.iter().map(Principal::to_string).collect(),
            issued_ms: token.issued_ms,
            expires_ms: token.expires_ms,
            ends_ms: token.ends_ms,
            digest: token.digest.to_vec(),
            credentials: token.credentials.iter().map(user::to_message).collect(),
            by_provider: token.requester.has_unknown_groups(),
        }
    }

    fn from_message(it: proto::DelegationToken) -> Result<Self, DecodeError> {
        let credentials: Vec<_> = it.credentials.into_iter().map(user::from_message).collect();
        let requester = principal(&it.requester)?;
        Ok(Self(DelegationToken {
            id: it.id,
            owner: principal(&it.owner)?,
            requester: if it.by_provider { requester.in_unknown_groups() } else { requester },
            renewers: it.renewers.iter().map(|renewer| principal(renewer)).collect::<Result<_, _>>()?,
            issued_ms: it.issued_ms,
            expires_ms: it.expires_ms,
            ends_ms: it.ends_ms,
            digest: it.digest.try_into().map_err(|_| DecodeError::Missing("digest of a token"))?,
            credentials: credentials
                .try_into()
                .map_err(|_| DecodeError::Missing("credentials of a token"))?,
        }))
    }

    fn replay(&self, image: &mut Image, changes: &mut Changes) {
        image.delegation_tokens.insert(self.0.id.as_str().into(), Arc::new(self.0.clone()));
        changes.put(key(&self.0.id), encoded(&self.to_message()));
    }
}

impl Kind for DelegationTokenRemoved {
    type Message = String;

    fn to_message(&self) -> String {
        self.id.clone()
    }

    fn from_message(id: String) -> Result<Self, DecodeError> {
        Ok(Self { id })
    }

    fn replay(&self, image: &mut Image, changes: &mut Changes) {
        image.delegation_tokens.remove(self.id.as_str());
        changes.remove(key(&self.id));
    }
}

pub(super) fn read(_id: &[u8], value: &Bytes) -> Result<Vec<Record>, DecodeError> {
    Ok(vec![DelegationTokenSet::from_message(whole(&**value)?)?.into()])
}

fn key(id: &str) -> Vec<u8> {
    [b"k/", id.as_bytes()].concat()
}

fn principal(text: &str) -> Result<Principal, DecodeError> {
    text.parse().map_err(|_| DecodeError::Missing("principal"))
}
