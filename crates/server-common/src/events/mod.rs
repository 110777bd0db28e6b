//! The timeline: what happened on this node and in the cluster, and why.
//!
//! Events come from [`log_lines`] with a field `event`, and from the [`commands`] of the metadata log, which [`changes`]
//! puts into words. Both only reach memory: [`timeline`] moves them from the [`backlog`] to the [`files`] later.

mod backlog;
mod changes;
pub mod commands;
mod files;
pub mod log_lines;
#[cfg(test)]
mod tests;
pub mod timeline;

pub(crate) use changes::shown_value;
