//! Why a certificate of the other end is refused, in words.

use std::sync::Arc;

use rustls::{CertificateError, Error, OtherError};
use x509_parser::asn1_rs::{FromDer, Oid};

use crate::WEAK_SIGNATURE;

/// The reasons that rustls has no name for.
#[derive(Debug, Clone, thiserror::Error)]
pub(super) enum Refusal {
    #[error("its key usage lacks digitalSignature; issue it again with that usage")]
    KeyUsage,
    #[error("its nsCertType lacks client; issue it again without that extension")]
    NetscapeType,
    #[error(
        "a certificate in its chain may not sign others: that needs CA:TRUE, and keyCertSign if it has a key usage"
    )]
    NoAuthority,
    #[error(
        "the extended key usage of an intermediate authority lacks serverAuth; name its root in a truststore"
    )]
    NotForServers,
    #[error(
        "it or an authority has the critical extension {0} in a form that is not supported; issue it again without the \
         mark critical"
    )]
    Critical(String),
    #[error("it or an authority has an extension twice, or a damaged one")]
    Damaged,
    #[error("it or an authority has an RSA key of less than 2048 bits; use a longer key")]
    ShortKey,
}

impl From<Refusal> for Error {
    fn from(refusal: Refusal) -> Self {
        CertificateError::Other(OtherError(Arc::new(refusal))).into()
    }
}

/// Why a certificate is refused and what to do, as a sentence about "it".
pub fn reason(error: &CertificateError) -> String {
    use CertificateError as Why;
    let text = match error {
        Why::UnknownIssuer => {
            "no trusted authority has signed it; add its authority to ssl.truststore.location, and intermediate ones to \
             the keystore of its owner"
        }
        Why::BadSignature => {
            "its signature is wrong, or is that of another authority with the name of a trusted one"
        }
        Why::BadEncoding => "it is damaged",
        Why::Expired | Why::ExpiredContext { .. } => "it or an intermediate authority has expired",
        Why::NotValidYet | Why::NotValidYetContext { .. } => {
            "it or an intermediate authority is not valid yet; check the clocks"
        }
        Why::InvalidPurpose => {
            "its extended key usage is for another purpose; a client needs clientAuth, a server serverAuth"
        }
        Why::UnsupportedSignatureAlgorithmContext { signature_algorithm_id, .. } => {
            return unsupported_signature(signature_algorithm_id);
        }
        Why::UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => {
            "it or an authority has a kind of key that is not supported; use RSA (not RSA-PSS), P-256, P-384, P-521 or \
             Ed25519"
        }
        Why::Other(OtherError(other)) => match other.downcast_ref() {
            Some(webpki::Error::PathLenConstraintViolated) => {
                "its chain is longer than an authority's pathlen allows"
            }
            Some(webpki::Error::NameConstraintViolation) => {
                "the name constraints of an authority exclude it, or are for other names than hosts and IP addresses, \
                 which is not supported"
            }
            Some(webpki::Error::MaximumPathDepthExceeded) => {
                "its chain has more than six intermediate authorities"
            }
            _ => return other.to_string(),
        },
        other => return other.to_string(),
    };
    text.to_owned()
}

fn unsupported_signature(algorithm: &[u8]) -> String {
    let id = Oid::from_der(algorithm).map(|it| it.1.to_id_string()).unwrap_or_default();
    let name = match &*id {
        "1.2.840.113549.1.1.5" | "1.2.840.10045.4.1" | "1.3.14.3.2.29" => return WEAK_SIGNATURE.to_owned(),
        "1.2.840.113549.1.1.10" => {
            return "it or an authority is signed by RSA-PSS with parameters that are not supported; sign it again with \
                    SHA-256 and a salt as long as the hash"
                .to_owned();
        }
        "1.2.840.113549.1.1.4" => "MD5",
        "1.2.840.113549.1.1.14" | "1.2.840.10045.4.3.1" => "SHA-224",
        "1.2.840.10040.4.3" | "2.16.840.1.101.3.4.3.1" | "2.16.840.1.101.3.4.3.2" => "DSA",
        "1.3.101.113" => "Ed448",
        other => other,
    };
    format!(
        "it or an authority is signed with {name}, which is not supported; use RSA or ECDSA with SHA-256, SHA-384 or \
         SHA-512, or Ed25519"
    )
}
