//! Reading records as a member of a share group (KIP-932). Locks are not renewed.

mod acquired;
mod membership;
mod session;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use milena_wire::Uuid;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until, timeout_at};

use crate::{Client, ConsumerOptions, Error, Fetched};
use acquired::Acquired;
use membership::ShareMembership;
use session::{Identity, Reply, ShareSession};

pub use acquired::Acknowledgement;

/// A topic's id and the number of one of its partitions.
type PartitionId = (Uuid, i32);

/// How a [`ShareConsumer`] behaves. The start offset and the isolation level are settings of the group.
#[derive(Clone, Debug)]
pub struct ShareOptions {
    pub group_id: String,
    /// The maximum number of records that one fetch acquires (`max.poll.records`).
    pub max_records: u32,
    /// Forbids the broker to exceed `max_records` up to the end of a batch (KIP-1206).
    pub is_strict: bool,
    /// Sizes, waits and checks of fetches.
    pub fetch: ConsumerOptions,
}

impl ShareOptions {
    /// Kafka's defaults for a group of this name.
    pub fn new(group_id: impl Into<String>) -> Self {
        Self {
            group_id: group_id.into(),
            max_records: 500,
            is_strict: false,
            fetch: ConsumerOptions::default(),
        }
    }
}

/// A member of a share group. Delivery is at least once: a record whose acknowledgement is lost comes again.
///
/// A broker ties a share session to its connection, so each share consumer needs a [`Client`] of its own.
pub struct ShareConsumer {
    client: Client,
    options: ShareOptions,
    topics: Vec<String>,
    identity: Identity,
    membership: ShareMembership,
    sessions: BTreeMap<i32, ShareSession>,
    /// At most one request for each session, with the id of its broker.
    requests: JoinSet<(i32, Result<Reply, Error>)>,
    /// Whether a response has shown that the cached leaders may be wrong.
    has_stale_leaders: bool,
    /// Earliest time for the next Metadata request.
    refresh_at: Instant,
}

impl ShareConsumer {
    /// Joins the group in the background and reads `topics`.
    pub fn subscribe(
        client: &Client,
        options: ShareOptions,
        topics: impl IntoIterator<Item = String>,
    ) -> Self {
        let topics: Vec<String> = topics.into_iter().collect();
        let identity = Identity::random(&options.group_id);
        Self {
            client: client.clone(),
            membership: ShareMembership::join(client.clone(), identity.clone(), &topics),
            options,
            topics,
            identity,
            sessions: BTreeMap::new(),
            requests: JoinSet::new(),
            has_stale_leaders: false,
            refresh_at: Instant::now(),
        }
    }

    /// Acquires no more than `records` with each fetch from now on. A record that is acquired and never used still
    /// counts towards its delivery limit.
    pub fn limit_to(&mut self, records: u64) {
        if let Ok(records) = u32::try_from(records.max(1))
            && records <= self.options.max_records
        {
            self.options.max_records = records;
        }
        self.options.is_strict = true;
    }

    /// The next acquired records; none if no record arrives within `timeout`.
    ///
    /// Sends the acknowledgements of the previous poll's records, and releases the records that have none. May be
    /// dropped at any time without losing records.
    pub async fn poll(&mut self, timeout: Duration) -> Result<Vec<Fetched>, Error> {
        let deadline = Instant::now() + timeout;
        loop {
            let Ok(started) = timeout_at(deadline, self.start_requests()).await else {
                return Ok(Vec::new());
            };
            let wake_at = started?.map_or(deadline, |at| at.min(deadline));
            tokio::select! {
                Some(ended) = self.requests.join_next() => {
                    let (broker, reply) = ended.expect("a request's task does not panic");
                    let fetched = self.take_in(broker, reply)?;
                    if !fetched.is_empty() {
                        return Ok(fetched);
                    }
                }
                () = self.membership.changed() => {}
                () = sleep_until(wake_at) => {}
            }
            if Instant::now() >= deadline {
                return Ok(Vec::new());
            }
        }
    }

    /// Sets the acknowledgement of the record at `offset` in `batch`, which the last poll returned.
    pub fn acknowledge(&mut self, batch: &Fetched, offset: i64, acknowledgement: Acknowledgement) {
        for acquired in self.sessions.values_mut().flat_map(ShareSession::held) {
            if acquired.topic == batch.topic && acquired.partition == batch.partition {
                acquired.acknowledge(offset, acknowledgement);
            }
        }
    }

    /// Sets the acknowledgement of the last poll's records that have no acknowledgement yet.
    pub fn acknowledge_rest(&mut self, acknowledgement: Acknowledgement) {
        self.sessions
            .values_mut()
            .flat_map(ShareSession::held)
            .for_each(|it| it.acknowledge_rest(acknowledgement));
    }

    /// Sends the last acknowledgements, releases all other records and leaves the group.
    ///
    /// # Errors
    /// The first failure among the acknowledgements that were not confirmed before. Their records come again.
    pub async fn close(mut self) -> Result<(), Error> {
        let mut outcome = self.finish_requests().await;
        for (broker, session) in &mut self.sessions {
            if let Some(request) = session.close(&self.identity) {
                self.requests.spawn(request.send(self.client.clone(), *broker));
            }
        }
        outcome = outcome.and(self.finish_requests().await);
        outcome.and(self.membership.leave().await)
    }

    /// Waits for all requests. The records that they acquire are released when their session closes.
    async fn finish_requests(&mut self) -> Result<(), Error> {
        let mut outcome = Ok(());
        for (broker, reply) in std::mem::take(&mut self.requests).join_all().await {
            let session = self.sessions.entry(broker).or_default();
            let had_acknowledgements = session.is_acknowledging();
            let confirmed = session.answered(reply).and_then(|partitions| {
                let refused = partitions.iter().find(|(_, it)| it.acknowledge_error_code != 0);
                refused.map_or(Ok(()), |(_, it)| {
                    let message = it.acknowledge_error_message.as_deref().map(str::to_owned);
                    Err(Error::refused("acknowledge records", it.acknowledge_error_code, message))
                })
            });
            if had_acknowledgements {
                outcome = outcome.and(confirmed);
            }
        }
        outcome
    }

    /// Sends the next request of every idle session. Returns when to try again.
    async fn start_requests(&mut self) -> Result<Option<Instant>, Error> {
        let assignment = self.membership.assignment()?;
        self.has_stale_leaders |= self.by_leader(&assignment).contains_key(&None);
        if self.has_stale_leaders && Instant::now() >= self.refresh_at {
            self.refresh_leaders().await?;
        }
        let mut wanted = self.by_leader(&assignment);
        self.has_stale_leaders |= wanted.contains_key(&None);
        for leader in wanted.keys().flatten() {
            self.sessions.entry(*leader).or_default();
        }
        let now = Instant::now();
        for (broker, session) in &mut self.sessions {
            let partitions = wanted.remove(&Some(*broker)).unwrap_or_default();
            if let Some(request) = session.next_request(&self.identity, partitions, &self.options, now) {
                self.requests.spawn(request.send(self.client.clone(), *broker));
            }
        }
        let pauses = self.sessions.values().filter_map(|it| it.paused_until).filter(|until| *until > now);
        Ok(pauses.chain(self.has_stale_leaders.then_some(self.refresh_at)).min())
    }

    /// Partitions by their cached leader; `None` for those without one.
    fn by_leader(&self, partitions: &BTreeSet<PartitionId>) -> BTreeMap<Option<i32>, BTreeSet<PartitionId>> {
        let metadata = self.client.metadata();
        let topics: BTreeMap<_, _> =
            self.topics.iter().filter_map(|name| metadata.topic(name)).map(|it| (it.id, it)).collect();
        let mut by_leader = BTreeMap::<_, BTreeSet<_>>::new();
        for &(id, index) in partitions {
            let leader = topics.get(&id).and_then(|topic| topic.partition(index)?.leader);
            by_leader.entry(leader).or_default().insert((id, index));
        }
        by_leader
    }

    async fn refresh_leaders(&mut self) -> Result<(), Error> {
        let names: Vec<&str> = self.topics.iter().map(String::as_str).collect();
        let refreshed = self.client.ask_metadata(&names, false).await;
        self.refresh_at = Instant::now() + self.client.options().retry_backoff;
        match refreshed {
            Err(error) if !error.is_retriable() => return Err(error),
            // The broker has described the other topics.
            Ok(_) | Err(Error::Refused { .. }) => self.has_stale_leaders = false,
            Err(_) => {}
        }
        Ok(())
    }

    /// A failed acknowledgement is not an error here: the group delivers its records again.
    fn take_in(&mut self, broker: i32, reply: Result<Reply, Error>) -> Result<Vec<Fetched>, Error> {
        let session = self.sessions.entry(broker).or_default();
        let (partitions, mut must_retry) = match session.answered(reply) {
            Ok(partitions) => (partitions, false),
            Err(error) if error.is_retriable() => (Vec::new(), true),
            Err(error) => return Err(error),
        };
        let metadata = self.client.metadata();
        let mut fetched = Vec::new();
        for (id, data) in partitions {
            // A topic that is no longer known was deleted.
            let Some(topic) = metadata.topics().find(|it| it.id == id) else { continue };
            let index = data.partition_index;
            if data.error_code != 0 {
                let message = data.error_message.map(String::from);
                let error = Error::refused(format!("fetch {}-{index}", topic.name), data.error_code, message);
                if !error.is_retriable() {
                    return Err(error);
                }
                must_retry = true;
            } else if !data.acquired_records.is_empty() {
                let (acquired, batches) = Acquired::take_apart(&topic.name, data, &self.options.fetch)?;
                session.hold((id, index), acquired);
                fetched.extend(batches);
            }
        }
        if must_retry {
            session.paused_until = Some(Instant::now() + self.client.options().retry_backoff);
            self.has_stale_leaders = true;
        }
        Ok(fetched)
    }
}
