//! One description of a cluster's state for import, export, mirror, backup and restore.
//!
//! A reader answers for every [`Kind`] in a [`ClusterState`], and [`plan`] says what becomes of it at a [`Target`].
//! Checks, dry runs and real runs use the same plan. No match on a kind has a wildcard, so a new kind of record or of
//! state does not compile until every transfer has answered for it.

mod kind;
mod plan;
mod rules;
mod table;

pub use kind::Kind;
pub use milena_reports::transfer::{PlanRow, TransferOutcome};
pub use plan::{ClusterState, Part, Plan, Target, plan};
pub use rules::{Access, SCHEMA_ID_MARGIN, follow, kept_defaults, skip_ids};
pub use table::Transfer;
