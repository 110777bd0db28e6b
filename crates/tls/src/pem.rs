//! PEM texts, as files and as values of settings.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use pkcs8::EncryptedPrivateKeyInfoRef;
use rustls::pki_types::{PrivateKeyDer, PrivatePkcs1KeyDer, PrivatePkcs8KeyDer, PrivateSec1KeyDer};

use crate::material::Material;
use crate::settings::KEY_PASSWORD;
use crate::{Problem, pkcs12};

/// Reads the keys and certificates of a text, in any order; other sections are skipped. `password` decrypts the key.
pub(crate) fn parse(text: &str, password: Option<&str>) -> Result<Material, Problem> {
    // A properties file can have real line ends only at the end of a value; people write `\n`.
    let text = text.replace("\\n", "\n");
    let mut material = Material::default();
    let mut rest = text.as_str();
    while let Some((_, section)) = rest.split_once("-----BEGIN ") {
        let (label, body) = section.split_once("-----").ok_or_else(|| damaged(section))?;
        let (body, after) =
            body.split_once(&format!("-----END {label}-----")).ok_or_else(|| damaged(label))?;
        rest = after;
        let der = || decode(body).ok_or_else(|| damaged(label));
        match label {
            "CERTIFICATE" | "X509 CERTIFICATE" | "TRUSTED CERTIFICATE" => {
                material.certificates.push(der()?.into());
            }
            // OpenSSL's own encryption, from before PKCS#8.
            _ if label.ends_with("PRIVATE KEY") && body.contains("ENCRYPTED") => {
                return Err(Problem::OldEncryption);
            }
            "PRIVATE KEY" => material.keys.push(PrivatePkcs8KeyDer::from(der()?).into()),
            "RSA PRIVATE KEY" => material.keys.push(PrivatePkcs1KeyDer::from(der()?).into()),
            "EC PRIVATE KEY" => material.keys.push(PrivateSec1KeyDer::from(der()?).into()),
            "ENCRYPTED PRIVATE KEY" => material.keys.push(decrypt(&der()?, password)?),
            _ => {}
        }
    }
    Ok(material)
}

fn damaged(label: &str) -> Problem {
    Problem::Pem(label.chars().take(32).collect())
}

fn decode(body: &str) -> Option<Vec<u8>> {
    let base64: String = body.split_ascii_whitespace().collect();
    STANDARD.decode(base64).ok()
}

fn decrypt(der: &[u8], password: Option<&str>) -> Result<PrivateKeyDer<'static>, Problem> {
    let password = password.ok_or(Problem::PasswordMissing(KEY_PASSWORD))?;
    let encrypted = EncryptedPrivateKeyInfoRef::try_from(der).ok();
    let Some(encrypted) = encrypted.filter(|it| it.encryption_algorithm.pbes2().is_some()) else {
        return pkcs12::decrypt_key(der, password);
    };
    let key = encrypted.decrypt(password).map_err(|_| Problem::PasswordWrong(KEY_PASSWORD))?;
    Ok(PrivatePkcs8KeyDer::from(key.as_bytes().to_vec()).into())
}
