//! Recognises other nodes by their certificates: by subject or host name, and otherwise by Kafka's rule that a node is a
//! trusted client with ClusterAction on the cluster.

use std::net::IpAddr;
use std::sync::{Arc, Mutex, OnceLock};

use milena_cluster::Committed;
use milena_config::BrokerConfig;
use milena_config::quorum::split_address;
use milena_peer::Addresses;
use milena_peer::security::NodeCertificates;
use milena_quorum::NodeId;
use milena_security::{CLUSTER_NAME, Client, MappingRules, Operation, Principal, ResourceType, super_users};
use milena_server_common::access::Access;
use milena_server_common::view::View;
use milena_tls::rustls::pki_types::CertificateDer;
use milena_tls::rustls::{ClientConfig, ServerConfig};
use milena_tls::{Certificate, Settings, names_host};
use tracing::warn;

use crate::peer::credentials::replaces_login;
use crate::peer::credentials_error::CredentialsError;
use crate::tls::ListenerTls;

/// The certificate of this node, and what is known about those of others.
pub struct Certificates {
    node: NodeId,
    tls: Arc<ListenerTls>,
    settings: Settings,
    /// For opened connections, beside the configuration for accepted ones that was read at the same time.
    client: Mutex<(Arc<ServerConfig>, Arc<ClientConfig>)>,
    addresses: Addresses,
    super_users: Vec<Principal>,
    names: MappingRules,
    access: Access,
    /// Kafka would ask for a login, such as a token, so a certificate of a trusted authority gives no permission.
    replaces_login: bool,
    /// Clients may have certificates too, so a right that all of them have proves no node.
    clients_have_certificates: bool,
    /// Has the access control lists, once the node has joined its cluster.
    pub committed: OnceLock<Committed>,
}

/// The key and the authorities of `listener`; `None` if it lacks either.
pub(crate) fn settings(config: &BrokerConfig, listener: &str) -> Option<Settings> {
    let find = |key: &str| config.of_listener(listener, key).map(|(name, value)| (name, value.to_owned()));
    let settings = Settings::collect(find).between_nodes();
    (settings.has_keystore() && settings.has_truststore()).then_some(settings)
}

impl Certificates {
    /// By the key and the authorities in the [`settings`] of `listener`.
    pub(crate) fn load(
        config: &BrokerConfig,
        listener: &str,
        settings: Settings,
        addresses: &Addresses,
    ) -> Result<Arc<Self>, CredentialsError> {
        let find = |key: &str| config.of_listener(listener, key);
        let tls = ListenerTls::new(listener, settings.clone())?;
        let client = Mutex::new((tls.config(), settings.client()?.config));
        let names = MappingRules::parse(find("ssl.principal.mapping.rules").map_or("DEFAULT", |(_, it)| it))?;
        // The authorizer reports what is wrong with them.
        let super_users = super_users(config.super_users()).map(|(users, _)| users).unwrap_or_default();
        let addresses = addresses.clone();
        let node = NodeId(config.node_id() as u64);
        let (access, committed) =
            (Access::new(config, Arc::new(View::new(Arc::default())))?, OnceLock::new());
        let replaces_login = replaces_login(config, listener);
        // A dedicated controller does not know the listeners of the brokers.
        let clients_have_certificates = config.asks_for_certificates() || !config.roles().broker;
        Ok(Arc::new(Self {
            node,
            tls,
            settings,
            client,
            addresses,
            super_users,
            names,
            access,
            replaces_login,
            clients_have_certificates,
            committed,
        }))
    }

    /// The key and the authorities.
    pub fn tls(&self) -> &Arc<ListenerTls> {
        &self.tls
    }

    /// Reads renewed certificates as long as it is polled.
    pub async fn watch(self: Arc<Self>) {
        Arc::clone(&self.tls).watch().await;
    }

    /// The host at which another node is known.
    fn host_of(&self, node: Option<NodeId>) -> Option<String> {
        // A single node is often `localhost`, and so are the certificates of its clients.
        let address = self.addresses.get(node.filter(|node| *node != self.node)?)?;
        Some(split_address(&address)?.0)
    }

    /// As in Kafka, only super users count until the access control lists are read.
    fn has_cluster_action(&self, principal: Principal, from: IpAddr) -> bool {
        if !self.access.has_rules() || self.super_users.contains(&principal) {
            return true;
        }
        let client = Client { principal, host: from.to_canonical() };
        let image = self.committed.get().map(Committed::image).filter(|image| image.cluster_id().is_some());
        image.is_some_and(|image| {
            self.access.shows_by(
                &image,
                &client,
                Operation::ClusterAction,
                ResourceType::Cluster,
                CLUSTER_NAME,
            )
        })
    }

    /// Whether this is the subject of this node's own certificate, as where all nodes have the same one, or of an
    /// administrator.
    fn is_trusted_subject(&self, subject: &str) -> bool {
        let name = self.names.name(subject);
        subject == self.tls.subject()
            || self.super_users.iter().any(|user| Some(user.name()) == name.as_deref())
    }
}

impl NodeCertificates for Certificates {
    fn server(&self) -> Arc<ServerConfig> {
        self.tls.config()
    }

    fn client(&self) -> Arc<ClientConfig> {
        let (server, mut known) = (self.tls.config(), self.client.lock().unwrap());
        if !Arc::ptr_eq(&server, &known.0) {
            match self.tls.settings().client() {
                Ok(client) => *known = (server, client.config),
                Err(error) => {
                    warn!(%error, "renewed certificates are not used for connections to other nodes")
                }
            }
        }
        Arc::clone(&known.1)
    }

    fn is_of_node(&self, certificate: &CertificateDer<'_>, node: Option<NodeId>) -> bool {
        let Ok(Certificate { subject, .. }) = Certificate::read(certificate) else { return false };
        self.is_trusted_subject(&subject)
            || self.host_of(node).is_some_and(|host| names_host(certificate, &host))
    }

    fn may_act_as_node(&self, certificate: &CertificateDer<'_>, node: Option<NodeId>, from: IpAddr) -> bool {
        if self.replaces_login {
            return false;
        }
        // Where names are checked, the certificate of a known node has its host, or no other node could connect to it.
        if node == Some(self.node) || self.settings.checks_names() && self.host_of(node).is_some() {
            return false;
        }
        let name = Certificate::read(certificate).ok().and_then(|it| self.names.name(&it.subject));
        let has_right = name.is_some_and(|name| self.has_cluster_action(Principal::user(&name), from));
        if self.clients_have_certificates {
            // No ACL names the user without a name, so it has only the rights of all.
            return has_right && !self.has_cluster_action(Principal::user(""), from);
        }
        has_right
            // Kafka's nodes are anonymous on a listener that asks for no certificate.
            || !self.settings.requires_certificates() && self.has_cluster_action(Principal::anonymous(), from)
    }
}
