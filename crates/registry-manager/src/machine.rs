//! The state machine of the Raft group `schemas`.

use std::sync::Arc;

use arc_swap::ArcSwap;
use bytes::Bytes;
use milena_cluster::{Committed, unreadable};
use milena_levels::{LaterRelease, whole};
use milena_quorum::{Changes, StateMachine, Unreadable};
use milena_registry::Registry;
use milena_state_machine::Replicated;

/// The applied state. Clones share it.
pub type StoredSchemas = Arc<ArcSwap<Registry>>;

/// Answers whether a command has taken effect.
pub struct SchemaMachine {
    registry: Registry,
    published: StoredSchemas,
    metadata: Committed,
}

impl SchemaMachine {
    /// `metadata` has the level at which the cluster writes.
    pub fn new(published: StoredSchemas, metadata: Committed) -> Self {
        Self { registry: Registry::default(), published, metadata }
    }

    fn unreadable(&self, found: String) -> Unreadable {
        unreadable(LaterRelease { cluster: self.metadata.image().level(), found })
    }
}

impl StateMachine for SchemaMachine {
    type Answer = bool;

    fn restore(&mut self, pairs: &mut dyn Iterator<Item = (Bytes, Bytes)>) -> Result<(), Unreadable> {
        self.registry = Registry::default();
        self.registry
            .replay_stored(pairs)
            .map_err(|error| self.unreadable(format!("stored schemas: {error}")))
    }

    fn apply(&mut self, index: u64, command: &Bytes, changes: &mut Changes) -> Result<bool, Unreadable> {
        let command = whole(&**command)
            .map_err(|error| self.unreadable(format!("entry {index} of the log of schemas: {error}")))?;
        Ok(self.registry.apply(command, changes))
    }

    fn applied(&mut self, _index: u64) {
        self.published.store(Arc::new(self.registry.clone()));
    }
}
