//! Checks the chain from the certificate of the other end to a trusted authority.

use std::sync::atomic::{AtomicBool, Ordering};

use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::pki_types::{
    AlgorithmIdentifier, CertificateDer, InvalidSignature, SignatureVerificationAlgorithm, UnixTime, alg_id,
};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, Error, RootCertStore};

use super::algorithms::ALGORITHMS;
use super::reduced::Reduced;
use super::refusal::Refusal;
use super::usage::{Role, check_intermediate, check_own};
use super::{is_short_rsa_key, parse};

/// Succeeds if one of `roots` vouches for `certificate` in this role. `others` may be in any order, and superfluous.
pub(super) fn verify(
    roots: &RootCertStore,
    certificate: &CertificateDer<'_>,
    others: &[CertificateDer<'_>],
    role: Role,
    now: UnixTime,
) -> Result<(), Error> {
    let parsed = parse(certificate)?;
    check_own(&parsed, role)?;
    let mut chain = vec![Reduced::first(certificate, &parsed).ok_or(CertificateError::BadEncoding)?];
    let mut unfit = None;
    for (der, parsed) in others.iter().filter_map(|der| Some((der, parse(der).ok()?))) {
        match check_intermediate(&parsed, role) {
            Ok(()) => chain.extend(Reduced::intermediate(der, &parsed)),
            Err(refusal) if parsed.subject() != parsed.issuer() && der != certificate => {
                unfit = Some(refusal)
            }
            Err(_) => {}
        }
    }
    let met_short_key = AtomicBool::new(false);
    let over_original = |&algorithm| OverOriginal { algorithm, chain: &chain, met_short_key: &met_short_key };
    let algorithms: Vec<_> = ALGORITHMS.all.iter().map(over_original).collect();
    let algorithms: Vec<_> = algorithms.iter().map(|it| it as &dyn SignatureVerificationAlgorithm).collect();
    let intermediates: Vec<_> = chain[1..].iter().map(|it| it.der.clone()).collect();
    // Reduced certificates have no extended key usage, so the check for servers serves every role.
    let first = ParsedCertificate::try_from(&chain[0].der)?;
    verify_server_cert_signed_by_trust_anchor(&first, roots, &intermediates, now, &algorithms).map_err(
        |error| match (error, unfit) {
            (Error::InvalidCertificate(CertificateError::UnknownIssuer), Some(refusal)) => refusal.into(),
            _ if met_short_key.load(Ordering::Relaxed) => Refusal::ShortKey.into(),
            (error, _) => error,
        },
    )
}

/// Checks the signature of a reduced certificate over the bytes that its authority has signed.
struct OverOriginal<'a> {
    algorithm: &'static dyn SignatureVerificationAlgorithm,
    chain: &'a [Reduced<'a>],
    met_short_key: &'a AtomicBool,
}

impl SignatureVerificationAlgorithm for OverOriginal<'_> {
    fn verify_signature(&self, key: &[u8], signed: &[u8], signature: &[u8]) -> Result<(), InvalidSignature> {
        if self.public_key_alg_id() == alg_id::RSA_ENCRYPTION && is_short_rsa_key(key) {
            self.met_short_key.store(true, Ordering::Relaxed);
        }
        // Only the first that fits: a changed certificate must not pass by the original of one that is sent after it.
        let certificate = self.chain.iter().find(|it| it.signed == signed).ok_or(InvalidSignature)?;
        self.algorithm.verify_signature(key, certificate.original, signature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.algorithm.public_key_alg_id()
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.algorithm.signature_alg_id()
    }
}

impl std::fmt::Debug for OverOriginal<'_> {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.algorithm.fmt(formatter)
    }
}
