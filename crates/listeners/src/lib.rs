//! A node's listeners as its settings describe them: sockets, certificates, logins and tokens, and the credentials of the
//! port for other nodes.
//!
//! What is spoken on a connection after its handshake belongs to `milena-requests` and `milena-peer`.
#![cfg_attr(test, allow(clippy::disallowed_methods))]

pub mod failed_logins;
pub mod handshake;
pub mod peer;
pub mod sasl;
pub mod sasl_settings;
pub mod sockets;
pub mod tls;
pub mod tokens;
