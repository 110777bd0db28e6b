//! One connection: requests are pipelined, answers come back in the order of the requests.

use std::marker::PhantomData;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use milena_wire::api_versions::{ApiVersionsRequest, ApiVersionsResponse};
use milena_wire::{ApiKey, ErrorCode, Message, Reader, Request, frame};
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

use crate::address::Address;
use crate::error::Served;
use crate::link::{Encode, Link, Outgoing};
use crate::security::log_in;
use crate::transport::{Transport, unreachable};
use crate::{BrokerVersions, ClientOptions, Error, LoginFault};

/// The fraction of a session after which a new connection replaces the old one. Java's clients renew their logins at
/// the same point.
const SESSION_PART: f32 = 0.85;

/// An open connection to a broker whose versions are known. Clones share it.
#[derive(Clone)]
pub(crate) struct Connection {
    shared: Arc<Shared>,
    versions: Arc<BrokerVersions>,
    /// When the login must be renewed. The client opens a new connection for that (KIP-368).
    session_end: Option<Instant>,
    pub(crate) opened: Instant,
}

struct Shared {
    address: String,
    client_id: String,
    request_timeout: Duration,
    in_flight: AtomicUsize,
    link: Link,
}

/// A request that was sent and awaits its response.
pub(crate) struct Pending<R> {
    shared: Arc<Shared>,
    version: i16,
    answered: oneshot::Receiver<Result<Bytes, Error>>,
    deadline: Instant,
    after: Duration,
    request: PhantomData<fn() -> R>,
}

impl Connection {
    /// Opens a connection, negotiates API versions and logs in, all within the connect time-out.
    pub(crate) async fn open(address: &Address, options: &ClientOptions) -> Result<Self, Error> {
        let until = Instant::now() + options.connect_timeout;
        let Some(login) = &options.security.login else {
            return Self::connect(address, options, until).await;
        };
        let mut failed: Option<Error> = None;
        for mechanism in login.candidates() {
            let offered = match &failed {
                Some(Error::Login { fault: LoginFault::NotEnabled { enabled, .. }, .. }) => &enabled[..],
                _ => &[],
            };
            if !offered.is_empty() && offered.iter().all(|it| it != mechanism.name()) {
                continue;
            }
            // A broker closes the connection after a failed login.
            let mut connection = Self::connect(address, options, until).await?;
            let late = |_| Err(connection.shared.give_up(ApiKey::SaslAuthenticate, options.connect_timeout));
            match timeout_at(until, log_in(&connection, login, *mechanism)).await.unwrap_or_else(late) {
                Ok(lifetime) => {
                    connection.session_end = lifetime.map(|it| Instant::now() + it.mul_f32(SESSION_PART));
                    return Ok(connection);
                }
                // A wrong password is a more useful error than a mechanism that is not offered.
                Err(error @ Error::Login { fault: LoginFault::Refused { .. }, .. }) => failed = Some(error),
                Err(error @ Error::Login { fault: LoginFault::NotEnabled { .. }, .. }) => {
                    failed.get_or_insert(error);
                }
                Err(error) => return Err(error),
            }
        }
        Err(failed.expect("a login has a mechanism"))
    }

    async fn connect(address: &Address, options: &ClientOptions, until: Instant) -> Result<Self, Error> {
        let late = |_| Err(unreachable(address, &std::io::ErrorKind::TimedOut.into()));
        let transport = timeout_at(until, Transport::connect(address, options)).await.unwrap_or_else(late)?;
        let shared = Arc::new(Shared {
            address: address.to_string(),
            client_id: options.client_id.clone(),
            request_timeout: options.request_timeout,
            in_flight: AtomicUsize::new(0),
            link: Link::start(transport, address.to_string(), options),
        });
        match timeout_at(until, shared.negotiate()).await {
            Ok(answer) => {
                let versions = Arc::new(BrokerVersions::new(answer?));
                Ok(Self { versions, shared, session_end: None, opened: Instant::now() })
            }
            // The address accepts connections, but the server does not answer.
            Err(_) => Err(shared.give_up(ApiKey::ApiVersions, options.connect_timeout)),
        }
    }

    /// `host:port` of the broker.
    pub(crate) fn address(&self) -> &str {
        &self.shared.address
    }

    /// What the broker serves.
    pub(crate) fn versions(&self) -> &BrokerVersions {
        &self.versions
    }

    /// Whether requests can still be sent.
    pub(crate) fn is_open(&self) -> bool {
        self.shared.link.is_open() && self.session_end.is_none_or(|end| Instant::now() < end)
    }

    /// Requests that wait for their answers.
    pub(crate) fn in_flight(&self) -> usize {
        self.shared.in_flight.load(Ordering::Relaxed)
    }

    /// Sends `request` in the highest common version up to `most`, and returns once it is queued. The answer may take
    /// the request time-out or `timeout`, whichever is longer.
    pub(crate) async fn start<R>(&self, request: R, most: i16, timeout: Duration) -> Result<Pending<R>, Error>
    where
        R: Request + Send + 'static,
    {
        let version = self.version(R::KEY, most)?;
        self.shared.start(request, version, timeout).await
    }

    /// As [`Connection::start`], and waits for the answer.
    pub(crate) async fn call<R>(&self, request: R, most: i16, timeout: Duration) -> Result<R::Response, Error>
    where
        R: Request + Send + 'static,
    {
        self.start(request, most, timeout).await?.answer().await
    }

    /// Sends a request that is not answered (Produce with acks=0) and waits until the operating system has taken it.
    pub(crate) async fn send_unanswered<R>(&self, request: R, most: i16) -> Result<(), Error>
    where
        R: Request + Send + 'static,
    {
        let version = self.version(R::KEY, most)?;
        let (written, done) = oneshot::channel();
        let encode = self.shared.encoder(request, version);
        self.shared.link.push(Outgoing { encode, answer: None, written: Some(written) }).await?;
        done.await.map_err(|_| self.shared.link.why())
    }

    fn version(&self, api: ApiKey, most: i16) -> Result<i16, Error> {
        let ours = *api.versions().start()..=most.min(*api.versions().end());
        self.versions.highest(api, most).ok_or_else(|| self.no_common_version(api, ours))
    }

    /// Fails if the broker does not serve version `least` of an API, or a later one.
    pub(crate) fn require(&self, api: ApiKey, least: i16) -> Result<(), Error> {
        match self.versions.highest(api, i16::MAX) {
            Some(version) if version >= least => Ok(()),
            _ => Err(self.no_common_version(api, least..=*api.versions().end())),
        }
    }

    fn no_common_version(&self, api: ApiKey, ours: RangeInclusive<i16>) -> Error {
        let theirs = Served(self.versions.served(api));
        Error::NoCommonVersion { api, address: self.shared.address.clone(), theirs, ours }
    }
}

impl Shared {
    /// Sends ApiVersions. A broker that does not support the version lists its own in a version 0 response.
    async fn negotiate(self: &Arc<Self>) -> Result<ApiVersionsResponse, Error> {
        // Version 5 adds nothing that this client uses, and would cost a second request with most brokers.
        let newest = 4;
        let request = BrokerVersions::request();
        let mut answer = self.ask_versions(request.clone(), newest).await?;
        if answer.error_code == ErrorCode::UnsupportedVersion.code() {
            let row = answer.api_keys.iter().find(|row| row.api_key == ApiKey::ApiVersions.code());
            let version = row.map_or(0, |row| row.max_version.clamp(0, newest));
            answer = self.ask_versions(request, version).await?;
        }
        match answer.error_code {
            0 => Ok(answer),
            code => Err(Error::refused(format!("ask {} for its versions", self.address), code, None)),
        }
    }

    async fn ask_versions(
        self: &Arc<Self>,
        request: ApiVersionsRequest,
        version: i16,
    ) -> Result<ApiVersionsResponse, Error> {
        let bytes = self.start(request, version, Duration::ZERO).await?.bytes().await?;
        // The code comes first in every version, and an "unsupported version" is always written as version 0.
        let code = bytes.get(4..6).map(|it| i16::from_be_bytes([it[0], it[1]]));
        let version = if code == Some(ErrorCode::UnsupportedVersion.code()) { 0 } else { version };
        self.decode::<ApiVersionsRequest>(bytes, version)
    }

    async fn start<R>(
        self: &Arc<Self>,
        request: R,
        version: i16,
        timeout: Duration,
    ) -> Result<Pending<R>, Error>
    where
        R: Request + Send + 'static,
    {
        let after = self.request_timeout.max(timeout);
        let deadline = Instant::now() + after;
        let (answer, answered) = oneshot::channel();
        let outgoing =
            Outgoing { encode: self.encoder(request, version), answer: Some(answer), written: None };
        match timeout_at(deadline, self.link.push(outgoing)).await {
            Ok(pushed) => pushed?,
            Err(_) => return Err(self.give_up(R::KEY, after)),
        }
        self.in_flight.fetch_add(1, Ordering::Relaxed);
        Ok(Pending { shared: self.clone(), version, answered, deadline, after, request: PhantomData })
    }

    /// Closes the connection after a time-out, because later requests would wait behind the unanswered one.
    fn give_up(&self, api: ApiKey, after: Duration) -> Error {
        let error = Error::RequestTimedOut { api, address: self.address.clone(), after };
        self.link.end(error.clone());
        error
    }

    fn encoder<R>(&self, request: R, version: i16) -> Encode
    where
        R: Request + Send + 'static,
    {
        let client_id = self.client_id.clone();
        Box::new(move |correlation_id| {
            frame::encode_request(&request, version, correlation_id, Some(&client_id))
                .map_err(|reason| Error::BadRequest { api: R::KEY, reason })
        })
    }

    fn decode<R: Request>(&self, bytes: Bytes, version: i16) -> Result<R::Response, Error> {
        let mut reader = Reader::new(bytes);
        frame::get_response_header(&mut reader, R::KEY, version)
            .and_then(|_| R::Response::decode(&mut reader, version))
            .map_err(|reason| Error::BadAnswer { api: R::KEY, address: self.address.clone(), reason })
    }
}

impl<R> Drop for Pending<R> {
    fn drop(&mut self) {
        self.shared.in_flight.fetch_sub(1, Ordering::Relaxed);
    }
}

impl<R: Request> Pending<R> {
    /// Waits for the answer.
    pub(crate) async fn answer(mut self) -> Result<R::Response, Error> {
        let bytes = self.wait().await?;
        self.shared.decode::<R>(bytes, self.version)
    }

    async fn bytes(mut self) -> Result<Bytes, Error> {
        self.wait().await
    }

    async fn wait(&mut self) -> Result<Bytes, Error> {
        let mut received = 0;
        loop {
            if let Ok(answered) = timeout_at(self.deadline, &mut self.answered).await {
                return answered.unwrap_or_else(|_| Err(self.shared.link.why()));
            }
            // These answers can be too large for a slow link, and would be just as large the next time.
            let before = std::mem::replace(&mut received, self.shared.link.partial_bytes());
            if received <= before || !matches!(R::KEY, ApiKey::Fetch | ApiKey::DescribeAcls) {
                return Err(self.shared.give_up(R::KEY, self.after));
            }
            self.deadline = Instant::now() + self.after;
        }
    }
}
