//! TLS versions and cipher suites, under Java's names.

use std::sync::Arc;

use rustls::SupportedProtocolVersion;
use rustls::crypto::{CryptoProvider, ring};
use rustls::version::{TLS12, TLS13};

use crate::settings::{CIPHERS, PROTOCOLS};
use crate::{Error, Problem, Settings};

/// What both ends can choose from.
pub(crate) struct Offer {
    pub(crate) provider: Arc<CryptoProvider>,
    pub(crate) versions: Vec<&'static SupportedProtocolVersion>,
    /// Configured names that are not supported, while others are.
    pub(crate) unsupported: Vec<String>,
}

impl Settings {
    /// The versions and cipher suites of the settings that are supported. Copied lists often contain old ones, which are
    /// no reason to refuse the rest.
    pub(crate) fn offer(&self) -> Result<Offer, Error> {
        let mut provider = provider();
        let known: Vec<_> = provider.cipher_suites.iter().map(|suite| java_name(*suite)).collect();
        let wanted = self.list(CIPHERS);
        if !wanted.is_empty() {
            provider.cipher_suites.retain(|suite| wanted.contains(&java_name(*suite).as_str()));
        }
        if provider.cipher_suites.is_empty() {
            return Err(self.unsupported(CIPHERS, &known.join(", ")));
        }
        let protocols = self.list(PROTOCOLS);
        let is_wanted = |name| protocols.is_empty() || protocols.contains(&name);
        let mut versions = Vec::new();
        for (name, version) in [("TLSv1.3", &TLS13), ("TLSv1.2", &TLS12)] {
            // A version without a cipher suite would be agreed on, and fail then.
            let has_suite = provider.cipher_suites.iter().any(|suite| suite.version() == version);
            if is_wanted(name) && has_suite {
                versions.push(version);
            }
        }
        if versions.is_empty() {
            return Err(self.unsupported(PROTOCOLS, "TLSv1.2, TLSv1.3, with a cipher suite for each"));
        }
        let old_versions = protocols.iter().filter(|name| !["TLSv1.2", "TLSv1.3"].contains(name));
        let old_suites = wanted.iter().filter(|name| !known.iter().any(|it| it == *name));
        let unsupported = old_versions.chain(old_suites).map(ToString::to_string).collect();
        Ok(Offer { provider: Arc::new(provider), versions, unsupported })
    }

    fn unsupported(&self, key: &str, valid: &str) -> Error {
        let value = self.get(key).unwrap_or_default().to_owned();
        self.error(key, Problem::Value { value, valid: valid.to_owned() })
    }
}

/// All that is supported.
pub(crate) fn provider() -> CryptoProvider {
    // Deprecated for its lack of post-quantum key exchange, which only the provider that takes minutes to build has.
    #[allow(deprecated)]
    ring::default_provider()
}

/// rustls begins the names of TLS 1.3 with `TLS13_`.
fn java_name(suite: rustls::SupportedCipherSuite) -> String {
    format!("{:?}", suite.suite()).replace("TLS13_", "TLS_")
}
