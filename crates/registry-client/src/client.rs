//! Sends the requests of Confluent's API.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use futures_util::future::LocalBoxFuture;
use milena_admin::failure::Failure;
use milena_client::{Client, Target};
use milena_http_client::{FetchError, WebClient, WebFolder};
use milena_registry::Code;
use milena_registry::entry::{Entry, to_json};
use milena_reports::ReportQuery;
use milena_reports::registry::{MAX_BODY_BYTES, RegistryRequest, RegistryResponse};
use milena_wire::describe_cluster::DescribeClusterRequest;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::bundles::KeptReferences;

/// Longest wait for an answer of [`RegistryClient::for_lookups`].
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Clone)]
pub struct RegistryClient(Route);

#[derive(Clone)]
enum Route {
    Cluster(Client),
    Web(Arc<Web>),
}

struct Web {
    transport: Transport,
    authorization: Option<String>,
    references: KeptReferences,
}

enum Transport {
    /// Requests of any method and size, below this address.
    Any(WebClient, String),
    Lookups(WebFolder),
}

/// Why a registry has not done something.
#[derive(Debug, Clone)]
pub struct RegistryError {
    /// As in HTTP; 503 if there was no answer, and 504 if a lookup has waited too long.
    pub status: u16,
    /// For people.
    pub message: String,
}

/// `/subjects/NAME`, or the same below another root.
pub fn subject_path(root: &str, subject: &str) -> String {
    format!("{root}/{}", encoded(subject)).trim_end_matches('/').to_owned()
}

pub(crate) fn encoded(text: &str) -> String {
    const RESERVED: &percent_encoding::AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');
    utf8_percent_encode(text, RESERVED).to_string()
}

impl RegistryClient {
    /// The registry of a cluster, with the client's permissions.
    pub fn of(client: &Client) -> Self {
        Self(Route::Cluster(client.clone()))
    }

    /// Any registry; `user` is `name:password`.
    pub fn at(url: &str, user: Option<&str>) -> Result<Self, Failure> {
        folder(url)?;
        Ok(Self::over(Transport::Any(WebClient::default(), url.trim_end_matches('/').to_owned()), user))
    }

    /// As [`Self::at`], for a server that only reads schemas. It follows redirects, and takes only small and quick
    /// answers.
    pub fn for_lookups(url: &str, user: Option<&str>) -> Result<Self, Failure> {
        Ok(Self::over(Transport::Lookups(folder(url)?), user))
    }

    fn over(transport: Transport, user: Option<&str>) -> Self {
        let authorization = user.map(|it| format!("Basic {}", BASE64_STANDARD.encode(it)));
        Self(Route::Web(Arc::new(Web { transport, authorization, references: KeptReferences::default() })))
    }

    /// `None` for a cluster's registry, which sends a schema together with its references.
    pub(crate) fn kept_references(&self) -> Option<&KeptReferences> {
        if let Route::Web(web) = &self.0 { Some(&web.references) } else { None }
    }

    /// Sends a request, and reads the JSON of a success.
    pub async fn call<T: DeserializeOwned>(
        &self,
        method: &str,
        target: &str,
        body: &str,
    ) -> Result<T, RegistryError> {
        let body = self.text(RegistryRequest::new(method, target, body)).await?;
        serde_json::from_str(&body).map_err(|it| {
            unanswered(format!("the answer to {method} {target} is not that of a registry: {it}"))
        })
    }

    /// Reads something that may not exist.
    pub async fn find<T: DeserializeOwned>(&self, target: &str) -> Result<Option<T>, RegistryError> {
        self.call("GET", target, "").await.or_else(|it| if it.status == 404 { Ok(None) } else { Err(it) })
    }

    /// Reads a version of a subject, or a schema by its id.
    pub fn entry<'a>(&'a self, target: &'a str) -> LocalBoxFuture<'a, Result<Entry, RegistryError>> {
        Box::pin(self.call("GET", target, ""))
    }

    /// Posts a schema, and returns the answer.
    pub fn post<'a>(
        &'a self,
        target: &'a str,
        entry: &'a Entry,
    ) -> LocalBoxFuture<'a, Result<Value, RegistryError>> {
        Box::pin(async { self.call("POST", target, &to_json(entry)).await })
    }

    fn text(&self, request: RegistryRequest) -> LocalBoxFuture<'_, Result<String, RegistryError>> {
        Box::pin(async move {
            let RegistryResponse { status, body } = match &self.0 {
                _ if request.body.len() >= MAX_BODY_BYTES => {
                    Code::TooLarge.because("the schema is too large").into()
                }
                Route::Cluster(client) => through_broker(client, request).await?,
                Route::Web(web) => match &web.transport {
                    Transport::Any(client, url) => {
                        over_http(client, url, web.authorization.as_deref(), request).await?
                    }
                    Transport::Lookups(folder) => look_up(folder, web.authorization.clone(), request).await?,
                },
            };
            if (200..300).contains(&status) {
                return Ok(body);
            }
            let message = serde_json::from_str::<Value>(&body).unwrap_or_default()["message"]
                .as_str()
                .map(str::to_owned);
            Err(RegistryError {
                status,
                message: message.unwrap_or_else(|| format!("the registry answers {status}")),
            })
        })
    }
}

async fn through_broker(
    client: &Client,
    request: RegistryRequest,
) -> Result<RegistryResponse, RegistryError> {
    let query = DescribeClusterRequest {
        report_query: to_json(&ReportQuery::Registry(request)).into(),
        ..Default::default()
    };
    let report = match client.send_retrying(Target::Any, query, i16::MAX, |_| 0).await {
        Err(milena_client::Error::NoCommonVersion { .. }) => Default::default(),
        answer => answer.map_err(unanswered)?.report,
    };
    match &report[..] {
        [] => Ok(Code::NoRoute
            .because(
                "the broker has no schema registry: it runs an earlier release of Milena, or another Kafka",
            )
            .into()),
        report => serde_json::from_slice(report).map_err(unanswered),
    }
}

async fn over_http(
    client: &WebClient,
    url: &str,
    authorization: Option<&str>,
    request: RegistryRequest,
) -> Result<RegistryResponse, RegistryError> {
    let head = hyper::Request::builder().method(&*request.method).uri(format!("{url}{}", request.target));
    let head = authorization.into_iter().fold(head, |head, it| head.header("authorization", it));
    let whole =
        head.header("content-type", "application/vnd.schemaregistry.v1+json").body(vec![request.body.into()]);
    let answer =
        client.exchange(whole.map_err(unanswered)?).await.map_err(|it| unanswered(format!("{url}: {it}")))?;
    Ok(RegistryResponse {
        status: answer.status().as_u16(),
        body: String::from_utf8_lossy(answer.body()).into_owned(),
    })
}

async fn look_up(
    folder: &WebFolder,
    authorization: Option<String>,
    request: RegistryRequest,
) -> Result<RegistryResponse, RegistryError> {
    if request.method != "GET" {
        return Err(RegistryError::invalid("this client only reads the registry"));
    }
    match tokio::time::timeout(
        LOOKUP_TIMEOUT,
        folder.get(request.target.trim_start_matches('/'), authorization),
    )
    .await
    {
        Ok(Ok(body)) => {
            Ok(RegistryResponse { status: 200, body: String::from_utf8_lossy(&body).into_owned() })
        }
        Ok(Err(FetchError::Status { status, .. })) => Err(RegistryError {
            status: status.get(..3).and_then(|it| it.parse().ok()).unwrap_or(502),
            message: format!("the registry answers {status}"),
        }),
        Ok(Err(error)) => Err(unanswered(format!("the registry cannot be read: {error}"))),
        Err(_) => {
            Err(RegistryError { status: 504, message: "the registry does not answer in time".to_owned() })
        }
    }
}

fn folder(url: &str) -> Result<WebFolder, Failure> {
    // The address is not repeated: it may contain a password.
    WebFolder::new(url).map_err(|_| {
        Failure::new("the registry needs an address as http://HOST:PORT or https://HOST, without a user")
            .hint("give a login as MILENA_REGISTRY_USER=NAME:PASSWORD")
    })
}

fn unanswered(why: impl fmt::Display) -> RegistryError {
    RegistryError { status: 503, message: why.to_string() }
}

impl RegistryError {
    /// A fault of what the caller has given.
    pub(crate) fn invalid(why: impl fmt::Display) -> Self {
        Self { status: 422, message: why.to_string() }
    }
}

impl From<RegistryError> for Failure {
    fn from(error: RegistryError) -> Self {
        Self::new(error.message)
    }
}
