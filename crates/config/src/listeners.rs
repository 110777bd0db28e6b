//! The addresses that a broker binds and advertises: `listeners`, `advertised.listeners`,
//! `listener.security.protocol.map`, `controller.listener.names`, `inter.broker.listener.name`.
//!
//! Listener names are free (`BROKER`, `TC-0`) and compared without regard to case.

use std::collections::BTreeMap;

use crate::{BrokerConfig, Overrides, StartError};

/// Security protocol of a listener.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum SecurityProtocol {
    /// Neither encrypted nor authenticated.
    Plaintext,
    /// TLS.
    Ssl,
    /// SASL, in clear.
    SaslPlaintext,
    /// SASL within TLS.
    SaslSsl,
}

impl SecurityProtocol {
    /// Reads Kafka's name, in any case.
    pub fn from_name(name: &str) -> Option<Self> {
        Some(match name.to_ascii_uppercase().as_str() {
            "PLAINTEXT" => Self::Plaintext,
            "SSL" => Self::Ssl,
            "SASL_PLAINTEXT" => Self::SaslPlaintext,
            "SASL_SSL" => Self::SaslSsl,
            _ => return None,
        })
    }

    /// Kafka's name.
    pub fn name(self) -> &'static str {
        match self {
            Self::Plaintext => "PLAINTEXT",
            Self::Ssl => "SSL",
            Self::SaslPlaintext => "SASL_PLAINTEXT",
            Self::SaslSsl => "SASL_SSL",
        }
    }

    /// Whether connections are encrypted.
    pub fn is_tls(self) -> bool {
        matches!(self, Self::Ssl | Self::SaslSsl)
    }

    /// Whether clients log in.
    pub fn is_sasl(self) -> bool {
        matches!(self, Self::SaslPlaintext | Self::SaslSsl)
    }

    /// Code in broker registrations.
    pub fn code(self) -> i16 {
        match self {
            Self::Plaintext => 0,
            Self::Ssl => 1,
            Self::SaslPlaintext => 2,
            Self::SaslSsl => 3,
        }
    }
}

/// The purpose for which settings are read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// A node starts and opens its listeners.
    Serve,
    /// A tool works on the data directory. Scripts often add the keys of TLS after that.
    Storage,
}

/// One address under a listener's name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Listener {
    /// Name in upper case.
    pub name: String,
    /// Host without brackets. Empty means every interface when binding, and the machine's name when advertised.
    pub host: String,
    /// Port. 0 means any free port when binding, and the bound port when advertised.
    pub port: u16,
    pub protocol: SecurityProtocol,
}

/// The addresses that a broker binds and advertises.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Listeners {
    /// Addresses to open for clients.
    pub bind: Vec<Listener>,
    /// Addresses advertised to clients of the listener of the same name; a listener may be missing here.
    pub advertised: Vec<Listener>,
    /// The listeners of Kafka's controllers. This node listens for other nodes at the first of them.
    pub controller: Vec<Listener>,
    /// Name and protocol of the controllers' listener, also on nodes that are not controllers.
    pub controller_protocol: Option<(String, SecurityProtocol)>,
    /// The advertised addresses of the controller listeners, if configured.
    pub controller_advertised: Vec<Listener>,
    /// Name of the listener advertised to the operator's tools.
    pub inter_broker: String,
}

impl Listeners {
    /// The address advertised to clients of the listener `name`.
    pub fn advertised_for(&self, name: &str) -> Option<&Listener> {
        self.advertised.iter().find(|listener| listener.name == name)
    }

    /// Derives the listeners from a broker's settings, or says in Kafka's words why they contradict each other.
    pub(crate) fn resolve(config: &BrokerConfig, purpose: Purpose) -> Result<Self, StartError> {
        let controllers: Vec<String> =
            config.controller_listener_names().iter().map(|name| name.to_ascii_uppercase()).collect();
        let protocols = Protocols::new(config, &controllers)?;
        let all = parse_list("listeners", config.listener_list(), &protocols)?;
        check_distinct(&all)?;
        let of_controllers = controllers.first();
        let controller_protocol =
            of_controllers.and_then(|name| Some((name.clone(), protocols.of(name).ok()?)));
        let (controller, bind): (Vec<_>, Vec<_>) =
            all.into_iter().partition(|listener| controllers.contains(&listener.name));
        if !config.roles().broker {
            let (_, controller_advertised) = advertised(config, &bind, &controllers, &protocols)?;
            return Ok(Self {
                bind,
                controller,
                controller_protocol,
                controller_advertised,
                ..Self::default()
            });
        }
        if bind.is_empty() {
            return Err(refuse(
                "listeners: at least one listener must be for clients, that is, not in controller.listener.names",
            ));
        }
        if purpose == Purpose::Serve {
            bind.iter().try_for_each(|listener| check_protocol(config, listener))?;
        }
        let (advertised, controller_advertised) = advertised(config, &bind, &controllers, &protocols)?;
        let inter_broker = inter_broker(config, &bind)?;
        Ok(Self { bind, advertised, controller, controller_protocol, controller_advertised, inter_broker })
    }
}

/// The listeners that unchecked settings use, by their names in lower case. Mistakes are left to [`Listeners::resolve`].
pub(crate) fn named(settings: &Overrides) -> BTreeMap<String, SecurityProtocol> {
    let entries = |setting: &str| {
        let entries = settings.get(setting).into_iter().flat_map(|list| list.split(','));
        entries
            .map(|it| it.split_once(':').unwrap_or((it, "")))
            .map(|(name, rest)| (name.trim().to_lowercase(), rest.trim()))
    };
    let map: BTreeMap<_, _> = entries("listener.security.protocol.map").collect();
    let with_protocol = |(name, _): (String, _)| {
        let protocol = SecurityProtocol::from_name(map.get(&name).copied().unwrap_or(&name))?;
        Some((name, protocol))
    };
    entries("listeners").chain(entries("controller.listener.names")).filter_map(with_protocol).collect()
}

/// Whether the broker can serve clients with the protocol that a listener asks for. Otherwise it does not start: its
/// operator relies on that protocol.
fn check_protocol(config: &BrokerConfig, listener: &Listener) -> Result<(), StartError> {
    let name = &listener.name;
    let has = |key| config.of_listener(name, key).is_some_and(|(_, value)| !value.trim().is_empty());
    match listener.protocol {
        SecurityProtocol::Plaintext | SecurityProtocol::SaslPlaintext => Ok(()),
        SecurityProtocol::Ssl | SecurityProtocol::SaslSsl
            if has("ssl.keystore.location") || has("ssl.keystore.key") =>
        {
            Ok(())
        }
        SecurityProtocol::Ssl | SecurityProtocol::SaslSsl => Err(refuse(format!(
            "listener {name} needs a key for {}: set ssl.keystore.location to a PEM or PKCS12 file with key and \
             certificates, or ssl.keystore.key and ssl.keystore.certificate.chain to their PEM texts",
            listener.protocol.name()
        ))),
    }
}

/// The protocol of each listener name.
struct Protocols(Vec<(String, SecurityProtocol)>);

impl Protocols {
    fn new(config: &BrokerConfig, controllers: &[String]) -> Result<Self, StartError> {
        let mut map = Vec::new();
        for entry in
            config.listener_security_protocol_map().split(',').filter(|entry| !entry.trim().is_empty())
        {
            let (name, protocol) = entry.rsplit_once(':').ok_or_else(|| {
                refuse(format!("listener.security.protocol.map: {entry:?}: expected name:protocol"))
            })?;
            let protocol = SecurityProtocol::from_name(protocol.trim()).ok_or_else(|| {
                refuse(format!("listener.security.protocol.map: {entry:?}: no such security protocol"))
            })?;
            map.push((name.trim().to_ascii_uppercase(), protocol));
        }
        // As in Kafka: a controller's listener needs no entry unless the map is set explicitly.
        if !config.is_set("listener.security.protocol.map") {
            for name in controllers {
                if !map.iter().any(|(known, _)| known == name) {
                    map.push((name.clone(), SecurityProtocol::Plaintext));
                }
            }
        }
        Ok(Self(map))
    }

    fn of(&self, name: &str) -> Result<SecurityProtocol, StartError> {
        self.0
            .iter()
            .find(|(known, _)| known == name)
            .map(|(_, protocol)| *protocol)
            .ok_or_else(|| refuse(format!("No security protocol defined for listener {name}")))
    }
}

fn refuse(reason: impl Into<String>) -> StartError {
    StartError::Listeners(reason.into())
}

fn parse_list(setting: &str, list: &[String], protocols: &Protocols) -> Result<Vec<Listener>, StartError> {
    list.iter()
        .filter(|entry| !entry.is_empty())
        .map(|entry| {
            let (name, host, port) = parse_endpoint(entry).ok_or_else(|| {
                refuse(format!(
                    "{setting}: unable to parse {entry} to a broker endpoint: expected name://host:port"
                ))
            })?;
            let protocol = protocols.of(&name)?;
            Ok(Listener { name, host, port, protocol })
        })
        .collect()
}

/// Splits `name://host:port`; an IPv6 host is in brackets.
fn parse_endpoint(entry: &str) -> Option<(String, String, u16)> {
    let (name, address) = entry.split_once("://")?;
    let (host, port) = address.rsplit_once(':')?;
    let host = match host.strip_prefix('[') {
        Some(rest) => rest.strip_suffix(']')?,
        // Without brackets, split at the last colon, as Kafka's lenient pattern does.
        None => host,
    };
    let allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-%._:".contains(&byte);
    if name.is_empty() || !host.bytes().all(allowed) {
        return None;
    }
    Some((name.to_ascii_uppercase(), host.to_owned(), port.parse().ok()?))
}

fn check_distinct(listeners: &[Listener]) -> Result<(), StartError> {
    let text = || {
        listeners
            .iter()
            .map(|it| format!("{}://{}:{}", it.name, it.host, it.port))
            .collect::<Vec<_>>()
            .join(",")
    };
    for (at, one) in listeners.iter().enumerate() {
        for other in &listeners[..at] {
            if one.name == other.name {
                return Err(refuse(format!(
                    "Each listener must have a different name, listeners: {}",
                    text()
                )));
            }
            // The same port is fine on different interfaces, which covers IPv4 beside IPv6.
            let overlap = one.host == other.host || is_any(&one.host) || is_any(&other.host);
            let families = one.host.contains(':') != other.host.contains(':')
                && !one.host.is_empty()
                && !other.host.is_empty();
            if one.port != 0 && one.port == other.port && overlap && !families {
                return Err(refuse(format!(
                    "Each listener must have a different port, listeners: {}",
                    text()
                )));
            }
        }
    }
    Ok(())
}

/// Whether the host stands for every interface.
pub fn is_any(host: &str) -> bool {
    matches!(host, "" | "0.0.0.0" | "::" | "0:0:0:0:0:0:0:0")
}

/// Addresses for clients, and those for other nodes.
fn advertised(
    config: &BrokerConfig,
    bind: &[Listener],
    controllers: &[String],
    protocols: &Protocols,
) -> Result<(Vec<Listener>, Vec<Listener>), StartError> {
    let Some(list) = config.advertised_listener_list().filter(|list| !list.is_empty()) else {
        return Ok((bind.iter().map(advertise_bound).collect(), Vec::new()));
    };
    let all = parse_list("advertised.listeners", list, protocols)?;
    let (of_controllers, advertised): (Vec<_>, Vec<_>) =
        all.into_iter().partition(|listener| controllers.contains(&listener.name));
    for (at, listener) in advertised.iter().enumerate() {
        if is_any(&listener.host) && !listener.host.is_empty() {
            return Err(refuse(
                "advertised.listeners cannot use the nonroutable meta-address 0.0.0.0. Use a routable IP address.",
            ));
        }
        if !bind.iter().any(|bound| bound.name == listener.name) {
            let valid: Vec<&str> = bind.iter().map(|bound| bound.name.as_str()).collect();
            return Err(refuse(format!(
                "advertised.listeners listener names must be equal to or a subset of the ones defined in listeners. \
                 Found {}. The valid options based on the current configuration are {}",
                listener.name,
                valid.join(",")
            )));
        }
        if advertised[..at].iter().any(|other| other.name == listener.name) {
            return Err(refuse(format!(
                "Each listener must have a different name, listeners: {}",
                list.join(",")
            )));
        }
    }
    Ok((advertised, of_controllers))
}

/// The address to advertise for a listener without a configured one.
fn advertise_bound(listener: &Listener) -> Listener {
    match is_any(&listener.host) {
        true => Listener { host: String::new(), ..listener.clone() },
        false => listener.clone(),
    }
}

fn inter_broker(config: &BrokerConfig, bind: &[Listener]) -> Result<String, StartError> {
    if let Some(name) = config.inter_broker_listener_name() {
        if config.is_set("security.inter.broker.protocol") {
            return Err(refuse(
                "Only one of inter.broker.listener.name and security.inter.broker.protocol should be set.",
            ));
        }
        let name = name.to_ascii_uppercase();
        if !bind.iter().any(|listener| listener.name == name) {
            return Err(refuse(format!("inter.broker.listener.name {name} is not one of the listeners")));
        }
        return Ok(name);
    }
    let protocol = SecurityProtocol::from_name(config.security_inter_broker_protocol());
    let chosen = bind.iter().find(|listener| Some(listener.protocol) == protocol).unwrap_or(&bind[0]);
    Ok(chosen.name.clone())
}
