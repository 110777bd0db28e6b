//! Settings that one listener has for itself: `listener.name.<name in lower case>.<key>`.

use crate::{BrokerConfig, Effect, Layer, tables};

pub(crate) const PREFIX: &str = "listener.name.";

impl BrokerConfig {
    /// The value of `key` for a listener, from its own setting or else from the general one, with the name under which it
    /// is set. Each key is looked up by itself: a listener's own keystore can have the general password.
    ///
    /// Changes at run time do not count, for the reason that [`tables::security`] gives.
    pub fn of_listener(&self, listener: &str, key: &str) -> Option<(String, &str)> {
        let own = format!("{PREFIX}{}.{key}", listener.to_lowercase());
        let settings = self.layer(Layer::Static);
        // KIP-684. Many files have the general setting beside SASL_SSL, and clients without certificates.
        let has_logins =
            || self.listeners().bind.iter().any(|it| it.name == listener && it.protocol.is_sasl());
        let general = (key != "ssl.client.auth" || !has_logins()).then(|| key.to_owned());
        [own].into_iter().chain(general).find_map(|name| {
            let value = settings.get(&name)?;
            Some((name, value.as_str()))
        })
    }
}

/// What this broker does with a setting of one listener; `None` if the name is not that of one. Settings of a mechanism
/// have a further prefix.
pub(crate) fn effect(name: &str) -> Option<Effect> {
    let (_, key) = name.strip_prefix(PREFIX)?.split_once('.')?;
    let of_mechanism = || tables::broker(key.split_once('.')?.1);
    let found = tables::broker(key).or_else(of_mechanism);
    Some(match found {
        Some((_, _, setting)) if setting.effect != Effect::Now || is_read(setting.name) => setting.effect,
        _ => Effect::Later,
    })
}

/// Whether a listener can have a value of its own for this setting.
pub(crate) fn is_read(name: &str) -> bool {
    name == "max.connections"
        || ["ssl.", "sasl.", "connections.max.reauth."].iter().any(|prefix| name.starts_with(prefix))
}
