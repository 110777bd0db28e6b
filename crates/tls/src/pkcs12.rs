//! PKCS12 files, which Java's `keytool` writes by default, also under names that end in `.jks`.

use p12_keystore::error::Error;
use p12_keystore::{CertificateBag, Pkcs12Archive, PrivateKeyBag};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};

use crate::Problem;
use crate::der::{FIELD_0, OBJECT_ID, OCTET_STRING, SEQUENCE, value};
use crate::material::Material;
use crate::settings::KEY_PASSWORD;

/// The version of a store.
const VERSION: &[u8] = &[2, 1, 3];
/// 1.2.840.113549.1.7.1: content that is not encrypted.
const DATA: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 7, 1];
/// 1.2.840.113549.1.12.10.1.2: an encrypted key.
const ENCRYPTED_KEY: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 12, 10, 1, 2];

/// Reads the keys and certificates. `setting` is the one that has the password.
pub(crate) fn parse(
    bytes: &[u8],
    password: Option<&str>,
    setting: &'static str,
) -> Result<Material, Problem> {
    let archive =
        Pkcs12Archive::from_pkcs12(bytes, password.unwrap_or_default()).map_err(|error| match error {
            Error::MacError(_) | Error::UnpadError | Error::Pkcs5Error(_) if password.is_none() => {
                Problem::PasswordMissing(setting)
            }
            Error::MacError(_) => Problem::PasswordWrong(setting),
            error => Problem::Pkcs12(error.to_string()),
        })?;
    let der = |bytes: &[u8]| CertificateDer::from(bytes.to_vec());
    let own = archive.keys.iter().filter_map(|key| own_certificate(key, &archive.certs));
    let trusted = archive.certs.iter().filter(|it| it.trusted).chain(own);
    Ok(Material {
        keys: archive
            .keys
            .iter()
            .map(|it| PrivatePkcs8KeyDer::from(it.key.as_der().to_vec()).into())
            .collect(),
        certificates: archive.certs.iter().map(|it| der(it.cert.as_der())).collect(),
        trusted: trusted.map(|it| der(it.cert.as_der())).collect(),
    })
}

/// The certificate of a key: the one with its id, else the one with its name, else the first.
fn own_certificate<'a>(key: &PrivateKeyBag, all: &'a [CertificateBag]) -> Option<&'a CertificateBag> {
    let by_id = key
        .local_key_id
        .as_ref()
        .and_then(|id| all.iter().find(|it| it.local_key_id.as_ref() == Some(&id.0)));
    let by_name =
        || all.iter().find(|it| it.friendly_name.is_some() && it.friendly_name == key.friendly_name);
    by_id.or_else(by_name).or(all.first())
}

/// Decrypts a key that has a cipher of PKCS12, as from `openssl pkcs8 -v1 PBE-SHA1-3DES`, which guides to Kafka recommend.
/// The library has these ciphers only for whole stores, so the key is put into one.
pub(crate) fn decrypt_key(key: &[u8], password: &str) -> Result<PrivateKeyDer<'static>, Problem> {
    let typed =
        |id, content: &[u8]| value(SEQUENCE, &[&value(OBJECT_ID, &[id]), &value(FIELD_0, &[content])]);
    let list = |member: &[u8]| typed(DATA, &value(OCTET_STRING, &[&value(SEQUENCE, &[member])]));
    let store = value(SEQUENCE, &[VERSION, &list(&list(&typed(ENCRYPTED_KEY, key)))]);
    let archive = Pkcs12Archive::from_pkcs12(&store, password).map_err(|error| match error {
        Error::UnsupportedEncryptionScheme => Problem::OldEncryption,
        _ => Problem::PasswordWrong(KEY_PASSWORD),
    })?;
    let found = archive.keys.first().ok_or(Problem::OldEncryption)?;
    Ok(PrivatePkcs8KeyDer::from(found.key.as_der().to_vec()).into())
}
