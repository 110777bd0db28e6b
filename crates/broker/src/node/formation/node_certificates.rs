//! Recognises other nodes by their certificates. A trusted certificate is not enough, since clients may have one of the
//! same authority.

use std::sync::{Arc, Mutex};

use milena_config::BrokerConfig;
use milena_config::quorum::split_address;
use milena_peer::Addresses;
use milena_peer::security::NodeCertificates;
use milena_quorum::NodeId;
use milena_security::{MappingRules, Principal, super_users};
use milena_tls::rustls::pki_types::CertificateDer;
use milena_tls::rustls::{ClientConfig, ServerConfig};
use milena_tls::{Certificate, Settings, names_host};
use tracing::warn;

use super::credentials_error::CredentialsError;
use crate::network::listener_tls::ListenerTls;

/// The certificate of this node, and what is known about those of others.
pub(super) struct Certificates {
    node: NodeId,
    tls: Arc<ListenerTls>,
    settings: Settings,
    /// For opened connections, beside the configuration for accepted ones that was read at the same time.
    client: Mutex<(Arc<ServerConfig>, Arc<ClientConfig>)>,
    addresses: Addresses,
    super_users: Vec<Principal>,
    names: MappingRules,
}

/// The key and the authorities of `listener`; `None` if it lacks either.
pub(super) fn settings(config: &BrokerConfig, listener: &str) -> Option<Settings> {
    let settings = Settings::collect(|key| match key {
        // Every node has a certificate, whatever the clients of the listener have.
        "ssl.client.auth" => Some((key.to_owned(), "required".to_owned())),
        _ => config.of_listener(listener, key).map(|(name, value)| (name, value.to_owned())),
    });
    (settings.has_keystore() && settings.has_truststore()).then_some(settings)
}

impl Certificates {
    /// By the key and the authorities in the [`settings`] of `listener`.
    pub(super) fn load(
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
        Ok(Arc::new(Self { node, tls, settings, client, addresses, super_users, names }))
    }

    /// Reads renewed certificates as long as it is polled.
    pub(super) async fn watch(self: Arc<Self>) {
        Arc::clone(&self.tls).watch().await;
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
            match self.settings.client() {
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
        // A single node is often `localhost`, and so are the certificates of its clients.
        let address = node.filter(|node| *node != self.node).and_then(|node| self.addresses.get(node));
        let host = address.and_then(|address| Some(split_address(&address)?.0));
        self.is_trusted_subject(&subject) || host.is_some_and(|host| names_host(certificate, &host))
    }
}
