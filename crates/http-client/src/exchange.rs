//! Requests of any method and size, for a caller that signs and repeats them itself. No redirect is followed.

use std::convert::Infallible;
use std::io;
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use http_body_util::BodyExt;
use hyper::body::{Body, Frame, Incoming, SizeHint};
use hyper::header::{self, HOST, HeaderValue, PROXY_AUTHORIZATION};
use hyper::{Request, Response};
use milena_tls::Settings;
use milena_tls::rustls::ClientConfig;
use tokio::time::timeout;

use crate::address::Url;
use crate::connections::{Connections, Sender};
use crate::{FetchError, Proxies, TIMEOUT, USER_AGENT};

const MAX_ANSWER_BYTES: usize = 1 << 30;
/// A body is sent in frames of this size, each of which shows that the server still reads.
const FRAME_BYTES: usize = 256 << 10;
/// So much of a body may lie in the buffers of sockets, where its progress cannot be seen.
const BUFFERED_BYTES: u64 = 8 << 20;
/// The slowest connection over which those bytes still arrive in time.
const BYTES_PER_SECOND: u64 = 100_000;

/// A client with a pool of connections. It trusts the servers that the machine trusts, and gives a request up when the
/// server has taken or sent nothing for 10 s, or for longer after a large body.
#[derive(Debug, Default)]
pub struct WebClient {
    connections: Arc<Connections>,
    tls: OnceLock<Arc<ClientConfig>>,
}

/// The body of a request.
#[derive(Debug, Clone, Default)]
pub(crate) struct Pieces {
    /// The next one last.
    rest: Vec<Bytes>,
    has_moved: Arc<AtomicBool>,
}

impl WebClient {
    /// Sends a request with a whole address, and reads the answer. The request may be sent twice.
    pub async fn exchange(&self, request: Request<Vec<Bytes>>) -> Result<Response<Bytes>, FetchError> {
        let url = Url::parse(&request.uri().to_string())
            .ok_or_else(|| io::Error::other("the address is not one of HTTP"))?;
        let (sender, answer) = self.send(&url, request.map(Pieces::new)).await?;
        let (head, mut body) = answer.into_parts();
        let mut bytes = BytesMut::with_capacity((body.size_hint().lower() as usize).min(MAX_ANSWER_BYTES));
        while let Some(frame) = timeout(TIMEOUT, body.frame()).await.map_err(|_| FetchError::Slow)? {
            bytes.extend_from_slice(&frame?.into_data().unwrap_or_default());
            if bytes.len() > MAX_ANSWER_BYTES {
                return Err(io::Error::other("the answer is longer than a GiB").into());
            }
        }
        self.connections.keep(&url.origin, sender);
        Ok(Response::from_parts(head, bytes.freeze()))
    }

    async fn send(
        &self,
        url: &Url,
        mut request: Request<Pieces>,
    ) -> Result<(Sender, Response<Incoming>), FetchError> {
        let (server, proxy) = (&url.origin, Proxies::installed().to(&url.origin)?);
        request.headers_mut().entry(HOST).or_insert(url.authority.parse().map_err(io::Error::other)?);
        request.headers_mut().entry(header::USER_AGENT).or_insert(HeaderValue::from_static(USER_AGENT));
        match proxy.as_ref().filter(|_| !server.is_encrypted) {
            Some(proxy) => {
                request.headers_mut().extend(proxy.authorization.clone().map(|it| (PROXY_AUTHORIZATION, it)))
            }
            None => *request.uri_mut() = url.path.parse().map_err(io::Error::other)?,
        }
        // A server may close an idle connection at any time, so a failure on one says nothing.
        if let Some(sender) = self.connections.take(server) {
            match answer(sender, request.clone()).await {
                Err(FetchError::Http(_)) => {}
                answer => return answer,
            }
        }
        let tls = server.is_encrypted.then(|| self.tls()).transpose()?;
        let opened = timeout(TIMEOUT, self.connections.open(server, proxy.as_ref(), tls)).await;
        answer(opened.map_err(|_| FetchError::Slow)??, request).await
    }

    fn tls(&self) -> io::Result<Arc<ClientConfig>> {
        if let Some(config) = self.tls.get() {
            return Ok(Arc::clone(config));
        }
        let config = Settings::default().client().map_err(io::Error::other)?.config;
        Ok(Arc::clone(self.tls.get_or_init(|| config)))
    }
}

async fn answer(
    mut sender: Sender,
    request: Request<Pieces>,
) -> Result<(Sender, Response<Incoming>), FetchError> {
    timeout(TIMEOUT, sender.ready()).await.map_err(|_| FetchError::Slow)??;
    let has_moved = Arc::clone(&request.body().has_moved);
    let unseen = request.body().size_hint().lower().min(BUFFERED_BYTES);
    let patience = TIMEOUT + Duration::from_secs(unseen / BYTES_PER_SECOND);
    let mut answer = pin!(sender.send_request(request));
    loop {
        match timeout(patience, &mut answer).await {
            Ok(answer) => return Ok((sender, answer?)),
            Err(_) if has_moved.swap(false, Ordering::Relaxed) => {}
            Err(_) => return Err(FetchError::Slow),
        }
    }
}

impl Pieces {
    pub fn new(pieces: Vec<Bytes>) -> Self {
        Self {
            rest: pieces.into_iter().rev().filter(|it| !it.is_empty()).collect(),
            has_moved: Arc::default(),
        }
    }
}

impl Body for Pieces {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        self.has_moved.store(true, Ordering::Relaxed);
        let frame = self.rest.last_mut().map(|it| it.split_to(it.len().min(FRAME_BYTES)));
        self.rest.pop_if(|it| it.is_empty());
        Poll::Ready(frame.map(|it| Ok(Frame::data(it))))
    }

    fn is_end_stream(&self) -> bool {
        self.rest.is_empty()
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.rest.iter().map(|it| it.len() as u64).sum())
    }
}
