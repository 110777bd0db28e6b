//! Sends each request to the right broker: connections, routing, metadata and retries.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use milena_wire::find_coordinator::{FindCoordinatorRequest, FindCoordinatorResponse};
use milena_wire::metadata::{MetadataRequest, MetadataRequestTopic, MetadataResponse};
use milena_wire::{ApiKey, ErrorCode, Request};
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::address::Address;
use crate::connection::{Connection, Pending};
use crate::retry::Retry;
use crate::{BrokerVersions, ClientOptions, Error, Metadata, Target, Topic};

/// Maximum number of cached coordinators. The cache is cleared when it is full.
const MAX_COORDINATORS: usize = 1_024;
/// How long the advertised address of a cluster's only broker must refuse connections, while the broker answers
/// elsewhere, before that counts as permanent. A starting broker opens its listeners one by one.
const REFUSAL_IS_PERMANENT_AFTER: Duration = Duration::from_secs(1);
/// Delay before [`ClientOptions::on_misadvertised`] is called. A dead broker is replaced sooner than this.
const WARN_AFTER: Duration = Duration::from_secs(3);
/// How long to wait for automatic topic creation. Apache Kafka reports the topic as unknown while it creates it.
const CREATED_WITHIN: Duration = Duration::from_secs(2);
/// Longest wait for a bootstrap address that the cluster does not advertise. It may be that of a broker that hangs.
const OTHER_CLUSTER_TIMEOUT: Duration = Duration::from_secs(1);

/// A client of one cluster. Clones share connections and metadata.
#[derive(Clone)]
pub struct Client {
    inner: Arc<Inner>,
}

struct Inner {
    options: ClientOptions,
    bootstrap: Vec<Address>,
    metadata: Mutex<Arc<Metadata>>,
    /// One slot per address and lane, so that two callers do not open two connections.
    connections: Mutex<HashMap<(Address, Lane), Arc<Place>>>,
    /// Broker id by key type and key.
    coordinators: Mutex<HashMap<(i8, String), i32>>,
    /// Addresses of brokers that the metadata leaves out: [`Client::reach_fenced`].
    fenced: Mutex<HashMap<i32, Address>>,
    /// The addresses whose last connection attempt failed, the latest one last. The number of brokers and bootstrap
    /// addresses bounds it.
    silent: Mutex<Vec<Silent>>,
}

/// An address that does not answer.
struct Silent {
    address: Address,
    /// When the first failed attempt began.
    since: Instant,
    /// Whether [`ClientOptions::on_misadvertised`] was called.
    has_warned: bool,
}

/// A broker serves the requests of a connection one after the other, so requests that wait in the broker get
/// connections of their own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Lane {
    /// Requests that are answered at once.
    Calls,
    /// Fetch, which waits for data, and all requests of a share session, which belongs to one connection.
    Fetches,
    /// Requests to coordinators: JoinGroup and SyncGroup wait for the other members.
    Coordinators,
    /// Requests to a fenced broker. Its metadata may be old, so it gets no request that another broker could answer.
    Fenced,
}

impl Lane {
    fn of(api: ApiKey, target: Target<'_>) -> Self {
        match (api, target) {
            (ApiKey::Fetch | ApiKey::ShareFetch | ApiKey::ShareAcknowledge, _) => Self::Fetches,
            (_, Target::Group(_) | Target::Transaction(_)) => Self::Coordinators,
            _ => Self::Calls,
        }
    }
}

type Place = tokio::sync::Mutex<Option<Connection>>;

impl Client {
    /// Connects to the first of `bootstrap` (each `host:port`, or several separated by commas) that answers, and learns
    /// from it the cluster's brokers.
    ///
    /// # Errors
    /// Fails at once if no address accepts a connection. A starting client does not wait for a broker.
    pub async fn connect(bootstrap: &[String], options: ClientOptions) -> Result<Self, Error> {
        let client = Self {
            inner: Arc::new(Inner {
                options,
                bootstrap: Address::parse_list(bootstrap)?,
                metadata: Mutex::default(),
                connections: Mutex::default(),
                coordinators: Mutex::default(),
                fenced: Mutex::default(),
                silent: Mutex::default(),
            }),
        };
        client.ask_metadata(&[], false).await?;
        Ok(client)
    }

    /// Fails if a bootstrap address is seen to belong to another cluster. Only those are asked that the cluster does not
    /// advertise, and an address without an answer is no fault.
    pub async fn check_bootstrap(&self) -> Result<(), Error> {
        let (metadata, bootstrap) = (self.metadata(), &self.inner.bootstrap);
        let Some(id) = metadata.cluster_id.clone().filter(|_| bootstrap.len() > 1) else { return Ok(()) };
        let is_advertised = |address: &Address| {
            metadata.brokers.values().any(|it| it.host == address.host && it.port == address.port)
        };
        let mut asked = JoinSet::new();
        for address in bootstrap.iter().filter(|it| !is_advertised(it)) {
            let (client, address) = (self.clone(), address.clone());
            // The connection is not kept: later requests could take it.
            asked.spawn(tokio::time::timeout(OTHER_CLUSTER_TIMEOUT, async move {
                let request = MetadataRequest { topics: Some(Vec::new()), ..Default::default() };
                let connection = Connection::open(&address, client.options()).await.ok()?;
                let answer = connection.call(request, i16::MAX, Duration::ZERO).await.ok()?;
                Some((address.to_string(), answer.cluster_id?.to_string()))
            }));
        }
        match asked.join_all().await.into_iter().flatten().flatten().filter(|it| it.1 != id).min() {
            Some((other, other_id)) => Err(Error::SeveralClusters { id, other, other_id }),
            None => Ok(()),
        }
    }

    /// As given to [`Client::connect`].
    pub fn options(&self) -> &ClientOptions {
        &self.inner.options
    }

    /// Lets [`Target::Broker`] reach these brokers by id, host and port while they are fenced. They replace the brokers
    /// of an earlier call.
    pub fn reach_fenced(&self, brokers: impl IntoIterator<Item = (i32, String, u16)>) {
        let addresses = brokers.into_iter().map(|(id, host, port)| (id, Address { host, port }));
        *self.inner.fenced.lock().unwrap() = addresses.collect();
    }

    /// Sends `request` in the highest version that both sides speak.
    ///
    /// The response is returned whatever error codes it holds. After a lost connection the request is retried until the
    /// deadline, so it may reach the broker twice.
    pub async fn send_to<R>(&self, target: Target<'_>, request: R) -> Result<R::Response, Error>
    where
        R: Request + Clone + Send + 'static,
    {
        self.send_retrying(target, request, i16::MAX, |_| 0).await
    }

    /// As [`Client::send_to`], in a version of at most `most`: for requests of which later versions name topics
    /// by id, and for tests of versions.
    pub async fn send_at_most<R>(
        &self,
        target: Target<'_>,
        request: R,
        most: i16,
    ) -> Result<R::Response, Error>
    where
        R: Request + Clone + Send + 'static,
    {
        self.send_retrying(target, request, most, |_| 0).await
    }

    /// As [`Client::send_at_most`], and tries again until the deadline while `code_of` finds a retriable error
    /// code in the answer. The last answer is returned as it came.
    pub async fn send_retrying<R>(
        &self,
        target: Target<'_>,
        request: R,
        most: i16,
        code_of: impl Fn(&R::Response) -> i16,
    ) -> Result<R::Response, Error>
    where
        R: Request + Clone + Send + 'static,
    {
        let mut retry = Retry::new(&self.inner.options);
        loop {
            let (error, answer) = match self.send_once(target, request.clone(), most).await {
                Ok(answer) => match code_of(&answer) {
                    0 => return Ok(answer),
                    code => (Error::refused(R::KEY.name(), code, None), Some(answer)),
                },
                Err(error) => (error, None),
            };
            self.forget_route(target, &error);
            match (retry.pause_after(error).await, answer) {
                (Ok(()), _) => {}
                (Err(_), Some(answer)) => return Ok(answer),
                (Err(error), None) => return Err(error),
            }
        }
    }

    /// Sends the request once, without a retry after a lost connection.
    pub async fn send_once<R>(&self, target: Target<'_>, request: R, most: i16) -> Result<R::Response, Error>
    where
        R: Request + Send + 'static,
    {
        self.send_with_timeout(target, request, most, Duration::ZERO).await
    }

    /// As [`Client::send_once`], for a request that the broker may hold for up to `timeout`.
    pub(crate) async fn send_with_timeout<R>(
        &self,
        target: Target<'_>,
        request: R,
        most: i16,
        timeout: Duration,
    ) -> Result<R::Response, Error>
    where
        R: Request + Send + 'static,
    {
        self.connection(target, Lane::of(R::KEY, target)).await?.call(request, most, timeout).await
    }

    /// Sends a request to a broker without waiting for the answer. Requests that are started one after the other
    /// reach the broker in that order, unless the connection is lost in between.
    pub(crate) async fn start<R>(&self, broker: i32, request: R, most: i16) -> Result<Pending<R>, Error>
    where
        R: Request + Send + 'static,
    {
        let target = Target::Broker(broker);
        self.connection(target, Lane::of(R::KEY, target)).await?.start(request, most, Duration::ZERO).await
    }

    /// Sends a request that is not answered (Produce with acks=0); returns when the operating system has taken the
    /// bytes.
    pub async fn send_unanswered<R>(&self, target: Target<'_>, request: R, most: i16) -> Result<(), Error>
    where
        R: Request + Send + 'static,
    {
        self.connection(target, Lane::Calls).await?.send_unanswered(request, most).await
    }

    /// The API versions that the `target` broker supports.
    pub async fn versions(&self, target: Target<'_>) -> Result<BrokerVersions, Error> {
        Ok(self.connection(target, Lane::Calls).await?.versions().clone())
    }

    /// When the connection for requests of `key` to `target` was opened. While that time stays the same, the same
    /// process answers.
    pub async fn connected_at(&self, target: Target<'_>, key: ApiKey) -> Result<Instant, Error> {
        Ok(self.connection(target, Lane::of(key, target)).await?.opened)
    }

    /// The cached metadata. Sends no request.
    pub fn metadata(&self) -> Arc<Metadata> {
        self.inner.metadata.lock().unwrap().clone()
    }

    /// Asks for brokers, and for `topics` (none of them is created).
    ///
    /// # Errors
    /// The broker's error code if a topic cannot be described. The other topics are still cached.
    pub async fn refresh(&self, topics: &[&str]) -> Result<Arc<Metadata>, Error> {
        let mut retry = Retry::new(&self.inner.options);
        loop {
            match self.ask_metadata(topics, false).await {
                Ok(metadata) => return Ok(metadata),
                Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => return Err(error),
                Err(error) => retry.pause_after(error).await?,
            }
        }
    }

    /// Asks for every topic of the cluster.
    pub async fn refresh_all(&self) -> Result<Arc<Metadata>, Error> {
        let request =
            MetadataRequest { topics: None, allow_auto_topic_creation: false, ..Default::default() };
        let answer = self.send_to(Target::Any, request).await?;
        let (metadata, _) = self.take_in(&answer);
        Ok(metadata)
    }

    /// Returns a topic once all its partitions have leaders, and waits for them until the deadline. `create` lets the
    /// broker create the topic if `auto.create.topics.enable` is set. An unknown topic fails at once without `create`,
    /// and after a short wait with it.
    pub async fn topic(&self, name: &str, create: bool) -> Result<Arc<Topic>, Error> {
        self.topic_once(Topic::is_led, name, create).await
    }

    /// As [`Self::topic`], for a producer: the topic may be created, and one partition with a leader is enough.
    pub async fn writable_topic(&self, name: &str) -> Result<Arc<Topic>, Error> {
        self.topic_once(|topic| topic.partitions.iter().any(|it| it.leader.is_some()), name, true).await
    }

    async fn topic_once(
        &self,
        is_ready: fn(&Topic) -> bool,
        name: &str,
        create: bool,
    ) -> Result<Arc<Topic>, Error> {
        let max_age = self.inner.options.metadata_max_age;
        let usable = |it: &&Arc<Topic>| is_ready(it) && it.learnt.elapsed() < max_age;
        if let Some(topic) = self.metadata().topic(name).filter(usable) {
            return Ok(topic.clone());
        }
        let mut retry = Retry::new(&self.inner.options);
        let created_by = Instant::now() + CREATED_WITHIN;
        loop {
            let may_come = create && Instant::now() < created_by;
            let error = match self.ask_metadata(&[name], create).await {
                Ok(metadata) => match metadata.topic(name) {
                    Some(topic) if is_ready(topic) => return Ok(topic.clone()),
                    _ => Error::refused(
                        format!("find the leaders of {name}"),
                        ErrorCode::LeaderNotAvailable.code(),
                        None,
                    ),
                },
                Err(error) if !may_come && error.code() == Some(ErrorCode::UnknownTopicOrPartition) => {
                    return Err(error);
                }
                Err(error) => error,
            };
            retry.pause_after(error).await?;
        }
    }

    /// The cached metadata of a topic, whether or not all its partitions have leaders, unless it is too old.
    pub(crate) fn known_topic(&self, name: &str) -> Option<Arc<Topic>> {
        let max_age = self.inner.options.metadata_max_age;
        self.metadata().topic(name).filter(|it| it.learnt.elapsed() < max_age).cloned()
    }

    /// Drops a topic's cached metadata, after a response showed that it is outdated.
    pub fn forget_topic(&self, name: &str) {
        Arc::make_mut(&mut self.inner.metadata.lock().unwrap()).forget(name);
    }

    /// The id of the coordinator of a group or transactional id. It is looked up unless it is cached.
    pub async fn coordinator(&self, target: Target<'_>) -> Result<i32, Error> {
        let (key_type, key) = match target {
            Target::Group(key) => (0, key),
            Target::Transaction(key) => (1, key),
            _ => panic!("{target:?} has no coordinator"),
        };
        let known = self.inner.coordinators.lock().unwrap().get(&(key_type, key.to_owned())).copied();
        if let Some(id) = known {
            return Ok(id);
        }
        let mut retry = Retry::new(&self.inner.options);
        loop {
            match self.find_coordinator(key_type, key).await {
                Ok(id) => {
                    let mut coordinators = self.inner.coordinators.lock().unwrap();
                    if coordinators.len() >= MAX_COORDINATORS {
                        coordinators.clear();
                    }
                    coordinators.insert((key_type, key.to_owned()), id);
                    return Ok(id);
                }
                Err(error) => retry.pause_after(error).await?,
            }
        }
    }

    async fn find_coordinator(&self, key_type: i8, key: &str) -> Result<i32, Error> {
        let request =
            FindCoordinatorRequest { key: key.into(), key_type, coordinator_keys: vec![key.into()] };
        let answer = self.any().await?.call(request, i16::MAX, Duration::ZERO).await?;
        let FindCoordinatorResponse { error_code, error_message, node_id, coordinators, .. } = answer;
        let (code, message, id) = match coordinators.into_iter().next() {
            Some(it) => (it.error_code, it.error_message, it.node_id),
            None => (error_code, error_message, node_id),
        };
        if code != 0 {
            let message = message.map(String::from);
            return Err(Error::refused(format!("find the coordinator of {key}"), code, message));
        }
        if !self.metadata().brokers.contains_key(&id) {
            self.ask_metadata(&[], false).await?;
        }
        Ok(id)
    }

    /// One Metadata request to any reachable broker. No topics means brokers only.
    pub(crate) async fn ask_metadata(&self, topics: &[&str], create: bool) -> Result<Arc<Metadata>, Error> {
        let named = |name: &&str| MetadataRequestTopic { name: Some((*name).into()), ..Default::default() };
        let request = MetadataRequest {
            topics: Some(topics.iter().map(named).collect()),
            allow_auto_topic_creation: create,
            ..Default::default()
        };
        let answer = self.any().await?.call(request, i16::MAX, Duration::ZERO).await?;
        let (metadata, failed) = self.take_in(&answer);
        match failed.into_iter().next() {
            Some((name, code)) => Err(Error::refused(format!("describe topic {name}"), code, None)),
            None => Ok(metadata),
        }
    }

    fn take_in(&self, answer: &MetadataResponse) -> (Arc<Metadata>, Vec<(String, i16)>) {
        let mut known = self.inner.metadata.lock().unwrap();
        let failed = Arc::make_mut(&mut known).update(answer);
        let metadata = known.clone();
        drop(known);
        // Drops the connections to brokers that are gone or have moved.
        let mut connections = self.inner.connections.lock().unwrap();
        let has_fenced = !self.inner.fenced.lock().unwrap().is_empty();
        connections.retain(|(address, lane), _| {
            (has_fenced && *lane == Lane::Fenced)
                || self.inner.bootstrap.contains(address)
                || metadata.brokers.values().any(|it| it.host == address.host && it.port == address.port)
        });
        (metadata, failed)
    }

    async fn connection(&self, target: Target<'_>, lane: Lane) -> Result<Connection, Error> {
        let id = match target {
            Target::Any => return self.any().await,
            Target::Broker(id) => id,
            Target::Group(_) | Target::Transaction(_) => self.coordinator(target).await?,
            Target::Controller => match self.metadata().controller {
                Some(id) => id,
                None => {
                    let metadata = self.ask_metadata(&[], false).await?;
                    let none = ErrorCode::BrokerNotAvailable.code();
                    metadata.controller.ok_or_else(|| Error::refused("find the controller", none, None))?
                }
            },
        };
        let address = self.metadata().address(id);
        let fenced = address.is_err().then(|| self.inner.fenced.lock().unwrap().get(&id).cloned());
        if let Some(address) = fenced.flatten() {
            return self.connection_to(address, Lane::Fenced).await;
        }
        let address = match address {
            Ok(address) => address,
            Err(_) => self.ask_metadata(&[], false).await?.address(id)?,
        };
        let connected = self.connection_to(address.clone(), lane).await;
        connected.map_err(|error| self.misadvertised(id, &address, error))
    }

    /// Explains the error for a broker that is unreachable at its advertised address, the most common problem with
    /// Kafka in containers. Bootstrap addresses are exempt, because the user chose them.
    fn misadvertised(&self, broker: i32, address: &Address, error: Error) -> Error {
        let reason = match &error {
            Error::Unreachable { reason, .. } => reason.clone(),
            Error::Unresolved { reason, .. } => format!("the host name does not resolve ({reason})"),
            _ => return error,
        };
        if self.inner.bootstrap.contains(address) {
            return error;
        }
        // With one broker, any open connection leads to it. With several, the metadata may have come from another
        // broker.
        let answers_elsewhere = self.metadata().brokers.len() == 1 && self.idlest().is_some();
        let mut silent = self.inner.silent.lock().unwrap();
        let Some(known) = silent.iter_mut().find(|it| it.address == *address) else { return error };
        let silent_for = known.since.elapsed();
        let is_running = answers_elsewhere && silent_for >= REFUSAL_IS_PERMANENT_AFTER;
        let error = Error::Misadvertised { broker, address: address.to_string(), reason, is_running };
        if !is_running && silent_for >= WARN_AFTER && !known.has_warned {
            known.has_warned = true;
            (self.inner.options.on_misadvertised)(&error);
        }
        error
    }

    /// The open connection with the fewest pending requests, so that a stuck broker is not asked repeatedly. If none is
    /// open, the first broker that accepts a connection.
    async fn any(&self) -> Result<Connection, Error> {
        if let Some(open) = self.idlest() {
            return Ok(open);
        }
        let metadata = self.metadata();
        let known = metadata.brokers.keys().filter_map(|id| metadata.address(*id).ok());
        let mut candidates: Vec<_> = known.chain(self.inner.bootstrap.iter().cloned()).collect();
        {
            let silent = self.inner.silent.lock().unwrap();
            let place = |it: &Address| silent.iter().position(|silent| silent.address == *it);
            candidates.sort_by_key(|it| place(it).map_or(0, |at| at + 1));
        }
        let mut first_error = None;
        for address in candidates {
            match self.connection_to(address, Lane::Calls).await {
                Ok(connection) => return Ok(connection),
                Err(error) => first_error = first_error.or(Some(error)),
            }
        }
        Err(first_error.expect("the bootstrap list is not empty"))
    }

    /// The open connection of the lane `Calls` with the fewest pending requests. Among equals it is one to a bootstrap
    /// address, so that a client within a broker does not depend on another broker.
    fn idlest(&self) -> Option<Connection> {
        let connections = self.inner.connections.lock().unwrap();
        let places = connections.iter().filter(|((_, lane), _)| *lane == Lane::Calls);
        let open = places.filter_map(|((address, _), it)| {
            Some((
                it.try_lock().ok()?.clone().filter(Connection::is_open)?,
                self.inner.bootstrap.contains(address),
            ))
        });
        open.min_by_key(|(it, is_bootstrap)| (it.in_flight(), !is_bootstrap)).map(|(it, _)| it)
    }

    async fn connection_to(&self, address: Address, lane: Lane) -> Result<Connection, Error> {
        let place =
            self.inner.connections.lock().unwrap().entry((address.clone(), lane)).or_default().clone();
        let mut place = place.lock().await;
        match &*place {
            Some(open) if open.is_open() => Ok(open.clone()),
            _ => {
                let began = Instant::now();
                let opened = Connection::open(&address, &self.inner.options).await;
                {
                    let mut silent = self.inner.silent.lock().unwrap();
                    let known =
                        silent.iter().position(|it| it.address == address).map(|at| silent.remove(at));
                    if opened.is_err() {
                        silent.push(known.unwrap_or(Silent { address, since: began, has_warned: false }));
                    }
                }
                let opened = opened?;
                *place = Some(opened.clone());
                Ok(opened)
            }
        }
    }

    /// Drops the cached route after a failure, so that the next attempt looks it up again.
    pub(crate) fn forget_route(&self, target: Target<'_>, error: &Error) {
        let coordinator = match target {
            Target::Group(key) => (0, key.to_owned()),
            Target::Transaction(key) => (1, key.to_owned()),
            Target::Controller if error.is_retriable() => {
                Arc::make_mut(&mut self.inner.metadata.lock().unwrap()).controller = None;
                return;
            }
            _ => return,
        };
        self.inner.coordinators.lock().unwrap().remove(&coordinator);
    }
}
