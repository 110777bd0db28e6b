//! The algorithms of signatures: those of ring, and the pairs of curve and hash that Java has besides.

use std::sync::LazyLock;

use p256::ecdsa::signature::hazmat::PrehashVerifier;
use ring::digest::{self, SHA256, SHA384, SHA512};
use rustls::SignatureScheme;
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::{AlgorithmIdentifier, InvalidSignature, SignatureVerificationAlgorithm, alg_id};

type Algorithm = &'static dyn SignatureVerificationAlgorithm;

/// For signatures of authorities, and for those in a handshake.
pub(super) static ALGORITHMS: LazyLock<WebPkiSupportedAlgorithms> = LazyLock::new(|| {
    let of_ring = crate::offer::provider().signature_verification_algorithms;
    let further: [Algorithm; 5] = [&P521_SHA512, &P521_SHA384, &P521_SHA256, &P384_SHA512, &P256_SHA512];
    // TLS 1.3 uses the first algorithm of a scheme. In TLS 1.2 a scheme fixes only the hash.
    let extended = |&(scheme, own): &(SignatureScheme, &[Algorithm])| {
        let hash = match scheme {
            SignatureScheme::ECDSA_NISTP256_SHA256 => Some(alg_id::ECDSA_SHA256),
            SignatureScheme::ECDSA_NISTP384_SHA384 => Some(alg_id::ECDSA_SHA384),
            SignatureScheme::ECDSA_NISTP521_SHA512 => Some(alg_id::ECDSA_SHA512),
            _ => None,
        };
        let fitting = further.iter().filter(|it| Some(it.signature_alg_id()) == hash);
        (scheme, &*Vec::leak(own.iter().chain(fitting).copied().collect()))
    };
    let schemes =
        of_ring.mapping.iter().chain(&[(SignatureScheme::ECDSA_NISTP521_SHA512, &[] as &[Algorithm])]);
    WebPkiSupportedAlgorithms {
        all: [of_ring.all, &further].concat().leak(),
        mapping: Vec::leak(schemes.map(extended).collect()),
    }
});

static P256_SHA512: Ecdsa = Ecdsa(Curve::P256, &SHA512, alg_id::ECDSA_SHA512);
static P384_SHA512: Ecdsa = Ecdsa(Curve::P384, &SHA512, alg_id::ECDSA_SHA512);
static P521_SHA256: Ecdsa = Ecdsa(Curve::P521, &SHA256, alg_id::ECDSA_SHA256);
static P521_SHA384: Ecdsa = Ecdsa(Curve::P521, &SHA384, alg_id::ECDSA_SHA384);
static P521_SHA512: Ecdsa = Ecdsa(Curve::P521, &SHA512, alg_id::ECDSA_SHA512);

#[derive(Debug)]
struct Ecdsa(Curve, &'static digest::Algorithm, AlgorithmIdentifier);

#[derive(Debug)]
enum Curve {
    P256,
    P384,
    P521,
}

impl SignatureVerificationAlgorithm for Ecdsa {
    fn verify_signature(&self, key: &[u8], signed: &[u8], signature: &[u8]) -> Result<(), InvalidSignature> {
        // The library refuses a hash of less than half the size of the curve. Zeros in front keep its value.
        let (hash, mut padded) = (digest::digest(self.1, signed), [0; 64]);
        padded[64 - hash.as_ref().len()..].copy_from_slice(hash.as_ref());
        macro_rules! verify {
            ($curve:ident) => {
                $curve::ecdsa::VerifyingKey::from_sec1_bytes(key).and_then(|key| {
                    key.verify_prehash(&padded, &$curve::ecdsa::Signature::from_der(signature)?)
                })
            };
        }
        let verified = match self.0 {
            Curve::P256 => verify!(p256),
            Curve::P384 => verify!(p384),
            Curve::P521 => verify!(p521),
        };
        verified.map_err(|_| InvalidSignature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        match self.0 {
            Curve::P256 => alg_id::ECDSA_P256,
            Curve::P384 => alg_id::ECDSA_P384,
            Curve::P521 => alg_id::ECDSA_P521,
        }
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.2
    }
}
