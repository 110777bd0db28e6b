//! The registry over HTTP: bodies and their media types. The port has put the client into the request.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use hyper::Method;
use hyper::header::{ACCEPT, CONTENT_TYPE};
use milena_host::NodeLocal;
use milena_http::api::{header, media_type, response};
use milena_http::limits::{BodyError, BodyMemory};
use milena_http::{HttpPages, HttpPeer, HttpRequest, HttpResponse};
use milena_registry::{Code, Refusal};
use milena_reports::registry::{MAX_BODY_BYTES, RegistryRequest, RegistryResponse};
use milena_security::Client;

use crate::RegistryManager;

/// The types of answers, the usual one first.
const JSON: [&str; 3] =
    ["application/vnd.schemaregistry.v1+json", "application/vnd.schemaregistry+json", "application/json"];
/// Longest wait for a body.
const BODY_TIMEOUT: Duration = Duration::from_secs(30);
/// Limits the bytes of all bodies.
static MEMORY: NodeLocal<BodyMemory> = NodeLocal::new(|| BodyMemory::new(16 * MAX_BODY_BYTES));

/// The pages of the registry's port.
pub struct RegistryPages(pub Arc<RegistryManager>);

impl HttpPages for RegistryPages {
    fn serves(&self, _request: &HttpRequest) -> bool {
        true
    }

    fn answer(&self, request: HttpRequest, _peer: HttpPeer) -> BoxFuture<'_, HttpResponse> {
        let kind =
            JSON.into_iter().find(|it| header(request.headers(), ACCEPT).contains(it)).unwrap_or(JSON[0]);
        Box::pin(async move {
            let RegistryResponse { status, body } = self.pass_on(request).await.unwrap_or_else(Into::into);
            response(status, kind, body)
        })
    }
}

impl RegistryPages {
    async fn pass_on(&self, request: HttpRequest) -> Result<RegistryResponse, Refusal> {
        let (mut head, body) = request.into_parts();
        let client = head.extensions.remove::<Client>().expect("the port admits no request without a client");
        let body = MEMORY.read(body, MAX_BODY_BYTES, BODY_TIMEOUT).await.map_err(|error| match error {
            BodyError::TooLarge => {
                Code::TooLarge.because("the request is too large: its body may have 6 MiB")
            }
            BodyError::TimedOut => Code::SlowBody.because("the body did not arrive within 30 s"),
        })?;
        let (body, _memory) =
            body.ok_or_else(|| Code::Busy.because("too many large requests are in progress; try again"))?;
        let kind = media_type(header(&head.headers, CONTENT_TYPE));
        if !body.is_empty() && !JSON.contains(&&*kind) && !["", "application/octet-stream"].contains(&&*kind)
        {
            return Err(Code::WrongMediaType
                .because("HTTP 415 Unsupported Media Type; send Content-Type: application/json"));
        }
        let method = if head.method == Method::HEAD { Method::GET } else { head.method }.to_string();
        let target = head.uri.path_and_query().map(ToString::to_string).unwrap_or_default();
        let body = String::from_utf8(body)
            .map_err(|why| Code::BadRequest.because(format!("the body is not UTF-8: {why}")))?;
        let request = RegistryRequest { method, target, body };
        Ok(Arc::clone(&self.0).answer(Some(client), request).await)
    }
}
