//! The form that all replicated state has: metadata, groups and transactions.
//!
//! A *record* holds the new value of one part of a state. Every node derives the same records from a committed command.
//! [`Replicated::replay`] applies them in memory and in the store; nothing else changes a state. The store and
//! snapshots hold the latest record of each key, so replaying them restores the state.

mod changes;
mod founding;
mod ids;

pub use changes::{Change, Changes};
pub use founding::Founding;
pub use ids::{GroupId, NodeId, RaftGroup};

use bytes::Bytes;

/// A state that is a function of a Raft log. No I/O, no clock, no random source.
pub trait Replicated: Default {
    /// The new value of one part of the state.
    type Record;
    /// Why a stored record cannot be read.
    type Error;

    /// Applies a record, and adds the pair that stores it to `changes`.
    fn replay(&mut self, record: Self::Record, changes: &mut Changes);

    /// Decodes the records of a stored pair.
    ///
    /// # Errors
    /// If neither this release nor an earlier one wrote it.
    fn read(key: &[u8], value: Bytes) -> Result<Vec<Self::Record>, Self::Error>;

    /// Replays stored pairs, in ascending order of keys.
    ///
    /// # Errors
    /// If a pair cannot be read. The other pairs are still replayed, but the node must stop: without that pair it would
    /// differ from the other nodes permanently.
    fn replay_stored(&mut self, pairs: impl IntoIterator<Item = (Bytes, Bytes)>) -> Result<(), Self::Error> {
        let mut first_error = Ok(());
        for (key, value) in pairs {
            match Self::read(&key, value) {
                Ok(records) => records.into_iter().for_each(|it| self.replay(it, &mut Changes::ignored())),
                Err(error) if first_error.is_ok() => first_error = Err(error),
                Err(_) => {}
            }
        }
        first_error
    }
}
