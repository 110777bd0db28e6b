//! The HTTP client of the crate `object_store`, for objects and for credentials.

use std::sync::Arc;

use futures_util::TryStreamExt;
use http_body_util::{BodyExt, Full};
use hyper::{Request, StatusCode};
use milena_http_client::WebClient;
use milena_tier::{TierError, keys};
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpResponseBody,
    HttpService,
};
use object_store::{ClientConfigKey, ClientOptions};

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
    /// The library demands this for a service to which it sends a web identity.
    pub needs_https: bool,
}

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let needs_https =
            options.get_config_value(&ClientConfigKey::AllowHttp).is_some_and(|it| it == "false");
        Ok(HttpClient::new(Self { needs_https, ..self.clone() }))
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
        if self.needs_https && head.uri.scheme_str() != Some("https") {
            return Err(failed(TierError::Refused(format!("{host} gets credentials only over https"))));
        }
        let path = head.uri.path().replace("%2F", "/");
        self.pace.spend(1, self.requests_per_second).await;
        let request = Request::from_parts(head, body.into_data_stream().try_collect().await?);
        let answer = self.client.exchange(request).await;
        let mut answer = answer.map_err(|error| {
            // This client trusts what the machine trusts; the broker's truststore is for its own clients.
            let why =
                error.to_string().replace("ssl.truststore.location", "the file that SSL_CERT_FILE names");
            failed(TierError::Unavailable(format!("{host}: {why}")))
        })?;
        let status = answer.status();
        self.pace.answered(matches!(status, StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE));
        if status == StatusCode::FORBIDDEN && path.ends_with("/latest/api/token") {
            // The library must see this status for AWS_IMDSV1_FALLBACK.
            answer.body_mut().clear();
        } else if !status.is_success() {
            return Err(failed(refusal((&host, &path), status, &String::from_utf8_lossy(answer.body()))));
        }
        Ok(answer.map(|bytes| HttpResponseBody::new(Full::new(bytes).map_err(|never| match never {}))))
    }
}

/// Only code and message are quoted: the rest of such an answer may repeat a session token.
fn refusal((host, path): (&str, &str), status: StatusCode, body: &str) -> TierError {
    let element = |name: &str| Some(body.split_once(&format!("<{name}>"))?.1.split_once('<')?.0);
    // Services for tokens answer in JSON.
    let json: serde_json::Value = serde_json::from_str(body).unwrap_or_default();
    let member = |paths: [&str; 3]| paths.iter().find_map(|it| json.pointer(it)?.as_str());
    let code = element("Code").or(member(["/error", "/error/status", "/code"])).unwrap_or_default();
    let message = element("Message")
        .or(member(["/error_description", "/error/message", "/message"]))
        .unwrap_or_default();
    // Each key has a store id. A 404 to a bulk deletion or to a request for credentials says nothing about an object.
    let names_object = path.split('/').any(|it| keys::id(it).is_some());
    let advice = match code {
        "NoSuchBucket" | "ContainerNotFound" => "; create it, or correct milena.tier.store",
        "AuthorizationHeaderMalformed" | "PermanentRedirect" => "; set rsm.config.storage.s3.region",
        "InvalidAccessKeyId" | "SignatureDoesNotMatch" => "; check the access key and its secret",
        "InvalidObjectState" | "BlobArchived" => {
            "; it is archived: change rsm.config.storage.s3.storage.class or the bucket's rules"
        }
        _ => "",
    };
    let quoted = Vec::from_iter(code.split_whitespace().chain(message.split_whitespace())).join(" ");
    let text = format!("{host} answers {status}: {quoted:.QUOTED_LENGTH$}{advice}");
    match status.as_u16() {
        404 if advice.is_empty() && names_object => TierError::Missing(text),
        _ if status == StatusCode::NOT_IMPLEMENTED || code == "BlobArchived" => TierError::Refused(text),
        // The object ends before the range.
        416 => TierError::Damaged(text),
        408 | 409 | 429 | 500.. => TierError::Unavailable(text),
        _ if code == "RequestTimeout" => TierError::Unavailable(text),
        _ => TierError::Refused(text),
    }
}
