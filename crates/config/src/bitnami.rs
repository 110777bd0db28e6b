//! Users and certificates as the image bitnami/kafka takes them: from variables that are not settings of Kafka, and
//! from files with fixed names. Explicit settings take precedence.
//!
//! That image has a default for each password. Milena has none, because a default password is public.

use std::collections::BTreeMap;
use std::path::Path;

use crate::first_user::FirstUser;
use crate::listener_variables::with_dots;
use crate::listeners::{self, SecurityProtocol};
use crate::of_listener::PREFIX;
use crate::providers::Outside;
use crate::{Invalid, Overrides, text};

/// Where files are mounted; the first wins.
const FOLDERS: [&str; 2] = ["/bitnami/kafka/config", "/opt/bitnami/kafka/config"];
const MECHANISMS: &str = "sasl.enabled.mechanisms";
const JAAS_NAME: &str = "kafka_jaas.conf";
const JAAS_FILE: &str = "milena.jaas.file";

/// Replaces the entries that the image's variables have left in `settings` with Kafka's own settings. Returns the users
/// of SCRAM.
pub(crate) fn adopt(settings: &mut Overrides, outside: &dyn Outside) -> Result<Vec<FirstUser>, Invalid> {
    let listeners = listeners::named(settings);
    let mut variables = Variables { settings, outside };
    if listeners.values().any(|protocol| protocol.is_tls()) {
        variables.adopt_key_files()?;
        variables.adopt_client_auth(&listeners)?;
    }
    let with_logins: Vec<_> =
        listeners.into_iter().filter(|(_, it)| it.is_sasl()).map(|(name, _)| name).collect();
    if with_logins.is_empty() { Ok(Vec::new()) } else { variables.adopt_users(&with_logins) }
}

/// The settings, among them `client.users` for `KAFKA_CLIENT_USERS` and so on.
struct Variables<'a> {
    settings: &'a mut Overrides,
    outside: &'a dyn Outside,
}

impl Variables<'_> {
    fn adopt_key_files(&mut self) -> Result<(), Invalid> {
        let is_pem = self.take("tls.type")?.is_some_and(|it| it.eq_ignore_ascii_case("PEM"));
        let ending = if is_pem { "pem" } else { "jks" };
        if let Some(password) = self.take("certificate.password")? {
            for part in ["key", "keystore", "truststore"] {
                self.default(&format!("ssl.{part}.password"), &password);
            }
        }
        let truststore = self.take("tls.truststore.file")?;
        if let Some(file) = truststore.or_else(|| self.mounted(&format!("certs/kafka.truststore.{ending}")))
            && !self.settings.contains_key("ssl.truststore.certificates")
        {
            self.default("ssl.truststore.location", &file);
        }
        if ["ssl.keystore.location", "ssl.keystore.key"].iter().any(|it| self.settings.contains_key(*it)) {
            return Ok(());
        }
        match (
            self.mounted(&format!("certs/kafka.keystore.{ending}")),
            self.mounted("certs/kafka.keystore.key"),
        ) {
            (Some(chain), Some(key)) if is_pem => {
                for (name, file) in [("ssl.keystore.certificate.chain", chain), ("ssl.keystore.key", key)] {
                    self.default(name, &self.read(name, &file)?);
                }
            }
            (Some(store), _) => self.default("ssl.keystore.location", &store),
            (None, _) => {}
        }
        Ok(())
    }

    fn adopt_client_auth(&mut self, listeners: &BTreeMap<String, SecurityProtocol>) -> Result<(), Invalid> {
        let general = self.take("tls.client.auth")?;
        self.default("ssl.client.auth", general.as_deref().unwrap_or("required"));
        for listener in listeners.keys() {
            if let Some(own) = self.take(&format!("tls.{}.client.auth", with_dots(listener)))? {
                self.default(&format!("{PREFIX}{listener}.ssl.client.auth"), &own);
            }
        }
        Ok(())
    }

    fn adopt_users(&mut self, listeners: &[String]) -> Result<Vec<FirstUser>, Invalid> {
        self.default(MECHANISMS, "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512");
        // Earlier releases of the image wrote this file themselves, and `KAFKA_OPTS` often names it still.
        self.settings
            .retain(|name, file| name != JAAS_FILE || *file != format!("{}/{JAAS_NAME}", FOLDERS[1]));
        if let Some(file) = self.mounted(JAAS_NAME) {
            self.default(JAAS_FILE, &file);
        }
        let mut clients = self.clients()?;
        let (broker, controller) =
            (self.node("inter.broker", "user")?, self.node("controller", "controller_user")?);
        let names = |setting: &str| self.settings.get(setting).map(|it| it.trim().to_lowercase());
        let of_controllers = names("controller.listener.names").unwrap_or_default();
        let is_for_controllers =
            |listener: &String| of_controllers.split(',').any(|it| it.trim() == listener);
        let of_brokers =
            names("inter.broker.listener.name").or_else(|| names("security.inter.broker.protocol"));
        for listener in listeners {
            let (own, others) = if is_for_controllers(listener) {
                (controller.as_ref(), &[][..])
            } else {
                (
                    broker.as_ref().filter(|_| of_brokers.as_deref().unwrap_or("internal") == listener),
                    &clients[..],
                )
            };
            if !self.settings.contains_key(JAAS_FILE) && (own.is_some() || !others.is_empty()) {
                self.default(
                    &format!("{PREFIX}{listener}.plain.sasl.jaas.config"),
                    &plain_module(own, others),
                );
            }
        }
        let has_scram = |setting: &str| self.settings.get(setting).is_some_and(|it| it.contains("SCRAM"));
        // First users are created once, and a dedicated controller may not be configured with all of them.
        if !has_scram(MECHANISMS) || listeners.iter().all(is_for_controllers) {
            return Ok(Vec::new());
        }
        clients.extend(broker.filter(|_| has_scram("sasl.mechanism.inter.broker.protocol")));
        Ok(clients)
    }

    fn clients(&mut self) -> Result<Vec<FirstUser>, Invalid> {
        let list = |text: String| -> Vec<String> {
            text.replace([',', ';'], " ").split_whitespace().map(str::to_owned).collect()
        };
        let (names, passwords) = match (self.take("client.users")?, self.take("client.passwords")?) {
            (None, None) => return Ok(Vec::new()),
            (names, passwords) => {
                (list(names.unwrap_or("user".to_owned())), list(passwords.unwrap_or_default()))
            }
        };
        if names.len() != passwords.len() {
            return Err(Invalid::Conflict(format!(
                "KAFKA_CLIENT_PASSWORDS needs one password for each name in KAFKA_CLIENT_USERS, but has {} for {}",
                passwords.len(),
                names.len()
            )));
        }
        Ok(names.into_iter().zip(passwords).map(|(name, password)| FirstUser { name, password }).collect())
    }

    /// The login of brokers or controllers among themselves.
    fn node(&mut self, role: &str, default_name: &str) -> Result<Option<FirstUser>, Invalid> {
        let name = self.take(&format!("{role}.user"))?.unwrap_or_else(|| default_name.to_owned());
        Ok(self.take(&format!("{role}.password"))?.map(|password| FirstUser { name, password }))
    }

    /// Removes a variable and returns its value. One of the same name with `_FILE` names a file with the value.
    fn take(&mut self, name: &str) -> Result<Option<String>, Invalid> {
        let (value, in_file) = (self.settings.remove(name), format!("{name}.file"));
        let content = self.settings.remove(&in_file).map(|file| self.read(&in_file, &file)).transpose()?;
        Ok(content.or(value).filter(|it| !it.is_empty()))
    }

    fn read(&self, setting: &str, file: &str) -> Result<String, Invalid> {
        let content =
            self.outside.read(Path::new(file)).map_err(|reason| Invalid::value(setting, file, reason))?;
        let content =
            text::decode_exactly(&content).map_err(|why| Invalid::value(setting, file, why.to_string()))?;
        Ok(text::secret(&content).to_owned())
    }

    fn mounted(&self, name: &str) -> Option<String> {
        let mut files = FOLDERS.iter().map(|folder| format!("{folder}/{name}"));
        files.find(|file| self.outside.real_path(Path::new(file)).is_some())
    }

    fn default(&mut self, name: &str, value: &str) {
        self.settings.entry(name.to_owned()).or_insert_with(|| value.to_owned());
    }
}

/// The JAAS text of a node that logs in as `own`, and lets that user and `others` in.
fn plain_module(own: Option<&FirstUser>, others: &[FirstUser]) -> String {
    let escaped = |text: &str| text.replace('\\', "\\\\").replace('"', "\\\"");
    let option = |key: &str, value: &str| format!(" \"{}\"=\"{}\"", escaped(key), escaped(value));
    let login = own.map(|it| option("username", &it.name) + &option("password", &it.password));
    let users = own.into_iter().chain(others).map(|it| option(&format!("user_{}", it.name), &it.password));
    let options: String = login.into_iter().chain(users).collect();
    format!("org.apache.kafka.common.security.plain.PlainLoginModule required{options};")
}
