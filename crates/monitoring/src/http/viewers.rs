//! Decides which clients may see metrics and the reasons of probes, which name topics, directories and nodes.
//!
//! Every client may ask whether a node is alive, is ready and may stop: an orchestrator has no password.

use std::net::IpAddr;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use hyper::HeaderMap;
use hyper::header::HOST;
use hyper::http::uri::Authority;
use milena_config::BrokerConfig;
use milena_http::logins::basic_credentials;
use milena_listeners::sasl::ListenerSasl;
use milena_listeners::sasl_settings::SaslSettings;
use milena_listeners::sockets::machine_name;
use milena_security::{
    CLUSTER_NAME, Client, Login, Mechanism, Operation, Principal, ResourceType, Step, proxy,
};
use milena_server_common::access::{Access, AccessError};
use milena_server_common::view::View;
use tracing::{info, warn};

use super::probe::Probed;

/// Decides who may see details (`milena.http.auth`).
pub(super) enum Viewers {
    Everybody,
    /// Programs on this machine or in this container.
    Local,
    /// Users of the cluster who may describe it.
    Users(Box<Users>),
}

/// Why a request is not answered.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Denied {
    /// Only programs on this machine may see the answer.
    Remote,
    /// User and password are missing or wrong.
    Password,
    /// The user may not describe the cluster.
    Permission(Principal),
    /// The node is starting and does not know the users yet.
    Starting,
}

/// One request.
pub(super) struct Viewer<'a> {
    pub address: IpAddr,
    /// Whether it comes from this machine.
    pub is_local: bool,
    pub headers: &'a HeaderMap,
}

impl Viewers {
    /// By the settings. `is_open` says whether other machines can connect, `encrypted` whether passwords are safe on the way.
    pub fn new(config: &BrokerConfig, is_open: bool, encrypted: bool) -> Result<Self, AccessError> {
        Ok(match config.http_auth() {
            Some("basic") => {
                if is_open && !encrypted {
                    warn!(
                        "milena.http.auth=basic lets passwords be read on the way; set milena.http.security=SSL, too"
                    );
                }
                Self::Users(Box::new(Users::new(config)?))
            }
            None if !config.shows_names_to_strangers() => {
                if is_open {
                    info!(
                        "metrics and the reasons of probes are shown on this machine only; set milena.http.auth=basic to show \
                         them to users who may describe the cluster, or none to show them to all"
                    );
                }
                Self::Local
            }
            _ => Self::Everybody,
        })
    }

    /// Whether this request may see metrics.
    pub async fn check(&self, viewer: &Viewer<'_>, node: &dyn Probed) -> Result<(), Denied> {
        match self {
            Self::Everybody => Ok(()),
            Self::Local if viewer.is_local => Ok(()),
            Self::Local => Err(Denied::Remote),
            Self::Users(users) => users.check(viewer, node).await,
        }
    }

    /// Whether this request may see why a node is not ready. Scripts and health checks on the machine need no password.
    pub async fn may_see_reasons(&self, viewer: &Viewer<'_>, node: &dyn Probed) -> bool {
        viewer.is_local || self.check(viewer, node).await.is_ok()
    }
}

/// The users of the cluster, who log in as by PLAIN on an encrypted listener.
pub(super) struct Users {
    settings: SaslSettings,
    access: Access,
    /// Known once the node has metadata.
    logins: OnceLock<Arc<ListenerSasl>>,
}

impl Users {
    fn new(config: &BrokerConfig) -> Result<Self, AccessError> {
        let access = Access::new(config, Arc::new(View::new(Arc::default())))?;
        Ok(Self { settings: SaslSettings::of_configured_users(config), access, logins: OnceLock::new() })
    }

    async fn check(&self, viewer: &Viewer<'_>, node: &dyn Probed) -> Result<(), Denied> {
        let token = token(viewer.headers).ok_or(Denied::Password)?;
        let committed = node.committed().ok_or(Denied::Starting)?;
        let new = || Arc::new(ListenerSasl::new(self.settings.clone(), committed.clone()));
        let logins = self.logins.get_or_init(new);
        let login = Login::new(Mechanism::Plain, milena_random::bytes());
        let (_, Step::Done { principal, .. }) = logins.judge(viewer.address, login, token).await else {
            logins.failed_logins.failed(viewer.address).await;
            return Err(Denied::Password);
        };
        logins.failed_logins.succeeded(viewer.address);
        let client = Client { principal, host: viewer.address.to_canonical() };
        let (image, kind) = (committed.image(), ResourceType::Cluster);
        if self.access.may_by(&image, &client, Operation::Describe, kind, CLUSTER_NAME) {
            Ok(())
        } else {
            Err(Denied::Permission(client.principal))
        }
    }
}

/// Whether a request from this machine was passed on by a proxy. One that adds no header, such as a sidecar, still shows:
/// it connects over loopback and asks for another host.
pub(super) fn is_from_proxy(address: IpAddr, headers: &HeaderMap) -> bool {
    let authority = headers.get(HOST).and_then(|it| Authority::try_from(it.as_bytes()).ok());
    let host = authority.map(|it| it.host().trim_matches(['[', ']']).to_ascii_lowercase());
    // Connections to these also come over loopback.
    let is_own = |host: &str| {
        proxy::is_loopback_host(host)
            || host.parse().is_ok_and(|it: IpAddr| it.is_unspecified())
            || host.eq_ignore_ascii_case(&machine_name())
    };
    proxy::HEADERS.iter().any(|name| headers.contains_key(*name))
        || address.to_canonical().is_loopback() && host.is_some_and(|host| !is_own(&host))
}

/// User and password of a request, as a token of PLAIN.
pub(super) fn token(headers: &HeaderMap) -> Option<Bytes> {
    let (user, password) = basic_credentials(headers)?;
    Some([&b"\0"[..], &user, b"\0", &password].concat().into())
}

#[cfg(test)]
mod tests;
