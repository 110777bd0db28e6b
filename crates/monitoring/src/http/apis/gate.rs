//! Admits a request to a port for programs, and puts its [`Client`] into it.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use hyper::Method;
use hyper::header::{HeaderValue, WWW_AUTHENTICATE};
use milena_http::api::{is_for_own_host, is_from_allowed_origin, response, sharing_headers};
use milena_http::{HttpPages, HttpPeer, HttpRequest, HttpResponse};
use milena_security::{Client, Principal};

use super::logins::Logins;

pub(super) struct Gate {
    /// Of the port in settings.
    pub name: &'static str,
    pub hosts: Vec<String>,
    pub origins: Vec<String>,
    /// `None` in a cluster without protection.
    pub logins: Option<Logins>,
    pub pages: Arc<dyn HttpPages>,
}

impl HttpPages for Gate {
    fn serves(&self, _request: &HttpRequest) -> bool {
        true
    }

    fn answer(&self, request: HttpRequest, peer: HttpPeer) -> BoxFuture<'_, HttpResponse> {
        Box::pin(async move {
            if !is_from_allowed_origin(request.headers(), &self.origins) {
                return refusal(
                    40301,
                    &format!(
                        "web pages of this origin are not admitted; add it to milena.{}.origins",
                        self.name
                    ),
                );
            } else if self.logins.is_none() && !is_for_own_host(request.headers(), &self.hosts) {
                return refusal(
                    40301,
                    "requests for this host name are not admitted; add it to milena.api.hosts",
                );
            }
            let shared = sharing_headers(&request);
            let mut answer = match *request.method() {
                Method::OPTIONS => response(200, "text/plain", ""),
                _ => self.log_in_and_answer(request, peer).await,
            };
            answer.headers_mut().extend(shared);
            answer
        })
    }
}

impl Gate {
    async fn log_in_and_answer(&self, mut request: HttpRequest, peer: HttpPeer) -> HttpResponse {
        let principal = match &self.logins {
            Some(logins) => logins.principal(&request, peer.address).await,
            None => Some(Principal::anonymous()),
        };
        let Some(principal) = principal else {
            let mut answer =
                refusal(40101, "Unauthorized: give the password or the token of a user of the cluster");
            answer.headers_mut().insert(
                WWW_AUTHENTICATE,
                HeaderValue::from_static("Basic realm=\"milena\", charset=\"UTF-8\""),
            );
            return answer;
        };
        request.extensions_mut().insert(Client { principal, host: peer.address.to_canonical() });
        self.pages.answer(request, peer).await
    }
}

fn refusal(code: u16, message: &str) -> HttpResponse {
    response(
        code / 100,
        "application/json",
        serde_json::json!({ "error_code": code, "message": message }).to_string(),
    )
}
