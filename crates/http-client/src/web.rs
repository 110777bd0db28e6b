//! Requests over HTTP/1.1, and their redirects.

use std::sync::Arc;

use bytes::Bytes;
use http_body_util::{BodyExt, Limited};
use hyper::body::Incoming;
use hyper::header::{self, ACCEPT, AUTHORIZATION, CONTENT_TYPE, HOST, LOCATION, PROXY_AUTHORIZATION};
use hyper::{Request, Response, StatusCode};
use milena_tls::Settings;
use milena_tls::rustls::ClientConfig;

use crate::address::{Unencrypted, Url};
use crate::connections::{Connections, Sender};
use crate::exchange::Pieces;
use crate::proxies::{Proxies, Proxy};
use crate::{FetchError, InvalidAddress, MAX_BYTES, TIMEOUT, USER_AGENT};

/// Limit of the characters of a refusal in an error.
const QUOTED_LENGTH: usize = 200;
/// Most redirects of one request.
const REDIRECTS: usize = 10;
/// Some servers have key sets only under the type of RFC 7517, and registries have types of their own.
const DOCUMENT_TYPES: &str = "application/json, application/jwk-set+json;q=0.9, */*;q=0.1";

/// Makes the requests for one setting. Its copies share their connections.
#[derive(Debug, Clone)]
pub(crate) struct Web {
    trust: Trust,
    unencrypted: Unencrypted,
    connections: Arc<Connections>,
}

#[derive(Debug, Clone)]
enum Trust {
    Read(Arc<ClientConfig>),
    /// An unencrypted server needs no truststore, unless it redirects.
    Unread(Settings),
}

/// What is asked of a server.
pub(crate) struct Question {
    pub url: Url,
    /// The value of that header.
    pub authorization: Option<String>,
    /// Makes it a POST. It may be sent twice.
    pub form: Option<String>,
}

impl Web {
    /// A client whose requests begin at the server of `url`.
    pub fn new(url: &Url, tls: &Settings, unencrypted: Unencrypted) -> Result<Self, InvalidAddress> {
        let trust = if url.origin.is_encrypted {
            Trust::Read(tls.client()?.config)
        } else {
            Trust::Unread(tls.clone())
        };
        Ok(Self { trust, unencrypted, connections: Arc::default() })
    }

    /// The body of the answer.
    pub async fn ask(&self, question: Question) -> Result<Vec<u8>, FetchError> {
        let asking = Box::pin(self.follow(question, Proxies::installed()));
        tokio::time::timeout(TIMEOUT, asking).await.unwrap_or(Err(FetchError::Slow))
    }

    /// Asks, and follows redirects.
    pub async fn follow(&self, mut question: Question, proxies: &Proxies) -> Result<Vec<u8>, FetchError> {
        let mut answer = self.exchange(&question, proxies).await?;
        for count in 0.. {
            let Some(location) = location(&answer) else { break };
            // The query may have a signature.
            let to = location.split('?').next().unwrap_or_default().chars().take(QUOTED_LENGTH).collect();
            let next = match count {
                REDIRECTS => Err("there are too many redirects"),
                _ => question.url.redirected(location, self.unencrypted),
            };
            let next = match next {
                Ok(next) => next,
                Err(reason) => return Err(FetchError::Redirect { to, reason: reason.to_owned() }),
            };
            let (is_same_server, repeats) =
                (next.origin == question.url.origin, matches!(answer.status().as_u16(), 307 | 308));
            let loses_login = question.authorization.take_if(|_| !is_same_server).is_some();
            question.form.take_if(|_| !repeats);
            question.url = next;
            answer = match self.exchange(&question, proxies).await {
                Ok(answer) if loses_login && matches!(answer.status().as_u16(), 401 | 403) => {
                    let reason = "it asks for a login, which only the configured server gets".to_owned();
                    return Err(FetchError::Redirect { to, reason });
                }
                Ok(answer) => answer,
                Err(error) => return Err(FetchError::Redirect { to, reason: error.to_string() }),
            };
        }
        if matches!(answer.status(), StatusCode::OK | StatusCode::CREATED) {
            return Ok(answer.into_body().into());
        }
        let body = String::from_utf8_lossy(answer.body());
        let body =
            body.split_whitespace().collect::<Vec<_>>().join(" ").chars().take(QUOTED_LENGTH).collect();
        Err(FetchError::Status { status: answer.status().to_string(), body })
    }

    /// One request and its whole answer.
    async fn exchange(&self, question: &Question, proxies: &Proxies) -> Result<Response<Bytes>, FetchError> {
        let (sender, answer) = self.send(question, proxies).await?;
        let (head, body) = answer.into_parts();
        let body = Limited::new(body, MAX_BYTES).collect().await;
        let body = body.map_err(|error| match error.downcast::<hyper::Error>() {
            Ok(error) => FetchError::Http(*error),
            Err(_) => FetchError::Long,
        })?;
        self.connections.keep(&question.url.origin, sender);
        Ok(Response::from_parts(head, body.to_bytes()))
    }

    async fn send(
        &self,
        question: &Question,
        proxies: &Proxies,
    ) -> Result<(Sender, Response<Incoming>), FetchError> {
        let server = &question.url.origin;
        let proxy = proxies.to(server)?;
        // A server may close an idle connection at any time, so a failure on one says nothing.
        if let Some(mut sender) = self.connections.take(server)
            && sender.ready().await.is_ok()
            && let Ok(answer) = sender.send_request(question.request(proxy.as_ref())?).await
        {
            return Ok((sender, answer));
        }
        let tls = match &self.trust {
            _ if !server.is_encrypted => None,
            Trust::Read(config) => Some(Arc::clone(config)),
            Trust::Unread(settings) => Some(settings.client().map_err(std::io::Error::other)?.config),
        };
        let mut sender = self.connections.open(server, proxy.as_ref(), tls).await?;
        let answer = sender.send_request(question.request(proxy.as_ref())?).await?;
        Ok((sender, answer))
    }
}

impl Question {
    fn request(&self, proxy: Option<&Proxy>) -> std::io::Result<Request<Pieces>> {
        // In a tunnel the request goes to the server itself, which must not get the proxy's login.
        let proxy = proxy.filter(|_| !self.url.origin.is_encrypted);
        let mut request = Request::builder()
            .uri(if proxy.is_some() { self.url.to_string() } else { self.url.path.clone() })
            .header(HOST, &self.url.authority)
            .header(header::USER_AGENT, USER_AGENT);
        if let Some(login) = proxy.and_then(|it| it.authorization.as_ref()) {
            request = request.header(PROXY_AUTHORIZATION, login);
        }
        if let Some(authorization) = &self.authorization {
            request = request.header(AUTHORIZATION, authorization);
        }
        let request = match &self.form {
            None => request.header(ACCEPT, DOCUMENT_TYPES).body(Pieces::default()),
            Some(form) => request
                .method("POST")
                .header(ACCEPT, "application/json")
                .header(CONTENT_TYPE, "application/x-www-form-urlencoded")
                .body(Pieces::new(vec![form.clone().into()])),
        };
        request.map_err(std::io::Error::other)
    }
}

/// Where the answer redirects to, if it does.
fn location(answer: &Response<Bytes>) -> Option<&str> {
    let is_redirect = matches!(answer.status().as_u16(), 301..=303 | 307 | 308);
    answer.headers().get(LOCATION).filter(|_| is_redirect)?.to_str().ok()
}
