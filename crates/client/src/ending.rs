//! Why a connection ended, as its reader and its writer find out.

use std::io;

use crate::{Error, Security, TlsFault};

const MAY_NEED_TLS: &str = "closed by the broker before its first answer; if the port speaks TLS, set \
                            security.protocol to SSL or SASL_SSL";
const MAY_NEED_LOGIN: &str = "closed by the broker at the first request; if the port asks for a login, set \
                              security.protocol to SASL_SSL or SASL_PLAINTEXT";

impl Error {
    /// Whether the broker has closed the connection as it does for a client without TLS at a port with TLS.
    pub fn may_need_tls(&self) -> bool {
        matches!(self, Self::Disconnected { reason, .. } if reason == MAY_NEED_TLS)
    }
}

/// Why a connection ended.
#[derive(Debug)]
pub(crate) enum Ending {
    Lost(String),
    Tls(TlsFault),
}

impl Ending {
    /// The error for all requests that wait on the connection to `address`.
    pub(crate) fn error(self, address: String) -> Error {
        match self {
            Self::Lost(reason) => Error::Disconnected { address, reason },
            Self::Tls(fault) => Error::Tls { address, fault },
        }
    }

    /// The broker closed the connection between responses, after `answered` of them.
    pub(crate) fn closed(answered: usize, security: &Security) -> Self {
        Self::from(match answered {
            0 if security.tls.is_none() => MAY_NEED_TLS,
            1 if security.login.is_none() => MAY_NEED_LOGIN,
            _ => "closed by the broker; it closes on requests and versions that it does not serve",
        })
    }
}

impl From<&str> for Ending {
    fn from(reason: &str) -> Self {
        Self::Lost(reason.to_owned())
    }
}

impl From<String> for Ending {
    fn from(reason: String) -> Self {
        Self::Lost(reason)
    }
}

impl From<io::Error> for Ending {
    fn from(error: io::Error) -> Self {
        // The name in the certificate was checked before there was a connection to end.
        TlsFault::of(&error, "").map_or_else(|| Self::Lost(error.to_string()), Self::Tls)
    }
}
