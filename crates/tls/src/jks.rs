//! Key stores of the format JKS, which Java's `keytool` wrote by default up to release 8.
//!
//! A store is a list of entries and a digest over them and the password. Only private keys are encrypted.

use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, SHA1_OUTPUT_LEN, digest};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};

use crate::Problem;
use crate::der::{self, OCTET_STRING, SEQUENCE};
use crate::material::{Material, Passwords};
use crate::settings::KEY_PASSWORD;

/// The magic number and the version.
const HEADER: [u8; 8] = [0xfe, 0xed, 0xfe, 0xed, 0, 0, 0, 2];
/// Stands between the password and the entries in the digest of a store.
const DIGEST_WORDS: &[u8] = b"Mighty Aphrodite";
const PRIVATE_KEY: u32 = 1;
const TRUSTED_CERTIFICATE: u32 = 2;

/// Reads the keys and certificates. Certificates need no password, as in Java.
pub(crate) fn parse(bytes: &[u8], passwords: &Passwords<'_>) -> Result<Material, Problem> {
    let (content, check) = bytes.split_last_chunk::<SHA1_OUTPUT_LEN>().ok_or(Problem::Jks)?;
    let (mut material, keys) = entries(content).ok_or(Problem::Jks)?;
    let (setting, password) = passwords.store;
    if password.is_some_and(|password| sha1(password, &[DIGEST_WORDS, content]) != *check) {
        return Err(Problem::PasswordWrong(setting));
    }
    for key in keys.into_iter().filter(|_| passwords.opens_keys) {
        let password = passwords.key.or(password).ok_or(Problem::PasswordMissing(setting))?;
        material.keys.push(decrypt(key, password).ok_or(match passwords.key {
            Some(_) => Problem::PasswordWrong(KEY_PASSWORD),
            None => Problem::PasswordMissing(KEY_PASSWORD),
        })?);
    }
    Ok(material)
}

/// The certificates, and the keys as they are stored.
fn entries(content: &[u8]) -> Option<(Material, Vec<&[u8]>)> {
    let mut reader = Reader(content.strip_prefix(&HEADER)?);
    let (mut material, mut keys) = (Material::default(), Vec::new());
    for _ in 0..reader.number()? {
        let (kind, _alias, _date) = (reader.number()?, reader.text()?, reader.take(8)?);
        match kind {
            PRIVATE_KEY => {
                keys.push(reader.bytes()?);
                let own = material.certificates.len();
                for _ in 0..reader.number()? {
                    material.certificates.push(reader.certificate()?);
                }
                material.trusted.extend(material.certificates.get(own).cloned());
            }
            TRUSTED_CERTIFICATE => {
                let certificate = reader.certificate()?;
                material.trusted.push(certificate.clone());
                material.certificates.push(certificate);
            }
            _ => return None,
        }
    }
    Some((material, keys))
}

/// A key is stored as a salt, its bytes combined with a chain of digests of that salt, and its own digest.
fn decrypt(stored: &[u8], password: &str) -> Option<PrivateKeyDer<'static>> {
    let (_algorithm, rest) = der::take(SEQUENCE, der::take(SEQUENCE, stored)?.0)?;
    let (salt, rest) = der::take(OCTET_STRING, rest)?.0.split_first_chunk()?;
    let (encrypted, check) = rest.split_last_chunk()?;
    let digests = std::iter::successors(Some(*salt), |last| Some(sha1(password, &[last])));
    let key: Vec<u8> =
        encrypted.iter().zip(digests.skip(1).flatten()).map(|(byte, mask)| byte ^ mask).collect();
    (sha1(password, &[&key]) == *check).then(|| PrivatePkcs8KeyDer::from(key).into())
}

fn sha1(password: &str, parts: &[&[u8]]) -> [u8; SHA1_OUTPUT_LEN] {
    let all: Vec<u8> = password.encode_utf16().flat_map(u16::to_be_bytes).chain(parts.concat()).collect();
    digest(&SHA1_FOR_LEGACY_USE_ONLY, &all).as_ref().try_into().expect("the length of SHA-1")
}

struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn take(&mut self, length: usize) -> Option<&'a [u8]> {
        self.0.split_off(..length)
    }

    fn number(&mut self) -> Option<u32> {
        Some(u32::from_be_bytes(self.take(4)?.try_into().ok()?))
    }

    fn text(&mut self) -> Option<&'a [u8]> {
        let length = u16::from_be_bytes(self.take(2)?.try_into().ok()?);
        self.take(length.into())
    }

    fn bytes(&mut self) -> Option<&'a [u8]> {
        let length = self.number()?;
        self.take(length as usize)
    }

    fn certificate(&mut self) -> Option<CertificateDer<'static>> {
        let _format = self.text()?;
        Some(self.bytes()?.to_vec().into())
    }
}
