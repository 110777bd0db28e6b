//! A client of schema registries, for the command line, the console and records over HTTP.
//!
//! It reaches the cluster's own registry through a Kafka listener, so it needs neither a second address nor a second login.

mod bundles;
mod client;
mod codec;
mod filtering;
pub mod lines;
pub mod moving;
pub mod number_keys;

pub use client::{RegistryClient, RegistryError, subject_path};
pub use codec::{Choice, Codec, Decoded, Encoder};
pub use milena_registry::entry::{Entry, Reference};
pub use milena_schema_formats::{Format, RecordPart, Unions};
