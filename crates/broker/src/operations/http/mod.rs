//! HTTP endpoints for operators and monitoring: `/livez`, `/readyz`, `/safe-to-stop`, `/metrics` and `/events`
//! (`milena.http.listener`).
//!
//! They only read, by `GET` and `HEAD`, and compute a response only when requested. [`Viewers`] says who may see what.
//! If the port is taken and the setting has its default, the broker runs without the listener: several brokers on one
//! machine are common, and none should need an extra setting.

mod answers;
mod disks;
pub(super) mod exposition;
mod groups;
pub(super) mod metrics;
pub(crate) mod pages;
mod peers;
mod probe;
pub(crate) mod progress;
mod quotas;
mod readiness;
mod requests;
mod shares;
mod startup;
mod viewers;

use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use hyper::Request;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use milena_config::BrokerConfig;
use milena_config::quorum::split_address;
use milena_tls::Settings;
use milena_transport::{Accepted, Listener};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tracing::{debug, info, warn};

use crate::network::handshake;
use crate::network::listener_tls::ListenerTls;
use crate::network::listeners::{ListenError, Wildcard, bind_host};
use crate::task;

pub(crate) use probe::ControllerProbe;
pub(crate) use startup::Startup;

use answers::answer;
use pages::HttpPeer;
use viewers::{Viewer, Viewers};

/// Name of the listener in settings: `listener.name.http.ssl.keystore.location`.
const NAME: &str = "http";

/// Most connections of one socket; scrapers and probes are few, and each has its own connection.
const CONNECTIONS: usize = 64;
/// Longest wait for a request's header, and therefore between two requests on a connection.
const HEAD_TIMEOUT: Duration = Duration::from_secs(75);
/// Pause after a connection could not be accepted.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Opens the configured listener and serves it in one of `tasks` until `shutdown`. Returns its address; `None` if the
/// listener is disabled, or if the default port is taken.
pub(crate) fn open(
    config: &BrokerConfig,
    startup: &Arc<Startup>,
    tasks: &mut JoinSet<()>,
    shutdown: &CancellationToken,
) -> Result<Option<SocketAddr>, ListenError> {
    let sockets = bind(config)?;
    let Some(address) = sockets.first().and_then(|socket| socket.local_addr().ok()) else {
        return Ok(None);
    };
    let tls = encryption(config)?;
    if let Some(tls) = tls.clone() {
        tasks.spawn(task::until(shutdown, tls.watch()));
    }
    let viewers = Viewers::new(config, !address.ip().to_canonical().is_loopback(), tls.is_some())?;
    let server = Arc::new(HttpServer { node: startup.clone(), viewers, tls });
    for socket in sockets {
        tasks.spawn(task::of(Arc::clone(&server).listen(socket, shutdown.clone())));
    }
    Ok(Some(address))
}

/// The sockets of the listener; none if it is disabled or the default port is taken.
fn bind(config: &BrokerConfig) -> Result<Vec<std::net::TcpListener>, ListenError> {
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

fn listen(address: &str) -> io::Result<Vec<std::net::TcpListener>> {
    let not_an_address = || io::Error::new(io::ErrorKind::InvalidInput, "an address is given as host:port");
    let (host, port) = split_address(address).ok_or_else(not_an_address)?;
    let sockets = bind_host(&host, port, Wildcard::BothFamilies).map_err(|refused| refused.source)?;
    sockets.iter().try_for_each(milena_transport::listen)?;
    Ok(sockets)
}

/// The key of the listener, if it is encrypted.
fn encryption(config: &BrokerConfig) -> Result<Option<Arc<ListenerTls>>, milena_tls::Error> {
    if !config.http_security().eq_ignore_ascii_case("SSL") {
        return Ok(None);
    }
    let settings = Settings::collect(|key| {
        let (name, value) = config.of_listener(NAME, key)?;
        // Clients of Kafka may need a certificate; probes have none.
        let is_own = name != key;
        (is_own || key != "ssl.client.auth").then(|| (name, value.to_owned()))
    });
    ListenerTls::new(NAME, settings).map(Some)
}

/// What all connections have in common.
struct HttpServer {
    node: Arc<Startup>,
    viewers: Viewers,
    tls: Option<Arc<ListenerTls>>,
}

impl HttpServer {
    async fn listen(self: Arc<Self>, socket: std::net::TcpListener, shutdown: CancellationToken) {
        let socket = match Listener::new(socket) {
            Ok(socket) => socket,
            Err(error) => return warn!(%error, "milena.http.listener failed"),
        };
        let mut connections = JoinSet::new();
        loop {
            let may_accept = connections.len() < CONNECTIONS;
            let accepted = tokio::select! {
                () = shutdown.cancelled() => return,
                Some(_) = connections.join_next(), if !connections.is_empty() => continue,
                accepted = socket.accept(), if may_accept => accepted,
            };
            match accepted {
                Ok(accepted) => drop(connections.spawn(Arc::clone(&self).serve(accepted))),
                Err(error) => {
                    debug!(%error, "connection not accepted");
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    }

    async fn serve(self: Arc<Self>, accepted: Accepted) {
        let (address, is_local) = (accepted.peer().ip(), accepted.is_local());
        let tls = match &self.tls {
            Some(_) if is_local && is_unencrypted(&accepted).await => None,
            tls => tls.as_deref(),
        };
        let stream = match handshake::open(accepted, tls).await {
            Ok(stream) => stream,
            Err(error) => return debug!(%error, "HTTP connection ended"),
        };
        let peer = HttpPeer { address, is_encrypted: tls.is_some() };
        let answering = service_fn(|request: Request<Incoming>| {
            let server = Arc::clone(&self);
            async move {
                if let Some(pages) = server.node.pages.get().filter(|pages| pages.serves(&request)) {
                    return Ok(pages.answer(request, peer).await);
                }
                let viewer = Viewer { address, is_local, headers: request.headers() };
                let (method, uri) = (request.method(), request.uri());
                Ok::<_, Infallible>(answer(&*server.node, &server.viewers, &viewer, method, uri).await)
            }
        });
        let serving = http1::Builder::new()
            .timer(TokioTimer::new())
            .header_read_timeout(HEAD_TIMEOUT)
            .serve_connection(TokioIo::new(stream), answering);
        if let Err(error) = serving.await {
            debug!(%error, "HTTP connection ended");
        }
    }
}

/// Whether a client begins without TLS. On this machine it may: health checks need not know the certificate.
async fn is_unencrypted(accepted: &Accepted) -> bool {
    let mut first = [0];
    let peeked = tokio::time::timeout(HEAD_TIMEOUT, accepted.peek(&mut first)).await;
    matches!(peeked, Ok(Ok(1))) && first[0] != handshake::TLS
}
