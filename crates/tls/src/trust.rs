//! Decides which certificates of the other end are trusted: those of the configured authorities, and those that are
//! themselves in the truststore, as in Java. People often put a self-signed certificate there, which rustls alone accepts
//! only as an authority.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::crypto::{
    CryptoProvider, WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature,
};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, RootCertStore, SignatureScheme,
};

use crate::certificate::{check_name, is_authority};
use crate::version_one::{ALGORITHMS, as_version_3};
use crate::{Certificate, Problem};

/// The trusted certificates.
#[derive(Debug)]
pub(crate) struct Trust {
    /// Only the authorities: a client whose own certificate is trusted must not sign one with another name.
    roots: Arc<RootCertStore>,
    /// Of all certificates. Clients choose theirs by them.
    subjects: Vec<DistinguishedName>,
    certificates: Vec<CertificateDer<'static>>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Trust {
    /// Unreadable certificates are skipped as long as there are others.
    pub(crate) fn new(
        certificates: Vec<CertificateDer<'static>>,
        provider: &CryptoProvider,
    ) -> Result<Self, Problem> {
        let (mut all, mut roots) = (RootCertStore::empty(), RootCertStore::empty());
        if all.add_parsable_certificates(certificates.iter().cloned()).0 == 0 {
            return Err(Problem::Certificate);
        }
        roots.add_parsable_certificates(certificates.iter().filter(|it| is_authority(it)).cloned());
        let algorithms =
            WebPkiSupportedAlgorithms { all: &ALGORITHMS, ..provider.signature_verification_algorithms };
        Ok(Self { roots: Arc::new(roots), subjects: all.subjects(), certificates, algorithms })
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

/// Checks the certificates of clients.
#[derive(Debug)]
pub(crate) struct ClientTrust {
    trust: Trust,
    required: bool,
    /// Whether a certificate that is for servers only is accepted too.
    pub(crate) admits_servers: bool,
    /// `None` if only single certificates are trusted.
    authorities: Option<Arc<dyn ClientCertVerifier>>,
}

impl ClientTrust {
    /// Clients without a certificate are refused if it is `required`.
    pub(crate) fn new(trust: Trust, required: bool, provider: &CryptoProvider) -> Result<Self, Problem> {
        let provider =
            CryptoProvider { signature_verification_algorithms: trust.algorithms, ..provider.clone() };
        let builder =
            WebPkiClientVerifier::builder_with_provider(Arc::clone(&trust.roots), Arc::new(provider));
        let authorities = (!trust.roots.is_empty()).then(|| builder.build()).transpose();
        let authorities = authorities.map_err(|error| Error::General(error.to_string()))?;
        Ok(Self { trust, required, admits_servers: false, authorities })
    }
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
        if self.trust.contains(certificate, now)? {
            return Ok(ClientCertVerified::assertion());
        }
        let authorities = self.authorities.as_ref().ok_or(CertificateError::UnknownIssuer)?;
        let readable = as_version_3(certificate);
        match authorities.verify_client_cert(&readable, intermediates, now) {
            Err(error) if self.admits_servers && is_for_another_purpose(&error) => {
                let (parsed, Trust { roots, algorithms, .. }) =
                    (ParsedCertificate::try_from(&readable)?, &self.trust);
                verify_server_cert_signed_by_trust_anchor(
                    &parsed,
                    roots,
                    intermediates,
                    now,
                    algorithms.all,
                )?;
                Ok(ClientCertVerified::assertion())
            }
            verified => verified,
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, &as_version_3(certificate), signature, &self.trust.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, &as_version_3(certificate), signature, &self.trust.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.trust.algorithms.supported_schemes()
    }
}

/// Whether a certificate was refused for its extended key usage.
pub(crate) fn is_for_another_purpose(error: &Error) -> bool {
    use CertificateError::{InvalidPurpose, InvalidPurposeContext};
    matches!(error, Error::InvalidCertificate(InvalidPurpose | InvalidPurposeContext { .. }))
}

/// Checks the certificate of a server.
#[derive(Debug)]
pub(crate) struct ServerTrust {
    pub(crate) trust: Trust,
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
        let is_known = self.trust.contains(certificate, now)?;
        let (roots, algorithms) = (&self.trust.roots, self.trust.algorithms.all);
        let readable = as_version_3(certificate);
        let parsed = ParsedCertificate::try_from(&readable)?;
        if !is_known {
            verify_server_cert_signed_by_trust_anchor(&parsed, roots, intermediates, now, algorithms)?;
        }
        if self.checks_name {
            check_name(certificate, server_name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, &as_version_3(certificate), signature, &self.trust.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, &as_version_3(certificate), signature, &self.trust.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.trust.algorithms.supported_schemes()
    }
}
