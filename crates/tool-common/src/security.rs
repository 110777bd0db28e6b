//! Flags for encrypted connections and logins, the same for every command.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use milena_admin::failure::{Failure, Outcome};
use milena_client::{Login, Security};
use milena_config::{JavaProperties, properties, providers};
use milena_security::Mechanism;
use milena_security::jaas::{JaasFile, JaasModule};

use crate::output::complain;
use crate::outside::{Outside, read_settings, read_text, variables};

/// The file that [`addresses_in`] has read. It may be a pipe, which cannot be read again for the login.
static LOADED: OnceLock<(PathBuf, BTreeMap<String, String>)> = OnceLock::new();

/// How connections are encrypted, and as whom the command logs in. A password never stands on the command line, where
/// other users of the machine could read it.
#[derive(Debug, Clone, Default, clap::Args, serde::Serialize, serde::Deserialize)]
#[serde(deny_unknown_fields)]
#[command(next_help_heading = "Connection")]
pub struct SecurityArgs {
    /// Properties file of a Kafka client: bootstrap.servers, security.protocol, sasl.mechanism, sasl.jaas.config, ssl.*.
    #[arg(long, value_name = "FILE", env = "MILENA_COMMAND_CONFIG")]
    pub(crate) command_config: Option<PathBuf>,
    /// Log in as this user.
    #[arg(long, value_name = "NAME", env = "MILENA_USER")]
    pub(crate) user: Option<String>,
    /// File with the user's password.
    #[arg(long, value_name = "FILE", env = "MILENA_PASSWORD_FILE")]
    pub(crate) password_file: Option<PathBuf>,
    /// Encrypt connections, and trust the certificates in this file: PEM or PKCS12.
    #[arg(long, value_name = "FILE", env = "MILENA_CA_FILE")]
    pub(crate) ca: Option<PathBuf>,
}

impl SecurityArgs {
    /// The value of `--user`.
    pub fn user(&self) -> Option<&str> {
        self.user.as_deref()
    }

    /// These flags for any working directory.
    pub fn with_absolute_paths(mut self) -> Outcome<Self> {
        for path in [&mut self.command_config, &mut self.password_file, &mut self.ca].into_iter().flatten() {
            *path = std::path::absolute(&*path)?;
        }
        Ok(self)
    }

    /// Reads the files. Flags override the properties file.
    pub fn read(&self) -> Outcome<Security> {
        let mut properties = match &self.command_config {
            Some(path) => load(path)?,
            None => BTreeMap::new(),
        };
        let protocol = properties.get("security.protocol").map(|it| it.trim().to_ascii_uppercase());
        let protocol = protocol.as_deref().unwrap_or("PLAINTEXT");
        if let Some(path) = &self.ca {
            properties.retain(|name, _| !name.starts_with("ssl.truststore."));
            properties.insert("ssl.truststore.location".to_owned(), path.display().to_string());
            let encrypted = if protocol.starts_with("SASL_") { "SASL_SSL" } else { "SSL" };
            properties.insert("security.protocol".to_owned(), encrypted.to_owned());
        }
        let login = match (&self.user, &self.password_file) {
            (None, None) => None,
            (None, Some(path)) => {
                return Err(Failure::new(format!("the password in {} has no user", path.display()))
                    .hint("name the user: --user NAME"));
            }
            (Some(user), None) => {
                return Err(Failure::new(format!("the password of user {user} is missing"))
                    .hint("name a file that contains it: --password-file FILE"));
            }
            (Some(user), Some(path)) => Some((user.clone(), password(path)?)),
        };
        if login.is_some()
            && let Some(protocol) = properties.get_mut("security.protocol")
        {
            // The login of the file does not count, and need not be complete.
            *protocol = protocol.trim().to_ascii_uppercase().replace("SASL_", "");
        }
        let mut security = from_properties(&properties).map_err(Failure::new)?;
        if let Some((user, password)) = login {
            security.login = Some(Login::by_any_mechanism(user, password.into(), security.tls.is_some()));
        }
        Ok(security)
    }
}

/// Encryption and login by a client's properties. As in Java, the JAAS file of `KAFKA_OPTS` stands in for
/// `sasl.jaas.config`. The error is for people.
pub fn from_properties(properties: &BTreeMap<String, String>) -> Result<Security, String> {
    let (java, mut properties) = (JavaProperties::read(&variables().collect::<Vec<_>>()), properties.clone());
    if properties.get("sasl.oauthbearer.token.endpoint.url").is_some_and(|it| java.allows_url(it)) {
        properties.insert(milena_http_client::ALLOW_HTTP.to_owned(), "true".to_owned());
    }
    Security::from_properties_or(&properties, module_of_file).map_err(|error| error.to_string())
}

/// The login module for a mechanism in the JAAS file of `KAFKA_OPTS`, if there is one.
pub fn module_of_file(mechanism: Mechanism) -> Result<Option<JaasModule>, String> {
    let java = JavaProperties::read(&variables().collect::<Vec<_>>());
    let Some(file) = java.jaas_file() else { return Ok(None) };
    login_module(&file, &java, mechanism).map_err(|error| format!("{file}: {error}"))
}

fn login_module(
    file: &str,
    java: &JavaProperties,
    mechanism: Mechanism,
) -> Result<Option<JaasModule>, Box<dyn std::error::Error>> {
    let content = JaasFile::parse(&read_settings(file)?)?;
    let Some(module) = content.for_client(mechanism) else { return Ok(None) };
    Ok(Some(module.expanded(|value| java.expand(value))?))
}

/// Reads a client's properties file, with the values of its config providers.
pub fn load(path: &Path) -> Outcome<BTreeMap<String, String>> {
    if let Some((_, found)) = LOADED.get().filter(|it| it.0.as_path() == path) {
        return Ok(found.clone());
    }
    let name = path.display().to_string();
    let text = read_settings(path).map_err(|error| Failure::new(format!("cannot read {name}: {error}")))?;
    let mut found = properties::parse(&name, &text).map_err(|error| Failure::new(error.to_string()))?;
    for warning in properties::comments_in_values(&found) {
        complain!("warning: {name}: {warning}");
    }
    providers::resolve(&mut found, &Outside).map_err(|error| Failure::new(error.to_string()))?;
    Ok(found)
}

/// The brokers that a client's properties name, separated by commas.
pub fn addresses(properties: &BTreeMap<String, String>) -> Option<String> {
    let addresses: String = properties.get("bootstrap.servers")?.split_whitespace().collect();
    (!addresses.is_empty()).then_some(addresses)
}

/// The brokers that the file of `--command-config` names.
pub(crate) fn addresses_in(path: &Path) -> Outcome<Option<String>> {
    let found = load(path)?;
    LOADED.get_or_init(|| (path.to_owned(), found.clone()));
    Ok(addresses(&found))
}

/// The content of a file, without the end of its line.
pub fn password(path: &Path) -> Outcome<String> {
    let name = path.display();
    let text = read_text(path).map_err(|error| Failure::new(format!("cannot read {name}: {error}")))?;
    match milena_config::text::secret(&text) {
        "" => Err(Failure::new(format!("{name} is empty, but must contain a password"))),
        password => Ok(password.to_owned()),
    }
}
