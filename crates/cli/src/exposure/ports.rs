//! The ports that a node opens, and the clients that each admits.

use std::net::IpAddr;

use milena_broker::{NodePort, NodeProof};
use milena_config::listeners::{Listener, SecurityProtocol, is_any};
use milena_config::quorum::{join_address, split_address};
use milena_config::{BrokerConfig, HttpApi};
use milena_security::{Principal, super_users};
use serde::Serialize;

/// What a client can do without a login and without a trusted certificate.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum AnonymousAccess {
    /// It is not let in.
    Nothing,
    /// It can ask whether the node is alive and ready.
    Probe,
    /// It can read metrics, which name topics and groups.
    ReadMetrics,
    /// It can read all records in the console.
    ReadRecords,
    /// What access control lists allow to `User:ANONYMOUS` or `User:*`.
    WhatListsAllow,
    /// Everything with topics and groups that have no entry in access control lists.
    WhatHasNoEntry,
    /// Read, change and delete all that the cluster has.
    Everything,
}

impl AnonymousAccess {
    /// For people.
    pub fn description(self) -> &'static str {
        match self {
            Self::Nothing => "nothing",
            Self::Probe => "ask whether the node is ready",
            Self::ReadMetrics => "read metrics",
            Self::ReadRecords => "read all records",
            Self::WhatListsAllow => "what access control lists allow to User:ANONYMOUS",
            Self::WhatHasNoEntry => "everything that no access control list is for",
            Self::Everything => "everything",
        }
    }
}

/// A port of a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Port {
    /// Name of the listener; `nodes`, `http`, `registry` and `rest` for the other ports.
    pub name: String,
    /// Where it listens, as host:port; `*` for every interface.
    pub address: String,
    /// Whether only programs on this machine can connect.
    pub local: bool,
    /// Whether all connections are encrypted.
    pub encrypted: bool,
    /// The clients that it admits, and their principal.
    pub admits: &'static str,
    /// What all others can do.
    #[serde(rename = "stranger")]
    pub anonymous_access: AnonymousAccess,
}

impl Port {
    /// The ports for clients, for other nodes, and those of HTTP.
    pub fn all(config: &BrokerConfig, node_port: Option<NodePort>) -> Vec<Self> {
        let mut ports = Self::for_clients(config);
        ports.extend(Self::for_nodes(config, node_port));
        ports.extend(Self::for_http(config));
        ports.extend(HttpApi::ALL.into_iter().filter_map(|api| Self::for_api(config, api)));
        ports
    }

    pub fn for_clients(config: &BrokerConfig) -> Vec<Self> {
        // Without configuration the broker only serves this machine.
        let is_private = !config.is_set("listeners") && !config.is_set("advertised.listeners");
        let port = |listener: &Listener| {
            let host = if is_private && listener.host.is_empty() { "localhost" } else { &listener.host };
            let (admits, admits_anonymous) = admits(config, listener);
            let anonymous_access =
                if admits_anonymous { anonymous(config) } else { AnonymousAccess::Nothing };
            Self::new(
                &listener.name,
                host,
                listener.port,
                listener.protocol.is_tls(),
                admits,
                anonymous_access,
            )
        };
        config.listeners().bind.iter().map(port).collect()
    }

    fn for_nodes(config: &BrokerConfig, node_port: Option<NodePort>) -> Option<Self> {
        let ((host, port), node_port) = config.quorum().listen.as_ref().zip(node_port)?;
        let is_public = NodeProof::is_public(config);
        let admits = match node_port {
            NodePort::Closed(_) if is_public => "everyone: the password of brokers is empty",
            NodePort::Closed(NodeProof::Secret) => "nodes that know milena.peer.secret",
            NodePort::Closed(NodeProof::Login) => "nodes that know a login of brokers",
            NodePort::Closed(NodeProof::Certificate) => "nodes with a certificate",
            NodePort::Unused => "no other node",
            NodePort::Closing(_) => "everyone, until all nodes recognise each other",
            NodePort::Open(_) => "everyone, as a node",
        };
        let anonymous_access = if node_port.is_closed() && !is_public {
            AnonymousAccess::Nothing
        } else {
            AnonymousAccess::Everything
        };
        Some(Self::new("nodes", host, *port, node_port.is_closed(), admits, anonymous_access))
    }

    fn for_http(config: &BrokerConfig) -> Option<Self> {
        let (host, port) = split_address(config.http_listener())?;
        let is_console_open = config.console_trust() == "all" && !config.needs_login();
        let (admits, anonymous_access) = match config.http_auth() {
            Some("basic") => ("users who may describe the cluster", AnonymousAccess::Probe),
            None if !config.shows_names_to_strangers() => {
                ("programs on this machine", AnonymousAccess::Probe)
            }
            _ if is_console_open && config.console() == "full" => ("everyone", AnonymousAccess::Everything),
            _ if is_console_open && config.console() == "read" => ("everyone", AnonymousAccess::ReadRecords),
            _ if config.console() != "off" && !config.needs_login() => {
                ("everyone; users of this machine also to the console", AnonymousAccess::ReadMetrics)
            }
            _ => ("everyone", AnonymousAccess::ReadMetrics),
        };
        let encrypted = config.http_security().eq_ignore_ascii_case("SSL");
        let port = Self::new("http", &host, port, encrypted, admits, anonymous_access);
        // A proxy on this machine passes other machines' browsers on, and an open console trusts them.
        let is_published = is_console_open && config.console_public_url().is_some_and(|it| !it.is_empty());
        Some(Self { local: port.local && !is_published, ..port })
    }

    /// A port that is not set is opened only if it is free and the cluster allows it.
    fn for_api(config: &BrokerConfig, api: HttpApi) -> Option<Self> {
        let (host, port) = split_address(&api.address(config)?)?;
        let (admits, anonymous_access) = match (config.needs_login(), api.is_set(config)) {
            (true, true) => ("users who log in, by their names", AnonymousAccess::Nothing),
            (true, false) => ("users who log in, if opened", AnonymousAccess::Nothing),
            (false, true) => ("everyone", AnonymousAccess::Everything),
            (false, false) => ("everyone, if opened", AnonymousAccess::Everything),
        };
        Some(Self::new(api.name(), &host, port, api.tls_listener(config).is_some(), admits, anonymous_access))
    }

    fn new(
        name: &str,
        host: &str,
        port: u16,
        encrypted: bool,
        admits: &'static str,
        anonymous_access: AnonymousAccess,
    ) -> Self {
        let address = join_address(if is_any(host) { "*" } else { host }, port);
        Self { name: name.to_owned(), address, local: is_local(host), encrypted, admits, anonymous_access }
    }
}

/// Names of the listeners at which clients from other machines can do everything without a login.
pub fn open_to_everyone(config: &BrokerConfig) -> Vec<String> {
    let ports = Port::for_clients(config).into_iter();
    ports
        .filter(|port| !port.local && port.anonymous_access == AnonymousAccess::Everything)
        .map(|port| port.name)
        .collect()
}

/// Whether there are rules for what clients may do.
pub fn has_authorizer(config: &BrokerConfig) -> bool {
    !config.authorizer_class_name().trim().is_empty()
}

/// Whether clients without a login may do everything by `super.users`.
pub fn is_anonymous_super(config: &BrokerConfig) -> bool {
    super_users(config.super_users()).is_ok_and(|(users, _)| users.contains(&Principal::anonymous()))
}

/// Describes the clients that a listener admits, and returns whether it admits all.
fn admits(config: &BrokerConfig, listener: &Listener) -> (&'static str, bool) {
    let certificates = config.of_listener(&listener.name, "ssl.client.auth");
    let certificates = certificates.map_or("none", |(_, value)| value.trim()).to_ascii_lowercase();
    match (listener.protocol, certificates.as_str()) {
        (SecurityProtocol::SaslPlaintext | SecurityProtocol::SaslSsl, _) => {
            ("users who log in, by their names", false)
        }
        (SecurityProtocol::Ssl, "required") => ("clients with a certificate, by its subject", false),
        (SecurityProtocol::Ssl, "requested") => {
            ("everyone, by the subject of a certificate or as User:ANONYMOUS", true)
        }
        _ => ("everyone, as User:ANONYMOUS", true),
    }
}

/// What a client without a login may do.
fn anonymous(config: &BrokerConfig) -> AnonymousAccess {
    match has_authorizer(config) {
        false => AnonymousAccess::Everything,
        true if is_anonymous_super(config) => AnonymousAccess::Everything,
        true if config.allow_everyone_if_no_acl_found() => AnonymousAccess::WhatHasNoEntry,
        true => AnonymousAccess::WhatListsAllow,
    }
}

/// Whether the host is reached from this machine alone.
fn is_local(host: &str) -> bool {
    host.eq_ignore_ascii_case("localhost")
        || host.parse().is_ok_and(|address: IpAddr| address.to_canonical().is_loopback())
}
