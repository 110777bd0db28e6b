//! What the tools ask of a cluster: crate `admin`, and the members of groups.

pub mod groups;

pub use milena_admin::*;
