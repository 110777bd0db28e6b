//! Runs the console on one thread of its own. A search therefore takes no thread from a broker's clients. The first request
//! starts the thread, and it ends with all its connections and caches when no further one comes.

use std::net::IpAddr;
use std::rc::Rc;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::BoxFuture;
use hyper::StatusCode;
use hyper::header::{ACCEPT, CONNECTION, HeaderValue};
use milena_http::limits::{RequestLimit, RequestPermit};
use milena_http::{ConnectionLimits, HttpPages, HttpPeer, HttpServer, Routes, Unencrypted};
use milena_transport::Listener;
use tokio::sync::{mpsc, oneshot};
use tokio::task::{LocalSet, spawn_local};
use tokio::time::timeout;

use crate::http::{self, HttpRequest, HttpResponse, PageRequest, PathPrefix, PublicUrl, ROOT};
use crate::options::ConsoleOptions;
use crate::routes;
use crate::sessions::Sessions;
use crate::sign_on::SignOn;
use crate::visit::Site;

/// Requests in progress. A broker's HTTP port has more connections, so that probes are answered meanwhile.
const REQUESTS: usize = 40;
/// Limits of a port that serves only the console.
const OWN_PORT: ConnectionLimits =
    ConnectionLimits { connections: 4 * REQUESTS, header_timeout: Duration::from_secs(30) };
/// Time without a request after which the thread ends. No request takes as long.
const IDLE: Duration = routes::TIMEOUT.saturating_add(Duration::from_secs(10));

type PageJob = (PageRequest, oneshot::Sender<HttpResponse>, RequestPermit);

/// The console of one cluster.
#[derive(Clone)]
pub struct Console {
    options: Arc<ConsoleOptions>,
    prefix: PathPrefix,
    public_url: Option<Arc<PublicUrl>>,
    registry_url: Option<String>,
    sign_on: Option<Arc<SignOn>>,
    sessions: Arc<Sessions>,
    requests: RequestLimit,
    /// The queue of the thread, while that runs. Bounded by `requests`.
    queue: Arc<Mutex<Option<mpsc::UnboundedSender<PageJob>>>>,
}

impl Console {
    /// Starts nothing and connects nowhere.
    pub fn new(options: ConsoleOptions) -> Self {
        Self {
            options: Arc::new(options),
            prefix: PathPrefix::default(),
            public_url: None,
            registry_url: None,
            sign_on: None,
            sessions: Arc::new(Sessions::new()),
            requests: RequestLimit::new(REQUESTS),
            queue: Arc::default(),
        }
    }

    /// This console for browsers that reach it under a prefix.
    pub fn below(self, prefix: PathPrefix) -> Self {
        Self { prefix, ..self }
    }

    /// This console for browsers that reach it at the origin of this address. [`Console::below`] sets the prefix.
    pub fn with_public_url(self, url: Option<PublicUrl>) -> Self {
        Self { public_url: url.map(Arc::new), ..self }
    }

    /// This console, which tells programs this address of the cluster's own registry.
    pub fn with_registry_url(self, registry_url: Option<String>) -> Self {
        Self { registry_url, ..self }
    }

    /// This console, which also lets viewers in by tokens.
    pub fn with_sign_on(self, sign_on: Option<SignOn>) -> Self {
        Self { sign_on: sign_on.map(Arc::new), ..self }
    }

    /// Whether a request is for the console: one below its `prefix`, or that of a browser for `/`.
    pub fn serves(prefix: &PathPrefix, request: &HttpRequest) -> bool {
        let is_browser =
            request.headers().get(ACCEPT).is_some_and(|it| it.as_bytes().starts_with(b"text/html"));
        let path = prefix.removed_from(request.uri().path());
        path.starts_with(ROOT.trim_end_matches('/')) || (path == "/" && is_browser)
    }

    /// Answers a request from `address`.
    pub fn answer(
        &self,
        request: HttpRequest,
        address: IpAddr,
        is_encrypted: bool,
    ) -> BoxFuture<'_, HttpResponse> {
        Box::pin(async move {
            let answered = self.pass_on(request, address, is_encrypted).await;
            let mut response =
                answered.unwrap_or_else(|(status, why)| http::response(status, http::TEXT, why));
            // Browsers keep six connections each; ten viewers would leave none for probes.
            response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
            response
        })
    }

    /// Serves a port of its own, for ever.
    pub fn listen(self, listener: Listener) -> BoxFuture<'static, ()> {
        let routes = Arc::new(Routes::new(Arc::new(self)));
        Arc::new(HttpServer { routes, handshake: Box::new(Unencrypted), limits: OWN_PORT }).serve(listener)
    }

    async fn pass_on(
        &self,
        request: HttpRequest,
        address: IpAddr,
        is_encrypted: bool,
    ) -> Result<HttpResponse, (StatusCode, &'static str)> {
        let busy = (StatusCode::SERVICE_UNAVAILABLE, "the console is busy; try again in a moment\n");
        let permit = self.requests.admit().ok_or(busy)?;
        let asked =
            PageRequest::read(request, &self.prefix, self.public_url.clone(), address, is_encrypted).await?;
        let (answer, answered) = oneshot::channel();
        self.enqueue((asked, answer, permit));
        answered
            .await
            .map_err(|_| (StatusCode::INTERNAL_SERVER_ERROR, "the console could not make this page\n"))
    }

    /// If no thread can be started, the job is dropped, which its sender notices.
    fn enqueue(&self, job: PageJob) {
        let mut queue = self.queue.lock().unwrap();
        queue.take_if(|it| it.is_closed());
        let queue = queue.get_or_insert_with(|| {
            let ((sender, jobs), console) = (mpsc::unbounded_channel(), self.clone());
            let _ = std::thread::Builder::new().name("console".to_owned()).spawn(move || {
                if let Ok(runtime) = tokio::runtime::Builder::new_current_thread().enable_all().build() {
                    LocalSet::new().block_on(&runtime, console.work(jobs));
                }
            });
            sender
        });
        let _ = queue.send(job);
    }

    async fn work(self, mut jobs: mpsc::UnboundedReceiver<PageJob>) {
        self.prefix.adopt();
        let site = Rc::new(Site {
            registry_url: self.registry_url,
            sign_on: self.sign_on,
            ..Site::new(self.options, self.sessions)
        });
        loop {
            if let Ok(Some((asked, mut answer, permit))) = timeout(IDLE, jobs.recv()).await {
                let site = Rc::clone(&site);
                spawn_local(async move {
                    tokio::select! {
                        response = routes::answer(&site, &asked) => drop(answer.send(response)),
                        // A search ends when its browser stops it. An action is never left half done.
                        () = answer.closed(), if !asked.is_post => {}
                    }
                    drop(permit);
                });
                continue;
            }
            let mut queue = self.queue.lock().unwrap();
            if jobs.is_empty() {
                *queue = None;
                return;
            }
        }
    }
}

impl HttpPages for Console {
    fn serves(&self, request: &HttpRequest) -> bool {
        Self::serves(&self.prefix, request)
    }

    fn answer(&self, request: HttpRequest, peer: HttpPeer) -> BoxFuture<'_, HttpResponse> {
        Console::answer(self, request, peer.address, peer.is_encrypted)
    }
}
