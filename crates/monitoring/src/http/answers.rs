//! The answer to each path.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http_body_util::Full;
use hyper::header::{CONTENT_TYPE, HeaderValue, WWW_AUTHENTICATE};
use hyper::{Method, Response, StatusCode, Uri};
use milena_http::{HttpPages, HttpPeer, HttpRequest, HttpResponse};
use milena_reports::EventFilter;
use milena_server_common::task;
use tokio::sync::Semaphore;

use super::exposition::{self, Scrape};
use super::probe::Probed;
use super::viewers::{Denied, Viewer, Viewers, is_from_proxy};

/// Pages of metrics that are made at once. Each holds a thread if a disk stops meanwhile.
const MOST_RENDERINGS: usize = 8;

/// Probes, metrics and events of a node, and the answer to every path that has no other page.
pub(super) struct NodePages {
    node: Arc<dyn Probed>,
    viewers: Viewers,
    renderings: Arc<Semaphore>,
}

impl NodePages {
    pub(super) fn new(node: Arc<dyn Probed>, viewers: Viewers) -> Self {
        Self { node, viewers, renderings: Arc::new(Semaphore::new(MOST_RENDERINGS)) }
    }
}

impl HttpPages for NodePages {
    fn serves(&self, _request: &HttpRequest) -> bool {
        true
    }

    fn answer(&self, request: HttpRequest, peer: HttpPeer) -> BoxFuture<'_, HttpResponse> {
        Box::pin(async move {
            let (address, headers) = (peer.address, request.headers());
            let is_local = milena_http::is_local(&request) && !is_from_proxy(address, headers);
            let viewer = Viewer { address, is_local, headers };
            answer((&self.node, &self.renderings), &self.viewers, &viewer, request.method(), request.uri())
                .await
        })
    }
}

pub(super) async fn answer(
    (shared, renderings): (&Arc<dyn Probed>, &Arc<Semaphore>),
    viewers: &Viewers,
    viewer: &Viewer<'_>,
    method: &Method,
    uri: &Uri,
) -> HttpResponse {
    let node = &**shared;
    if method != Method::GET && method != Method::HEAD {
        return text(StatusCode::METHOD_NOT_ALLOWED, "only GET\n");
    }
    let path = uri.path();
    match path {
        "/livez" => text(StatusCode::OK, "ok\n"),
        "/readyz" | "/safe-to-stop" => {
            let readiness = node.readiness();
            let (is_fine, word) = match path {
                "/readyz" if readiness.is_ready() => (true, "ready\n"),
                "/readyz" => (false, "not ready\n"),
                _ if uri.query() == Some("ignore=readiness") && !readiness.is_needed() => {
                    (true, "safe to stop\n")
                }
                _ if readiness.may_stop() => (true, "safe to stop\n"),
                _ => (false, "not safe to stop\n"),
            };
            let code = if is_fine { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
            match viewers.may_see_reasons(viewer, node).await {
                true => text(code, readiness.to_string()),
                false => text(code, word),
            }
        }
        "/metrics" => match viewers.check(viewer, node).await {
            Ok(()) => {
                let turn = Arc::clone(renderings).acquire_owned().await;
                let (node, scrape) = (Arc::clone(shared), Scrape::parse(uri.query().unwrap_or_default()));
                let Some(page) = task::blocking(move || (node.metrics(scrape), turn).0).await else {
                    return text(StatusCode::SERVICE_UNAVAILABLE, "the node stops\n");
                };
                let mut response = text(StatusCode::OK, page);
                response
                    .headers_mut()
                    .insert(CONTENT_TYPE, HeaderValue::from_static(exposition::CONTENT_TYPE));
                response
            }
            Err(denied) => refuse(denied),
        },
        "/events" => match viewers.check(viewer, node).await {
            Ok(()) => events(node, uri.query().unwrap_or_default()).await,
            Err(denied) => refuse(denied),
        },
        "/" => text(StatusCode::OK, "/livez\n/readyz\n/safe-to-stop\n/metrics\n/events\n"),
        _ => text(StatusCode::NOT_FOUND, "there are /livez, /readyz, /safe-to-stop, /metrics and /events\n"),
    }
}

async fn events(node: &dyn Probed, query: &str) -> HttpResponse {
    let Some(timeline) = node.timeline() else { return text(StatusCode::SERVICE_UNAVAILABLE, "starting\n") };
    let Some(filter) = event_filter(query) else {
        return text(
            StatusCode::BAD_REQUEST,
            "parameters are since and until in milliseconds since 1970, kind and limit\n",
        );
    };
    let events = serde_json::to_vec(&timeline.read(filter).await).expect("events have only text as keys");
    let mut response = text(StatusCode::OK, events);
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response
}

fn event_filter(query: &str) -> Option<EventFilter> {
    let mut filter = EventFilter::default();
    for pair in query.split_terminator('&') {
        match pair.split_once('=')? {
            ("since", ms) => filter.since_ms = ms.parse().ok()?,
            ("until", ms) => filter.until_ms = ms.parse().ok()?,
            ("kind", kinds) => filter.kinds.extend(kinds.split(',').map(str::to_owned)),
            ("limit", count) => filter.limit = count.parse().ok()?,
            _ => return None,
        }
    }
    Some(filter)
}

fn refuse(denied: Denied) -> HttpResponse {
    match denied {
        Denied::Remote => {
            text(StatusCode::FORBIDDEN, "only shown on the broker's machine; milena.http.auth changes that\n")
        }
        Denied::Password => {
            let mut response =
                text(StatusCode::UNAUTHORIZED, "needs name and password of a user of the cluster\n");
            let realm = HeaderValue::from_static("Basic realm=\"milena\", charset=\"UTF-8\"");
            response.headers_mut().insert(WWW_AUTHENTICATE, realm);
            response
        }
        Denied::Permission(principal) => {
            let allow =
                format!("kafka-acls --add --allow-principal '{principal}' --operation Describe --cluster");
            text(
                StatusCode::FORBIDDEN,
                format!("{principal} may not describe the cluster; allow it: {allow}\n"),
            )
        }
        Denied::Starting => text(StatusCode::SERVICE_UNAVAILABLE, "starting: the users are not known yet\n"),
    }
}

fn text(code: StatusCode, body: impl Into<Bytes>) -> HttpResponse {
    let mut response = Response::new(Full::new(body.into()));
    *response.status_mut() = code;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    response
}
