//! Accepts the connections of one port, and passes their requests to its routes.

use std::convert::Infallible;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use milena_transport::{Accepted, Listener, Stream};
use tokio::task::JoinSet;
use tracing::debug;

use crate::connections::{Activity, Connections};
use crate::{HttpPeer, HttpRequest, Routes, streams};

/// Longest time in which a replaced connection may finish its response.
const FINISHING: Duration = Duration::from_secs(2);
/// Pause after a connection could not be accepted.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// The server of one port.
pub struct HttpServer {
    /// Which pages answer.
    pub routes: Arc<Routes>,
    /// How connections begin.
    pub handshake: Box<dyn Handshake>,
    /// Limits for each socket.
    pub limits: ConnectionLimits,
}

/// Limits for the connections of one socket.
#[derive(Debug, Clone, Copy)]
pub struct ConnectionLimits {
    /// Most connections that are kept open, at least 1. A further one replaces the one that has been idle for longest. As
    /// many again may be finishing a response.
    pub connections: usize,
    /// Longest wait for a request's header, and therefore between two requests on a connection.
    pub header_timeout: Duration,
}

/// Prepares a connection for requests.
pub trait Handshake: Send + Sync {
    /// Returns the stream, and whether it is encrypted.
    fn open(&self, accepted: Accepted) -> BoxFuture<'_, io::Result<(Stream, bool)>>;
}

/// The handshake of a port without TLS.
pub struct Unencrypted;

impl Handshake for Unencrypted {
    fn open(&self, accepted: Accepted) -> BoxFuture<'_, io::Result<(Stream, bool)>> {
        Box::pin(async move { Ok((accepted.open().await?, false)) })
    }
}

/// Marks the requests of a connection from this machine.
#[derive(Clone, Copy)]
struct Local;

/// Whether the connection of a request comes from this machine. It may be that of a proxy.
pub fn is_local(request: &HttpRequest) -> bool {
    request.extensions().get::<Local>().is_some()
}

#[derive(Clone)]
struct ClientCertificate(Arc<[u8]>);

/// The certificate that the handshake of a request's connection has accepted, as DER.
pub fn client_certificate(request: &HttpRequest) -> Option<&[u8]> {
    request.extensions().get().map(|it: &ClientCertificate| &*it.0)
}

impl HttpServer {
    /// Serves one socket for as long as the future is polled. Its connections end with it.
    pub fn serve(self: Arc<Self>, socket: Listener) -> BoxFuture<'static, ()> {
        Box::pin(self.accept(socket))
    }

    async fn accept(self: Arc<Self>, socket: Listener) {
        let (mut tasks, mut open) = (JoinSet::new(), Connections::new(self.limits.connections));
        loop {
            let may_accept = tasks.len() < 2 * self.limits.connections;
            let accepted = tokio::select! {
                Some(_) = tasks.join_next(), if !tasks.is_empty() => continue,
                accepted = socket.accept(), if may_accept => accepted,
            };
            match accepted {
                Ok(accepted) => drop(tasks.spawn(Arc::clone(&self).connection(accepted, open.admit()))),
                Err(error) => {
                    debug!(%error, "connection not accepted");
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    }

    async fn connection(self: Arc<Self>, accepted: Accepted, activity: Arc<Activity>) {
        let (address, is_local) = (accepted.peer().ip(), accepted.is_local());
        let (stream, is_encrypted) =
            match activity.replaced.run_until_cancelled(self.handshake.open(accepted)).await {
                Some(Ok(opened)) => opened,
                Some(Err(error)) => return debug!(%error, "HTTP connection ended"),
                None => return,
            };
        let peer = HttpPeer { address, is_encrypted };
        let certificate = stream.peer_certificate().map(|it| ClientCertificate(it[..].into()));
        let answering = service_fn(|mut request: HttpRequest| {
            if let Some(certificate) = &certificate {
                request.extensions_mut().insert(certificate.clone());
            }
            if is_local {
                request.extensions_mut().insert(Local);
            }
            let (pages, activity) = (self.routes.pages_for(&request), Arc::clone(&activity));
            async move {
                activity.set_busy(true);
                let response = pages.answer(request, peer).await;
                Ok::<_, Infallible>(streams::with_body(response, activity))
            }
        });
        let serving = http1::Builder::new()
            .timer(TokioTimer::new())
            .header_read_timeout(self.limits.header_timeout)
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

#[cfg(test)]
mod tests {
    use hyper::StatusCode;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;
    use crate::limits::{BodyError, read_body};
    use crate::{HttpPages, HttpResponse};

    /// Answers with its name, and refuses bodies of more than four bytes.
    struct Named(&'static str);

    impl HttpPages for Named {
        fn serves(&self, request: &HttpRequest) -> bool {
            request.uri().query() != Some(self.0)
        }

        fn answer(&self, request: HttpRequest, _peer: HttpPeer) -> BoxFuture<'_, HttpResponse> {
            Box::pin(async move {
                assert!(is_local(&request));
                let mut response = HttpResponse::new(self.0.into());
                if read_body(request.into_body(), 4, Duration::from_secs(600)).await
                    == Err(BodyError::TooLarge)
                {
                    *response.status_mut() = StatusCode::PAYLOAD_TOO_LARGE;
                }
                response
            })
        }
    }

    #[tokio::test]
    async fn longest_prefix_that_serves_a_request_answers_it() {
        let routes = Arc::new(Routes::new(Arc::new(Named("fallback"))));
        let socket = milena_transport::bind("127.0.0.1", 0).unwrap().into_iter().next().unwrap();
        milena_transport::listen(&socket).unwrap();
        let address = socket.local_addr().unwrap();
        let limits = ConnectionLimits { connections: 8, header_timeout: Duration::from_secs(600) };
        let server = HttpServer { routes: Arc::clone(&routes), handshake: Box::new(Unencrypted), limits };
        tokio::spawn(Arc::new(server).serve(Listener::new(socket).unwrap()));
        for (prefix, name) in [("/a", "short"), ("/a/b/", "long"), ("/a", "second")] {
            routes.add(prefix, Arc::new(Named(name)));
        }
        for (path, body, want) in [
            ("/", "", ("200", "fallback")),
            ("/ab", "", ("200", "fallback")),
            ("/a", "", ("200", "short")),
            ("/a/c?short", "", ("200", "second")),
            ("/a/b/c", "1234", ("200", "long")),
            ("/a/b?long", "", ("200", "short")),
            ("/a/b", "12345", ("413", "long")),
        ] {
            let mut stream = milena_transport::connect_to(address).await.unwrap();
            let length = body.len();
            let request = format!(
                "POST {path} HTTP/1.1\r\nconnection: close\r\ncontent-length: {length}\r\n\r\n{body}"
            );
            stream.write_all(request.as_bytes()).await.unwrap();
            let mut response = String::new();
            stream.read_to_string(&mut response).await.unwrap();
            assert_eq!((&response[9..12], response.rsplit("\r\n").next().unwrap()), want, "{path}");
        }
    }
}
