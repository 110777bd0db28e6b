//! The share session with one broker: its epoch, its partitions, and the request that comes next.

use std::collections::{BTreeMap, BTreeSet};

use milena_wire::share_acknowledge::{
    self, AcknowledgePartition, AcknowledgeTopic, ShareAcknowledgeRequest, ShareAcknowledgeResponse,
};
use milena_wire::share_fetch::{
    self, FetchPartition, FetchTopic, ForgottenTopic, PartitionData, ShareFetchRequest, ShareFetchResponse,
};
use milena_wire::{ApiKey, Text, Uuid};
use tokio::time::Instant;

use super::acquired::Acquired;
use super::{PartitionId, ShareOptions};
use crate::{Client, Error, Target};

const OPEN_EPOCH: i32 = 0;
const CLOSE_EPOCH: i32 = -1;
/// The first version of ShareFetch with a strict limit of records.
const STRICT_SINCE: i16 = 2;

/// The names of the group and the member.
#[derive(Clone)]
pub(super) struct Identity {
    pub group: Text,
    pub member: Text,
}

impl Identity {
    pub fn random(group: &str) -> Self {
        let mut id = Uuid::ZERO;
        getrandom::fill(&mut id.0).expect("the system has randomness");
        Self { group: group.into(), member: id.to_string().into() }
    }
}

#[derive(Default)]
pub(super) struct ShareSession {
    /// Epoch of the next request.
    epoch: i32,
    /// The partitions that the broker has in the session.
    partitions: BTreeSet<PartitionId>,
    /// Acquired offsets whose acknowledgements go with the next request.
    held: BTreeMap<PartitionId, Acquired>,
    in_flight: Option<InFlight>,
    /// No request is sent before this time.
    pub paused_until: Option<Instant>,
}

struct InFlight {
    has_acknowledgements: bool,
}

pub(super) enum SessionRequest {
    Fetch(ShareFetchRequest),
    Acknowledge(ShareAcknowledgeRequest),
}

/// The partitions of a response, each with the id of its topic.
pub(super) type Reply = Vec<(Uuid, PartitionData)>;

impl ShareSession {
    /// The request that acknowledges what is held and fetches from `wanted`; `None` if nothing is to be sent now.
    pub fn next_request(
        &mut self,
        identity: &Identity,
        wanted: BTreeSet<PartitionId>,
        options: &ShareOptions,
        now: Instant,
    ) -> Option<SessionRequest> {
        if self.in_flight.is_some() || self.paused_until.is_some_and(|until| until > now) {
            None
        } else if wanted.is_empty() {
            self.close(identity)
        } else if self.held.keys().all(|it| wanted.contains(it)) {
            Some(self.fetch(identity, wanted, options))
        } else {
            // A fetch would acquire more records in every partition that it acknowledges.
            let epoch = self.advance();
            Some(self.acknowledge(identity, epoch))
        }
    }

    /// The request that acknowledges what is held and ends the session; `None` if the session is not open.
    pub fn close(&mut self, identity: &Identity) -> Option<SessionRequest> {
        if self.epoch == OPEN_EPOCH {
            return None;
        }
        self.epoch = OPEN_EPOCH;
        self.partitions.clear();
        Some(self.acknowledge(identity, CLOSE_EPOCH))
    }

    /// Ends the request in flight. After a failure the broker's epoch is not known, so a new session is opened.
    pub fn answered(&mut self, reply: Result<Reply, Error>) -> Result<Reply, Error> {
        self.in_flight = None;
        reply.inspect_err(|_| *self = Self::default())
    }

    /// Whether the request in flight carries acknowledgements.
    pub fn is_acknowledging(&self) -> bool {
        self.in_flight.as_ref().is_some_and(|it| it.has_acknowledgements)
    }

    pub fn hold(&mut self, partition: PartitionId, acquired: Acquired) {
        self.held.insert(partition, acquired);
    }

    pub fn held(&mut self) -> impl Iterator<Item = &mut Acquired> {
        self.held.values_mut()
    }

    /// Returns the epoch of this request. The largest epoch is followed by 1.
    fn advance(&mut self) -> i32 {
        let epoch = self.epoch;
        self.epoch = epoch.checked_add(1).unwrap_or(1);
        epoch
    }

    fn take_held(&mut self) -> BTreeMap<PartitionId, Acquired> {
        self.in_flight = Some(InFlight { has_acknowledgements: !self.held.is_empty() });
        std::mem::take(&mut self.held)
    }

    fn fetch(
        &mut self,
        identity: &Identity,
        wanted: BTreeSet<PartitionId>,
        options: &ShareOptions,
    ) -> SessionRequest {
        let held = self.take_held();
        let named = wanted.iter().filter(|it| held.contains_key(it) || !self.partitions.contains(it));
        let topics = by_topic(named, |id| FetchPartition {
            partition_index: id.1,
            acknowledgement_batches: (held.get(id).into_iter().flat_map(Acquired::runs))
                .map(|(offsets, kind)| share_fetch::AcknowledgementBatch {
                    first_offset: offsets.start,
                    last_offset: offsets.end - 1,
                    acknowledge_types: vec![kind],
                })
                .collect(),
        });
        let forgotten = by_topic(self.partitions.difference(&wanted), |id| id.1);
        self.partitions = wanted;
        let max_records = options.max_records.try_into().unwrap_or(i32::MAX);
        SessionRequest::Fetch(ShareFetchRequest {
            group_id: Some(identity.group.clone()),
            member_id: Some(identity.member.clone()),
            share_session_epoch: self.advance(),
            max_wait_ms: options.fetch.max_wait.as_millis().try_into().unwrap_or(i32::MAX),
            min_bytes: options.fetch.min_bytes.try_into().unwrap_or(i32::MAX),
            max_bytes: options.fetch.max_bytes.try_into().unwrap_or(i32::MAX),
            max_records,
            batch_size: max_records,
            share_acquire_mode: options.is_strict.into(),
            is_renew_ack: false,
            topics: topics
                .into_iter()
                .map(|(topic_id, partitions)| FetchTopic { topic_id, partitions })
                .collect(),
            forgotten_topics_data: (forgotten.into_iter())
                .map(|(topic_id, partitions)| ForgottenTopic { topic_id, partitions })
                .collect(),
        })
    }

    fn acknowledge(&mut self, identity: &Identity, epoch: i32) -> SessionRequest {
        let held = self.take_held();
        let topics = by_topic(held.keys(), |id| AcknowledgePartition {
            partition_index: id.1,
            acknowledgement_batches: (held[id].runs().into_iter())
                .map(|(offsets, kind)| share_acknowledge::AcknowledgementBatch {
                    first_offset: offsets.start,
                    last_offset: offsets.end - 1,
                    acknowledge_types: vec![kind],
                })
                .collect(),
        });
        SessionRequest::Acknowledge(ShareAcknowledgeRequest {
            group_id: Some(identity.group.clone()),
            member_id: Some(identity.member.clone()),
            share_session_epoch: epoch,
            is_renew_ack: false,
            topics: (topics.into_iter())
                .map(|(topic_id, partitions)| AcknowledgeTopic { topic_id, partitions })
                .collect(),
        })
    }
}

impl SessionRequest {
    /// One try, because a request that reaches the broker twice has the wrong epoch.
    pub async fn send(self, client: Client, broker: i32) -> (i32, Result<Reply, Error>) {
        let target = Target::Broker(broker);
        let reply = match self {
            Self::Fetch(request) => send_fetch(&client, target, request).await.and_then(fetched),
            Self::Acknowledge(request) => {
                client.send_once(target, request, i16::MAX).await.and_then(acknowledged)
            }
        };
        (broker, reply)
    }
}

async fn send_fetch(
    client: &Client,
    target: Target<'_>,
    mut request: ShareFetchRequest,
) -> Result<ShareFetchResponse, Error> {
    if request.share_acquire_mode != 0 {
        let version = client.versions(target).await?.highest(ApiKey::ShareFetch, i16::MAX);
        request.share_acquire_mode = (version >= Some(STRICT_SINCE)).into();
    }
    client.send_once(target, request, i16::MAX).await
}

fn fetched(answer: ShareFetchResponse) -> Result<Reply, Error> {
    if answer.error_code != 0 {
        return Err(Error::refused("fetch", answer.error_code, answer.error_message.map(String::from)));
    }
    let topics = answer.responses.into_iter();
    Ok(topics.flat_map(|topic| topic.partitions.into_iter().map(move |it| (topic.topic_id, it))).collect())
}

/// The response in the form of a fetch that acquired nothing.
fn acknowledged(answer: ShareAcknowledgeResponse) -> Result<Reply, Error> {
    if answer.error_code != 0 {
        let message = answer.error_message.map(String::from);
        return Err(Error::refused("acknowledge records", answer.error_code, message));
    }
    let data = |it: share_acknowledge::PartitionData| PartitionData {
        partition_index: it.partition_index,
        acknowledge_error_code: it.error_code,
        acknowledge_error_message: it.error_message,
        ..Default::default()
    };
    let topics = answer.responses.into_iter();
    Ok(topics
        .flat_map(|topic| topic.partitions.into_iter().map(move |it| (topic.topic_id, data(it))))
        .collect())
}

fn by_topic<'a, T>(
    partitions: impl Iterator<Item = &'a PartitionId>,
    entry: impl Fn(&PartitionId) -> T,
) -> BTreeMap<Uuid, Vec<T>> {
    let mut topics = BTreeMap::<_, Vec<_>>::new();
    partitions.for_each(|it| topics.entry(it.0).or_default().push(entry(it)));
    topics
}
