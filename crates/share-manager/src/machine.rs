//! The state machine of the Raft group `share`.

use std::sync::{Arc, RwLock};

use bytes::Bytes;
use milena_cluster::{Committed, unreadable};
use milena_levels::{LaterRelease, whole};
use milena_quorum::{Changes, StateMachine, Unreadable};
use milena_share::ShareStates;
use milena_share::message::{Answer, Command};
use milena_state_machine::Replicated;

/// The applied state. Clones share it.
pub type StoredShares = Arc<RwLock<ShareStates>>;

/// The state machine of the Raft group `share`.
pub struct ShareMachine {
    /// The stored state of all share partitions.
    pub states: StoredShares,
    /// Has the level at which the cluster writes.
    pub metadata: Committed,
}

impl ShareMachine {
    fn unreadable(&self, found: String) -> Unreadable {
        unreadable(LaterRelease { cluster: self.metadata.image().level(), found })
    }
}

impl StateMachine for ShareMachine {
    type Answer = Answer;

    fn restore(&mut self, pairs: &mut dyn Iterator<Item = (Bytes, Bytes)>) -> Result<(), Unreadable> {
        let mut states = ShareStates::default();
        states
            .replay_stored(pairs)
            .map_err(|error| self.unreadable(format!("stored share partitions: {error}")))?;
        *self.states.write().unwrap() = states;
        Ok(())
    }

    fn apply(&mut self, index: u64, command: &Bytes, changes: &mut Changes) -> Result<Answer, Unreadable> {
        let command = whole::<Command>(command.clone()).map_err(|error| {
            self.unreadable(format!("entry {index} of the log of share partitions: {error}"))
        })?;
        Ok(self.states.write().unwrap().apply(index, &command, changes))
    }

    fn applied(&mut self, _index: u64) {}
}
