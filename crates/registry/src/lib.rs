//! The schema registry: its replicated state, Confluent's API as a function of that state, and the validation of records.
//!
//! [`api::answer`] parses and compares schemas, and returns a response with a command. [`Registry::apply`] never parses, so
//! releases that print a schema differently still agree on the state.

pub mod api;
mod content;
mod digests;
pub mod entry;
mod parsed;
mod refusal;
mod settings;
mod state;
pub mod subject;
#[cfg(test)]
mod tests;
pub mod transfer;
pub mod validation;

/// `proto/registry_state.proto`.
#[allow(clippy::all, unused_qualifications)]
pub mod stored {
    include!("generated/milena.registry.v1.rs");
}

pub use parsed::ParsedSchemas;
pub use refusal::{Code, Refusal};
pub use settings::Policy;
pub use state::{Registry, Version};
