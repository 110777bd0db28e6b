//! Transactions as they are stored: `x/<transactional id>` holds a `Transaction`.

use bytes::Bytes;
use milena_levels::{NotWhole, whole};
use milena_state_machine::{Changes, Replicated};
use prost::Message;

use super::Transactions;
use crate::stored;
use crate::transaction::Transaction;

/// The prefix of this crate's keys in the store of the `coordination` group.
pub const KEY_PREFIX: &[u8] = b"x/";

/// The stored pairs are not what this crate wrote.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
pub enum RestoreError {
    /// Not a transactional id's key.
    #[error("unknown key {0:?} among the stored transactions")]
    UnknownKey(Vec<u8>),
    /// The value does not decode.
    #[error("value of key {key:?} does not decode: {source}")]
    Malformed {
        key: Vec<u8>,
        /// What is wrong with the value.
        source: NotWhole,
    },
    /// The value decodes but is not a transaction: it has no producer, or an unknown state.
    #[error("value of key {0:?} is not a transaction")]
    Invalid(Vec<u8>),
}

/// The new state of a transactional id.
#[derive(Debug)]
pub struct Record {
    transactional_id: String,
    transaction: Transaction,
}

impl Replicated for Transactions {
    type Record = Record;
    type Error = RestoreError;

    fn replay(&mut self, record: Record, changes: &mut Changes) {
        self.put(&record.transactional_id, record.transaction, changes);
    }

    fn read(key: &[u8], value: Bytes) -> Result<Vec<Record>, RestoreError> {
        let transactional_id = key
            .strip_prefix(KEY_PREFIX)
            .and_then(|id| std::str::from_utf8(id).ok())
            .ok_or_else(|| RestoreError::UnknownKey(key.to_vec()))?
            .to_owned();
        let stored = whole::<stored::Transaction>(&*value)
            .map_err(|source| RestoreError::Malformed { key: key.to_vec(), source })?;
        let transaction =
            Transaction::from_stored(stored).ok_or_else(|| RestoreError::Invalid(key.to_vec()))?;
        Ok(vec![Record { transactional_id, transaction }])
    }
}

impl Transactions {
    /// Restores the state from its stored pairs. Every key begins with [`KEY_PREFIX`].
    ///
    /// # Errors
    /// If a pair cannot be read.
    pub fn restore(pairs: impl IntoIterator<Item = (Bytes, Bytes)>) -> Result<Self, RestoreError> {
        let mut state = Self::default();
        state.replay_stored(pairs).map(|()| state)
    }

    /// The pairs of the whole state, as [`Self::restore`] takes them.
    pub fn pairs(&self) -> impl Iterator<Item = (Bytes, Bytes)> {
        self.entries.iter().map(|(id, transaction)| (key(id).into(), value(transaction).into()))
    }
}

pub(super) fn key(transactional_id: &str) -> Vec<u8> {
    [KEY_PREFIX, transactional_id.as_bytes()].concat()
}

pub(super) fn value(transaction: &Transaction) -> Vec<u8> {
    transaction.to_stored().encode_to_vec()
}
