//! Fetch (1), versions 4 to 18, for consumers.
//!
//! Responds at once if there are enough records, an error, or nothing to wait for. Otherwise the request waits until
//! one of its partitions changes or `max_wait_ms` is over. The first partition with records returns at least one whole
//! batch, whatever the limits are. Memory for the records is reserved before they are read.
//!
//! In a session, request and response name only the partitions that have changed.
//!
//! Version 7 adds sessions (KIP-227), 9 the leader epoch, 10 zstd, 11 the client's rack, 12 the last fetched epoch
//! (KIP-595), 13 topic ids (KIP-516). For a client with a rack, the leader may name a nearer replica, and followers
//! answer too (KIP-392). Brokers replicate over the peer channel, so requests with a replica id are refused.

mod eviction;
mod reader;
pub mod sessions;
mod set;

use std::sync::Arc;
use std::time::Duration;

use milena_host::Instant;
use milena_quotas::QuotaKind;
use milena_replica_manager::listings::ClientKey;
use milena_replica_manager::namesakes::ClientRole;
use milena_replica_manager::partitions::Partitions;
use milena_security::{CLUSTER_NAME, Operation, ResourceType};
use milena_server_common::clock;
use milena_server_common::settings::Settings;
use milena_wire::fetch::{FetchRequest, FetchResponse, FetchableTopicResponse};
use milena_wire::{ErrorCode, Text, Uuid};

use crate::api::context::{Caller, Context};
use crate::api::response::{Outcome, Responder, Started};
use crate::quotas::Quota;
use crate::quotas::topic_uses::Use;
use reader::{Reader, TopicName};
use sessions::{FetchSessions, OpenSession, SessionState};
use set::FetchSet;

/// The session epoch that asks for a new session.
const INITIAL_EPOCH: i32 = 0;
/// The session epoch that asks for none, and ends the one that the request names.
const FINAL_EPOCH: i32 = -1;
/// No topic has a longer name, and no session keeps one.
const LONGEST_NAME: usize = 249;
/// A request that waits for its minimum reads its records again after a change. It first pauses for a millisecond for
/// so many of their bytes, so that it does not read them once for every small append.
const REREAD_BYTES_PER_MS: usize = 20_000;
const LONGEST_PAUSE_MS: usize = 10;

type Parts = (Arc<Partitions>, Arc<Settings>, Arc<FetchSessions>);

/// A request in progress.
struct Fetch {
    reader: Reader,
    state: SessionState,
    session: Option<OpenSession>,
    min_bytes: usize,
    max_bytes: usize,
    /// The client's quota, if it has one.
    quota: Option<Quota>,
    respond: Responder,
    client: ClientKey,
}

/// Responds at once if possible, and otherwise when partitions have changed.
pub(crate) fn start(context: Context<Parts>, request: FetchRequest) -> Started {
    let respond = context.respond;
    let refuse =
        |code: ErrorCode| respond.now(FetchResponse { error_code: code.code(), ..Default::default() });
    // With an authorizer, each partition of a replica is refused by itself, as in Kafka.
    if is_of_replica(&context, &request) && !context.session.access.has_rules() {
        return refuse(ErrorCode::ClusterAuthorizationFailed);
    }
    note_listed(&context, &request);
    let quota = context.quota(QuotaKind::ConsumerByteRate);
    let over_quota = quota.as_ref().map_or(Duration::ZERO, Quota::wait);
    let opened = match request.session_epoch {
        INITIAL_EPOCH | FINAL_EPOCH => Ok(full(&context, &request, over_quota.is_zero())),
        _ => incremental(&context, &request),
    };
    let (session, state) = match opened {
        Ok(opened) => opened,
        Err(code) => return refuse(code),
    };
    if !over_quota.is_zero() {
        // Clients take an empty response with a throttle time for what it is (KIP-219).
        let session_id = session.map_or(0, |session| session.keep(state));
        return respond.throttled(over_quota).now(FetchResponse { session_id, ..Default::default() });
    }
    let max_wait = Duration::from_millis(request.max_wait_ms.max(0) as u64);
    Started::Waiting(Box::pin(Fetch::new(&context, &request, (session, state), quota).run(max_wait)))
}

/// Notes the fetches from offsets that the client has listed before.
fn note_listed(context: &Context<Parts>, request: &FetchRequest) {
    let (partitions, client) = (&context.parts.0, context.client_key());
    for topic in request.topics.iter().take_while(|_| partitions.listings.awaits_fetch(client)) {
        let reference = topic_name(context, &topic.topic, topic.topic_id).reference();
        for it in &topic.partitions {
            if let Ok(replica) = partitions.find(&reference, it.partition) {
                partitions.listings.note_fetch((replica.topic_id, replica.index), client, it.fetch_offset);
            }
        }
    }
}

/// The partitions of a request that names them all, and a new session if it asks for one and `may_open`.
fn full(
    context: &Context<Parts>,
    request: &FetchRequest,
    may_open: bool,
) -> (Option<OpenSession>, SessionState) {
    let (_, _, sessions) = &context.parts;
    if request.session_id != 0 {
        sessions.close(&context.session, request.session_id);
    }
    let named: usize = request.topics.iter().map(|topic| topic.partitions.len()).sum();
    let wants_session =
        may_open && request.session_epoch == INITIAL_EPOCH && named > 0 && fits_session(context, request);
    let session =
        wants_session.then(|| sessions.open(&context.session, named, uses_topic_ids(context))).flatten();
    let mut set = FetchSet::default();
    if session.is_some() {
        set.subscribe();
    }
    for topic in &request.topics {
        let name = topic_name(context, &topic.topic, topic.topic_id);
        for partition in &topic.partitions {
            match session {
                Some(_) => set.put(&name, partition),
                None => _ = set.push(&name, partition),
            }
        }
    }
    (session, SessionState { set, read_with: None })
}

/// The partitions of the request's session, with the changes that the request names. A session without partitions ends.
fn incremental(
    context: &Context<Parts>,
    request: &FetchRequest,
) -> Result<(Option<OpenSession>, SessionState), ErrorCode> {
    let (_, _, sessions) = &context.parts;
    let id_and_epoch = (request.session_id, request.session_epoch);
    let (session, mut state) = sessions.resume(&context.session, id_and_epoch, uses_topic_ids(context))?;
    let before = state.set.len();
    for topic in &request.topics {
        let name = topic_name(context, &topic.topic, topic.topic_id);
        topic.partitions.iter().for_each(|partition| state.set.put(&name, partition));
    }
    state.set.forget(request.forgotten_topics_data.iter().flat_map(|topic| {
        let name = topic_name(context, &topic.topic, topic.topic_id);
        topic.partitions.iter().map(move |index| (Arc::clone(&name), *index))
    }));
    let after = state.set.len();
    if !fits_session(context, request) || (after != before && !session.resize(after)) {
        return Err(ErrorCode::FetchSessionIdNotFound);
    }
    Ok(((after > 0).then_some(session), state))
}

fn fits_session(caller: &Caller, request: &FetchRequest) -> bool {
    !is_of_replica(caller, request) && request.topics.iter().all(|topic| topic.topic.len() <= LONGEST_NAME)
}

fn uses_topic_ids(caller: &Caller) -> bool {
    caller.version >= 13
}

/// A copy, so that the frame of the request is not kept.
fn topic_name(caller: &Caller, name: &Text, id: Uuid) -> Arc<TopicName> {
    Arc::new(TopicName { name: name.detached(), id, is_id: uses_topic_ids(caller) })
}

fn is_of_replica(caller: &Caller, request: &FetchRequest) -> bool {
    let replica_id = if caller.version >= 15 { request.replica_state.replica_id } else { request.replica_id };
    replica_id >= 0
}

/// Whether the client may read the topic. That an id is unknown is not a secret.
fn may_read(caller: &Caller, name: &Text, id: Uuid) -> bool {
    let name = || caller.session.topic_named(name, id);
    !caller.session.access.has_rules()
        || (uses_topic_ids(caller) && id.is_zero())
        || name().is_none_or(|name| caller.may(Operation::Read, ResourceType::Topic, &name))
}

impl Fetch {
    /// Checks the permission for the due partitions, and finds their replicas.
    fn new(
        context: &Context<Parts>,
        request: &FetchRequest,
        (session, mut state): (Option<OpenSession>, SessionState),
        quota: Option<Quota>,
    ) -> Self {
        let (partitions, settings, _) = &context.parts;
        let reader = Reader::new(context, partitions, settings, request);
        // Partitions do not report changes of permissions and settings.
        let read_with = Some((partitions.view().image().index(), reader.options.clone()));
        if state.read_with != read_with {
            state.read_with = read_with;
            state.set.mark_all_due();
        }
        let is_replica = is_of_replica(context, request);
        // Kafka gives this error to a replica that the partition does not have.
        let refusal =
            match is_replica && context.may(Operation::ClusterAction, ResourceType::Cluster, CLUSTER_NAME) {
                true => ErrorCode::NotLeaderOrFollower,
                false => ErrorCode::TopicAuthorizationFailed,
            };
        let mut checked: Option<(Arc<TopicName>, bool)> = None;
        state.set.resolve(|topic, index| {
            checked.take_if(|(last, _)| last != topic);
            let check = || (Arc::clone(topic), !is_replica && may_read(context, &topic.name, topic.id));
            match checked.get_or_insert_with(check) {
                (_, true) => partitions.find(&topic.reference(), index).inspect(|replica| {
                    let client = (context.session.peer, &context.session.link);
                    replica.note_client(partitions.view(), client, || ClientRole::Consumer);
                }),
                (_, false) => Err(refusal),
            }
        });
        let of_quota = quota.as_ref().map_or(usize::MAX, |quota| (quota.room() as usize).max(1));
        let max_bytes = (request.max_bytes.max(0) as usize).min(partitions.fetch_max_bytes()).min(of_quota);
        let min_bytes = (request.min_bytes.max(0) as usize).min(max_bytes);
        Self {
            reader,
            state,
            session,
            min_bytes,
            max_bytes,
            quota,
            respond: context.respond,
            client: context.client_key(),
        }
    }

    /// Reads until the response has enough records or the time is over.
    async fn run(mut self, max_wait: Duration) -> Outcome {
        let (set, began) = (&mut self.state.set, Instant::now());
        let mut is_last = max_wait.is_zero() || set.len() == 0;
        let mut memory = self.reader.partitions.answers.reservation();
        loop {
            let wanted = set.most_bytes(self.max_bytes);
            if !memory.grow(wanted, || set.backlog_bytes()).await {
                return self.finish();
            }
            let max_bytes = self.max_bytes.min(memory.bytes());
            // A response that lacks memory does not wait for more than it may take.
            let min_bytes = self.min_bytes.min(if memory.bytes() < wanted { max_bytes } else { usize::MAX });
            let found = set.read(&self.reader, min_bytes, max_bytes, &mut memory).await;
            memory.set(found.bytes);
            let shortest = if found.bytes == 0 { self.reader.shortest_wait() } else { Duration::ZERO };
            let (deadline, must_wait) =
                (began + max_wait.max(shortest), !shortest.is_zero() && began.elapsed() < shortest);
            if found.urgent || (!must_wait && (is_last || found.available >= min_bytes)) {
                return self.finish();
            }
            if let pause_ms @ 1.. = (found.bytes / REREAD_BYTES_PER_MS).min(LONGEST_PAUSE_MS) {
                let pause = Duration::from_millis(pause_ms as u64);
                tokio::time::sleep_until(deadline.min(Instant::now() + pause)).await;
            }
            let changed = tokio::select! {
                biased;
                changed = tokio::time::timeout_at(deadline, set.changed()) => changed,
                () = memory.until_awaited() => return self.finish(),
            };
            is_last = changed.is_err() || Instant::now() >= deadline;
        }
    }

    /// Builds the response, and counts it in the metrics and for the client's quota, which may throttle it.
    fn finish(mut self) -> Outcome {
        let (mut responses, mut sum) = (Vec::<FetchableTopicResponse>::new(), 0);
        self.state.set.report(|wanted, data| {
            let bytes = (data.error_code == 0).then(|| set::bytes(&data) as u64);
            sum += bytes.unwrap_or_default();
            self.reader.partitions.traffic.fetched(bytes);
            if let Ok(replica) = &wanted.replica {
                replica.traffic.fetched(bytes);
                if data.error_code == ErrorCode::OffsetOutOfRange.code() {
                    let (place, now_ms) = ((replica.topic_id, replica.index), clock::monotonic_ms());
                    self.reader.partitions.listings.note_refusal(
                        place,
                        self.client,
                        wanted.from.offset,
                        now_ms,
                    );
                }
                if bytes > Some(0) {
                    self.reader.session.used_topic(replica.topic_id, Use::Read);
                }
            }
            let TopicName { name, id, .. } = &*wanted.topic;
            match responses.last_mut().filter(|last| last.topic_id == *id && last.topic == *name) {
                Some(last) => last.partitions.push(data),
                None => responses.push(FetchableTopicResponse {
                    topic: name.clone(),
                    topic_id: *id,
                    partitions: vec![data],
                }),
            }
        });
        self.reader.session.fetched(sum);
        if let Some(zone) = self.reader.session.zone.bytes(&self.reader.partitions, "") {
            zone.fetched.add(sum);
        }
        let respond = match &self.quota {
            Some(quota) if sum > 0 => self.respond.throttled(quota.spend(sum as f64)),
            // A mirror takes an empty response without a throttle time for a gap that compaction has left.
            _ if sum == 0 && !self.reader.shortest_wait().is_zero() => {
                self.respond.throttled(Duration::from_millis(1))
            }
            _ => self.respond,
        };
        let session_id = self.session.map_or(0, |session| session.keep(self.state));
        let node_endpoints = self.reader.endpoints(&responses);
        respond.outcome(FetchResponse { session_id, responses, node_endpoints, ..Default::default() })
    }
}
