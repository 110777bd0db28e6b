//! Produce (0), versions 3 to 13; advertised from 0 on, because librdkafka compresses only then (KAFKA-18659).
//!
//! Each partition takes one batch and gets its own result. With `acks=0` there is no response; after an error the
//! connection is closed. With `acks=all` the response is sent when the high watermark has passed the batch, in the
//! leader epoch that wrote it.
//!
//! Version 7 adds zstd (KIP-110), 8 errors for single records (KIP-467), 10 the new leader (KIP-951), 12 implicit
//! AddPartitionsToTxn (KIP-890), 13 topic ids (KIP-516).

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use milena_config::budgets::Budgets;
use milena_coordinators::transactions::{Support, TxnVerifier};
use milena_disk::SpaceLevel;
use milena_host::Instant;
use milena_metadata::BrokerId;
use milena_partition::Guard;
use milena_quotas::QuotaKind;
use milena_records::BatchHeader;
use milena_registry_manager::{BatchDecision, RegistryManager};
use milena_replica::{Acks, Appended, ProduceRefusal};
use milena_replica_manager::namesakes::ClientRole;
use milena_replica_manager::partitions::{Partitions, TopicRef};
use milena_replica_manager::replica::{PendingAck, Replica, wait_for_acks};
use milena_security::{Operation, ResourceType};
use milena_server_common::settings::Settings;
use milena_wire::produce::{
    BatchIndexAndErrorMessage, LeaderIdAndEpoch, NodeEndpoint, PartitionProduceData,
    PartitionProduceResponse, ProduceRequest, ProduceResponse, TopicProduceData, TopicProduceResponse,
};
use milena_wire::{ErrorCode, Records, Response};

use crate::api::context::{Caller, Context};
use crate::api::records::schema_checks::SchemaChecks;
use crate::api::records::txn_verification::{self, Guards, Verification};
use crate::api::request_log;
use crate::api::response::{Outcome, Responder, Started};
use crate::quotas::topic_uses::Use;

/// `TxnVerifier` asks the coordinator about transactions.
type ProduceParts = (Arc<Partitions>, Arc<Settings>, (Arc<TxnVerifier>, Arc<RegistryManager>));

/// The first version that allows zstd.
pub(super) const WITH_ZSTD: i16 = 7;

/// Client id that may write to internal topics, as in Apache Kafka.
const ADMIN_CLIENT: &str = "__admin_client";

/// Error message for producers while the disk is full.
const DISK_FULL: &str = "the disk of this broker is full (see milena.disk.reserve.bytes); records are refused until \
                         some are deleted or space is freed";
/// Error message for a batch whose schemas this broker may not know yet.
const SCHEMAS_UNKNOWN: &str = "the schemas of the batch cannot be checked at the moment";
/// Throttle time for producers while the disk is nearly full (KIP-219).
const THROTTLE_TIME: Duration = Duration::from_millis(100);

/// Batches that are written, but not flushed or replicated as requested.
#[derive(Default)]
struct PendingAcks {
    /// Position of each batch in the response.
    places: Vec<Place>,
    batches: Vec<PendingAck>,
}

/// Appends the batches of one request.
struct Appender<'a> {
    partitions: &'a Partitions,
    caller: &'a Caller,
    budgets: &'a Budgets,
    /// `None` if the request's value is invalid.
    acks: Option<Acks>,
    guards: &'a Guards,
    schemas: SchemaChecks,
    parked: PendingAcks,
    /// Whether a disk that was written to is nearly full.
    is_scarce: bool,
}

/// Position of a partition in a response: index of its topic, and its index within the topic.
pub(super) type Place = (usize, usize);

/// Appends at once, unless it must wait for the coordinator, the registry or a new log; later requests then wait too.
/// Responds at once unless replicas must be waited for.
pub(crate) fn start(context: Context<ProduceParts>, request: ProduceRequest) -> Started {
    let deadline = Instant::now() + Duration::from_millis(request.timeout_ms.max(0) as u64);
    let (partitions, settings, (_, registry)) = &context.parts;
    let (guards, verification) = match txn_verification::transaction(&request) {
        Ok(None) => (Guards::unasked(), None),
        Ok(Some(_)) if !may_write_transaction(&context, &request) => {
            return answer_all(context.respond, request, ErrorCode::TransactionalIdAuthorizationFailed);
        }
        Ok(Some(_)) if is_trusted(settings, context.version) => (Guards::waived(), None),
        Ok(Some(producer)) => (
            Guards::unasked(),
            Verification::of(partitions, &request, &producer, context.version, |topic| {
                may_enlist(&context, topic)
            }),
        ),
        Err(code) => return answer_all(context.respond, request, code),
    };
    let mut schemas = SchemaChecks::begin(registry, partitions, &context, &request);
    let new_logs = new_logs(partitions, &context, &request);
    if new_logs.is_empty() && verification.is_none() && schemas.is_done() && partitions.may_lead() {
        return append(&context, request, (&guards, schemas), deadline);
    }
    Started::BlocksLater(Box::pin(async move {
        let (partitions, _, (verifier, registry)) = &context.parts;
        // After a failure the append reports it.
        join_all(new_logs.iter().map(Replica::sync_creation)).await;
        schemas.finish(registry, &context).await;
        let guards = match verification {
            Some(verification) => verification.ask(verifier).await,
            None => guards,
        };
        partitions.may_lead_again().await;
        append(&context, request, (&guards, schemas), deadline)
    }))
}

/// The replicas whose directories must be synced before the append.
fn new_logs(partitions: &Partitions, caller: &Caller, request: &ProduceRequest) -> Vec<Arc<Replica>> {
    let replicas = request.topic_data.iter().flat_map(|topic| {
        let name = topic_ref(caller.version, topic);
        topic.partition_data.iter().filter_map(move |it| partitions.find(&name, it.index).ok())
    });
    replicas.filter(|it| it.is_new()).collect()
}

fn uses_topic_ids(version: i16) -> bool {
    version >= 13
}

pub(super) fn topic_ref(version: i16, topic: &TopicProduceData) -> TopicRef {
    if uses_topic_ids(version) { TopicRef::Id(topic.topic_id) } else { TopicRef::Name(topic.name.clone()) }
}

/// Whether the client may write in the name of the request's transactional id.
fn may_write_transaction(caller: &Caller, request: &ProduceRequest) -> bool {
    let id = request.transactional_id.as_deref().unwrap_or_default();
    caller.may(Operation::Write, ResourceType::TransactionalId, id)
}

/// Whether a partition of this topic may join the client's transaction. The append audits the decision.
fn may_enlist(caller: &Caller, topic: &str) -> bool {
    let (access, client) = (&caller.session.access, &caller.session.client);
    access.shows(client, Operation::Write, ResourceType::Topic, topic) && !is_reserved(caller, topic)
}

/// Whether the topic is internal and the client may not write to it.
fn is_reserved(caller: &Caller, topic: &str) -> bool {
    milena_metadata::names::is_internal(topic) && *caller.client_id != *ADMIN_CLIENT
}

/// Whether transactional batches are appended without verification. That is impossible for clients that rely on it to
/// add partitions to their transaction.
fn is_trusted(settings: &Settings, version: i16) -> bool {
    Support::of_produce(version).verifies_only()
        && !settings.broker().transaction_partition_verification_enable()
}

/// Returns the same error for every partition.
fn answer_all(respond: Responder, request: ProduceRequest, code: ErrorCode) -> Started {
    let acks = request.acks;
    let responses = request.topic_data.into_iter().map(|topic| TopicProduceResponse {
        partition_responses: topic.partition_data.iter().map(|it| failed(it.index, code, None)).collect(),
        name: topic.name,
        topic_id: topic.topic_id,
    });
    let response = ProduceResponse { responses: responses.collect(), ..Default::default() };
    match Acks::from_wire(acks) {
        Some(Acks::None) => Started::Done(without_response(&response)),
        _ => respond.now(response),
    }
}

fn append(
    context: &Context<ProduceParts>,
    request: ProduceRequest,
    (guards, schemas): (&Guards, SchemaChecks),
    deadline: Instant,
) -> Started {
    let ((partitions, settings, _), respond) = (&context.parts, context.respond);
    let config = settings.broker();
    let acks = Acks::from_wire(request.acks);
    let quota = context.quota(QuotaKind::ProducerByteRate);
    let over_quota = quota.map_or(Duration::ZERO, |quota| quota.spend(size(&request) as f64));
    let mut appender = Appender {
        partitions,
        caller: context,
        budgets: config.budgets(),
        acks,
        guards,
        schemas,
        parked: PendingAcks::default(),
        is_scarce: false,
    };
    let topics = request.topic_data.into_iter().enumerate();
    let responses = topics.map(|(at, topic)| appender.append_topic(at, topic)).collect();
    let Appender { parked, is_scarce, .. } = appender;
    let respond =
        respond.throttled(if is_scarce { THROTTLE_TIME } else { Duration::ZERO }).throttled(over_quota);
    let mut response = ProduceResponse { responses, ..Default::default() };
    name_leaders(partitions, context, &mut response);
    match acks {
        Some(Acks::None) => {
            if !partitions.may_lead() {
                revoke(&mut response, &BTreeSet::new());
            }
            Started::Done(respond.silent(without_response(&response)))
        }
        _ if parked.batches.is_empty() && partitions.may_lead() => respond.now(response),
        _ => {
            let partitions = Arc::clone(partitions);
            Started::Waiting(Box::pin(async move {
                let PendingAcks { places, batches } = parked;
                let codes = wait_for_acks(&batches, deadline, partitions.deposed()).await;
                let mut replicated = BTreeSet::new();
                for ((place, batch), code) in places.into_iter().zip(&batches).zip(codes) {
                    let slot = &mut response.responses[place.0].partition_responses[place.1];
                    match code {
                        ErrorCode::None if batch.appended.needs_replicas() => drop(replicated.insert(place)),
                        ErrorCode::None => {}
                        code => *slot = failed(slot.index, code, None),
                    }
                }
                if !partitions.may_lead_again().await {
                    revoke(&mut response, &replicated);
                }
                respond.outcome(response)
            }))
        }
    }
}

/// Bytes of all batches, whether or not they can be written.
fn size(request: &ProduceRequest) -> usize {
    let data = request.topic_data.iter().flat_map(|topic| &topic.partition_data);
    data.filter_map(|it| it.records.as_ref()).map(Records::len).sum()
}

/// Replaces successes by errors, except for `replicated` batches: this broker was paused or disconnected, and another
/// leader may not have the others.
fn revoke(response: &mut ProduceResponse, replicated: &BTreeSet<Place>) {
    for (topic, responses) in response.responses.iter_mut().enumerate() {
        for (place, partition) in responses.partition_responses.iter_mut().enumerate() {
            if partition.error_code == 0 && !replicated.contains(&(topic, place)) {
                *partition = failed(partition.index, ErrorCode::NotLeaderOrFollower, None);
            }
        }
    }
}

/// Adds the addresses of the leaders in the response (KIP-951).
fn name_leaders(partitions: &Partitions, caller: &Caller, response: &mut ProduceResponse) {
    let named = response.responses.iter().flat_map(|topic| &topic.partition_responses);
    let mut leaders: Vec<_> = named.map(|it| it.current_leader.leader_id).filter(|id| *id >= 0).collect();
    leaders.sort_unstable();
    leaders.dedup();
    response.node_endpoints = leaders
        .into_iter()
        .filter_map(|id| {
            let endpoint = partitions.view().endpoint(BrokerId(id), &caller.session.listener)?;
            Some(NodeEndpoint {
                node_id: id,
                host: endpoint.host.into(),
                port: endpoint.port.into(),
                rack: partitions.view().rack(BrokerId(id)).map(Into::into),
            })
        })
        .collect();
}

/// Result of a request with `acks=0`: after an error the connection is closed, since there is no response.
fn without_response(response: &ProduceResponse) -> Outcome {
    let failed =
        response.responses.iter().flat_map(|topic| &topic.partition_responses).any(|it| it.error_code != 0);
    if !failed {
        return Outcome::Silence;
    }
    response.errors(request_log::note_error);
    Outcome::Close("acks=0 produce failed")
}

/// Whether a client retries a batch after this error of the transaction coordinator.
fn is_retried(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::NotEnoughReplicas
            | ErrorCode::ConcurrentTransactions
            | ErrorCode::CoordinatorNotAvailable
            | ErrorCode::CoordinatorLoadInProgress
            | ErrorCode::NotCoordinator
    )
}

impl Appender<'_> {
    fn append_topic(&mut self, at: usize, topic: TopicProduceData) -> TopicProduceResponse {
        let may_write = may_write(self.caller, &topic);
        let TopicProduceData { name, topic_id, partition_data } = topic;
        // The response may wait for replicas. A slice would keep the whole request in memory meanwhile.
        let name = name.detached();
        let reference = if uses_topic_ids(self.caller.version) {
            TopicRef::Id(topic_id)
        } else {
            TopicRef::Name(name.clone())
        };
        let responses = partition_data.into_iter().enumerate().map(|(place, data)| match self.acks {
            _ if !may_write => failed(data.index, ErrorCode::TopicAuthorizationFailed, None),
            None => failed(data.index, ErrorCode::InvalidRequiredAcks, None),
            Some(acks) => self.append_partition(&reference, (at, place), data, acks),
        });
        TopicProduceResponse { partition_responses: responses.collect(), name, topic_id }
    }

    fn append_partition(
        &mut self,
        topic: &TopicRef,
        place: Place,
        data: PartitionProduceData,
        acks: Acks,
    ) -> PartitionProduceResponse {
        let (partitions, index) = (self.partitions, data.index);
        let batch = data.records.map(Records::into_bytes).unwrap_or_default();
        let replica = match find(partitions, self.caller, topic, index) {
            Ok(replica) => replica,
            Err(code) => {
                partitions.will_be_retried(topic, index, &batch);
                return with_leader(partitions, topic, failed(index, code, None));
            }
        };
        let session = &self.caller.session;
        replica.note_client(partitions.view(), (session.peer, &session.link), || role(&batch));
        let space = replica.disk_space();
        let response = match self.guards.of(place.0, place.1) {
            _ if space == SpaceLevel::Full => {
                replica.note_refused();
                failed(index, ErrorCode::KafkaStorageError, Some(DISK_FULL.to_owned()))
            }
            _ if !partitions.may_lead() => {
                let response = failed(index, ErrorCode::NotLeaderOrFollower, None);
                // While the metadata shows this broker as the leader, no other one is known.
                if replica.is_leader() { response } else { with_leader(partitions, topic, response) }
            }
            Err(code) if is_retried(code) => failed(index, code, None),
            Err(code) => return failed(index, code, None),
            Ok(guard) => match self.schemas.decision(place, partitions, &replica) {
                BatchDecision::Refuse(records) if replica.is_leader() => {
                    return against_schema(&replica, records);
                }
                BatchDecision::Pass => {
                    let stored = &session.quotas.stored_bytes;
                    let over_budget =
                        stored.refusal(self.budgets, &replica.topic, || replica.would_write(&batch));
                    if over_budget.is_some() {
                        return failed(index, ErrorCode::PolicyViolation, over_budget);
                    }
                    self.is_scarce |= space == SpaceLevel::Scarce;
                    return self.append_batch(replica, place, batch, acks, guard);
                }
                _ if replica.is_leader() => {
                    failed(index, ErrorCode::NotEnoughReplicas, Some(SCHEMAS_UNKNOWN.to_owned()))
                }
                _ => with_leader(partitions, topic, failed(index, ErrorCode::NotLeaderOrFollower, None)),
            },
        };
        replica.will_be_retried(BatchHeader::parse(&batch).ok().as_ref());
        response
    }

    fn append_batch(
        &mut self,
        replica: Arc<Replica>,
        place: Place,
        batch: Bytes,
        acks: Acks,
        guard: Guard,
    ) -> PartitionProduceResponse {
        let (index, bytes, zstd_allowed) =
            (replica.index, batch.len() as u64, self.caller.version >= WITH_ZSTD);
        let outcome = match self.schemas.validated.remove(&place) {
            Some(valid) => replica.append_valid(valid, Some(guard)),
            None => replica.append(batch, acks, zstd_allowed, Some(guard)),
        };
        let counted = outcome.as_ref().ok().map(|it| (it.records(), bytes));
        self.partitions.traffic.produced(counted);
        replica.traffic.produced(counted);
        if let Some(zone) = self.caller.session.zone.bytes(self.partitions, "") {
            zone.produced.add(bytes);
        }
        let appended = match outcome {
            Ok(appended) => appended,
            Err(refusal) => return refused(index, &replica, refusal),
        };
        self.caller.session.used_topic(replica.topic_id, Use::Write);
        if appended.must_flush || appended.needs_replicas() {
            self.parked.places.push(place);
            self.parked.batches.push(PendingAck { replica, appended });
        }
        succeeded(index, &appended)
    }
}

fn role(batch: &[u8]) -> ClientRole {
    let has_id = BatchHeader::parse(batch).is_ok_and(|it| it.producer_id.is_some());
    if has_id { ClientRole::IdempotentProducer } else { ClientRole::Producer }
}

/// Whether the client may write to the topic. That an id is unknown is not a secret.
fn may_write(caller: &Caller, topic: &TopicProduceData) -> bool {
    let name = || caller.session.topic_named(&topic.name, topic.topic_id);
    !caller.session.access.has_rules()
        || (uses_topic_ids(caller.version) && topic.topic_id.is_zero())
        || name().is_none_or(|name| caller.may(Operation::Write, ResourceType::Topic, &name))
}

/// The replica, unless its topic is internal and the client may not write to it.
fn find(
    partitions: &Partitions,
    caller: &Caller,
    topic: &TopicRef,
    index: i32,
) -> Result<Arc<Replica>, ErrorCode> {
    let replica = partitions.find(topic, index)?;
    if is_reserved(caller, &replica.topic) {
        return Err(ErrorCode::InvalidTopicException);
    }
    Ok(replica)
}

/// Adds the current leader if another broker leads the partition (KIP-951).
fn with_leader(
    partitions: &Partitions,
    topic: &TopicRef,
    response: PartitionProduceResponse,
) -> PartitionProduceResponse {
    let leader = partitions.leader(topic, response.index).filter(|(leader, _)| *leader >= 0);
    let current_leader = leader.map(|(leader_id, leader_epoch)| LeaderIdAndEpoch { leader_id, leader_epoch });
    PartitionProduceResponse { current_leader: current_leader.unwrap_or_default(), ..response }
}

fn succeeded(index: i32, appended: &Appended) -> PartitionProduceResponse {
    PartitionProduceResponse {
        index,
        base_offset: appended.base_offset.0,
        log_append_time_ms: appended.log_append_time,
        log_start_offset: appended.log_start.0,
        ..Default::default()
    }
}

fn failed(index: i32, code: ErrorCode, message: Option<String>) -> PartitionProduceResponse {
    PartitionProduceResponse {
        index,
        error_code: code.code(),
        base_offset: -1,
        error_message: message.map(Into::into),
        ..Default::default()
    }
}

fn against_schema(replica: &Replica, records: &[(i32, String)]) -> PartitionProduceResponse {
    let first = records.first().map(|(index, reason)| format!("record {index} of the batch: {reason}"));
    let record_errors = Vec::from_iter(records.iter().map(|(index, reason)| BatchIndexAndErrorMessage {
        batch_index: *index,
        batch_index_error_message: Some(reason.clone().into()),
    }));
    let log_start_offset = replica.log_start().0;
    PartitionProduceResponse {
        record_errors,
        log_start_offset,
        ..failed(replica.index, ErrorCode::InvalidRecord, first)
    }
}

fn refused(index: i32, replica: &Replica, refusal: ProduceRefusal) -> PartitionProduceResponse {
    let message = match refusal.code() {
        // Kafka's words; the errors of the records have the times.
        ErrorCode::InvalidTimestamp => {
            Some("One or more records have been rejected due to invalid timestamp".to_owned())
        }
        _ => refusal.message(),
    };
    let mut response = failed(index, refusal.code(), message);
    if refusal.is_about_content() {
        response.log_start_offset = replica.log_start().0;
    }
    response.record_errors = refusal
        .record_errors()
        .iter()
        .map(|error| BatchIndexAndErrorMessage {
            batch_index: error.batch_index,
            batch_index_error_message: Some(error.reason.to_string().into()),
        })
        .collect();
    // Omitted instead of -1 if there is no leader: librdkafka 2.12 stops permanently on -1.
    if let Some((leader_id, leader_epoch)) = refusal.current_leader() {
        response.current_leader = LeaderIdAndEpoch { leader_id, leader_epoch };
    }
    response
}
