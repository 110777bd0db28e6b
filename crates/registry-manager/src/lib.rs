//! Runs the schema registry on the Raft group `schemas`. `milena-registry` decides.
//!
//! Every node has a [`SchemaStore`]. A broker's [`RegistryManager`] answers from its own copy of the state, and passes a
//! request that changes something to the leader, which decides it again in turn with all others.
#![cfg_attr(test, allow(clippy::disallowed_methods))]

mod batches;
mod formation;
mod import;
mod machine;
mod manager;
mod pages;
mod rollback;
mod store;

pub use batches::{Batch, BatchDecision};
pub use formation::form;
pub use import::ImportError;
pub use machine::{SchemaMachine, StoredSchemas};
pub use manager::RegistryManager;
pub use pages::RegistryPages;
pub use store::SchemaStore;
