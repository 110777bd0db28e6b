//! The port for other nodes: how nodes prove who they are, and when those without a proof are refused.

pub mod credentials;
pub mod credentials_error;
pub mod node_certificates;
pub mod node_port;
