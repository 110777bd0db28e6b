//! `milena export`: writes the directories of a stopped node as those of an Apache Kafka node.
//!
//! Partitions already have Kafka's format, and are copied. The replicated state becomes a KRaft snapshot and Kafka's
//! internal topics. Every node derives these from the Raft logs of all nodes, so all arrive at the same without talking
//! to each other.
//!
//! `milena cluster recover` reads a stopped node in the same way.

mod command;
mod digest;
mod internal_topics;
mod metadata;
mod node;
mod partitions;
mod plan;
mod recover;
mod release;
mod state;
mod target;

use std::fmt::Display;
use std::path::Path;

use milena_admin::failure::Failure;

pub use command::ExportArgs;
pub use recover::RecoverArgs;

/// Turns an error into the failure of doing something to `path`.
fn cannot<'a, E: Display>(doing: &'a str, path: &'a Path) -> impl FnOnce(E) -> Failure + 'a {
    move |error| Failure::new(format!("cannot {doing} {}: {error}", path.display()))
}

/// An error that names its file itself.
fn failure(error: impl Display) -> Failure {
    Failure::new(error.to_string())
}
