//! Finds the certificate that belongs to a private key, and those that lead from it to its authority.

use std::sync::Arc;

use rustls::crypto::CryptoProvider;
use rustls::pki_types::CertificateDer;
use rustls::sign::CertifiedKey;
use x509_parser::parse_x509_certificate;

use crate::material::Material;
use crate::{Certificate, Problem};

/// The key to identify with, and its certificate.
pub(crate) fn identity(
    material: Material,
    provider: &CryptoProvider,
) -> Result<(Arc<CertifiedKey>, Certificate), Problem> {
    if material.keys.is_empty() {
        return Err(Problem::NoKey);
    }
    if material.certificates.is_empty() {
        return Err(Problem::NoCertificate);
    }
    for key in material.keys {
        let key = provider.key_provider.load_private_key(key).map_err(Problem::KeyNotSupported)?;
        let public = key.public_key().ok_or(Problem::KeyDoesNotFit)?;
        let chain = chain(&material.certificates, &public)?;
        if let Some(leaf) = chain.first() {
            let follow = |leaf: Certificate, next: &CertificateDer<'_>| {
                Certificate::read(next).map(|it| leaf.followed_by(it))
            };
            let leaf = chain[1..].iter().try_fold(Certificate::read(leaf)?, follow)?;
            // Not `with_single_cert`: it refuses certificates of version 1, which clients accept.
            return Ok((Arc::new(CertifiedKey::new(chain, key)), leaf));
        }
    }
    Err(Problem::KeyDoesNotFit)
}

/// The newest certificate with this public key, then its issuer, and so on; empty if none has the key. Files have them
/// in any order.
fn chain(
    pool: &[CertificateDer<'static>],
    public_key: &[u8],
) -> Result<Vec<CertificateDer<'static>>, Problem> {
    let mut parsed = Vec::new();
    for der in pool {
        let (_, certificate) = parse_x509_certificate(der).map_err(|_| Problem::Certificate)?;
        parsed.push((der, certificate));
    }
    let leaf = parsed
        .iter()
        .filter(|(_, it)| it.public_key().raw == public_key)
        .max_by_key(|(_, it)| it.validity().not_after.timestamp());
    let (mut chain, mut next) = (Vec::new(), leaf);
    while let Some((der, certificate)) = next {
        chain.push((*der).clone());
        let issuers = parsed.iter().filter(|(other, it)| {
            it.subject().as_raw() == certificate.issuer().as_raw()
                && it.subject().as_raw() != certificate.subject().as_raw()
                && !chain.contains(other)
        });
        // A file may still have the earlier certificate of an authority. The first valid one counts.
        next = issuers.min_by_key(|(_, it)| !it.validity().is_valid());
    }
    Ok(chain)
}
