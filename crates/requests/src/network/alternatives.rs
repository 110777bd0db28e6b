//! Names the listener that a client should use when it speaks TLS to an unencrypted one, or the other way round.

use milena_config::listeners::SecurityProtocol;
use milena_metadata::Endpoint;

/// The first encrypted and the first unencrypted listener of this broker.
#[derive(Debug, Default)]
pub struct Alternatives {
    tls: Option<String>,
    plain: Option<String>,
}

impl Alternatives {
    /// Of the advertised endpoints.
    pub fn of<'a>(endpoints: impl IntoIterator<Item = &'a Endpoint>) -> Self {
        let mut found = Self::default();
        for endpoint in endpoints {
            let is_tls = [SecurityProtocol::Ssl, SecurityProtocol::SaslSsl]
                .iter()
                .any(|protocol| protocol.code() == endpoint.security_protocol);
            let place = if is_tls { &mut found.tls } else { &mut found.plain };
            place.get_or_insert_with(|| format!("{} at port {}", endpoint.listener, endpoint.port));
        }
        found
    }

    /// The listener for clients with or without TLS.
    pub(crate) fn for_clients(&self, with_tls: bool) -> &str {
        let found = if with_tls { &self.tls } else { &self.plain };
        found.as_deref().unwrap_or("none")
    }
}
