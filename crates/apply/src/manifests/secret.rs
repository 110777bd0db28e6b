//! Passwords in the Secrets among the files. No text made here has a value of a Secret.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use milena_security::Secret;

use super::Manifests;
use super::templates::password_has_placeholder;
use super::yaml::Node;
use crate::findings::{Place, Remark};

/// One key of a Secret.
#[derive(Debug, Clone)]
pub struct SecretRef {
    pub place: Place,
    pub namespace: Option<String>,
    pub name: String,
    pub key: String,
    /// Whether the file names it. Otherwise it is the one in which Strimzi keeps the password that it generates.
    pub is_named: bool,
}

impl SecretRef {
    pub(super) fn read(user: &Node, resource: &Node, authentication: &Node) -> Result<Self, Remark> {
        let namespace = resource.get("metadata").and_then(namespace).map(str::to_owned);
        let Some(password) = authentication.given("password") else {
            // Strimzi may put a prefix before the names of its Secrets.
            let name =
                file_name(user).and(file_name(resource.get_in("status", "secret")?.unwrap_or(user)))?;
            let (place, key) = (authentication.place.clone(), "password".to_owned());
            return Ok(Self { place, namespace, name, key, is_named: false });
        };
        let source = password.get("valueFrom").and_then(|it| it.get("secretKeyRef"));
        let source =
            source.ok_or_else(|| password.mistake("must name a Secret, by valueFrom.secretKeyRef"))?;
        password.allow_only(&["valueFrom"])?.require("valueFrom")?.allow_only(&["secretKeyRef"])?;
        source.allow_only(&["name", "key", "optional"])?;
        let (name, key) = (file_name(source.require("name")?)?, file_name(source.require("key")?)?);
        Ok(Self { place: source.place.clone(), namespace, name, key, is_named: true })
    }

    /// The password in the bytes of a key. A line end is dropped, as in all files with passwords.
    pub fn password(&self, bytes: Vec<u8>) -> Result<Secret, Remark> {
        let fault = match milena_config::text::decode_exactly(&bytes)
            .as_deref()
            .map(milena_config::text::secret)
        {
            Err(_) => "is not UTF-8",
            Ok("") => "is empty",
            Ok(text) if text.starts_with("${") && text.ends_with('}') => "is a placeholder; fill it in first",
            Ok(text) => return Ok(text.into()),
        };
        Err(self.place.remark(format!("key {} of Secret {} {fault}", self.key, self.name)))
    }
}

impl Manifests {
    /// The password, if the files have that Secret.
    pub fn password(&self, wanted: &SecretRef) -> Result<Option<Secret>, Remark> {
        let is_wanted = |metadata: &Node| {
            let namespaces = namespace(metadata).zip(wanted.namespace.as_deref());
            metadata.get("name").is_some_and(|it| it.text() == Ok(&*wanted.name))
                && namespaces.is_none_or(|(one, other)| one == other)
        };
        let mut found: Option<(Secret, &Place)> = None;
        for secret in self.secrets.iter().filter(|it| it.get("metadata").is_some_and(is_wanted)) {
            let Some(bytes) = value(secret, &wanted.key)? else { continue };
            let password = wanted.password(bytes)?;
            if let Some((_, first)) = found.as_ref().filter(|it| it.0 != password) {
                return Err(secret
                    .place
                    .remark(format!("Secret {} is defined differently at {first}", wanted.name)));
            }
            found = Some((password, &secret.place));
        }
        Ok(found.map(|it| it.0))
    }
}

fn value(secret: &Node, key: &str) -> Result<Option<Vec<u8>>, Remark> {
    if secret.get("sops").is_some() {
        return Err(secret
            .place
            .remark("the Secret is encrypted; decrypt it first: sops -d FILE | milena apply - ..."));
    }
    if let Some(plain) = secret.get_in("stringData", key)? {
        return match plain.text()? {
            text if password_has_placeholder(text) || is_for_vault(secret, text) => {
                Err(plain.mistake("has a placeholder; fill it in first, or give the password in data"))
            }
            text => Ok(Some(text.into())),
        };
    }
    let Some(encoded) = secret.get_in("data", key)? else { return Ok(None) };
    let decoded = STANDARD.decode(String::from_iter(encoded.text()?.split_whitespace())).ok();
    // A password in plain text may happen to be valid base64, but hardly that of a text.
    match decoded.and_then(|it| String::from_utf8(it).ok()) {
        Some(text) if is_for_vault(secret, &text) => {
            Err(encoded.mistake("has a placeholder; fill it in first"))
        }
        Some(text) => Ok(Some(text.into())),
        None => Err(encoded.mistake("is not a text in base64; plain text belongs in stringData")),
    }
}

/// Whether Argo CD's plug-in for Vault would replace a part of this value. It also looks into base64.
fn is_for_vault(secret: &Node, text: &str) -> bool {
    let annotations = secret.get("metadata").and_then(|it| it.get("annotations"));
    let has_path = annotations.is_some_and(|it| it.get("avp.kubernetes.io/path").is_some());
    text.split_once(if has_path { "<" } else { "<path:" }).is_some_and(|it| it.1.contains('>'))
}

pub(super) fn namespace(metadata: &Node) -> Option<&str> {
    metadata.get("namespace")?.text().ok()
}

/// Name and key of a Secret are also a folder and a file below `--secrets`.
fn file_name(field: &Node) -> Result<String, Remark> {
    match field.identifier()? {
        name if name.contains('/') || name == "." || name == ".." => {
            Err(field.mistake("cannot be a path, as it names a Secret or its key"))
        }
        name => Ok(name.to_owned()),
    }
}
