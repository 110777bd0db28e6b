//! Cluster-wide values. Stored as `m/` and a name for each.

use bytes::Bytes;
use milena_security::Secret;
use milena_state_machine::Changes;

use super::{Kind, Record};
use crate::Image;
use crate::stored::{DecodeError, number, text};

const CLUSTER_ID: &[u8] = b"cluster_id";
const NEXT_PRODUCER_ID: &[u8] = b"next_producer_id";
const SECRET: &[u8] = b"secret";

/// The cluster got its id. Happens once.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClusterFormatted {
    /// The id, 22 characters in most cases.
    pub cluster_id: String,
}

impl Kind for ClusterFormatted {
    type Message = String;

    fn to_message(&self) -> String {
        self.cluster_id.clone()
    }

    fn from_message(cluster_id: String) -> Result<Self, DecodeError> {
        Ok(Self { cluster_id })
    }

    fn replay(&self, image: &mut Image, changes: &mut Changes) {
        image.cluster_id = Some(self.cluster_id.as_str().into());
        changes.put(key(CLUSTER_ID), self.cluster_id.clone());
    }
}

/// Producer ids below this one are given out.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProducerIdsAllocated {
    /// The next free one.
    pub next: i64,
}

impl Kind for ProducerIdsAllocated {
    type Message = i64;

    fn to_message(&self) -> i64 {
        self.next
    }

    fn from_message(next: i64) -> Result<Self, DecodeError> {
        Ok(Self { next })
    }

    fn replay(&self, image: &mut Image, changes: &mut Changes) {
        image.next_producer_id = self.next;
        changes.put(key(NEXT_PRODUCER_ID), self.next.to_be_bytes().to_vec());
    }
}

/// The cluster got a secret that all brokers share. Happens once.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClusterSecretSet(pub Secret);

impl Kind for ClusterSecretSet {
    type Message = Vec<u8>;

    fn to_message(&self) -> Vec<u8> {
        self.0.expose().to_vec()
    }

    fn from_message(secret: Vec<u8>) -> Result<Self, DecodeError> {
        Ok(Self(secret.into()))
    }

    fn replay(&self, image: &mut Image, changes: &mut Changes) {
        image.secret = Some(self.0.clone());
        changes.put(key(SECRET), self.to_message());
    }
}

fn key(name: &[u8]) -> Vec<u8> {
    [b"m/", name].concat()
}

pub(super) fn read(key: &[u8], value: &Bytes) -> Result<Vec<Record>, DecodeError> {
    Ok(vec![match key {
        CLUSTER_ID => ClusterFormatted { cluster_id: text(value)? }.into(),
        NEXT_PRODUCER_ID => ProducerIdsAllocated { next: i64::from_be_bytes(number(value)?) }.into(),
        SECRET => ClusterSecretSet(value.to_vec().into()).into(),
        _ => return Err(DecodeError::Missing("key")),
    }])
}
