//! Decides which certificates of the other end are trusted: those of the configured authorities, and those that are
//! themselves in the truststore, as in Java. People often put a self-signed certificate there, which rustls alone accepts
//! only as an authority.

mod algorithms;
mod path;
mod reduced;
mod refusal;
mod usage;

use std::time::{Duration, SystemTime};

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, RootCertStore, SignatureScheme,
};
use x509_parser::certificate::X509Certificate;
use x509_parser::oid_registry::OID_PKCS1_RSAENCRYPTION;
use x509_parser::parse_x509_certificate;

pub(crate) use reduced::Reduced;
pub use refusal::reason;
pub(crate) use usage::Role;

use crate::certificate::check_name;
use crate::{Certificate, Problem};
use algorithms::ALGORITHMS;
use refusal::Refusal;

/// The trusted certificates.
#[derive(Debug)]
pub(crate) struct Trust {
    /// Only the authorities: a client whose own certificate is trusted must not sign one with another name.
    roots: RootCertStore,
    /// Of all certificates. Clients choose theirs by them.
    subjects: Vec<DistinguishedName>,
    certificates: Vec<CertificateDer<'static>>,
}

impl Trust {
    /// Unreadable certificates are skipped as long as there are others.
    pub(crate) fn new(certificates: Vec<CertificateDer<'static>>) -> Result<Self, Problem> {
        let (mut all, mut roots) = (RootCertStore::empty(), RootCertStore::empty());
        if all.add_parsable_certificates(certificates.iter().cloned()).0 == 0 {
            return Err(Problem::Certificate);
        }
        let is_root = |der: &&CertificateDer<'_>| parse(der).is_ok_and(|it| usage::is_root(&it));
        roots.add_parsable_certificates(certificates.iter().filter(is_root).cloned());
        for root in &mut roots.roots {
            root.subject =
                reduced::canonical_name(&root.subject).map_or_else(|| root.subject.clone(), Into::into);
        }
        Ok(Self { roots, subjects: all.subjects(), certificates })
    }

    pub(crate) fn verify(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        role: Role,
        now: UnixTime,
    ) -> Result<(), Error> {
        match self.contains(certificate, now)? {
            true => Ok(()),
            false => path::verify(&self.roots, certificate, intermediates, role, now),
        }
    }

    /// Whether the certificate itself is in the truststore; fails if it is and has expired.
    fn contains(&self, certificate: &CertificateDer<'_>, now: UnixTime) -> Result<bool, Error> {
        if !self.certificates.contains(certificate) {
            return Ok(false);
        }
        let now = SystemTime::UNIX_EPOCH + Duration::from_secs(now.as_secs());
        match Certificate::read(certificate) {
            Ok(it) if it.is_valid_at(now) => Ok(true),
            Ok(it) if now < it.begins => Err(CertificateError::NotValidYet.into()),
            Ok(_) => Err(CertificateError::Expired.into()),
            Err(_) => Err(CertificateError::BadEncoding.into()),
        }
    }
}

/// The methods that the two verifier traits of rustls have in common.
macro_rules! handshake_checks {
    () => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            verify_handshake(verify_tls12_signature, message, certificate, signature)
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            verify_handshake(verify_tls13_signature, message, certificate, signature)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            ALGORITHMS.supported_schemes()
        }
    };
}

/// Checks the certificates of clients.
#[derive(Debug)]
pub(crate) struct ClientTrust {
    pub(crate) trust: Trust,
    /// Whether clients without a certificate are refused.
    pub(crate) required: bool,
    pub(crate) role: Role,
}

impl ClientCertVerifier for ClientTrust {
    fn client_auth_mandatory(&self) -> bool {
        self.required
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.trust.subjects
    }

    fn verify_client_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.trust.verify(certificate, intermediates, self.role, now)?;
        Ok(ClientCertVerified::assertion())
    }

    handshake_checks!();
}

/// Checks the certificate of a server.
#[derive(Debug)]
pub(crate) struct ServerTrust {
    pub(crate) trust: Trust,
    pub(crate) role: Role,
    /// Whether the certificate must name the server: `ssl.endpoint.identification.algorithm`.
    pub(crate) checks_name: bool,
}

impl ServerCertVerifier for ServerTrust {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.trust.verify(certificate, intermediates, self.role, now)?;
        if self.checks_name {
            check_name(certificate, server_name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    handshake_checks!();
}

/// The check of rustls for one version of TLS.
type HandshakeCheck = fn(
    &[u8],
    &CertificateDer<'_>,
    &DigitallySignedStruct,
    &WebPkiSupportedAlgorithms,
) -> Result<HandshakeSignatureValid, Error>;

/// Checks that the other end has the private key of its certificate.
fn verify_handshake(
    check: HandshakeCheck,
    message: &[u8],
    certificate: &CertificateDer<'_>,
    signature: &DigitallySignedStruct,
) -> Result<HandshakeSignatureValid, Error> {
    let parsed = parse(certificate)?;
    let reduced = Reduced::plain(certificate, &parsed).ok_or(CertificateError::BadEncoding)?;
    let key = parsed.public_key();
    check(message, &reduced.der, signature, &ALGORITHMS).map_err(|error| {
        let is_rsa = key.algorithm.algorithm == OID_PKCS1_RSAENCRYPTION;
        if is_rsa && is_short_rsa_key(&key.subject_public_key.data) {
            Refusal::ShortKey.into()
        } else {
            error
        }
    })
}

/// Whether an RSA key in DER has too few bytes for 2048 bits. ring calls every signature of such a key wrong.
fn is_short_rsa_key(key: &[u8]) -> bool {
    key.len() < 2048 / 8
}

pub(crate) fn parse(certificate: &[u8]) -> Result<X509Certificate<'_>, Error> {
    Ok(parse_x509_certificate(certificate).map_err(|_| CertificateError::BadEncoding)?.1)
}
