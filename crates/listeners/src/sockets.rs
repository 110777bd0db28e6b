//! The sockets to which clients connect, and the endpoints that are advertised to them.

mod own_name;

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use milena_config::BrokerConfig;
use milena_config::listeners::{Listener, is_any};
use milena_config::quorum::join_address;
use milena_metadata::Endpoint;
use milena_security::MappingRules;
use milena_server_common::access::AccessError;
use milena_transport::ServerSocket;
use milena_transport::{Refused, listen};
use tracing::{info, warn};

use crate::peer::credentials_error::CredentialsError;
use crate::sasl_settings::{SaslError, SaslSettings};
use crate::tls::ListenerTls;
use crate::tokens::Tokens;

pub use own_name::machine_name;

/// Why the broker cannot listen on an address.
#[derive(Debug, thiserror::Error)]
pub enum ListenError {
    /// Another process uses the address.
    #[error(
        "{address} is already in use, so the broker cannot listen on it; stop the process that does, or start \
         this one elsewhere with --set listeners={name}://{host}:PORT"
    )]
    InUse {
        address: SocketAddr,
        name: String,
        /// Its host as configured.
        host: String,
    },
    /// Key or certificates of an encrypted listener cannot be used.
    #[error(transparent)]
    Tls(#[from] milena_tls::Error),
    /// A listener requires a login that no client could complete.
    #[error(transparent)]
    Sasl(#[from] SaslError),
    /// The rules for the names of clients with certificates cannot be read.
    #[error("ssl.principal.mapping.rules: {0}")]
    Names(#[from] milena_security::InvalidRule),
    /// A listener's own `max.connections` is no number.
    #[error("{setting}={value:?}: expected a number of connections")]
    MaxConnections { setting: String, value: String },
    /// It is not known who may see metrics.
    #[error(transparent)]
    Access(#[from] AccessError),
    /// The address of `milena.http.listener` is not available.
    #[error("milena.http.listener: cannot listen on {address}: {source}; give another address, or none")]
    Http {
        /// As configured.
        address: String,
        /// The error of the operating system.
        source: io::Error,
    },
    /// The address of the schema registry, or of records over HTTP, is not available.
    #[error("milena.{name}.listener: cannot listen on {address}: {source}; give another address, or none")]
    Api {
        /// Of the port in settings.
        name: &'static str,
        /// As configured.
        address: String,
        /// The error of the operating system.
        source: io::Error,
    },
    /// Nodes could not recognise each other.
    #[error(transparent)]
    Credentials(Box<CredentialsError>),
    /// The address for other nodes is not available.
    #[error(
        "cannot listen for other nodes on {}: {source}; give another address with milena.peer.listener or, where listeners \
         has one for controllers, there",
        join_address(host, *port)
    )]
    Peers {
        /// Its host as configured.
        host: String,
        port: u16,
        /// The error of the operating system.
        source: io::Error,
    },
    /// The host name is unknown here, or the address does not belong to this machine.
    #[error("listener {name}: cannot listen on {host}:{port}: {source}")]
    Address {
        name: String,
        /// Its host as configured.
        host: String,
        port: u16,
        /// The error of the operating system.
        source: io::Error,
    },
}

/// A bound listener: its sockets and its advertised endpoint.
pub struct Bound {
    pub name: Arc<str>,
    /// One socket for each address of its host.
    pub sockets: Vec<ServerSocket>,
    /// The endpoint that Metadata responses name.
    pub advertised: Endpoint,
    /// Key and certificates, if connections are encrypted.
    pub tls: Option<Arc<ListenerTls>>,
    /// What clients need to log in, if they must.
    pub sasl: Option<SaslSettings>,
    /// Makes names of the subjects of clients' certificates.
    pub names: MappingRules,
    /// Its own `max.connections`, if it has one.
    pub max_connections: usize,
}

/// Binds every listener. Clients cannot connect yet.
pub fn bind(config: &BrokerConfig) -> Result<Vec<Bound>, ListenError> {
    let listeners = config.listeners();
    // Without configuration the broker only serves this machine, as localhost.
    let is_private = !config.is_set("listeners") && !config.is_set("advertised.listeners");
    let bound = listeners.bind.iter().zip(protections(config)?).map(|(listener, (tls, sasl, names))| {
        let host = if is_private && listener.host.is_empty() { "localhost" } else { &listener.host };
        let sockets = bind_one(&listener.name, host, listener.port, wildcard(config, listener.port))?;
        let port = sockets[0].local_addr().map_or(listener.port, |address| address.port());
        let advertised = listeners.advertised_for(&listener.name).unwrap_or(listener);
        let port = if advertised.port == 0 { port } else { advertised.port };
        Ok(Bound {
            name: listener.name.as_str().into(),
            sockets,
            advertised: Endpoint {
                listener: listener.name.clone(),
                host: match advertised.host.as_str() {
                    "" if is_private => "localhost".to_owned(),
                    "" => own_host(listener, port),
                    host => host.to_owned(),
                },
                port,
                security_protocol: advertised.protocol.code(),
            },
            tls,
            sasl,
            names,
            max_connections: max_connections(config, &listener.name)?,
        })
    });
    bound.collect()
}

/// Reads the settings of every listener as [`bind`] does.
pub fn check(config: &BrokerConfig) -> Result<(), ListenError> {
    protections(config)?;
    for listener in &config.listeners().bind {
        max_connections(config, &listener.name)?;
    }
    Ok(())
}

/// The certificates of a listener, its logins, and its rules for the names of clients with certificates.
type Protection = (Option<Arc<ListenerTls>>, Option<SaslSettings>, MappingRules);

fn protections(config: &BrokerConfig) -> Result<Vec<Protection>, ListenError> {
    let all: Vec<_> =
        config.listeners().bind.iter().map(|it| protection(config, it)).collect::<Result<_, _>>()?;
    if !config.authorizer_class_name().trim().is_empty() {
        Tokens::check_together(&Vec::from_iter(
            all.iter().filter_map(|(_, sasl, _)| sasl.as_ref()?.tokens.clone()),
        ))?;
    }
    Ok(all)
}

fn protection(config: &BrokerConfig, listener: &Listener) -> Result<Protection, ListenError> {
    let (tls, sasl) = (ListenerTls::load(config, listener)?, SaslSettings::load(config, listener)?);
    let rules = config.of_listener(&listener.name, "ssl.principal.mapping.rules");
    Ok((tls, sasl, MappingRules::parse(rules.as_ref().map_or("DEFAULT", |(_, rules)| rules))?))
}

/// `max.connections` of one listener. The general one counts the connections of all together.
fn max_connections(config: &BrokerConfig, listener: &str) -> Result<usize, ListenError> {
    const KEY: &str = "max.connections";
    match config.of_listener(listener, KEY) {
        Some((setting, value)) if setting != KEY => {
            value.trim().parse().map_err(|_| ListenError::MaxConnections { setting, value: value.to_owned() })
        }
        _ => Ok(usize::MAX),
    }
}

/// The advertised host of a listener that is open to other machines and has no configured one.
fn own_host(listener: &Listener, port: u16) -> String {
    let (host, name) = (own_name::canonical_name(), &listener.name);
    if own_name::is_loopback(&host) {
        warn!(
            "listener {name} is open to other machines, but advertises {host}:{port}, because this machine has no other \
             name; set advertised.listeners={name}://ADDRESS:{port}"
        );
    } else {
        info!(
            "listener {name} advertises the host name of this machine; set advertised.listeners to change that"
        );
    }
    host
}

/// The meaning of a wildcard address for a listener on `port`: two listeners may share a port, each with one IP family.
pub fn wildcard(config: &BrokerConfig, port: u16) -> Wildcard {
    let listeners = config.listeners();
    let peers = config.quorum().listen.iter().filter(|_| listeners.controller.is_empty());
    let ports = listeners.bind.iter().chain(&listeners.controller).map(|it| it.port);
    let sharing = ports.chain(peers.map(|(_, port)| *port)).filter(|it| *it == port && port != 0);
    if sharing.count() > 1 { Wildcard::OneFamily } else { Wildcard::BothFamilies }
}

/// Opens the listener for other brokers, which can connect from now on. Also returns its port.
pub fn open_for_peers(
    host: &str,
    port: u16,
    wildcard: Wildcard,
) -> Result<(Vec<ServerSocket>, u16), ListenError> {
    let failed = |source| ListenError::Peers { host: host.to_owned(), port, source };
    let sockets = bind_host(host, port, wildcard).map_err(|refused| failed(refused.source))?;
    for socket in &sockets {
        listen(socket).map_err(failed)?;
    }
    let port = sockets[0].local_addr().map_or(port, |address| address.port());
    Ok((sockets, port))
}

/// Lets clients connect to all listeners.
pub fn open_all(bound: &[Bound]) -> Result<(), ListenError> {
    for bound in bound {
        for socket in &bound.sockets {
            listen(socket).map_err(|source| ListenError::Address {
                name: bound.name.to_string(),
                host: bound.advertised.host.clone(),
                port: bound.advertised.port,
                source,
            })?;
        }
    }
    Ok(())
}

fn bind_one(
    listener: &str,
    host: &str,
    port: u16,
    wildcard: Wildcard,
) -> Result<Vec<ServerSocket>, ListenError> {
    let (name, host) = (listener.to_owned(), host.to_owned());
    bind_host(&host, port, wildcard).map_err(|refused| match refused {
        Refused { address: Some(address), source } if source.kind() == io::ErrorKind::AddrInUse => {
            ListenError::InUse { address, name, host }
        }
        Refused { source, .. } => ListenError::Address { name, host, port, source },
    })
}

/// The meaning of a wildcard address.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Wildcard {
    /// IPv4 and IPv6, as in a JVM, for `0.0.0.0` as well as `::`.
    BothFamilies,
    /// `0.0.0.0` is only IPv4 and `::` only IPv6, because another listener uses the port with the other family.
    OneFamily,
}

/// Binds the sockets of a configured host. Clients cannot connect yet.
pub fn bind_host(host: &str, port: u16, wildcard: Wildcard) -> Result<Vec<ServerSocket>, Refused> {
    milena_transport::bind(if is_any(host) && wildcard == Wildcard::BothFamilies { "" } else { host }, port)
}
