//! Accepts client connections, within limits that all listeners share.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use milena_security::{MappingRules, Principal};
use milena_tls::Certificate;
use milena_transport::{Accepted, Listener, Stream};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tracing::{debug, info, warn};

use crate::api::context::Session;
use crate::api::services::Services;
use crate::network::connection::{self, Limits};
use crate::network::connection_limit::ConnectionLimit;
use crate::network::dispatch::Dispatcher;
use crate::network::frames::FrameReader;
use crate::network::handshake::{self, Rejection};
use crate::network::listener_sasl::ListenerSasl;
use crate::network::listener_tls::ListenerTls;
use crate::network::login::{self, Refused};
use crate::network::pending_logins::PendingLogin;
use crate::network::session_login::SessionLogin;
use crate::network::unserved_clients::UnservedClients;

/// Pause after a failed accept, for example when no file descriptor is free.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// How clients enter by a listener.
pub(crate) struct Entrance {
    /// Name of the listener.
    pub(crate) name: Arc<str>,
    /// Key and certificates, if connections are encrypted.
    pub(crate) tls: Option<Arc<ListenerTls>>,
    /// The logins, if clients must log in.
    pub(crate) sasl: Option<Arc<ListenerSasl>>,
    /// Makes names of the subjects of clients' certificates.
    pub(crate) names: MappingRules,
    /// When each of these names was last logged.
    pub(crate) principals: UnservedClients,
    /// Counts the connections of this listener alone.
    pub(crate) connection_limit: Arc<ConnectionLimit>,
    /// Its own `max.connections`, if it has one.
    pub(crate) max_connections: usize,
}

impl Entrance {
    /// Whether a client has to prove something before it is served.
    fn has_logins(&self) -> bool {
        self.sasl.is_some() || self.tls.is_some()
    }
}

/// Accepts connections on one socket until `closing`. Accepted connections are served until `shutdown`.
pub(crate) async fn accept(
    socket: std::net::TcpListener,
    entrance: Arc<Entrance>,
    services: Arc<Services>,
    limits: Limits,
    closing: CancellationToken,
    shutdown: CancellationToken,
) -> io::Result<()> {
    let listener = Listener::new(socket)?;
    let mut connections = JoinSet::new();
    loop {
        let max_connections = || services.cluster.settings().max_connections().max(0) as usize;
        let next = async {
            entrance.connection_limit.free(|| entrance.max_connections).await;
            if entrance.has_logins() {
                limits.pending_logins.free(limits.connection_limit.most(max_connections())).await;
            }
            limits.connection_limit.free(max_connections).await;
            limits.connection_limit.due().await;
            listener.accept().await
        };
        let accepted = tokio::select! {
            () = closing.cancelled() => break,
            () = shutdown.cancelled() => break,
            accepted = next => accepted,
            Some(_) = connections.join_next(), if !connections.is_empty() => continue,
        };
        match accepted {
            Ok(accepted) => {
                let permits = (limits.connection_limit.take(), entrance.connection_limit.take());
                let rate = services.cluster.settings().max_connection_creation_rate();
                limits.connection_limit.began(rate.max(0) as usize);
                let Some(gated) = limits.connection_gate.admit(&accepted) else {
                    accepted.reset();
                    continue;
                };
                let (services, entrance) = (Arc::clone(&services), Arc::clone(&entrance));
                let (limits, shutdown) = (limits.clone(), shutdown.clone());
                let pending = entrance.has_logins().then(|| {
                    let most = limits.connection_limit.most(max_connections());
                    limits.pending_logins.begin(most, &shutdown)
                });
                connections.spawn(async move {
                    let counted = Arc::clone(&services);
                    let _counted = (counted.meters.connected(&entrance.name), gated, permits);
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
                        serve(accepted, &entrance, services, &limits, pending, shutdown).await
                    {
                        counted.meters.failed_authentications.add(refusal.is_failure().into());
                        log_refusal(&refusal, peer, &entrance.name, &limits);
                    }
                });
            }
            Err(error) => {
                warn!(%error, listener = %entrance.name, "connection not accepted");
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
    drop(listener);
    // The connections do not watch the token themselves: that would take its lock for every request.
    shutdown.run_until_cancelled(async { while connections.join_next().await.is_some() {} }).await;
    connections.shutdown().await;
    Ok(())
}

/// Serves one client: its handshake, its login, then its requests.
async fn serve(
    accepted: Accepted,
    entrance: &Entrance,
    services: Arc<Services>,
    limits: &Limits,
    pending: Option<PendingLogin>,
    shutdown: CancellationToken,
) -> Result<(), Rejection> {
    let peer = accepted.peer();
    let end = pending.as_ref().map_or(&shutdown, |pending| &pending.end);
    let opening = handshake::open(accepted, entrance.tls.as_deref());
    let Some(opened) = end.run_until_cancelled(opening).await else { return Ok(()) };
    let mut stream = opened?;
    let session = |principal| Session::new(Arc::clone(&entrance.name), peer, principal, &services);
    let dispatcher =
        |principal| Dispatcher::new(Arc::clone(&services), session(principal), Arc::clone(&limits.unserved));
    let Some(sasl) = &entrance.sasl else {
        let principal = principal_of(&stream, &entrance.names)?;
        if stream.peer_certificate().is_some()
            && entrance.principals.is_due(principal.to_string(), Instant::now())
        {
            // openssl prints a subject in another order than access control lists need it.
            info!(%peer, listener = &*entrance.name, principal = principal.as_str(), "client with a certificate connected");
        }
        let dispatcher = dispatcher(principal);
        services.meters.successful_authentications.add(entrance.has_logins().into());
        drop(pending);
        let frames = FrameReader::new(limits.request_max_bytes, &limits.budget);
        connection::serve(stream, frames, dispatcher, limits.clone()).await;
        return Ok(());
    };
    let pending = pending.expect("a listener with logins counts those that are pending");
    let mut frames = FrameReader::for_login(sasl.max_token, &limits.login_budget);
    let stranger = dispatcher(Principal::anonymous());
    // Boxed, so that the task of a client without a login has no room for one.
    let versions = |frame| stranger.start(frame, true);
    let login = Box::pin(login::login(peer.ip(), &pending, &mut stream, &mut frames, sasl, versions));
    let Some(identity) = pending.end.run_until_cancelled(login).await else { return Ok(()) };
    let identity = identity?;
    services.meters.successful_authentications.add(1);
    drop(pending);
    let (principal, has_token) = (identity.principal.clone(), identity.delegation_token.is_some());
    let login = Arc::new(SessionLogin::new(peer.ip(), Arc::clone(sasl), identity));
    let frames = frames.with_limits(limits.request_max_bytes, &limits.budget);
    let dispatcher =
        stranger.with_login(Session { has_token, ..session(principal.clone()) }, Arc::clone(&login));
    let is_revoked = tokio::select! {
        () = connection::serve(stream, frames, dispatcher, limits.clone()) => false,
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
        Rejection::NotTls(hint) if is_due() => {
            let listener_for_it = limits.alternatives.for_clients(false);
            warn!(%peer, listener, listener_for_it, "client disconnected: this listener needs TLS; {hint}");
        }
        Rejection::Tls(_) | Rejection::Slow | Rejection::Nameless(_) if is_due() => {
            warn!(%peer, listener, event = "login", "client disconnected: {refusal}");
        }
        Rejection::Login(login) if !matches!(login, Refused::Silent) && is_due() => {
            warn!(%peer, listener, event = "login", "client disconnected: {login}");
        }
        _ => debug!(%peer, listener, %refusal, "connection ended before its first request"),
    }
}
