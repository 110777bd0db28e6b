//! Client connections: sockets, frames, the order of responses, and limits.

pub(crate) mod accepting;
pub(crate) mod address_limit;
pub(crate) mod alternatives;
pub(crate) mod connection;
pub(crate) mod connection_gate;
pub(crate) mod connection_limit;
pub(crate) mod dispatch;
pub(crate) mod failed_logins;
pub(crate) mod frames;
pub(crate) mod handshake;
pub(crate) mod listener_sasl;
pub(crate) mod listener_tls;
pub(crate) mod listeners;
pub(crate) mod login;
pub(crate) mod pending_logins;
mod request_clock;
mod request_meter;
mod requester;
pub(crate) mod sasl_settings;
pub(crate) mod sending_away;
pub(crate) mod session_login;
pub(crate) mod tokens;
pub(crate) mod unserved_clients;
pub(crate) mod writing;
