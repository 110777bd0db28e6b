//! The TLS configuration of connections that this process opens.

use std::sync::Arc;

use rustls::ClientConfig;
use rustls::client::ResolvesClientCert;
use rustls::sign::SingleCertAndKey;

use crate::chain::identity;
use crate::settings::TRUSTSTORE;
use crate::trust::{Role, ServerTrust, Trust};
use crate::{Certificate, Error, Problem, Settings};

/// A client's TLS configuration, read and checked.
#[derive(Debug, Clone)]
pub struct Client {
    /// For handshakes.
    pub config: Arc<ClientConfig>,
    /// The client's own certificate, if it has one.
    pub certificate: Option<Certificate>,
}

impl Settings {
    /// Reads all files of a client and makes its configuration. Without a truststore it trusts the authorities that the
    /// machine trusts.
    pub fn client(&self) -> Result<Client, Error> {
        self.client_with(false)
    }

    /// A client of the listener that has these settings. It trusts the listener's own chain too, and never shows that
    /// certificate: it has no rights of the broker.
    pub fn client_of_listener(&self) -> Result<Client, Error> {
        self.client_with(true)
    }

    fn client_with(&self, is_of_listener: bool) -> Result<Client, Error> {
        let offer = self.offer()?;
        let (key, mut trusted) = match self.truststore()? {
            Some(found) => found,
            None => (TRUSTSTORE, rustls_native_certs::load_native_certs().certs),
        };
        if is_of_listener && let Some((key, material)) = self.keystore()? {
            let (own, _) =
                identity(material, &offer.provider).map_err(|problem| self.store_error(key, problem))?;
            trusted.extend(own.cert.iter().cloned());
        }
        if trusted.is_empty() {
            return Err(self.error(key, Problem::NoAuthorities));
        }
        let trust = Trust::new(trusted).map_err(|problem| self.store_error(key, problem))?;
        let role = if self.has_truststore() || is_of_listener { Role::Server } else { Role::PublicServer };
        // Set to nothing, it switches the check off.
        let checks_name = self.checks_names();
        let config = ClientConfig::builder_with_provider(Arc::clone(&offer.provider))
            .with_protocol_versions(&offer.versions)
            .map_err(|error| self.error(key, error))?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(ServerTrust { trust, role, checks_name }));
        let Some((key, material)) = self.keystore()?.filter(|_| !is_of_listener) else {
            return Ok(Client { config: Arc::new(config.with_no_client_auth()), certificate: None });
        };
        let (certified, certificate) =
            identity(material, &offer.provider).map_err(|problem| self.store_error(key, problem))?;
        let resolver: Arc<dyn ResolvesClientCert> = Arc::new(SingleCertAndKey::from(certified));
        let config = Arc::new(config.with_client_cert_resolver(resolver));
        Ok(Client { config, certificate: Some(certificate) })
    }
}
