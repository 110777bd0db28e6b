//! What is known about the node that is checked.

use std::time::SystemTime;

use milena_broker::NodePort;
use milena_config::BrokerConfig;
use milena_config::first_user::FirstUser;
use milena_tls::Certificate;

/// A node's settings and the content of its files.
pub struct Node<'a> {
    pub config: &'a BrokerConfig,
    /// Its port for other nodes, if it has one.
    pub node_port: Option<NodePort>,
    /// The administrator of a new cluster.
    pub first_user: Option<&'a FirstUser>,
    /// Name and text of the file with logins, if there is one.
    pub jaas_file: Option<(&'a str, &'a str)>,
    /// The certificates of encrypted listeners.
    pub certificates: Vec<ListenerCertificate>,
    /// For certificates that expire.
    pub now: SystemTime,
    /// Makes random texts, for settings that need a new secret.
    pub new_secret: &'a dyn Fn() -> String,
}

#[derive(Debug, Clone)]
pub struct ListenerCertificate {
    pub listener: String,
    /// What the certificate says.
    pub certificate: Certificate,
    /// The advertised hosts for which it is not valid.
    pub missing_hosts: Vec<String>,
}
