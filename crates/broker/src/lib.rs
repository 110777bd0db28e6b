//! The broker as a library: `milena serve` and tests start the same [`Server`].
//!
//! This crate starts and stops the parts of a node, which are crates of their own. A request passes `milena-requests`, and
//! reaches `milena-replica-manager`, `milena-coordinators` or `milena-share-manager`. `milena-controller` runs the tasks of
//! the active controller, and `milena-monitoring` answers probes and reports.
#![cfg_attr(test, allow(clippy::disallowed_methods))]

mod log_targets;
mod node;

pub use log_targets::with_all_broker_crates;
pub use milena_cluster::MembersError;
pub use milena_http::{HttpPages, HttpPeer};
pub use milena_listeners::peer::credentials::NodeProof;
pub use milena_listeners::peer::credentials_error::CredentialsError;
pub use milena_listeners::peer::node_port::{EarlierRun, NodePort};
pub use milena_listeners::sasl_settings::{allows_any_audience, exposed_keys};
pub use milena_listeners::sockets::ListenError;
pub use milena_listeners::tokens::{SharedNames, Tokens, shared_names};
/// For the threads of the control runtime.
pub use milena_peer::liveness::urgent as urgent_thread;
pub use milena_reports as reports;
pub use milena_server_common::events::log_lines::{
    is_event, note_dropped_line, note_log_line, note_unread_output,
};
pub use milena_server_common::log_levels::LogLevels;
pub use milena_server_common::task::cores;
pub use node::formation::{FormingError, Refusal as FormingRefusal};
pub use node::restart::restart_with;
pub use node::server::Server;
pub use node::settings_check::check_security;
pub use node::start::StartError;
