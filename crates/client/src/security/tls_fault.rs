//! Why an encrypted connection fails, and what to do about it.

use std::io;

use milena_tls::rustls::{AlertDescription as Alert, CertificateError, Error};

/// Why an encrypted connection fails.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TlsFault {
    /// The truststore lacks the authority of the broker's certificate.
    #[error(
        "the authority that signed the broker's certificate is not trusted; add its certificate to ssl.truststore.location"
    )]
    UnknownAuthority,
    /// The certificate is for other hosts.
    #[error(
        "the broker's certificate is not for {host}; connect by a name that it contains{names}, or set \
         ssl.endpoint.identification.algorithm to nothing, which leaves names unchecked",
        names = if .names.is_empty() { String::new() } else { format!(" ({})", .names.join(", ")) }
    )]
    OtherName {
        /// The host name that the client connected to.
        host: String,
        /// Those in the certificate.
        names: Vec<String>,
    },
    /// Something else is wrong with the certificate.
    #[error("the broker's certificate is not valid: {0}")]
    Certificate(String),
    /// The client has no certificate, or one that the broker does not accept. Brokers send the same alert for both.
    #[error(
        "the broker asks for a certificate of the client that it trusts ({0}); set ssl.keystore.location to a file with key \
         and certificate"
    )]
    ClientCertificate(String),
    /// The two sides have no protocol or cipher in common, or the broker refuses for another reason.
    #[error("the broker refuses the connection: {0}")]
    Refused(String),
    /// The other end does not speak TLS.
    #[error(
        "the port does not speak TLS; set security.protocol to PLAINTEXT or SASL_PLAINTEXT, or use another port"
    )]
    NotTls,
    /// The other end has TLS, and the client does not use it.
    #[error("the port speaks TLS; set security.protocol to SSL or SASL_SSL")]
    OnlyTls,
    /// Anything else.
    #[error("{0}")]
    Other(String),
}

impl TlsFault {
    /// Extracts the TLS fault from an I/O error; `None` if the connection was lost for another reason.
    pub(crate) fn of(error: &io::Error, host: &str) -> Option<Self> {
        let error = error.get_ref()?.downcast_ref::<Error>()?;
        Some(match error {
            Error::InvalidCertificate(error) => match error {
                CertificateError::UnknownIssuer => Self::UnknownAuthority,
                CertificateError::NotValidForName => {
                    Self::OtherName { host: host.to_owned(), names: Vec::new() }
                }
                CertificateError::NotValidForNameContext { presented, .. } => {
                    // Each has the form `DnsName("localhost")`.
                    let name = |it: &String| it.split('"').nth(1).unwrap_or(it).to_owned();
                    Self::OtherName { host: host.to_owned(), names: presented.iter().map(name).collect() }
                }
                other => Self::Certificate(milena_tls::reason(other)),
            },
            Error::AlertReceived(alert) => match alert {
                Alert::BadCertificate
                | Alert::CertificateExpired
                | Alert::CertificateRequired
                | Alert::CertificateUnknown
                | Alert::UnknownCA
                | Alert::UnsupportedCertificate => Self::ClientCertificate(format!("{alert:?}")),
                _ => Self::Refused(format!("{alert:?}")),
            },
            Error::InvalidMessage(_) => Self::NotTls,
            other => Self::Other(other.to_string()),
        })
    }
}
