//! The `ssl.*` settings of one listener or client.

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};

use crate::{Error, Problem};

/// The settings that are read here. Others, such as the name of Java's provider, have nothing to change.
const KEYS: [&str; 14] = [
    CLIENT_AUTH,
    KEYSTORE,
    KEYSTORE_KEY,
    KEYSTORE_CHAIN,
    KEYSTORE_PASSWORD,
    KEY_PASSWORD,
    TRUSTSTORE,
    TRUSTSTORE_CERTIFICATES,
    TRUSTSTORE_PASSWORD,
    PROTOCOLS,
    CIPHERS,
    ENDPOINT_IDENTIFICATION,
    DN_CHANGES,
    SAN_CHANGES,
];

pub(crate) const CLIENT_AUTH: &str = "ssl.client.auth";
pub(crate) const KEYSTORE: &str = "ssl.keystore.location";
pub(crate) const KEYSTORE_KEY: &str = "ssl.keystore.key";
pub(crate) const KEYSTORE_CHAIN: &str = "ssl.keystore.certificate.chain";
pub(crate) const KEYSTORE_PASSWORD: &str = "ssl.keystore.password";
pub(crate) const KEY_PASSWORD: &str = "ssl.key.password";
pub(crate) const TRUSTSTORE: &str = "ssl.truststore.location";
pub(crate) const TRUSTSTORE_CERTIFICATES: &str = "ssl.truststore.certificates";
pub(crate) const TRUSTSTORE_PASSWORD: &str = "ssl.truststore.password";
pub(crate) const PROTOCOLS: &str = "ssl.enabled.protocols";
pub(crate) const CIPHERS: &str = "ssl.cipher.suites";
pub(crate) const ENDPOINT_IDENTIFICATION: &str = "ssl.endpoint.identification.algorithm";
pub(crate) const DN_CHANGES: &str = "ssl.allow.dn.changes";
pub(crate) const SAN_CHANGES: &str = "ssl.allow.san.changes";

/// The settings of one listener or client. `Debug` shows their names alone, as some of the values are secrets.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Settings {
    given: BTreeMap<&'static str, Given>,
    /// See [`Settings::between_nodes`].
    pub(crate) is_between_nodes: bool,
}

/// A setting under its full name.
#[derive(Clone, PartialEq, Eq)]
struct Given {
    name: String,
    value: String,
}

impl Settings {
    /// Collects the settings. `find` gets a key such as `ssl.keystore.location`, and returns the name under which it is
    /// set, which may have the prefix of a listener, and the value.
    pub fn collect(find: impl Fn(&str) -> Option<(String, String)>) -> Self {
        let given =
            |key| find(key).map(|(name, value)| (key, Given { name, value: value.trim().to_owned() }));
        Self { given: KEYS.into_iter().filter_map(given).collect(), is_between_nodes: false }
    }

    /// These settings, except for those of the key store that `find` returns. It works as for [`Settings::collect`].
    pub fn with_keystore(&self, find: impl Fn(&str) -> Option<(String, String)>) -> Self {
        let keys = [KEYSTORE, KEYSTORE_KEY, KEYSTORE_CHAIN, KEYSTORE_PASSWORD, KEY_PASSWORD];
        let mut settings = self.clone();
        settings.given.extend(Self::collect(|key| find(key).filter(|_| keys.contains(&key))).given);
        settings
    }

    /// These settings for connections between nodes: the accepting end always asks for a certificate. One for servers
    /// will do, unless `ssl.client.auth` is `required`.
    pub fn between_nodes(self) -> Self {
        Self { is_between_nodes: true, ..self }
    }

    /// Whether `ssl.client.auth` is `required`.
    pub fn requires_certificates(&self) -> bool {
        self.get(CLIENT_AUTH).is_some_and(|value| value.eq_ignore_ascii_case("required"))
    }

    /// Whether the certificate of a server must name its host: `ssl.endpoint.identification.algorithm`.
    pub fn checks_names(&self) -> bool {
        self.even_empty(ENDPOINT_IDENTIFICATION) != Some("")
    }

    /// Whether there is a key to identify with.
    pub fn has_keystore(&self) -> bool {
        [KEYSTORE, KEYSTORE_KEY].into_iter().any(|key| self.get(key).is_some())
    }

    /// Whether there are authorities to trust besides those of the machine.
    pub fn has_truststore(&self) -> bool {
        [TRUSTSTORE, TRUSTSTORE_CERTIFICATES].into_iter().any(|key| self.get(key).is_some())
    }

    /// The files that the settings name, and the one that may have the keystore's key.
    pub fn files(&self) -> Vec<PathBuf> {
        let named = [KEYSTORE, TRUSTSTORE].into_iter().filter_map(|key| self.get(key));
        named.map(PathBuf::from).chain(self.key_file()).collect()
    }

    /// `NAME.key` for the keystore `NAME.crt`: Kubernetes keeps a certificate and its key in two files.
    pub(crate) fn key_file(&self) -> Option<PathBuf> {
        Some(format!("{}.key", self.get(KEYSTORE)?.strip_suffix(".crt")?).into())
    }

    /// A value, if it is set and not empty.
    pub(crate) fn get(&self, key: &str) -> Option<&str> {
        self.given.get(key).map(|given| given.value.as_str()).filter(|value| !value.is_empty())
    }

    /// A value that may have been set to nothing on purpose.
    pub(crate) fn even_empty(&self, key: &str) -> Option<&str> {
        self.given.get(key).map(|given| given.value.as_str())
    }

    /// The members of a list.
    pub(crate) fn list(&self, key: &str) -> Vec<&str> {
        let members = self.get(key).unwrap_or_default().split(',');
        members.map(str::trim).filter(|member| !member.is_empty()).collect()
    }

    /// Whether a setting that is off by default is on.
    pub(crate) fn is_on(&self, key: &str) -> bool {
        self.get(key).is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }

    /// The name under which a setting is set, or would be.
    pub(crate) fn name<'a>(&'a self, key: &'a str) -> &'a str {
        self.given.get(key).map_or(key, |given| &given.name)
    }

    /// An error of the value of `key`.
    pub(crate) fn error(&self, key: &str, problem: impl Into<Problem>) -> Error {
        Error { setting: self.name(key).to_owned(), file: None, problem: problem.into() }
    }

    /// An error of the content of `key`, which may be the name of a file.
    pub(crate) fn store_error(&self, key: &str, problem: impl Into<Problem>) -> Error {
        match self.get(key) {
            Some(file) if [KEYSTORE, TRUSTSTORE].contains(&key) => {
                self.file_error(key, Path::new(file), problem)
            }
            _ => self.error(key, problem),
        }
    }

    /// An error of the file that `key` names.
    pub(crate) fn file_error(&self, key: &str, file: &Path, problem: impl Into<Problem>) -> Error {
        Error { file: Some(file.to_owned()), ..self.error(key, problem) }
    }
}

impl fmt::Debug for Settings {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let hidden = self.given.values().map(|given| (&given.name, format_args!("[hidden]")));
        formatter.debug_map().entries(hidden).finish()
    }
}
