//! What the settings say about the logins of a listener.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use milena_config::listeners::Listener;
use milena_config::{BrokerConfig, text};
use milena_security::jaas::{BrokerLogins, JaasFile, JaasModule};
use milena_security::{Mechanism, Secret};
use tracing::{info, warn};

use crate::tokens::{TokenError, Tokens};

const LIFETIME: &str = "connections.max.reauth.ms";

/// What the settings say about the logins of a listener.
#[derive(Clone)]
pub struct SaslSettings {
    /// The mechanisms that are offered.
    pub(crate) mechanisms: Vec<Mechanism>,
    /// `connections.max.reauth.ms` of each mechanism that has one.
    pub(crate) lifetimes: Vec<(Mechanism, Duration)>,
    /// `connection.failed.authentication.delay.ms`.
    pub(crate) failure_delay: Duration,
    /// `sasl.server.max.receive.size`.
    pub(crate) max_token: usize,
    /// Passwords from JAAS texts.
    pub users: BTreeMap<String, Secret>,
    /// `delegation.token.secret.key`, without which no delegation token is accepted.
    pub(crate) delegation_secret: Option<Secret>,
    /// Checks the tokens of OAUTHBEARER, if that is offered.
    pub tokens: Option<Arc<Tokens>>,
    pub(crate) is_encrypted: bool,
}

/// The settings let no client log in.
#[derive(Debug, thiserror::Error)]
pub enum SaslError {
    /// Kafka's default is Kerberos alone.
    #[error(
        "listener {0} asks for logins, but sasl.enabled.mechanisms has none that this broker knows; add for example \
         sasl.enabled.mechanisms=SCRAM-SHA-512,PLAIN"
    )]
    NoMechanism(String),
    /// The JAAS text cannot be used.
    #[error("{from}: {source}")]
    Jaas {
        /// Name of the setting or the file.
        from: String,
        source: Box<dyn std::error::Error + Send + Sync>,
    },
    /// Tokens cannot be checked.
    #[error(transparent)]
    Tokens(#[from] TokenError),
    /// A listener's own `connections.max.reauth.ms` is not a number.
    #[error("{setting}={value:?}: expected a number of milliseconds, or 0 for no limit")]
    Lifetime { setting: String, value: String },
}

/// The address of the keys for a listener's tokens, if they come from another machine without encryption.
pub fn exposed_keys(config: &BrokerConfig, listener: &Listener) -> Option<String> {
    SaslSettings::load(config, listener).ok()??.tokens?.exposed_address().map(str::to_owned)
}

/// Whether a listener accepts tokens that were issued for other services.
pub fn allows_any_audience(config: &BrokerConfig, listener: &Listener) -> bool {
    let tokens = SaslSettings::load(config, listener).ok().flatten().and_then(|it| it.tokens);
    tokens.is_some_and(|it| it.allows_any_audience())
}

impl SaslSettings {
    /// For users of the cluster who send their password outside a listener, such as over HTTP.
    pub fn of_cluster_users(config: &BrokerConfig) -> Self {
        Self {
            mechanisms: vec![Mechanism::Plain],
            lifetimes: Vec::new(),
            failure_delay: failure_delay(config),
            max_token: 0,
            users: BTreeMap::new(),
            delegation_secret: None,
            tokens: None,
            is_encrypted: true,
        }
    }

    /// As [`Self::of_cluster_users`], with the passwords that these listeners have in their settings, and the tokens of
    /// the first that takes any.
    pub fn of_all_users<'a>(config: &BrokerConfig, listeners: impl Iterator<Item = &'a Self>) -> Self {
        listeners.fold(Self::of_cluster_users(config), |mut all, it| {
            all.users.extend(it.users.clone());
            Self { tokens: all.tokens.or_else(|| it.tokens.clone()), ..all }
        })
    }

    /// As [`Self::of_all_users`], before the listeners are open. They report the errors of their JAAS texts.
    pub fn of_configured_users(config: &BrokerConfig) -> Self {
        let users = |listener: &Listener| {
            let (_, offered) = config.of_listener(&listener.name, "sasl.enabled.mechanisms")?;
            offered.split(',').find(|it| it.trim().parse().ok() == Some(Mechanism::Plain))?;
            Some(BrokerLogins::new(&modules(config, &listener.name, Mechanism::Plain).ok()?.1).ok()?.users)
        };
        let users = config
            .listeners()
            .bind
            .iter()
            .filter(|it| it.protocol.is_sasl())
            .filter_map(users)
            .flatten()
            .collect();
        Self { users, ..Self::of_cluster_users(config) }
    }

    /// The settings of `listener`; `None` if it has no logins.
    pub fn load(config: &BrokerConfig, listener: &Listener) -> Result<Option<Self>, SaslError> {
        if !listener.protocol.is_sasl() {
            return Ok(None);
        }
        let find = |key: &str| config.of_listener(&listener.name, key);
        let named = find("sasl.enabled.mechanisms").map(|(_, value)| value).unwrap_or_default();
        let mut mechanisms = Vec::new();
        for name in named.split(',').map(str::trim).filter(|name| !name.is_empty()) {
            match name.parse::<Mechanism>() {
                Ok(mechanism) if mechanisms.contains(&mechanism) => {}
                Ok(mechanism) => mechanisms.push(mechanism),
                Err(_) => {
                    warn!(listener = listener.name, mechanism = name, "SASL mechanism is not supported")
                }
            }
        }
        if mechanisms.is_empty() {
            return Err(SaslError::NoMechanism(listener.name.clone()));
        }
        let users = users(config, listener, &mechanisms)?;
        let tokens = match mechanisms.contains(&Mechanism::OAuthBearer) {
            true => {
                let (_, modules) = modules(config, &listener.name, Mechanism::OAuthBearer)?;
                Some(Tokens::load(config, listener, &modules)?)
            }
            false => None,
        };
        let mut lifetimes = Vec::new();
        for mechanism in &mechanisms {
            let own = format!("{}.{LIFETIME}", mechanism.name().to_lowercase());
            let Some((setting, value)) = find(&own).or_else(|| find(LIFETIME)) else { continue };
            let invalid = || SaslError::Lifetime { setting, value: value.to_owned() };
            match value.trim().parse::<i64>().map_err(|_| invalid())? {
                ..=0 => {}
                ms => lifetimes.push((*mechanism, Duration::from_millis(ms.unsigned_abs()))),
            }
        }
        Ok(Some(Self {
            mechanisms,
            lifetimes,
            failure_delay: failure_delay(config),
            max_token: config.sasl_server_max_receive_size().max(1) as usize,
            users,
            delegation_secret: config.delegation_token_secret_key().map(Secret::from),
            tokens,
            is_encrypted: listener.protocol.is_tls(),
        }))
    }
}

fn failure_delay(config: &BrokerConfig) -> Duration {
    Duration::from_millis(config.connection_failed_authentication_delay_ms().max(0) as u64)
}

/// The users of PLAIN. Only the JAAS texts of enabled mechanisms are read: Kafka's images demand the name of a JAAS file
/// even where nothing needs it.
fn users(
    config: &BrokerConfig,
    listener: &Listener,
    mechanisms: &[Mechanism],
) -> Result<BTreeMap<String, Secret>, SaslError> {
    let (name, mut users, mut warnings) = (&listener.name, BTreeMap::new(), BTreeSet::new());
    for mechanism in mechanisms {
        let (from, modules) = modules(config, name, *mechanism)?;
        let logins = BrokerLogins::new(&modules)
            .map_err(|error| SaslError::Jaas { from: from.clone(), source: error.into() })?;
        warnings.extend(logins.warnings.into_iter().map(|warning| (from.clone(), warning)));
        if *mechanism == Mechanism::Plain && !logins.users.is_empty() {
            users = logins.users;
            info!(listener = name, from, count = users.len(), "users of PLAIN read");
        }
    }
    for (from, warning) in warnings {
        warn!(listener = name, from, "{warning}");
    }
    if !users.is_empty() && !listener.protocol.is_tls() {
        warn!(listener = name, "PLAIN without TLS lets passwords be read on the way; use SASL_SSL or SCRAM");
    }
    Ok(users)
}

/// The login modules for a mechanism, and where they are written. They come from a setting of the listener, or else from the
/// JAAS file.
pub(crate) fn modules(
    config: &BrokerConfig,
    listener: &str,
    mechanism: Mechanism,
) -> Result<(String, Vec<JaasModule>), SaslError> {
    let find = |key: &str| config.of_listener(listener, key);
    let own = find(&format!("{}.sasl.jaas.config", mechanism.name().to_lowercase()));
    let (from, modules) = match (own, config.jaas_file(), find("sasl.jaas.config")) {
        (Some((setting, text)), ..) | (None, None, Some((setting, text))) => {
            let module = JaasModule::from_setting(text);
            let modules = module.map(|module| vec![module]).map_err(|error| error.into());
            (setting, modules)
        }
        (None, Some(file), _) => (file.to_owned(), read(config, file, listener)),
        (None, None, None) => return Ok(Default::default()),
    };
    let checked = modules.and_then(|modules| {
        modules.iter().try_for_each(JaasModule::check_passwords)?;
        Ok(modules)
    });
    match checked {
        Ok(modules) => Ok((from, modules)),
        Err(source) => Err(SaslError::Jaas { from, source }),
    }
}

/// The modules for a listener in a JAAS file, with the values of their placeholders.
fn read(
    config: &BrokerConfig,
    file: &str,
    listener: &str,
) -> Result<Vec<JaasModule>, Box<dyn std::error::Error + Send + Sync>> {
    let content = JaasFile::parse(&text::decode(&std::fs::read(file)?))?;
    let modules = content.for_listener(listener).ok_or("there is no section KafkaServer { ... };")?;
    let expand = |value: &str| config.java_properties().expand(value);
    Ok(modules.iter().map(|module| module.expanded(expand)).collect::<Result<Vec<_>, _>>()?)
}
