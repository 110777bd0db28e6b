//! Who can reach the ports of a node, and what a stranger could do there.
//!
//! [`Port::all`] lists the ports that settings open, [`findings`] what is wrong with them, the gravest first. Files are read by
//! others: [`Node`] has their content. Only the broker knows what was altered while the cluster runs, and which access control
//! lists there are.

mod certificates;
mod findings;
mod passwords;
mod ports;
mod running;
#[cfg(test)]
mod tests;

use std::time::SystemTime;

use milena_broker::NodePort;
use milena_config::BrokerConfig;
use milena_config::first_user::FirstUser;

pub use certificates::Held;
pub use findings::{Finding, Severity, findings};
pub use ports::{Port, open_to_everyone};
pub use running::in_force;

/// A node by its settings and files.
pub struct Node<'a> {
    /// The settings.
    pub config: &'a BrokerConfig,
    /// Its port for other nodes, if it has one.
    pub node_port: Option<NodePort>,
    /// The administrator of a new cluster.
    pub first_user: Option<&'a FirstUser>,
    /// Name and text of the file with logins, if there is one.
    pub jaas_file: Option<(&'a str, &'a str)>,
    /// The certificates of encrypted listeners.
    pub certificates: Vec<Held>,
    /// For certificates that expire.
    pub now: SystemTime,
    /// Makes random texts, for settings that need a new secret.
    pub new_secret: &'a dyn Fn() -> String,
}
