//! The HTTP client of the crate `object_store`, for objects and for credentials.

use std::sync::Arc;

use futures_util::TryStreamExt;
use http_body_util::{BodyExt, Full};
use hyper::{Request, StatusCode};
use milena_fetch::WebClient;
use milena_tier::TierError;
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpResponseBody,
    HttpService,
};

use crate::Pace;

/// Most characters of a server's refusal in an error.
const QUOTED_LENGTH: usize = 200;

#[derive(Debug, Clone)]
pub(crate) struct Connector {
    pub client: Arc<WebClient>,
    /// `milena.tier.allowed.hosts`
    pub allowed_hosts: Vec<String>,
    pub pace: Arc<Pace>,
    pub requests_per_second: i64,
}

impl HttpConnector for Connector {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

#[async_trait::async_trait]
impl HttpService for Connector {
    /// A failure becomes a [`TierError`] here. The library's own texts have the whole address, with any signature in it.
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let failed = |error: TierError| HttpError::new(HttpErrorKind::Unknown, error);
        let (head, body) = request.into_parts();
        let host = head.uri.host().unwrap_or_default().to_owned();
        if !self.allowed_hosts.is_empty()
            && !self.allowed_hosts.iter().any(|it| it.eq_ignore_ascii_case(&host))
        {
            return Err(failed(TierError::Refused(format!("{host} is not in milena.tier.allowed.hosts"))));
        }
        self.pace.spend(1, self.requests_per_second).await;
        let request = Request::from_parts(head, body.into_data_stream().try_collect().await?);
        let answer = self.client.exchange(request).await;
        let answer = answer.map_err(|error| failed(TierError::Unavailable(format!("{host}: {error}"))))?;
        let status = answer.status();
        self.pace.answered(matches!(status, StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE));
        match status.is_success() {
            true => {
                Ok(answer
                    .map(|bytes| HttpResponseBody::new(Full::new(bytes).map_err(|never| match never {}))))
            }
            false => Err(failed(refusal(&host, status, &String::from_utf8_lossy(answer.body())))),
        }
    }
}

/// Only code and message are quoted: the rest of such an answer may repeat a session token.
fn refusal(host: &str, status: StatusCode, body: &str) -> TierError {
    let element = |name: &str| Some(body.split_once(&format!("<{name}>"))?.1.split_once('<')?.0);
    let (code, message) = (element("Code").unwrap_or_default(), element("Message").unwrap_or_default());
    let advice = match code {
        "NoSuchBucket" | "ContainerNotFound" => "; create it, or correct milena.tier.store",
        "AuthorizationHeaderMalformed" | "PermanentRedirect" => "; set rsm.config.storage.s3.region",
        "InvalidAccessKeyId" | "SignatureDoesNotMatch" => "; check the access key and its secret",
        _ => "",
    };
    let quoted = Vec::from_iter(code.split_whitespace().chain(message.split_whitespace())).join(" ");
    let text = format!("{host} answers {status}: {quoted:.QUOTED_LENGTH$}{advice}");
    match status.as_u16() {
        404 if advice.is_empty() => TierError::Missing(text),
        408 | 409 | 429 | 500.. => TierError::Unavailable(text),
        _ if code == "RequestTimeout" => TierError::Unavailable(text),
        _ => TierError::Refused(text),
    }
}
