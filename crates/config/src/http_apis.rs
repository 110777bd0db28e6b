//! The ports of the schema registry and of records over HTTP, and the variables of Confluent's images for them.

use crate::quorum::join_address;
use crate::{BrokerConfig, Invalid, Overrides};

/// A service with a port of its own.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HttpApi {
    Registry,
    /// Records over HTTP.
    Rest,
}

impl HttpApi {
    /// Both.
    pub const ALL: [Self; 2] = [Self::Registry, Self::Rest];

    /// Its name in settings.
    pub fn name(self) -> &'static str {
        self.choose("registry", "rest")
    }

    /// Whether the operator has given its listener.
    pub fn is_set(self, config: &BrokerConfig) -> bool {
        config.is_set(&format!("milena.{}.listener", self.name()))
    }

    /// Where it listens, unless it is off.
    pub fn address(self, config: &BrokerConfig) -> Option<String> {
        let address = match self.is_set(config) {
            true => self.choose(config.registry_listener(), config.rest_listener())?.trim().to_owned(),
            false => join_address(config.api_host(), self.choose(8081, 8082)),
        };
        (config.roles().broker && !address.is_empty()).then_some(address)
    }

    /// The listener whose `ssl.*` settings it has, if it is encrypted.
    pub fn tls_listener(self, config: &BrokerConfig) -> Option<&'static str> {
        let own = self.choose(config.registry_security(), config.rest_security());
        let (security, name) = own.map_or((config.http_security(), "http"), |it| (it, self.name()));
        security.eq_ignore_ascii_case("SSL").then_some(name)
    }

    /// The origins of the web pages that may use it.
    pub fn origins(self, config: &BrokerConfig) -> &[String] {
        self.choose(config.registry_origins(), config.rest_origins())
    }

    fn choose<T>(self, registry: T, rest: T) -> T {
        if self == Self::Registry { registry } else { rest }
    }
}

impl BrokerConfig {
    /// Whether the settings protect anything. Then services over HTTP need a login: the broker may reach an open listener
    /// that their client cannot.
    pub fn needs_login(&self) -> bool {
        self.checks_clients() || self.http_auth() == Some("basic")
    }
}

/// Turns a variable of Confluent's registry or proxy into a setting, unless that is given. Returns false for other variables.
///
/// # Errors
/// If it asks for a protection, which would otherwise be missing.
pub(crate) fn adopt(variable: &str, value: &str, settings: &mut Overrides) -> Result<bool, Invalid> {
    let of = |api: HttpApi| {
        Some((api.name(), variable.strip_prefix(api.choose("SCHEMA_REGISTRY_", "KAFKA_REST_"))?))
    };
    let Some((api, name)) = HttpApi::ALL.into_iter().find_map(of) else { return Ok(false) };
    let value = value.trim();
    let is_off = ["", "none", "false"].contains(&&*value.to_lowercase());
    let protects = ["AUTHENTICATION_", "SSL_", "CONFLUENT_SCHEMA_REGISTRY_AUTH", "CONFLUENT_REST_AUTH"]
        .iter()
        .any(|it| name.starts_with(it))
        || (name.ends_with("_EXTENSION_CLASS") && value.to_lowercase().contains("security"))
        || (name == "LISTENERS"
            && !value.split(',').all(|it| it.trim().to_lowercase().starts_with("http://")));
    if protects && !is_off {
        return Err(Invalid::Conflict(format!(
            "{variable} asks for a protection that Milena sets up differently; remove it. The port has the logins and \
             ACLs of the cluster, and TLS with milena.{api}.security=SSL; milena.{api}.listener is its address"
        )));
    }
    let first = value.split(',').next().unwrap_or_default().trim().trim_end_matches('/');
    let (setting, value) = match (api, name) {
        (_, "LISTENERS") if !is_off => ("listener", &first["http://".len().min(first.len())..]),
        (_, "ACCESS_CONTROL_ALLOW_ORIGIN") => ("origins", value),
        ("rest", "ADVERTISED_LISTENERS") => ("advertised.url", first),
        ("registry", "SCHEMA_COMPATIBILITY_LEVEL" | "AVRO_COMPATIBILITY_LEVEL") => ("compatibility", value),
        ("registry", "MODE_MUTABILITY") => ("mode.mutability", value),
        (_, "HOST_NAME") if value.contains('.') => {
            settings
                .entry("milena.api.hosts".to_owned())
                .and_modify(|it| *it += &format!(",{value}"))
                .or_insert(value.to_owned());
            return Ok(true);
        }
        _ => return Ok(true),
    };
    if (api, setting) == ("registry", "listener") {
        // The variable may be left from the registry that this one replaces.
        settings.entry("milena.registry.awaits.import".to_owned()).or_insert("true".to_owned());
    }
    settings.entry(format!("milena.{api}.{setting}")).or_insert(value.to_owned());
    Ok(true)
}
