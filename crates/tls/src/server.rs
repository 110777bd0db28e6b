//! The TLS configuration of a listener.

use std::sync::Arc;
use std::time::SystemTime;

use rustls::crypto::ring::Ticketer;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoClientAuth, NoServerSessionStorage};
use rustls::sign::SingleCertAndKey;
use rustls::{CertificateError, ServerConfig};

use crate::chain::identity;
use crate::settings::{CLIENT_AUTH, DN_CHANGES, KEYSTORE, SAN_CHANGES, TRUSTSTORE};
use crate::trust::{ClientTrust, Role, Trust};
use crate::{Certificate, Error, Problem, Settings, names_host};

/// Whether clients show a certificate: `ssl.client.auth`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClientAuth {
    /// They are not asked for one.
    None,
    /// They may connect without one.
    Requested,
    /// They must have one.
    Required,
}

/// A listener's TLS configuration, read and checked.
#[derive(Debug, Clone)]
pub struct Server {
    /// For handshakes.
    pub config: Arc<ServerConfig>,
    pub certificate: Certificate,
    /// Whether clients show certificates.
    pub client_auth: ClientAuth,
    /// Configured TLS versions and cipher suites that are not supported.
    pub unsupported: Vec<String>,
    leaf: CertificateDer<'static>,
}

impl Server {
    /// Whether the certificate is valid for clients that connect to `host`.
    pub fn is_for(&self, host: &str) -> bool {
        names_host(&self.leaf, host)
    }
}

impl Settings {
    /// Reads all files of a listener and makes its configuration. An expired certificate is no error: the listener
    /// starts, as in Kafka.
    pub fn server(&self) -> Result<Server, Error> {
        let offer = self.offer()?;
        let client_auth = self.client_auth()?;
        let (key, material) =
            self.keystore()?.ok_or_else(|| self.error(KEYSTORE, Problem::Needs("the file with the key")))?;
        let (certified, certificate) =
            identity(material, &offer.provider).map_err(|problem| self.store_error(key, problem))?;
        let config = ServerConfig::builder_with_provider(Arc::clone(&offer.provider))
            .with_protocol_versions(&offer.versions)
            .map_err(|error| self.error(key, error))?;
        let config = match client_auth {
            ClientAuth::None => config.with_client_cert_verifier(Arc::new(NoClientAuth)),
            _ => config.with_client_cert_verifier(Arc::new(self.client_trust(client_auth)?)),
        };
        let leaf = certified.cert[0].clone();
        let mut config = config.with_cert_resolver(Arc::new(SingleCertAndKey::from(certified)));
        config.session_storage = Arc::new(NoServerSessionStorage {});
        match client_auth {
            // Clients that return after a restart of the network then cost no signature each.
            ClientAuth::None => {
                config.ticketer = Ticketer::new().map_err(|error| self.error(key, error))?;
            }
            // A resumed session would not check the client's certificate again.
            _ => config.send_tls13_tickets = 0,
        }
        Ok(Server {
            config: Arc::new(config),
            certificate,
            client_auth,
            unsupported: offer.unsupported,
            leaf,
        })
    }

    /// Checks that a renewed certificate may take the place of `old`: it must be valid and keep the
    /// intermediate that it needs. Kafka also refuses another subject
    /// and lost names, unless settings allow them.
    pub fn check_renewal(&self, old: &Certificate, new: &Certificate, now: SystemTime) -> Result<(), Error> {
        if old.is_valid_at(now) && !new.is_valid_at(now) {
            return Err(self.store_error(KEYSTORE, Problem::NotValidNow));
        }
        if old.intermediates.contains(&new.issuer) {
            return Err(self.store_error(KEYSTORE, Problem::LostIntermediate(new.issuer.clone())));
        }
        if old.subject != new.subject && !self.is_on(DN_CHANGES) {
            return Err(self.error(DN_CHANGES, Problem::OtherSubject));
        }
        if !old.names.is_subset(&new.names) && !self.is_on(SAN_CHANGES) {
            return Err(self.error(SAN_CHANGES, Problem::LostNames));
        }
        Ok(())
    }

    /// Whether a server with these settings would refuse the certificate in them, because it is for servers only.
    pub fn refuses_own_certificate(&self) -> Result<bool, Error> {
        let (provider, Some((key, material))) = (self.offer()?.provider, self.keystore()?) else {
            return Ok(false);
        };
        let (own, _) = identity(material, &provider).map_err(|problem| self.store_error(key, problem))?;
        let verifier = self.client_trust(ClientAuth::Required)?;
        let verified = verifier.verify_client_cert(&own.cert[0], &own.cert[1..], UnixTime::now());
        Ok(verified.is_err_and(|error| error == CertificateError::InvalidPurpose.into()))
    }

    /// Checks that nodes with these settings would accept the certificate in them, at both ends of a connection. Other
    /// settings pass: the authorities that clients trust are not known.
    pub fn check_between_nodes(&self) -> Result<(), Error> {
        let Some((key, material)) = self.keystore()?.filter(|_| self.is_between_nodes) else { return Ok(()) };
        let (own, _) =
            identity(material, &self.offer()?.provider).map_err(|problem| self.store_error(key, problem))?;
        let ClientTrust { trust, role, .. } = self.client_trust(ClientAuth::Required)?;
        let verify = |role| trust.verify(&own.cert[0], &own.cert[1..], role, UnixTime::now());
        verify(role).and_then(|()| verify(Role::Server)).map_err(|error| {
            let text = format!("other nodes would refuse it, by the truststore or by its key usage: {error}");
            self.store_error(key, rustls::Error::General(text))
        })
    }

    fn client_trust(&self, client_auth: ClientAuth) -> Result<ClientTrust, Error> {
        // Java would trust every public authority, and so nearly everyone.
        let (key, trusted) =
            self.truststore()?.ok_or_else(|| self.error(CLIENT_AUTH, Problem::Needs(TRUSTSTORE)))?;
        let required = client_auth == ClientAuth::Required;
        let trust = Trust::new(trusted).map_err(|problem| self.store_error(key, problem))?;
        let may_be_server = !self.requires_certificates();
        let role = if self.is_between_nodes { Role::Node { may_be_server } } else { Role::Client };
        Ok(ClientTrust { trust, required, role })
    }

    fn client_auth(&self) -> Result<ClientAuth, Error> {
        if self.is_between_nodes {
            return Ok(ClientAuth::Required);
        }
        let value = self.get(CLIENT_AUTH).unwrap_or("none");
        match value.to_ascii_lowercase().as_str() {
            "none" => Ok(ClientAuth::None),
            "requested" => Ok(ClientAuth::Requested),
            "required" => Ok(ClientAuth::Required),
            _ => {
                let valid = "none, requested, required".to_owned();
                Err(self.error(CLIENT_AUTH, Problem::Value { value: value.to_owned(), valid }))
            }
        }
    }
}
