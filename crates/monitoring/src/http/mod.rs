//! HTTP endpoints for operators and monitoring: `/livez`, `/readyz`, `/safe-to-stop`, `/metrics` and `/events`
//! (`milena.http.listener`).
//!
//! They only read, by `GET` and `HEAD`, and compute a response only when requested. [`Viewers`] says who may see what.
//! If the port is taken and the setting has its default, the broker runs without the listener: several brokers on one
//! machine are common, and none should need an extra setting.

mod answers;
mod apis;
mod disks;
pub(super) mod exposition;
mod groups;
pub(super) mod metrics;
mod mirrors;
mod peers;
mod probe;
pub mod progress;
mod quotas;
pub(super) mod readiness;
mod requests;
mod shares;
mod startup;
mod tiers;
mod users;
mod viewers;

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use milena_config::BrokerConfig;
use milena_config::quorum::split_address;
use milena_http::{ConnectionLimits, Handshake, HttpServer, Routes};
use milena_listeners::handshake;
use milena_listeners::sockets::{ListenError, Wildcard, bind_host};
use milena_listeners::tls::ListenerTls;
use milena_server_common::task;
use milena_tls::Settings;
use milena_transport::ServerSocket;
use milena_transport::{Accepted, Listener, Stream};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

pub use apis::ApiPort;
pub use probe::ControllerProbe;
pub use startup::Startup;

use answers::NodePages;
use viewers::Viewers;

/// Name of the listener in settings: `listener.name.http.ssl.keystore.location`.
const NAME: &str = "http";

const LIMITS: ConnectionLimits =
    ConnectionLimits { connections: 64, header_timeout: Duration::from_secs(75) };

/// The open listener.
pub struct HttpPort {
    pub address: SocketAddr,
    /// Takes further pages, such as the console.
    pub routes: Arc<Routes>,
}

/// Opens the configured listener and serves it in one of `tasks` until `shutdown`. Returns `None` if the
/// listener is disabled, or if the default port is taken.
pub fn open(
    config: &BrokerConfig,
    startup: &Arc<Startup>,
    tasks: &mut JoinSet<()>,
    shutdown: &CancellationToken,
) -> Result<Option<HttpPort>, ListenError> {
    let sockets = bind(config)?;
    let Some(address) = sockets.first().and_then(|socket| socket.local_addr().ok()) else {
        return Ok(None);
    };
    let tls = encryption(config)?;
    if let Some(tls) = tls.clone() {
        tasks.spawn(task::critical_until("HTTP certificates", shutdown, tls.watch()));
    }
    let viewers = Viewers::new(config, !address.ip().to_canonical().is_loopback(), tls.is_some())?;
    let routes = Arc::new(Routes::new(Arc::new(NodePages::new(startup.clone(), viewers))));
    let server = Arc::new(HttpServer {
        routes: Arc::clone(&routes),
        handshake: Box::new(HttpHandshake { tls, exempts_local: true }),
        limits: LIMITS,
    });
    for socket in sockets {
        match Listener::new(socket) {
            Ok(socket) => drop(tasks.spawn(task::critical_until(
                "HTTP listener",
                shutdown,
                Arc::clone(&server).serve(socket),
            ))),
            Err(error) => warn!(%error, "milena.http.listener failed"),
        }
    }
    Ok(Some(HttpPort { address, routes }))
}

/// Reads the settings of the listener as [`open`] does.
pub fn check(config: &BrokerConfig) -> Result<(), ListenError> {
    if !config.http_listener().trim().is_empty() {
        encryption(config)?;
    }
    Ok(())
}

/// The sockets of the listener; none if it is disabled or the default port is taken.
fn bind(config: &BrokerConfig) -> Result<Vec<ServerSocket>, ListenError> {
    let address = config.http_listener().trim().to_owned();
    if address.is_empty() {
        return Ok(Vec::new());
    }
    match listen(&address) {
        Ok(sockets) => Ok(sockets),
        Err(error) if !config.is_set("milena.http.listener") => {
            info!(address, %error, "metrics and probes over HTTP are disabled; set milena.http.listener to a free address");
            Ok(Vec::new())
        }
        Err(source) => Err(ListenError::Http { address, source }),
    }
}

fn listen(address: &str) -> io::Result<Vec<ServerSocket>> {
    let not_an_address = || io::Error::new(io::ErrorKind::InvalidInput, "an address is given as host:port");
    let (host, port) = split_address(address).ok_or_else(not_an_address)?;
    let sockets = bind_host(&host, port, Wildcard::BothFamilies).map_err(|refused| refused.source)?;
    sockets.iter().try_for_each(milena_transport::listen)?;
    Ok(sockets)
}

/// The key of the listener, if it is encrypted.
fn encryption(config: &BrokerConfig) -> Result<Option<Arc<ListenerTls>>, milena_tls::Error> {
    config.http_security().eq_ignore_ascii_case("SSL").then(|| tls_of(config, NAME)).transpose()
}

fn tls_of(config: &BrokerConfig, listener: &str) -> Result<Arc<ListenerTls>, milena_tls::Error> {
    let settings = Settings::collect(|key| {
        let (name, value) = config.of_listener(listener, key)?;
        // Clients of Kafka may need a certificate; probes have none.
        let is_own = name != key;
        (is_own || key != "ssl.client.auth").then(|| (name, value.to_owned()))
    });
    ListenerTls::new(listener, settings)
}

/// Begins the connections of the listener: by TLS, if it has a key.
struct HttpHandshake {
    tls: Option<Arc<ListenerTls>>,
    /// Whether clients on this machine may do without it.
    exempts_local: bool,
}

impl Handshake for HttpHandshake {
    fn open(&self, accepted: Accepted) -> BoxFuture<'_, io::Result<(Stream, bool)>> {
        Box::pin(async move {
            let tls = match &self.tls {
                Some(_) if self.exempts_local && accepted.is_local() && is_unencrypted(&accepted).await => {
                    None
                }
                tls => tls.as_deref(),
            };
            Ok((handshake::open(accepted, tls).await.map_err(io::Error::other)?, tls.is_some()))
        })
    }
}

/// Whether a client begins without TLS. On this machine it may: health checks need not know the certificate.
async fn is_unencrypted(accepted: &Accepted) -> bool {
    let mut first = [0];
    let peeked = tokio::time::timeout(LIMITS.header_timeout, accepted.peek(&mut first)).await;
    matches!(peeked, Ok(Ok(1))) && first[0] != handshake::TLS
}
