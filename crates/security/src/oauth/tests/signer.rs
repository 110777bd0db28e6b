//! A server that signs tokens.
#![allow(clippy::disallowed_methods, reason = "the tests sign with fresh keys")]

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use ring::rand::SystemRandom;
use ring::signature::{
    ECDSA_P256_SHA256_FIXED_SIGNING, ECDSA_P384_SHA384_FIXED_SIGNING, EcdsaKeyPair, EcdsaSigningAlgorithm,
    Ed25519KeyPair, KeyPair, RSA_PKCS1_SHA256, RSA_PKCS1_SHA384, RSA_PKCS1_SHA512, RSA_PSS_SHA256,
    RSA_PSS_SHA384, RSA_PSS_SHA512, RsaEncoding, RsaKeyPair, RsaPublicKeyComponents,
};

/// ring makes no RSA keys.
const RSA_KEY: &str = include_str!("../../../../tls/tests/tls/files/rsa.pkcs1.pem");

type Sign = Box<dyn Fn(&[u8]) -> Vec<u8>>;

/// One key of the server, whose id is the name of its algorithm.
pub(super) struct Signer {
    pub algorithm: &'static str,
    /// The fields of the key that say what it is.
    key: String,
    sign: Sign,
}

impl Signer {
    pub fn all() -> Vec<Self> {
        vec![
            Self::ed25519(),
            Self::ecdsa("ES256", "P-256", &ECDSA_P256_SHA256_FIXED_SIGNING),
            Self::ecdsa("ES384", "P-384", &ECDSA_P384_SHA384_FIXED_SIGNING),
            Self::rsa("RS256", &RSA_PKCS1_SHA256),
            Self::rsa("RS384", &RSA_PKCS1_SHA384),
            Self::rsa("RS512", &RSA_PKCS1_SHA512),
            Self::rsa("PS256", &RSA_PSS_SHA256),
            Self::rsa("PS384", &RSA_PSS_SHA384),
            Self::rsa("PS512", &RSA_PSS_SHA512),
        ]
    }

    pub fn ed25519() -> Self {
        let pair = Ed25519KeyPair::from_seed_unchecked(&[7; 32]).unwrap();
        let key = format!(r#""kty":"OKP","crv":"Ed25519","x":"{}""#, encoded(pair.public_key().as_ref()));
        Self { algorithm: "EdDSA", key, sign: Box::new(move |it| pair.sign(it).as_ref().to_vec()) }
    }

    fn ecdsa(algorithm: &'static str, curve: &str, signing: &'static EcdsaSigningAlgorithm) -> Self {
        let random = SystemRandom::new();
        let pair = EcdsaKeyPair::generate_pkcs8(signing, &random).unwrap();
        let pair = EcdsaKeyPair::from_pkcs8(signing, pair.as_ref(), &random).unwrap();
        let point = &pair.public_key().as_ref()[1..];
        let (x, y) = point.split_at(point.len() / 2);
        let key = format!(r#""kty":"EC","crv":"{curve}","x":"{}","y":"{}""#, encoded(x), encoded(y));
        Self { algorithm, key, sign: Box::new(move |it| pair.sign(&random, it).unwrap().as_ref().to_vec()) }
    }

    fn rsa(algorithm: &'static str, encoding: &'static dyn RsaEncoding) -> Self {
        let lines: String = RSA_KEY.lines().filter(|line| !line.starts_with("-----")).collect();
        let pair = RsaKeyPair::from_der(&STANDARD.decode(lines).unwrap()).unwrap();
        let public: RsaPublicKeyComponents<Vec<u8>> = pair.public().into();
        let (n, e) = (encoded(&public.n), encoded(&public.e));
        let key = format!(r#""kty":"RSA","alg":"{algorithm}","n":"{n}","e":"{e}""#);
        let sign = move |it: &[u8]| {
            let mut signature = vec![0; pair.public().modulus_len()];
            pair.sign(encoding, &SystemRandom::new(), it, &mut signature).unwrap();
            signature
        };
        Self { algorithm, key, sign: Box::new(sign) }
    }

    /// Its public key.
    pub fn jwk(&self) -> String {
        format!(r#"{{"kid":"{}",{}}}"#, self.algorithm, self.key)
    }

    /// A document with its public key alone.
    pub fn key_set(&self) -> String {
        format!("{{\"keys\":[{}]}}", self.jwk())
    }

    pub fn token(&self, claims: &str) -> String {
        self.with_header(r#"{"typ":"JWT","alg":"ALG","kid":"ALG"}"#, claims)
    }

    /// A token with another header, in which `ALG` stands for the algorithm.
    pub fn with_header(&self, header: &str, claims: &str) -> String {
        let header = header.replace("ALG", self.algorithm);
        let content = format!("{}.{}", encoded(header.as_bytes()), encoded(claims.as_bytes()));
        format!("{content}.{}", encoded(&(self.sign)(content.as_bytes())))
    }
}

fn encoded(bytes: &[u8]) -> String {
    URL_SAFE_NO_PAD.encode(bytes)
}
