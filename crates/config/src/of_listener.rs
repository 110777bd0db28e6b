//! Settings that one listener has for itself: `listener.name.<name in lower case>.<key>`.

use crate::{BrokerConfig, Effect, Layer, Overrides, Setting, tables};

pub(crate) const PREFIX: &str = "listener.name.";

/// The name of the port for metrics and probes in such settings.
pub(crate) const HTTP: &str = "http";
pub(crate) const CLIENT_AUTH: &str = "ssl.client.auth";
/// The general settings of these count the connections of all listeners together.
pub(crate) const LIMITS: [&str; 2] = ["max.connections", "max.connection.creation.rate"];
const GROUPS_CLAIM: &str = "milena.oauthbearer.groups.claim";
/// Milena's own settings for the tokens of a listener.
const OF_TOKENS: [&str; 3] =
    [GROUPS_CLAIM, "milena.oauthbearer.groups.prefix", "milena.oauthbearer.user.prefix"];
const CONFLUENT_GROUPS_CLAIM: &str = "confluent.oauth.groups.claim.name";
/// The mechanism names that can come between a listener's name and a SASL key.
const MECHANISMS: [&str; 5] = ["plain", "scram-sha-256", "scram-sha-512", "oauthbearer", "gssapi"];

impl BrokerConfig {
    /// The value of `key` for a listener, from its own setting or else from the general one, with the name under which it
    /// is set. Each key is looked up by itself: a listener's own keystore can have the general password.
    ///
    /// Changes at run time do not count; [`tables::security`] says which there are.
    pub fn of_listener(&self, listener: &str, key: &str) -> Option<(String, &str)> {
        let own = format!("{PREFIX}{}.{key}", listener.to_lowercase());
        let settings = self.layer(Layer::Static);
        // KIP-684. Many files have the general setting beside SASL_SSL, and clients without certificates.
        let has_logins =
            || self.listeners().bind.iter().any(|it| it.name == listener && it.protocol.is_sasl());
        let general = (key != CLIENT_AUTH || !has_logins()).then(|| key.to_owned());
        [own].into_iter().chain(general).find_map(|name| {
            let value = settings.get(&name)?;
            Some((name, value.as_str()))
        })
    }

    /// Whether the node has an authorizer, or a listener that asks its clients for a login or a certificate.
    pub fn checks_clients(&self) -> bool {
        !self.authorizer_class_name().trim().is_empty()
            || self.asks_for_certificates()
            || self.listeners().bind.iter().any(|it| it.protocol.is_sasl())
    }

    /// Whether a listener asks its clients for certificates, be it only as an option.
    pub fn asks_for_certificates(&self) -> bool {
        let mut encrypted = self.listeners().bind.iter().filter(|it| it.protocol.is_tls());
        encrypted.any(|it| !self.client_auth(&it.name).eq_ignore_ascii_case("none"))
    }

    /// Whether a client without credentials may learn the names of all topics and groups at a listener.
    pub fn shows_names_to_strangers(&self) -> bool {
        let is_open = |it: &crate::listeners::Listener| {
            let needs_certificate =
                it.protocol.is_tls() && self.client_auth(&it.name).eq_ignore_ascii_case("required");
            !it.protocol.is_sasl() && !needs_certificate
        };
        // A listener on loopback is for the tools of this machine.
        let is_reached = |it: &&crate::listeners::Listener| !crate::quorum::is_loopback(&it.host);
        !self.checks_clients()
            || (self.authorizer_class_name().trim().is_empty()
                && self.listeners().bind.iter().filter(is_reached).any(is_open))
    }

    fn client_auth(&self, listener: &str) -> &str {
        self.of_listener(listener, CLIENT_AUTH).map_or("none", |it| it.1.trim())
    }

    /// A listener's own `max.connections` or `max.connection.creation.rate`, with changes at run time.
    pub fn limit_of_listener(&self, listener: &str, key: &str) -> Option<usize> {
        let own = format!("{PREFIX}{}.{key}", listener.to_lowercase());
        Layer::ALL.iter().find_map(|layer| self.layer(*layer).get(&own)?.trim().parse().ok())
    }
}

/// Renames the settings of listeners that have capitals, which Kafka ignores. Returns a warning for each.
pub(crate) fn rename_capitals(settings: &mut Overrides) -> Vec<String> {
    let given: Vec<String> = settings.keys().cloned().collect();
    let mut warnings = Vec::new();
    for name in given {
        let meant = name.to_lowercase();
        if meant == name || !meant.starts_with(PREFIX) {
            continue;
        }
        let value = settings.remove(&name).unwrap_or_default();
        warnings.push(match settings.contains_key(&meant) {
            true => format!("{name} is ignored, because {meant} is set too"),
            false => format!("{name} is read as {meant}; Apache Kafka reads it only in lower case"),
        });
        settings.entry(meant).or_insert(value);
    }
    warnings
}

/// Gives Confluent's setting for the groups of tokens our name, also after the prefix of a listener.
pub(crate) fn rename_groups_claim(settings: &mut Overrides) {
    let ours = |(name, value): (&String, &String)| {
        Some((
            name.clone(),
            format!("{}{GROUPS_CLAIM}", name.strip_suffix(CONFLUENT_GROUPS_CLAIM)?),
            value.clone(),
        ))
    };
    for (theirs, ours, value) in Vec::from_iter(settings.iter().filter_map(ours)) {
        settings.remove(&theirs);
        settings.entry(ours).or_insert(value);
    }
}

/// A warning for each setting that names a listener or a mechanism under which it is never looked up.
pub(crate) fn never_read(config: &BrokerConfig) -> Vec<String> {
    let for_clients = config.listeners().bind.iter().map(|it| &it.name);
    let listeners: Vec<_> =
        for_clients.chain(config.controller_listener_names()).map(|it| it.to_lowercase()).collect();
    let warning = |name: &String| {
        let rest = name.strip_prefix(PREFIX)?;
        let known =
            listeners.iter().map(String::as_str).chain([HTTP]).chain(crate::HttpApi::ALL.map(|it| it.name()));
        let keys = known.filter_map(|listener| rest.strip_prefix(listener)?.strip_prefix('.'));
        let Some(key) = keys.min_by_key(|key| key.len()) else {
            return Some(format!(
                "{name} is ignored: this node has no such listener, only {}",
                listeners.join(", ")
            ));
        };
        (!is_key(key)).then(|| format!("{name} is ignored: {key} is not a setting of a listener"))
    };
    config.layer(Layer::Static).keys().filter_map(warning).collect()
}

/// Whether this can follow the name of a listener.
fn is_key(key: &str) -> bool {
    let of_mechanism = |(mechanism, key): (&str, &str)| {
        MECHANISMS.contains(&mechanism)
            && (key.starts_with("sasl.") || key == "connections.max.reauth.ms" || OF_TOKENS.contains(&key))
            && tables::broker(key).is_some()
    };
    tables::broker(key).is_some() || key.split_once('.').is_some_and(of_mechanism)
}

/// The general form of a setting of one listener. Settings of a mechanism have a further prefix.
pub(crate) fn setting(name: &str) -> Option<&'static Setting> {
    let (_, key) = name.strip_prefix(PREFIX)?.split_once('.')?;
    let of_mechanism = || tables::broker(key.split_once('.')?.1);
    tables::broker(key).or_else(of_mechanism).map(|(_, _, setting)| setting)
}

/// What this broker does with a setting of one listener; `None` if the name is not that of one.
pub(crate) fn effect(name: &str) -> Option<Effect> {
    let setting = setting(name)?;
    Some(if setting.effect != Effect::Now || is_read(setting.name) { setting.effect } else { Effect::Later })
}

/// Whether a listener can have a value of its own for this setting.
pub(crate) fn is_read(name: &str) -> bool {
    LIMITS.contains(&name)
        || OF_TOKENS.contains(&name)
        || ["ssl.", "sasl.", "connections.max.reauth."].iter().any(|prefix| name.starts_with(prefix))
}
