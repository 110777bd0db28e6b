//! Certificates of X.509 version 1. `openssl x509 -req` makes them unless it is given extensions, so most guides to Kafka
//! do, and Apache's own examples have them. Java accepts them; rustls does not.
//!
//! Such a certificate says the same as one of version 3 without extensions. rustls gets it in that form and checks chain,
//! dates and key as usual. Only the signature is checked over the bytes that the authority has signed. Without extensions
//! a certificate cannot sign others.

use std::sync::LazyLock;

use rustls::pki_types::{
    AlgorithmIdentifier, CertificateDer, InvalidSignature, SignatureVerificationAlgorithm,
};

use crate::der::{self, SEQUENCE};

/// The field that says "version 3". Version 1 has none.
const VERSION_3: &[u8] = &[der::FIELD_0, 3, 2, 1, 2];
const INTEGER: u8 = 0x02;
/// All fields of version 1: serial number, algorithm, issuer, validity, subject, key.
const FIELDS: [u8; 6] = [INTEGER, SEQUENCE, SEQUENCE, SEQUENCE, SEQUENCE, SEQUENCE];

/// The algorithms for signatures of authorities, for certificates from [`as_version_3`].
pub(crate) static ALGORITHMS: LazyLock<Vec<&'static dyn SignatureVerificationAlgorithm>> =
    LazyLock::new(|| {
        let all = crate::offer::provider().signature_verification_algorithms.all;
        all.iter().map(|algorithm| &*Box::leak(Box::new(EitherVersion(*algorithm))) as _).collect()
    });

/// The certificate in the form of version 3; unchanged unless it has version 1.
pub(crate) fn as_version_3<'a>(certificate: &CertificateDer<'a>) -> CertificateDer<'a> {
    let rewritten = || {
        let (content, []) = der::take(SEQUENCE, certificate)? else { return None };
        let (fields, signature) = der::take(SEQUENCE, content).filter(|(fields, _)| is_version_1(fields))?;
        Some(der::value(SEQUENCE, &[&der::value(SEQUENCE, &[VERSION_3, fields]), signature]).into())
    };
    rewritten().unwrap_or_else(|| certificate.clone())
}

fn is_version_1(fields: &[u8]) -> bool {
    FIELDS.iter().try_fold(fields, |rest, tag| Some(der::take(*tag, rest)?.1)).is_some_and(<[u8]>::is_empty)
}

/// The signed part of a certificate as it was before [`as_version_3`].
fn as_version_1(signed: &[u8]) -> Option<Vec<u8>> {
    let fields = der::take(SEQUENCE, signed)?.0.strip_prefix(VERSION_3)?;
    is_version_1(fields).then(|| der::value(SEQUENCE, &[fields]))
}

#[derive(Debug)]
struct EitherVersion(&'static dyn SignatureVerificationAlgorithm);

impl SignatureVerificationAlgorithm for EitherVersion {
    fn verify_signature(&self, key: &[u8], signed: &[u8], signature: &[u8]) -> Result<(), InvalidSignature> {
        let verify = |signed: &[u8]| self.0.verify_signature(key, signed, signature);
        verify(signed).or_else(|error| verify(&as_version_1(signed).ok_or(error)?))
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.0.public_key_alg_id()
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.0.signature_alg_id()
    }
}
