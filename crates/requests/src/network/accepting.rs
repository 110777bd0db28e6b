//! Accepts client connections, within limits that all listeners share.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use milena_host::Instant;
use milena_listeners::handshake::{self, HandshakeError};
use milena_listeners::sasl::ListenerSasl;
use milena_listeners::tls::ListenerTls;
use milena_security::{MappingRules, Mechanism, Principal};
use milena_tls::Certificate;
use milena_transport::ServerSocket;
use milena_transport::{Accepted, Listener, Stream};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::{debug, info, warn};

use crate::api::context::Session;
use crate::api::private_requests::PrivateRequests;
use crate::api::services::Services;
use crate::network::connection::{self, Limits};
use crate::network::dispatch::Dispatcher;
use crate::network::dispatch::unserved_clients::UnservedClients;
use crate::network::frames::{FrameError, FrameReader};
use crate::network::limits::admission::{Admission, Places};
use crate::network::limits::connection_limit::ConnectionLimit;
use crate::network::login::pending_logins::PendingLogin;
use crate::network::login::session_login::SessionLogin;
use crate::network::login::{self, Refused};

/// Pause after a failed accept, for example when no file descriptor is free.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
const RATE: &str = "max.connection.creation.rate";

/// A listener for clients: how they are let in, and how many.
pub struct ClientListener {
    pub name: Arc<str>,
    /// Key and certificates, if connections are encrypted.
    pub tls: Option<Arc<ListenerTls>>,
    /// The logins, if clients must log in.
    pub sasl: Option<Arc<ListenerSasl>>,
    /// Makes names of the subjects of clients' certificates.
    pub names: MappingRules,
    /// When each of these names was last logged.
    pub principals: UnservedClients,
    /// Counts the connections of this listener alone.
    pub connection_limit: Arc<ConnectionLimit>,
    /// Its own `max.connections` at the start, if it has one.
    pub max_connections: usize,
    /// Answers the requests of Milena's own tools.
    pub private_requests: Arc<dyn PrivateRequests>,
}

impl ClientListener {
    /// Whether a client has to prove something before it is served.
    fn has_logins(&self) -> bool {
        self.sasl.is_some() || self.tls.is_some()
    }
}

/// Why a connection ended before its first request.
#[derive(Debug, thiserror::Error)]
enum Rejection {
    #[error(transparent)]
    Handshake(#[from] HandshakeError),
    /// The subject of the client's certificate.
    #[error("no rule of ssl.principal.mapping.rules makes a name of the client's certificate {0:?}")]
    Nameless(String),
    /// The client has not logged in.
    #[error(transparent)]
    Login(#[from] Refused),
}

impl Rejection {
    /// Whether the client was refused, and has not just left.
    fn is_failure(&self) -> bool {
        match self {
            Self::Handshake(HandshakeError::Silent | HandshakeError::Io(_))
            | Self::Login(Refused::Silent | Refused::Output(_)) => false,
            Self::Login(Refused::Input(error)) => matches!(error, FrameError::Size { .. }),
            Self::Handshake(_) | Self::Nameless(_) | Self::Login(_) => true,
        }
    }
}

/// Accepts connections on one socket until `closing`. Accepted connections are served until `shutdown`.
///
/// The future is boxed here, so that the path of requests is compiled with this crate and not with the one that awaits it.
pub fn accept(
    socket: ServerSocket,
    listener: Arc<ClientListener>,
    services: Arc<Services>,
    limits: Limits,
    closing: CancellationToken,
    shutdown: CancellationToken,
) -> BoxFuture<'static, io::Result<()>> {
    Box::pin(accept_all(socket, listener, services, limits, closing, shutdown))
}

async fn accept_all(
    socket: ServerSocket,
    listener: Arc<ClientListener>,
    services: Arc<Services>,
    limits: Limits,
    closing: CancellationToken,
    shutdown: CancellationToken,
) -> io::Result<()> {
    let socket = Listener::new(socket)?;
    // A scheduled connection ends a little after the task that waits for it.
    let (mut connections, alive) = (JoinSet::new(), TaskTracker::new());
    let places = Arc::new(Places::new(
        Arc::clone(&listener),
        Arc::clone(&services),
        Arc::clone(&limits.connection_limit),
    ));
    loop {
        let next = async {
            if listener.has_logins() && places.has_place() {
                limits.pending_logins.free(places.most()).await;
            }
            limits.connection_limit.acceptable().await;
            limits.connection_limit.due().await;
            listener.connection_limit.due().await;
            socket.accept().await
        };
        let accepted = tokio::select! {
            () = closing.cancelled() => break,
            () = shutdown.cancelled() => break,
            accepted = next => accepted,
            Some(_) = connections.join_next(), if !connections.is_empty() => continue,
        };
        match accepted {
            Ok(accepted) => {
                let (mut admission, close) = places.admit();
                let rate = services.cluster.settings().max_connection_creation_rate();
                limits.connection_limit.began(rate.max(0) as usize);
                if let Some(rate) = services.cluster.settings().limit_of_listener(&listener.name, RATE) {
                    listener.connection_limit.began(rate);
                }
                let Some(gated) = limits.connection_gate.admit(&accepted) else {
                    accepted.reset();
                    continue;
                };
                let (services, listener) = (Arc::clone(&services), Arc::clone(&listener));
                let (limits, shutdown) = (limits.clone(), shutdown.clone());
                let pending = (listener.has_logins() && admission.has_place())
                    .then(|| limits.pending_logins.begin(places.most(), &shutdown));
                let connection = async move {
                    let counted = Arc::clone(&services);
                    let _counted =
                        (admission.has_place().then(|| counted.meters.connected(&listener.name)), gated);
                    let peer = accepted.peer();
                    let settings = Arc::clone(&services.cluster.settings());
                    let _permit = match limits.address_limit.take(peer.ip(), &settings).await {
                        Ok(permit) => permit,
                        Err(most) => return log_surplus(peer, most, &limits),
                    };
                    if let Err(wait) = services.quotas.connected(peer.ip()).await {
                        // Closed at once, the client would connect again at once.
                        tokio::time::sleep(wait).await;
                        return debug!(%peer, ?wait, "client disconnected: connection_creation_rate");
                    }
                    if let Err(refusal) =
                        serve(accepted, &listener, services, &limits, (&mut admission, pending), shutdown)
                            .await
                    {
                        counted.meters.failed_authentications.add(refusal.is_failure().into());
                        log_refusal(&refusal, peer, &listener.name, &limits);
                    }
                };
                let connection: BoxFuture<'static, ()> = match close {
                    None => Box::pin(alive.track_future(connection)),
                    Some(close) => {
                        Box::pin(alive.track_future(close.run_until_cancelled_owned(connection).map(drop)))
                    }
                };
                connections.spawn(milena_scheduler::scheduled(connection));
            }
            Err(error) => {
                warn!(%error, listener = %listener.name, "connection not accepted");
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
    drop(socket);
    // The connections do not watch the token themselves: that would take its lock for every request.
    shutdown.run_until_cancelled(async { while connections.join_next().await.is_some() {} }).await;
    connections.shutdown().await;
    alive.close();
    alive.wait().await;
    Ok(())
}

/// Serves one client: its handshake, its login, then its requests.
async fn serve(
    accepted: Accepted,
    listener: &ClientListener,
    services: Arc<Services>,
    limits: &Limits,
    (admission, mut pending): (&mut Admission, Option<PendingLogin>),
    shutdown: CancellationToken,
) -> Result<(), Rejection> {
    let peer = accepted.peer();
    let end = pending.as_ref().map_or(&shutdown, |pending| &pending.end);
    admission.before_handshake(&accepted).await;
    let opening = handshake::open(accepted, listener.tls.as_deref());
    let Some(opened) = end.run_until_cancelled(opening).await else { return Ok(()) };
    let mut stream = opened?;
    let mut frames = match &listener.sasl {
        Some(sasl) => FrameReader::for_login(sasl.max_token, &limits.login_budget),
        None => FrameReader::new(limits.request_max_bytes, &limits.budget),
    };
    let mut _counted = None;
    if !admission.has_place() {
        if !admission.before_login(&mut stream, &mut frames).await {
            return Ok(());
        }
        _counted = Some(services.meters.connected(&listener.name));
        if admission.has_place() && listener.sasl.is_some() {
            limits.pending_logins.free(admission.places().most()).await;
        }
        pending =
            listener.sasl.as_ref().map(|_| limits.pending_logins.begin(admission.places().most(), &shutdown));
    }
    let session = |principal| Session::new(Arc::clone(&listener.name), peer, principal, &services);
    let dispatcher = |principal| {
        let (private_requests, unserved) =
            (Arc::clone(&listener.private_requests), Arc::clone(&limits.unserved));
        Dispatcher::new(Arc::clone(&services), private_requests, session(principal), unserved)
    };
    let Some(sasl) = &listener.sasl else {
        let principal = principal_of(&stream, &listener.names)?;
        if stream.peer_certificate().is_some()
            && listener.principals.is_due(principal.to_string(), Instant::now())
        {
            // openssl prints a subject in another order than access control lists need it.
            info!(%peer, listener = &*listener.name, principal = principal.as_str(), "client with a certificate connected");
        }
        let dispatcher = dispatcher(principal);
        services.meters.successful_authentications.add(listener.has_logins().into());
        drop(pending);
        admission.after_login(dispatcher.session(), &mut frames).await;
        connection::serve(stream, frames, dispatcher, limits.clone()).await;
        return Ok(());
    };
    let pending = pending.expect("a listener with logins counts those that are pending");
    let stranger = dispatcher(Principal::anonymous());
    // Boxed, so that the task of a client without a login reserves no memory for one.
    let versions = |frame| stranger.start(frame);
    let login = Box::pin(login::login(peer, &pending, &mut stream, &mut frames, sasl, versions));
    let Some(identity) = pending.end.run_until_cancelled(login).await else { return Ok(()) };
    let identity = identity?;
    services.meters.successful_authentications.add(1);
    drop(pending);
    let (has_token, is_of_provider) =
        (identity.delegation_token.is_some(), identity.mechanism == Mechanism::OAuthBearer);
    let principal = match &identity.delegation_token {
        Some(id) => services.access.delegate_by(id, identity.principal.clone()),
        None => identity.principal.clone(),
    };
    let login = Arc::new(SessionLogin::new(peer.ip(), Arc::clone(sasl), identity));
    let mut frames = frames.with_limits(limits.request_max_bytes, &limits.budget);
    let dispatcher = stranger
        .with_login(Session { has_token, is_of_provider, ..session(principal.clone()) }, Arc::clone(&login));
    let is_revoked = tokio::select! {
        () = async {
            admission.after_login(dispatcher.session(), &mut frames).await;
            connection::serve(stream, frames, dispatcher, limits.clone()).await;
        } => false,
        () = login.revoked() => true,
    };
    if let Some(refused) = login.refused() {
        return Err(refused.into());
    }
    if is_revoked {
        info!(
            %peer, user = principal.name(),
            "connection closed: the user is deleted or has another password, or its delegation token has ended"
        );
    }
    Ok(())
}

/// The name of a client that has shown a certificate, or none.
fn principal_of(stream: &Stream, names: &MappingRules) -> Result<Principal, Rejection> {
    let Some(certificate) = stream.peer_certificate() else { return Ok(Principal::anonymous()) };
    let subject = Certificate::read(certificate).map_err(|_| Rejection::Nameless(String::new()))?.subject;
    match names.name(&subject) {
        Some(name) => Ok(Principal::user(&name)),
        None => Err(Rejection::Nameless(subject)),
    }
}

/// Logs that an address has too many connections.
fn log_surplus(peer: SocketAddr, most: usize, limits: &Limits) {
    if limits.unserved.is_due(format!("{} connections", peer.ip()), Instant::now()) {
        warn!(
            %peer, most,
            "client disconnected: its address has as many connections as max.connections.per.ip or its overrides allow"
        );
    }
}

/// Logs why a client gets no connection: from its side it only sees that the connection ends.
fn log_refusal(refusal: &Rejection, peer: SocketAddr, listener: &str, limits: &Limits) {
    let is_due = || limits.unserved.is_due(format!("{} {listener} {refusal}", peer.ip()), Instant::now());
    match refusal {
        Rejection::Handshake(HandshakeError::NotTls(hint)) if is_due() => {
            let listener_for_it = limits.alternatives.for_clients(false);
            warn!(%peer, listener, listener_for_it, "client disconnected: this listener needs TLS; {hint}");
        }
        Rejection::Handshake(HandshakeError::Tls(_) | HandshakeError::Slow) | Rejection::Nameless(_)
            if is_due() =>
        {
            warn!(%peer, listener, event = "login", "client disconnected: {refusal}");
        }
        Rejection::Login(login) if !matches!(login, Refused::Silent) && is_due() => {
            warn!(%peer, listener, event = "login", "client disconnected: {login}");
        }
        _ => debug!(%peer, listener, %refusal, "connection ended before its first request"),
    }
}
