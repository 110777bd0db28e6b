//! Decodes requests and passes each to the handler of its API.
//!
//! An unknown API or version closes the connection without a response, as in Kafka: the client would misread any short
//! error body. The exception is ApiVersions.

pub mod controller_port;
pub(crate) mod request_clock;
mod request_meter;
mod request_time;
mod requester;
pub mod unserved_clients;

use std::sync::Arc;

use bytes::Bytes;
use milena_host::Instant;
use milena_listeners::handshake::LOOKS_LIKE_TLS;
use milena_quotas::QuotaKind;
use milena_replica_manager::client_link::ClientLink;
use milena_wire::{AnyRequest, ApiKey, Reader, RequestHeader};
use tracing::{debug, warn};

use crate::api::authorization::{Authorization, Authorized};
use crate::api::context::{Caller, Context, Session};
use crate::api::private_requests::{self, PrivateRequests};
use crate::api::request_log::RequestLog;
use crate::api::response::{Responder, Started, close};
use crate::api::services::{Part, Services};
use crate::api::{cluster, groups, records, security, shares, streams, topics, transactions};
use crate::network::alternatives::Alternatives;
use crate::network::dispatch::request_clock::AnsweredRequest;
use crate::network::dispatch::request_meter::RequestMeter;
use crate::network::dispatch::unserved_clients::UnservedClients;
use crate::network::frames::FrameError;
use crate::network::login::session_login::SessionLogin;
use crate::quotas::users::User;

/// Limit of the characters of a client id in the log.
const LOGGED_ID_LENGTH: usize = 64;

/// Adds to a response what the client may not do.
type Completion<R> = Option<Box<dyn FnOnce(&mut R) + Send>>;

async fn completed<R>(response: impl Future<Output = R>, complete: Completion<R>) -> R {
    let mut response = response.await;
    if let Some(complete) = complete {
        complete(&mut response);
    }
    response
}

/// Starts the requests of one connection.
pub(crate) struct Dispatcher {
    services: Arc<Services>,
    private_requests: Arc<dyn PrivateRequests>,
    session: Arc<Session>,
    /// On a listener with logins.
    login: Option<Arc<SessionLogin>>,
    unserved: Arc<UnservedClients>,
    meter: RequestMeter,
}

impl Dispatcher {
    /// The dispatcher of one client.
    pub(crate) fn new(
        services: Arc<Services>,
        private_requests: Arc<dyn PrivateRequests>,
        session: Session,
        unserved: Arc<UnservedClients>,
    ) -> Self {
        let meter = RequestMeter::new(&services);
        Self { services, private_requests, session: Arc::new(session), login: None, unserved, meter }
    }

    /// Switches to the logged-in user's session. The request meter keeps the client's id and software name.
    pub(crate) fn with_login(self, mut session: Session, login: Arc<SessionLogin>) -> Self {
        session.link = self.link();
        session.is_java.clone_from(&self.session.is_java);
        Self { session: Arc::new(session), login: Some(login), ..self }
    }

    /// The user of the session, for which its requests count from now on.
    pub(crate) fn user(&self) -> &Arc<User> {
        let Services { quotas, cluster, .. } = &*self.services;
        self.session.user.get_or_init(|| quotas.users.of(&self.session.client, &cluster.settings))
    }

    /// Whether the client has called itself Milena's.
    pub(crate) fn serves_a_tool(&self) -> bool {
        self.meter.is_of_milena()
    }

    pub(crate) fn session(&self) -> &Session {
        &self.session
    }

    /// Tells when the connection must end.
    pub(crate) fn link(&self) -> Arc<ClientLink> {
        Arc::clone(&self.session.link)
    }

    /// Starts one request. A response that needs no waiting is ready when this returns.
    pub(crate) fn start(&self, frame: Bytes) -> Started {
        let (bytes, mut reader) = (frame.len(), Reader::new(frame));
        let Ok(header) = RequestHeader::decode(&mut reader) else { return close("malformed request header") };
        let log = RequestLog::of(&header, bytes, self.session.client.principal.name(), self.session.peer);
        log.start(|| self.start_body(header, reader))
    }

    fn start_body(&self, header: RequestHeader, mut reader: Reader) -> Started {
        let Some(key) = header.api() else {
            self.log_unserved(&header, &format!("API {}", header.api_key), "no version");
            return close("unknown API key");
        };
        if key == ApiKey::ApiVersions && !key.versions().contains(&header.api_version) {
            return cluster::api_versions::unsupported(header.correlation_id);
        }
        if !key.versions().contains(&header.api_version) {
            let served = format!("versions {} to {}", key.versions().start(), key.versions().end());
            self.log_unserved(&header, key.name(), &served);
            return close("unsupported version");
        }
        if !matches!(key, ApiKey::SaslHandshake | ApiKey::SaslAuthenticate)
            && self.login.as_ref().is_some_and(|login| login.is_over())
        {
            self.log_session_end(&header);
            return close("the session is over");
        }
        self.services.meters.requested(key);
        let request = match AnyRequest::decode(key, header.api_version, &mut reader) {
            // Bytes after the body are ignored, as in Kafka: librdkafka 2.16 sends some.
            Ok(request) => request,
            Err(error) => {
                debug!(api = %key, version = header.api_version, %error, "malformed request");
                return close("malformed request");
            }
        };
        let mut caller = Caller {
            api: key,
            version: header.api_version,
            client_id: header.client_id.unwrap_or_default(),
            session: Arc::clone(&self.session),
            respond: Responder::new(header.api_version, header.correlation_id),
        };
        self.meter.received(&self.session, &caller.client_id, &request);
        let requester = requester::Requester::of(&caller);
        let started = match caller.quota(QuotaKind::RequestPercentage) {
            None => self.route(Context::new(caller), request),
            Some(quota) => {
                // What this request uses counts for the next one: its response must name the throttle time before it is
                // done.
                caller.respond = caller.respond.throttled(quota.wait());
                request_time::measured(quota, || self.route(Context::new(caller), request))
            }
        };
        let started = requester::named(requester, started);
        // The batches are appended by now. The replicas often have them before the earlier requests are answered.
        if key == ApiKey::Produce { started } else { started.begun() }
    }

    /// Counts a request whose response was sent.
    pub(crate) fn answered(&self, request: &AnsweredRequest) {
        self.meter.answered(&self.session, request);
    }

    /// Logs a request that is not served: the client only sees that its connection ends.
    fn log_unserved(&self, header: &RequestHeader, api: &str, served: &str) {
        let client_id: String =
            header.client_id.iter().flat_map(|id| id.chars()).take(LOGGED_ID_LENGTH).collect();
        let version = header.api_version;
        let subject = format!("{client_id} {api} {version}");
        if self.unserved.is_due(subject, Instant::now()) {
            warn!(
                ?client_id, peer = %self.session.peer, api, version, served,
                "client disconnected: it speaks a version of Kafka's protocol that this broker does not; a client that is too \
                 old needs an update, or a later Kafka version in its settings"
            );
        }
    }

    /// Logs that a client did not log in anew in time.
    fn log_session_end(&self, header: &RequestHeader) {
        let client_id: String =
            header.client_id.iter().flat_map(|id| id.chars()).take(LOGGED_ID_LENGTH).collect();
        if self.login.as_ref().is_some_and(|login| login.has_other_groups()) {
            debug!(?client_id, peer = %self.session.peer, "client disconnected: its new token has other groups");
        } else if self.unserved.is_due(format!("{client_id} session"), Instant::now()) {
            warn!(
                ?client_id, peer = %self.session.peer, listener = %self.session.listener,
                "client disconnected: connections.max.reauth.ms is over, and it did not log in anew; clients that cannot \
                 do so connect again"
            );
        }
    }

    /// Logs input that is not Kafka's protocol.
    pub(crate) fn log_foreign_input(&self, error: &FrameError, alternatives: &Alternatives) {
        if let FrameError::Size { hint, .. } = error
            && self.unserved.is_due(format!("{} {hint}", self.session.peer.ip()), Instant::now())
        {
            let listener_for_it = (*hint == LOOKS_LIKE_TLS).then(|| alternatives.for_clients(true));
            warn!(
                peer = %self.session.peer, listener = %self.session.listener, %error, listener_for_it,
                "client disconnected: it does not speak Kafka's protocol"
            );
        }
    }

    /// Responds at once.
    fn now<Q: Authorized, P: Part>(
        &self,
        context: Context,
        request: Q,
        handler: impl FnOnce(Context<P>, Q) -> Q::Response,
    ) -> Started {
        let respond = context.respond;
        match self.begin(context, request, handler) {
            Ok((mut response, complete)) => {
                if let Some(complete) = complete {
                    complete(&mut response);
                }
                respond.now(response)
            }
            Err(refusal) => respond.now(refusal),
        }
    }

    /// Responds when the handler has finished.
    fn later<Q, P, F>(
        &self,
        context: Context,
        request: Q,
        handler: impl FnOnce(Context<P>, Q) -> F,
    ) -> Started
    where
        Q: Authorized<Response: Send + 'static>,
        P: Part,
        F: Future<Output = Q::Response> + Send + 'static,
    {
        let respond = context.respond;
        match self.begin(context, request, handler) {
            Ok((response, complete)) => respond.later(completed(response, complete)),
            Err(refusal) => respond.now(refusal),
        }
    }

    /// Calls the handler with what the client may do; or refuses the whole request.
    fn begin<Q: Authorized, P: Part, F>(
        &self,
        context: Context,
        mut request: Q,
        handler: impl FnOnce(Context<P>, Q) -> F,
    ) -> Result<(F, Completion<Q::Response>), Q::Response> {
        let complete = match request.authorize(&context) {
            Authorization::Refused(response) => return Err(response),
            Authorization::Allowed => None,
            Authorization::Partly(complete) => Some(complete),
        };
        Ok((handler(context.with(&self.services), request), complete))
    }

    /// One line for each API: what answers it, and whether it does so at once.
    fn route(&self, context: Context, request: AnyRequest) -> Started {
        let (s, respond) = (&self.services, context.respond);
        match request {
            AnyRequest::Produce(it) => records::produce::start(context.with(s), it),
            AnyRequest::Fetch(it) => records::fetch::start(context.with(s), it),
            AnyRequest::ListOffsets(it) => self.later(context, it, records::list_offsets::answer),
            AnyRequest::OffsetForLeaderEpoch(it) => {
                self.later(context, it, records::offset_for_leader_epoch::answer)
            }
            AnyRequest::ApiVersions(it) => respond.now(cluster::api_versions::answer(context.with(s), it)),
            AnyRequest::Metadata(it) => topics::metadata::start(context.with(s), it),
            AnyRequest::DescribeCluster(it) if private_requests::is_private(&it) => {
                respond.later(Arc::clone(&self.private_requests).answer(context, it))
            }
            AnyRequest::DescribeCluster(it) => {
                respond.now(cluster::describe_cluster::answer(context.with(s), it))
            }
            AnyRequest::DescribeTopicPartitions(it) => {
                topics::describe_topic_partitions::start(context.with(s), it)
            }
            AnyRequest::InitProducerId(it) => self.later(context, it, transactions::init_producer_id::answer),
            AnyRequest::DescribeProducers(it) => self.now(context, it, records::describe_producers::answer),
            AnyRequest::AddPartitionsToTxn(it) => {
                self.later(context, it, transactions::add_partitions_to_txn::answer)
            }
            AnyRequest::AddOffsetsToTxn(it) => {
                self.later(context, it, transactions::add_offsets_to_txn::answer)
            }
            AnyRequest::EndTxn(it) => self.later(context, it, transactions::end_txn::answer),
            AnyRequest::TxnOffsetCommit(it) => {
                self.later(context, it, transactions::txn_offset_commit::answer)
            }
            AnyRequest::ListTransactions(it) => {
                self.later(context, it, transactions::list_transactions::answer)
            }
            AnyRequest::DescribeTransactions(it) => {
                self.later(context, it, transactions::describe_transactions::answer)
            }
            AnyRequest::FindCoordinator(it) => groups::find_coordinator::start(context.with(s), it),
            AnyRequest::JoinGroup(it) => self.later(context, it, groups::join_group::answer),
            AnyRequest::SyncGroup(it) => self.later(context, it, groups::sync_group::answer),
            AnyRequest::Heartbeat(it) => self.later(context, it, groups::heartbeat::answer),
            AnyRequest::LeaveGroup(it) => self.later(context, it, groups::leave_group::answer),
            AnyRequest::OffsetCommit(it) => self.later(context, it, groups::offset_commit::answer),
            AnyRequest::OffsetFetch(it) => self.later(context, it, groups::offset_fetch::answer),
            AnyRequest::OffsetDelete(it) => self.later(context, it, groups::offset_delete::answer),
            AnyRequest::DescribeGroups(it) => self.later(context, it, groups::describe_groups::answer),
            AnyRequest::ListGroups(it) => self.later(context, it, groups::list_groups::answer),
            AnyRequest::DeleteGroups(it) => self.later(context, it, groups::delete_groups::answer),
            AnyRequest::CreateTopics(it) => self.later(context, it, topics::create_topics::answer),
            AnyRequest::DeleteTopics(it) => self.later(context, it, topics::delete_topics::answer),
            AnyRequest::CreatePartitions(it) => self.later(context, it, topics::create_partitions::answer),
            AnyRequest::DeleteRecords(it) => self.later(context, it, records::delete_records::answer),
            AnyRequest::DescribeConfigs(it) if cluster::describe_configs::creates_topic(&s.cluster, &it) => {
                self.later(context, it, cluster::describe_configs::create_and_answer)
            }
            AnyRequest::DescribeConfigs(it) => self.now(context, it, cluster::describe_configs::answer),
            AnyRequest::AlterConfigs(it) => self.later(context, it, cluster::alter_configs::answer),
            AnyRequest::IncrementalAlterConfigs(it) => {
                self.later(context, it, cluster::incremental_alter_configs::answer)
            }
            AnyRequest::ListConfigResources(it) => {
                self.now(context, it, cluster::list_config_resources::answer)
            }
            AnyRequest::DescribeLogDirs(it) => self.now(context, it, cluster::describe_log_dirs::answer),
            AnyRequest::ElectLeaders(it) => self.later(context, it, topics::elect_leaders::answer),
            AnyRequest::AlterPartitionReassignments(it) => {
                self.later(context, it, topics::alter_partition_reassignments::answer)
            }
            AnyRequest::ListPartitionReassignments(it) => {
                self.now(context, it, topics::list_partition_reassignments::answer)
            }
            AnyRequest::DescribeQuorum(it) => self.later(context, it, cluster::describe_quorum::answer),
            AnyRequest::AddRaftVoter(it) => self.later(context, it, cluster::add_raft_voter::answer),
            AnyRequest::RemoveRaftVoter(it) => self.later(context, it, cluster::remove_raft_voter::answer),
            AnyRequest::WriteTxnMarkers(it) => {
                self.later(context, it, transactions::write_txn_markers::answer)
            }
            AnyRequest::UnregisterBroker(it) => self.later(context, it, cluster::unregister_broker::answer),
            AnyRequest::UnregisterController(it) => {
                self.later(context, it, cluster::unregister_controller::answer)
            }
            AnyRequest::DescribeAcls(it) => self.now(context, it, security::acls::describe),
            AnyRequest::CreateAcls(it) => self.later(context, it, security::acls::create),
            AnyRequest::DeleteAcls(it) => self.later(context, it, security::acls::delete),
            AnyRequest::UpdateFeatures(it) => self.later(context, it, cluster::update_features::answer),
            AnyRequest::SaslHandshake(it) => {
                // After version 0 the tokens would follow without headers, between other requests.
                let login = self.login.as_ref().filter(|_| context.version > 0);
                match login.and_then(|login| login.handshake(&it.mechanism)) {
                    Some(response) => respond.now(response),
                    None => respond.now(security::sasl::handshake(context, it)),
                }
            }
            AnyRequest::SaslAuthenticate(it) => {
                let login = self.login.as_ref();
                let judged = login.and_then(|login| login.authenticate(it.auth_bytes.clone(), respond));
                judged.unwrap_or_else(|| respond.now(security::sasl::authenticate(context, it)))
            }
            AnyRequest::CreateDelegationToken(it) => {
                respond.later(security::delegation_tokens::create(context.with(s), it))
            }
            AnyRequest::RenewDelegationToken(it) => {
                respond.later(security::delegation_tokens::renew(context.with(s), it))
            }
            AnyRequest::ExpireDelegationToken(it) => {
                respond.later(security::delegation_tokens::expire(context.with(s), it))
            }
            AnyRequest::DescribeDelegationToken(it) => {
                respond.now(security::delegation_tokens::describe(context.with(s), it))
            }
            AnyRequest::DescribeUserScramCredentials(it) => {
                self.now(context, it, security::scram_credentials::describe)
            }
            AnyRequest::AlterUserScramCredentials(it) => {
                self.later(context, it, security::scram_credentials::alter)
            }
            AnyRequest::DescribeClientQuotas(it) => self.now(context, it, security::client_quotas::describe),
            AnyRequest::AlterClientQuotas(it) => self.later(context, it, security::client_quotas::alter),
            AnyRequest::AlterReplicaLogDirs(it) => {
                self.now(context, it, cluster::alter_replica_log_dirs::answer)
            }
            AnyRequest::ConsumerGroupHeartbeat(it) => {
                groups::consumer_group_heartbeat::start(context.with(s), it)
            }
            AnyRequest::ConsumerGroupDescribe(it) => {
                self.later(context, it, groups::consumer_group_describe::answer)
            }
            AnyRequest::StreamsGroupHeartbeat(it) => {
                self.later(context, it, streams::streams_group_heartbeat::answer)
            }
            AnyRequest::StreamsGroupDescribe(it) => {
                self.later(context, it, streams::streams_group_describe::answer)
            }
            AnyRequest::StreamsGroupTopologyDescriptionUpdate(it) => {
                self.later(context, it, streams::streams_group_topology_description_update::answer)
            }
            AnyRequest::ShareGroupHeartbeat(it) => {
                self.later(context, it, shares::share_group_heartbeat::answer)
            }
            AnyRequest::ShareGroupDescribe(it) => {
                self.later(context, it, shares::share_group_describe::answer)
            }
            AnyRequest::ShareFetch(it) => shares::share_fetch::start(context.with(s), it),
            AnyRequest::ShareAcknowledge(it) => shares::share_acknowledge::start(context.with(s), it),
            AnyRequest::DescribeShareGroupOffsets(it) => {
                self.later(context, it, shares::describe_share_group_offsets::answer)
            }
            AnyRequest::AlterShareGroupOffsets(it) => {
                self.later(context, it, shares::alter_share_group_offsets::answer)
            }
            AnyRequest::DeleteShareGroupOffsets(it) => {
                self.later(context, it, shares::delete_share_group_offsets::answer)
            }
        }
    }
}
