//! The broker as a library: `milena serve` and tests start the same [`Server`].
//!
//! A request passes [`network::connection`], which cuts frames and keeps the order of responses,
//! [`network::dispatch`], which decodes, and its file in [`api`]. [`replicas::replica`] joins what `milena-partition`
//! decides with what `milena-log` stores. [`controller`] and [`coordinators`] run the replicated state machines of metadata,
//! groups and transactions. [`shares`] delivers records to share groups.

mod access;
mod api;
mod audit;
mod client_traffic;
mod clock;
mod controller;
mod coordinators;
mod error;
mod events;
mod latencies;
mod memory;
mod memory_budget;
mod meters;
mod network;
mod node;
mod operations;
mod platform;
mod quotas;
mod random;
mod recent;
mod replicas;
mod settings;
mod shares;
mod task;
#[cfg(test)]
mod testing;
mod view;

pub use controller::MembersError;
pub use events::log_lines::{is_event, note_log_line};
/// For the threads of the control runtime.
pub use milena_peer::liveness::urgent as urgent_thread;
pub use milena_reports as reports;
pub use network::listeners::ListenError;
pub use network::sasl_settings::exposed_keys;
pub use node::formation::{
    CredentialsError, EarlierRun, FormingError, NodePort, NodeProof, Refusal as FormingRefusal,
};
pub use node::formatting;
pub use node::server::Server;
pub use node::settings_check::check_security;
pub use node::start::StartError;
pub use operations::http::pages::{HttpPages, HttpPeer};
