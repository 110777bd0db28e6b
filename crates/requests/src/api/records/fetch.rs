//! Fetch (1), versions 4 to 18, for consumers.
//!
//! Responds at once if there are enough records, an error, or nothing to wait for. Otherwise the request waits until
//! one of its partitions changes or `max_wait_ms` is over. The first partition with records returns at least one whole
//! batch, whatever the limits are.
//!
//! Version 7 adds sessions (KIP-227), 9 the leader epoch, 10 zstd, 11 the client's rack, 12 the last fetched epoch
//! (KIP-595), 13 topic ids (KIP-516). For a client with a rack, the leader may name a nearer replica, and followers
//! answer too (KIP-392). Brokers replicate over the peer channel, so requests with a replica id are refused.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::FutureExt;
use milena_metadata::BrokerId;
use milena_partition::EpochRefusal;
use milena_quotas::QuotaKind;
use milena_replica::{FetchFrom, FetchRead, FetchRefusal, Fetched};
use milena_replica_manager::partitions::{Partitions, TopicRef};
use milena_replica_manager::replica::Replica;
use milena_security::{Operation, ResourceType};
use milena_server_common::settings::Settings;
use milena_wire::fetch::{
    AbortedTransaction, EpochEndOffset, FetchRequest, FetchResponse, FetchableTopicResponse,
    LeaderIdAndEpoch, NodeEndpoint, PartitionData,
};
use milena_wire::{ErrorCode, Records, Text, Uuid};

use crate::api::context::{Caller, Context, Session};
use crate::api::parked::Parked;
use crate::api::response::{Responder, Started};
use crate::quotas::Quota;

/// The only supported `replica.selector.class` besides Kafka's default, without its package.
const RACK_AWARE: &str = "RackAwareReplicaSelector";

/// A request with its replicas.
struct FetchPlan {
    topics: Vec<TopicPlan>,
    min_bytes: usize,
    max_bytes: usize,
    read_committed: bool,
    /// False before version 10. Then topics with `compression.type` zstd return an error; other topics return what
    /// their producers sent, as in Apache Kafka.
    knows_zstd: bool,
    /// False before version 6. Such a client does not know KAFKA_STORAGE_ERROR; after NOT_LEADER_OR_FOLLOWER it looks
    /// for another leader.
    knows_storage_errors: bool,
    /// Brokers in the client's rack, if the client may read from followers (KIP-392).
    nearby: Vec<i32>,
    partitions: Arc<Partitions>,
    session: Arc<Session>,
    /// The client's quota, if it has one.
    quota: Option<Quota>,
}

struct TopicPlan {
    name: Text,
    id: Uuid,
    partitions: Vec<PartitionPlan>,
}

struct PartitionPlan {
    index: i32,
    replica: Result<Arc<Replica>, ErrorCode>,
    from: FetchFrom,
}

/// Result of reading all partitions once.
struct Collected {
    response: FetchResponse,
    bytes: usize,
    /// Whether the response must be sent at once, even with fewer bytes than the minimum.
    urgent: bool,
}

/// Responds at once if possible, and otherwise when partitions have changed.
pub(crate) fn start(context: Context<(Arc<Partitions>, Arc<Settings>)>, request: FetchRequest) -> Started {
    let respond = context.respond;
    if let Err(code) = check_request(&context, &request) {
        return respond.now(FetchResponse { error_code: code.code(), ..Default::default() });
    }
    let quota = context.quota(QuotaKind::ConsumerByteRate);
    let over_quota = quota.as_ref().map_or(Duration::ZERO, Quota::wait);
    if !over_quota.is_zero() {
        // Clients take an empty response with a throttle time for what it is (KIP-219).
        return respond.throttled(over_quota).now(FetchResponse::default());
    }
    let max_wait = Duration::from_millis(request.max_wait_ms.max(0) as u64);
    let plan = FetchPlan::new(&context, request, quota);
    // A read that has to wait begins again in `wait`.
    let collected = plan.collect().now_or_never();
    if let Some(collected) = collected.filter(|it| max_wait.is_zero() || plan.is_satisfied_by(it)) {
        return plan.count(respond, &collected.response).now(collected.response);
    }
    Started::AfterEarlier(Box::pin(async move {
        let response = wait(&plan, Instant::now() + max_wait).await;
        plan.count(respond, &response).outcome(response)
    }))
}

/// Refuses replicas and fetch sessions. Responses have session id 0, after which every client sends all partitions with
/// each request. A request within a session gets FETCH_SESSION_ID_NOT_FOUND.
fn check_request(caller: &Caller, request: &FetchRequest) -> Result<(), ErrorCode> {
    // With an authorizer, each partition of a replica is refused by itself, as in Kafka.
    if is_of_replica(caller, request) && !caller.session.access.has_rules() {
        return Err(ErrorCode::ClusterAuthorizationFailed);
    }
    if request.session_epoch > 0 {
        return Err(ErrorCode::FetchSessionIdNotFound);
    }
    Ok(())
}

fn is_of_replica(caller: &Caller, request: &FetchRequest) -> bool {
    let replica_id = if caller.version >= 15 { request.replica_state.replica_id } else { request.replica_id };
    replica_id >= 0
}

/// Whether the client may read the topic. That an id is unknown is not a secret.
fn may_read(caller: &Caller, name: &Text, id: Uuid) -> bool {
    let name = || caller.session.topic_named(name, id);
    !caller.session.access.has_rules()
        || name().is_none_or(|name| caller.may(Operation::Read, ResourceType::Topic, &name))
}

/// Live brokers in the client's rack, if the rack-aware replica selector is configured.
fn nearby(partitions: &Partitions, settings: &Settings, request: &FetchRequest) -> Vec<i32> {
    let selects = settings.broker().replica_selector_class().is_some_and(|it| it.ends_with(RACK_AWARE));
    if !selects || request.rack_id.is_empty() {
        return Vec::new();
    }
    let image = partitions.view().image();
    let near = image.live_brokers().filter(|it| it.rack.as_deref() == Some(&*request.rack_id));
    near.map(|broker| broker.id.0).collect()
}

/// Waits until the response has enough records or the time is over.
async fn wait(plan: &FetchPlan, deadline: Instant) -> FetchResponse {
    let parked = Parked::with(plan.replicas().cloned());
    loop {
        let collected = plan.collect().await;
        if plan.is_satisfied_by(&collected) {
            return collected.response;
        }
        let time_over = tokio::time::sleep_until(deadline.into());
        tokio::select! {
            () = parked.woken() => {}
            () = time_over => return plan.collect().await.response,
        }
    }
}

impl FetchPlan {
    fn new(
        context: &Context<(Arc<Partitions>, Arc<Settings>)>,
        request: FetchRequest,
        quota: Option<Quota>,
    ) -> Self {
        let (partitions, settings) = &context.parts;
        let nearby = nearby(partitions, settings, &request);
        // Other clients would keep reading from a former leader, and get records later than from the new one.
        let from_follower = context.version >= 11 && !request.rack_id.is_empty();
        let by_id = context.version >= 13;
        let is_replica = is_of_replica(context, &request);
        let of_quota = quota.as_ref().map_or(usize::MAX, |quota| (quota.room() as usize).max(1));
        let limit = partitions.fetch_max_bytes().min(of_quota);
        let max_bytes = (request.max_bytes.max(0) as usize).min(limit);
        let topics = request.topics.into_iter().map(|topic| {
            let reference =
                if by_id { TopicRef::Id(topic.topic_id) } else { TopicRef::Name(topic.topic.clone()) };
            let may_read = !is_replica && may_read(context, &topic.topic, topic.topic_id);
            let plans = topic.partitions.into_iter().map(|it| PartitionPlan {
                index: it.partition,
                replica: match may_read {
                    true => partitions.find(&reference, it.partition),
                    false => Err(ErrorCode::TopicAuthorizationFailed),
                },
                from: FetchFrom {
                    offset: it.fetch_offset,
                    max_bytes: it.partition_max_bytes.max(0) as usize,
                    current_leader_epoch: it.current_leader_epoch,
                    last_fetched_epoch: it.last_fetched_epoch,
                    from_follower,
                },
            });
            TopicPlan { partitions: plans.collect(), name: topic.topic, id: topic.topic_id }
        });
        Self {
            topics: topics.collect(),
            min_bytes: (request.min_bytes.max(0) as usize).min(max_bytes),
            max_bytes,
            read_committed: request.isolation_level == 1,
            knows_zstd: context.version >= 10,
            knows_storage_errors: context.version >= 6,
            nearby,
            partitions: Arc::clone(partitions),
            session: Arc::clone(&context.session),
            quota,
        }
    }

    fn replicas(&self) -> impl Iterator<Item = &Arc<Replica>> {
        self.topics.iter().flat_map(|topic| &topic.partitions).filter_map(|it| it.replica.as_ref().ok())
    }

    /// Counts the response in the metrics and for the client's quota, which may throttle it.
    fn count(&self, respond: Responder, response: &FetchResponse) -> Responder {
        let mut sum = 0;
        for (topic, answered) in self.topics.iter().zip(&response.responses) {
            for (plan, data) in topic.partitions.iter().zip(&answered.partitions) {
                let bytes =
                    (data.error_code == 0).then(|| data.records.as_ref().map_or(0, Records::len) as u64);
                sum += bytes.unwrap_or_default();
                self.partitions.traffic.fetched(bytes);
                if let Ok(replica) = &plan.replica {
                    replica.traffic.fetched(bytes);
                }
            }
        }
        if let Some(counters) = self.session.counters.get() {
            counters.fetched_bytes.add(sum);
        }
        match &self.quota {
            Some(quota) if sum > 0 => respond.throttled(quota.spend(sum as f64)),
            _ => respond,
        }
    }

    fn is_satisfied_by(&self, collected: &Collected) -> bool {
        collected.urgent || collected.bytes >= self.min_bytes || self.topics.is_empty()
    }

    /// Reads every partition once, in the order of the request.
    async fn collect(&self) -> Collected {
        let (mut bytes, mut urgent) = (0, false);
        // The limit may have become lower since the request arrived, because other clients do not read their responses.
        let max_bytes = self.max_bytes.min(self.partitions.fetch_max_bytes());
        let mut responses = Vec::with_capacity(self.topics.len());
        for topic in &self.topics {
            let mut partitions = Vec::with_capacity(topic.partitions.len());
            for plan in &topic.partitions {
                let mut data = self.read(topic, plan, max_bytes.saturating_sub(bytes), bytes == 0).await;
                if data.error_code == ErrorCode::KafkaStorageError.code() && !self.knows_storage_errors {
                    data.error_code = ErrorCode::NotLeaderOrFollower.code();
                }
                bytes += data.records.as_ref().map_or(0, Records::len);
                urgent |= data.error_code != 0
                    || data.diverging_epoch.epoch >= 0
                    || data.preferred_read_replica >= 0;
                partitions.push(data);
            }
            responses.push(FetchableTopicResponse {
                topic: topic.name.clone(),
                topic_id: topic.id,
                partitions,
            });
        }
        let node_endpoints = self.endpoints(&responses);
        let response = FetchResponse { responses, node_endpoints, ..Default::default() };
        Collected { response, bytes, urgent }
    }

    /// Adds the current leader if another broker leads the partition (KIP-951).
    fn with_leader(&self, topic: &TopicPlan, data: PartitionData) -> PartitionData {
        let reference = match topic.id.is_zero() {
            true => TopicRef::Name(topic.name.clone()),
            false => TopicRef::Id(topic.id),
        };
        let leader = self.partitions.leader(&reference, data.partition_index);
        let leader = leader.filter(|(leader, _)| *leader >= 0);
        let current_leader =
            leader.map(|(leader_id, leader_epoch)| LeaderIdAndEpoch { leader_id, leader_epoch });
        PartitionData { current_leader: current_leader.unwrap_or_default(), ..data }
    }

    /// Addresses of the leaders in the response (KIP-951).
    fn endpoints(&self, topics: &[FetchableTopicResponse]) -> Vec<NodeEndpoint> {
        let named = topics.iter().flat_map(|topic| &topic.partitions);
        let mut leaders: Vec<_> = named.map(|it| it.current_leader.leader_id).filter(|id| *id >= 0).collect();
        leaders.sort_unstable();
        leaders.dedup();
        let view = self.partitions.view();
        let endpoint = |id| {
            let endpoint = view.endpoint(BrokerId(id), &self.session.listener)?;
            Some(NodeEndpoint {
                node_id: id,
                host: endpoint.host.into(),
                port: endpoint.port.into(),
                rack: view.rack(BrokerId(id)).map(Into::into),
            })
        };
        leaders.into_iter().filter_map(endpoint).collect()
    }

    async fn read(
        &self,
        topic: &TopicPlan,
        plan: &PartitionPlan,
        limit: usize,
        at_least_one: bool,
    ) -> PartitionData {
        let replica = match &plan.replica {
            Ok(replica) => replica,
            // A client that may not read a topic does not learn its leader.
            Err(code @ ErrorCode::TopicAuthorizationFailed) => return failed(plan.index, *code),
            Err(code) => return self.with_leader(topic, failed(plan.index, *code)),
        };
        if !self.knows_zstd && replica.is_stored_as_zstd() {
            return failed(plan.index, ErrorCode::UnsupportedCompressionType);
        }
        let from = FetchFrom { max_bytes: plan.from.max_bytes.min(limit), ..plan.from };
        if !self.nearby.is_empty()
            && let Some(nearest) = replica.preferred_read_replica(&self.nearby, from.offset)
        {
            // No records: the client shall read them from the other replica.
            let from = FetchFrom { max_bytes: 0, ..from };
            return match self.fetch(replica, &from, false).await {
                Ok(fetched) => {
                    PartitionData { preferred_read_replica: nearest, ..self.succeeded(plan.index, fetched) }
                }
                Err(refusal) => self.refused(topic, plan.index, &refusal),
            };
        }
        match self.fetch(replica, &from, at_least_one).await {
            Ok(fetched) => self.succeeded(plan.index, fetched),
            Err(refusal) => self.refused(topic, plan.index, &refusal),
        }
    }

    /// Reads a partition. A broker that may have been replaced as leader must not report an offset as out of range or
    /// truncated: the new leader may have it, and the client would reset its position and skip records. Returning old
    /// records is harmless.
    async fn fetch(
        &self,
        replica: &Replica,
        from: &FetchFrom,
        at_least_one: bool,
    ) -> Result<Fetched, FetchRefusal> {
        let found = replica.read(FetchRead::new(*from, self.read_committed, at_least_one)).await;
        let sends_back = match &found {
            Ok(fetched) => fetched.diverging.is_some(),
            Err(refusal) => matches!(refusal, FetchRefusal::OutOfRange),
        };
        match sends_back && !self.partitions.may_lead() {
            true => Err(FetchRefusal::NotLeader { leader: -1, leader_epoch: -1 }),
            false => found,
        }
    }

    fn refused(&self, topic: &TopicPlan, index: i32, refusal: &FetchRefusal) -> PartitionData {
        let data = refused(index, refusal);
        match refusal {
            // The client has the leader epoch of an earlier leader, which may have been another broker.
            FetchRefusal::Epoch(EpochRefusal::Fenced { .. }) => self.with_leader(topic, data),
            _ => data,
        }
    }

    fn succeeded(&self, index: i32, fetched: Fetched) -> PartitionData {
        PartitionData {
            partition_index: index,
            high_watermark: fetched.high_watermark.0,
            last_stable_offset: fetched.last_stable_offset.0,
            log_start_offset: fetched.log_start.0,
            diverging_epoch: fetched
                .diverging
                .map(|(epoch, end)| EpochEndOffset { epoch: epoch.0, end_offset: end.0 })
                .unwrap_or_default(),
            // An empty list means that there are none, null that they were not determined.
            aborted_transactions: self.read_committed.then(|| {
                let aborted = fetched.aborted.iter();
                aborted
                    .map(|it| AbortedTransaction {
                        producer_id: it.producer_id.0,
                        first_offset: it.first_offset.0,
                    })
                    .collect()
            }),
            // Never null: old versions of librdkafka and kafka-python fail on null.
            records: Some(Records::from(fetched.records)),
            ..Default::default()
        }
    }
}

fn failed(index: i32, code: ErrorCode) -> PartitionData {
    PartitionData {
        partition_index: index,
        error_code: code.code(),
        high_watermark: -1,
        records: Some(Records::empty()),
        ..Default::default()
    }
}

fn refused(index: i32, refusal: &FetchRefusal) -> PartitionData {
    let mut data = failed(index, refusal.code());
    // Apache Kafka returns null for a partition that it has, and an empty list for one that it does not have.
    data.aborted_transactions = None;
    if let Some((leader_id, leader_epoch)) = refusal.current_leader() {
        data.current_leader = LeaderIdAndEpoch { leader_id, leader_epoch };
    }
    data
}
