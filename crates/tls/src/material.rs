//! Keys and certificates of any format. The first bytes tell the format: many files have a type setting or a name that
//! says something else.

use std::path::Path;

use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use x509_parser::parse_x509_certificate;

use crate::settings::{
    KEY_PASSWORD, KEYSTORE, KEYSTORE_CHAIN, KEYSTORE_KEY, KEYSTORE_PASSWORD, TRUSTSTORE,
    TRUSTSTORE_CERTIFICATES, TRUSTSTORE_PASSWORD,
};
use crate::{Error, Problem, Settings, jks, pem, pkcs12};

/// What a file or a setting contains.
#[derive(Default)]
pub(crate) struct Material {
    pub(crate) keys: Vec<PrivateKeyDer<'static>>,
    /// In the order of the file.
    pub(crate) certificates: Vec<CertificateDer<'static>>,
    /// Those of them that Java trusts in a PKCS12 or JKS file: the marked ones, and each key's own without its issuers.
    pub(crate) trusted: Vec<CertificateDer<'static>>,
}

/// The setting with the password of a store, and the one with the password of its key.
pub(crate) struct Passwords<'a> {
    pub(crate) store: (&'static str, Option<&'a str>),
    pub(crate) key: Option<&'a str>,
    /// False for a truststore: it may be the same file as the keystore, but has no setting for the key's password.
    pub(crate) opens_keys: bool,
}

impl Settings {
    /// The key and certificates to identify with, and the setting that has them; `None` if there is none.
    pub(crate) fn keystore(&self) -> Result<Option<(&'static str, Material)>, Error> {
        let passwords = Passwords {
            store: (KEYSTORE_PASSWORD, self.get(KEYSTORE_PASSWORD)),
            key: self.get(KEY_PASSWORD),
            opens_keys: true,
        };
        let inline = (self.get(KEYSTORE_KEY), self.get(KEYSTORE_CHAIN));
        match (self.get(KEYSTORE), inline) {
            (Some(_), (Some(_), _)) => Err(self.error(KEYSTORE_KEY, Problem::Excludes(KEYSTORE))),
            (Some(_), (_, Some(_))) => Err(self.error(KEYSTORE_CHAIN, Problem::Excludes(KEYSTORE))),
            (Some(file), _) => {
                let mut material = self.read(KEYSTORE, file, &passwords)?;
                if let Some(file) = self.key_file().filter(|it| material.keys.is_empty() && it.exists()) {
                    material.keys = self.read(KEYSTORE, file, &passwords)?.keys;
                }
                Ok(Some((KEYSTORE, material)))
            }
            (None, (Some(_), None)) => Err(self.error(KEYSTORE_KEY, Problem::Needs(KEYSTORE_CHAIN))),
            (None, (None, Some(_))) => Err(self.error(KEYSTORE_CHAIN, Problem::Needs(KEYSTORE_KEY))),
            (None, (Some(key), Some(chain))) => {
                let keys = pem::parse(key, passwords.key).map_err(|it| self.error(KEYSTORE_KEY, it))?.keys;
                let chain = pem::parse(chain, None).map_err(|it| self.error(KEYSTORE_CHAIN, it))?;
                Ok(Some((KEYSTORE_KEY, Material { keys, ..chain })))
            }
            (None, (None, None)) => Ok(None),
        }
    }

    /// The trusted certificates, and the setting that has them; `None` if there is none.
    pub(crate) fn truststore(&self) -> Result<Option<(&'static str, Vec<CertificateDer<'static>>)>, Error> {
        let (key, material) = match (self.get(TRUSTSTORE), self.get(TRUSTSTORE_CERTIFICATES)) {
            (Some(_), Some(_)) => {
                return Err(self.error(TRUSTSTORE_CERTIFICATES, Problem::Excludes(TRUSTSTORE)));
            }
            (Some(file), None) => {
                let store = (TRUSTSTORE_PASSWORD, self.get(TRUSTSTORE_PASSWORD));
                (TRUSTSTORE, self.read(TRUSTSTORE, file, &Passwords { store, key: None, opens_keys: false })?)
            }
            (None, Some(text)) => {
                let material =
                    pem::parse(text, None).map_err(|it| self.error(TRUSTSTORE_CERTIFICATES, it))?;
                (TRUSTSTORE_CERTIFICATES, material)
            }
            (None, None) => return Ok(None),
        };
        // PEM has no marks, and openssl sets none in a PKCS12 file of certificates alone.
        let trusted = if material.trusted.is_empty() { material.certificates } else { material.trusted };
        if trusted.is_empty() {
            return Err(self.error(key, Problem::NoCertificate));
        }
        Ok(Some((key, trusted)))
    }

    fn read(&self, key: &str, file: impl AsRef<Path>, passwords: &Passwords<'_>) -> Result<Material, Error> {
        let file = file.as_ref();
        let read = || parse(&std::fs::read(file)?, passwords);
        read().map_err(|problem| self.file_error(key, file, problem))
    }
}

fn parse(bytes: &[u8], passwords: &Passwords<'_>) -> Result<Material, Problem> {
    match bytes {
        [] => Err(Problem::Empty),
        [0xfe, 0xed, 0xfe, 0xed, ..] => jks::parse(bytes, passwords),
        [0xce, 0xce, 0xce, 0xce, ..] => Err(Problem::Jceks),
        [0x30, ..] if parse_x509_certificate(bytes).is_ok() => {
            Ok(Material { certificates: vec![bytes.to_vec().into()], ..Material::default() })
        }
        [0x30, ..] => pkcs12::parse(bytes, passwords.store.1, passwords.store.0),
        _ => {
            // PowerShell writes UTF-16, in which every other byte of a PEM text is zero.
            let text = String::from_utf8_lossy(bytes).replace('\0', "");
            if !text.contains("-----BEGIN ") {
                return Err(Problem::UnknownFormat);
            }
            pem::parse(&text, passwords.key)
        }
    }
}
