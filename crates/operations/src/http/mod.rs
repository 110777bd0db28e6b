//! HTTP endpoints for operators and monitoring: `/livez`, `/readyz`, `/safe-to-stop`, `/metrics` and `/events`
//! (`milena.http.listener`).
//!
//! They only read, by `GET` and `HEAD`, and compute a response only when requested. [`Viewers`] says who may see what.
//! If the port is taken and the setting has its default, the broker runs without the listener: several brokers on one
//! machine are common, and none should need an extra setting.

mod answers;
mod connections;
mod disks;
pub(super) mod exposition;
mod groups;
pub(super) mod metrics;
pub mod pages;
mod peers;
mod probe;
pub mod progress;
mod quotas;
pub(super) mod readiness;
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
use milena_listeners::handshake;
use milena_listeners::sockets::{ListenError, Wildcard, bind_host};
use milena_listeners::tls::ListenerTls;
use milena_server_common::task;
use milena_tls::Settings;
use milena_transport::{Accepted, Listener};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tracing::{debug, info, warn};

pub use probe::ControllerProbe;
pub use startup::Startup;

use answers::answer;
use connections::{Activity, Connections};
use pages::HttpPeer;
use viewers::{Viewer, Viewers, is_from_proxy};

/// Name of the listener in settings: `listener.name.http.ssl.keystore.location`.
const NAME: &str = "http";

/// Most connections of one socket, with those that finish a response before they make room.
const CONNECTIONS: usize = 2 * connections::KEPT;
/// Longest time that they get for it.
const FINISHING: Duration = Duration::from_secs(2);
/// Longest wait for a request's header, and therefore between two requests on a connection.
const HEAD_TIMEOUT: Duration = Duration::from_secs(75);
/// Pause after a connection could not be accepted.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Opens the configured listener and serves it in one of `tasks` until `shutdown`. Returns its address; `None` if the
/// listener is disabled, or if the default port is taken.
pub fn open(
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

/// Reads the settings of the listener as [`open`] does.
pub fn check(config: &BrokerConfig) -> Result<(), ListenError> {
    if !config.http_listener().trim().is_empty() {
        encryption(config)?;
    }
    Ok(())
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
        let (mut connections, mut kept) = (JoinSet::new(), Connections::default());
        loop {
            let may_accept = connections.len() < CONNECTIONS;
            let accepted = tokio::select! {
                () = shutdown.cancelled() => return,
                Some(_) = connections.join_next(), if !connections.is_empty() => continue,
                accepted = socket.accept(), if may_accept => accepted,
            };
            match accepted {
                Ok(accepted) => drop(connections.spawn(Arc::clone(&self).serve(accepted, kept.admit()))),
                Err(error) => {
                    debug!(%error, "connection not accepted");
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    }

    async fn serve(self: Arc<Self>, accepted: Accepted, activity: Arc<Activity>) {
        let (address, is_local) = (accepted.peer().ip(), accepted.is_local());
        let opening = async {
            let tls = match &self.tls {
                Some(_) if is_local && is_unencrypted(&accepted).await => None,
                tls => tls.as_deref(),
            };
            (handshake::open(accepted, tls).await, tls.is_some())
        };
        let (stream, is_encrypted) = match activity.replaced.run_until_cancelled(opening).await {
            Some((Ok(stream), is_encrypted)) => (stream, is_encrypted),
            Some((Err(error), _)) => return debug!(%error, "HTTP connection ended"),
            None => return,
        };
        let peer = HttpPeer { address, is_encrypted };
        let answering = service_fn(|request: Request<Incoming>| {
            let (server, activity) = (Arc::clone(&self), Arc::clone(&activity));
            async move {
                activity.set_busy(true);
                let response = match server.node.pages.get().filter(|pages| pages.serves(&request)) {
                    Some(pages) => pages.answer(request, peer).await,
                    None => {
                        let (method, uri, headers) = (request.method(), request.uri(), request.headers());
                        let is_local = is_local && !is_from_proxy(address, headers);
                        let viewer = Viewer { address, is_local, headers };
                        answer(&*server.node, &server.viewers, &viewer, method, uri).await
                    }
                };
                activity.set_busy(false);
                Ok::<_, Infallible>(response)
            }
        });
        let serving = http1::Builder::new()
            .timer(TokioTimer::new())
            .header_read_timeout(HEAD_TIMEOUT)
            .serve_connection(TokioIo::new(stream), answering);
        let mut serving = std::pin::pin!(serving);
        match activity.replaced.run_until_cancelled(serving.as_mut()).await {
            Some(Ok(())) => {}
            Some(Err(error)) => debug!(%error, "HTTP connection ended"),
            None => {
                // Closes an idle connection at once, and another one after its response.
                serving.as_mut().graceful_shutdown();
                let _ = tokio::time::timeout(FINISHING, serving).await;
            }
        }
    }
}

/// Whether a client begins without TLS. On this machine it may: health checks need not know the certificate.
async fn is_unencrypted(accepted: &Accepted) -> bool {
    let mut first = [0];
    let peeked = tokio::time::timeout(HEAD_TIMEOUT, accepted.peek(&mut first)).await;
    matches!(peeked, Ok(Ok(1))) && first[0] != handshake::TLS
}
