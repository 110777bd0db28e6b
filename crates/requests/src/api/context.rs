//! What every handler receives with a request: the client's session, and the parts of the broker that the handler uses.

use std::net::SocketAddr;
use std::ops::Deref;
use std::sync::atomic::{AtomicI32, AtomicI64, AtomicU32};
use std::sync::{Arc, OnceLock};

use milena_cluster::Cluster;
use milena_quotas::QuotaKind;
use milena_replica_manager::client_link::ClientLink;
use milena_replica_manager::listings::ClientKey;
use milena_security::{Client, Operation, Principal, ResourceType};
use milena_server_common::access::Access;
use milena_server_common::audit::{AccessRequest, Actor};
use milena_server_common::client_traffic::ClientCounters;
use milena_server_common::clock;
use milena_share_manager::ShareConnection;
use milena_wire::{ApiKey, Text, Uuid};

use crate::api::groups::absent_offsets::Unanswered;
use crate::api::groups::offset_changes::CommitHistory;
use crate::api::records::client_zone::ClientZone;
use crate::api::response::Responder;
use crate::api::services::{Part, Services};
use crate::quotas::mutations::MutationQuota;
use crate::quotas::topic_uses::{NotedUses, Use};
use crate::quotas::users::User;
use crate::quotas::{ClientQuotas, Quota};

/// The bit field in the response to a client that did not ask for authorized operations (KIP-430).
pub(crate) const NOT_ASKED: i32 = i32::MIN;

/// One client connection.
pub struct Session {
    /// Name of the listener of the connection. Responses contain the endpoints of brokers on the same listener.
    pub(crate) listener: Arc<str>,
    /// The client's address.
    pub(crate) peer: SocketAddr,
    /// Lets a restore name the client, and end the connection.
    pub(crate) link: Arc<ClientLink>,
    pub(crate) zone: ClientZone,
    /// The client's principal and address.
    pub client: Client,
    /// Whether it has logged in by a delegation token.
    pub(crate) has_token: bool,
    /// Whether it has logged in by the token of an identity provider.
    pub(crate) is_of_provider: bool,
    /// What it may do.
    pub access: Arc<Access>,
    /// How fast it may do it.
    pub(crate) quotas: Arc<ClientQuotas>,
    /// Its traffic; known from its first request after ApiVersions.
    pub(crate) counters: OnceLock<Arc<ClientCounters>>,
    /// What it shares with the other connections of its user; set before the first request after the login.
    pub(crate) user: OnceLock<Arc<User>>,
    /// The topics that it has used in this second.
    pub(crate) noted_uses: NotedUses,
    /// Whether it is Apache Kafka's Java client; known from ApiVersions.
    pub(crate) is_java: OnceLock<bool>,
    /// How often the user's budget has refused it a producer id.
    pub(crate) refused_producer_ids: AtomicU32,
    /// Ends the share sessions that it has opened.
    pub(crate) shares: OnceLock<ShareConnection>,
    /// From when on fetch sessions of other clients may be evicted for it, by the monotonic clock.
    pub(crate) may_evict_at_ms: AtomicI64,
    /// The id of the fetch session that it has opened last; 0 if none.
    pub(crate) fetch_session: AtomicI32,
    /// Its commits without a member.
    pub(crate) commits: CommitHistory,
    /// Keeps the order of its commits while one waits for a correction of offsets.
    pub(crate) commit_turn: tokio::sync::Mutex<()>,
    /// The partitions in which it has begun without an offset.
    pub(crate) unanswered: Unanswered,
}

impl Session {
    /// The session of a client that has logged in, or needs no login.
    pub(crate) fn new(
        listener: Arc<str>,
        peer: SocketAddr,
        principal: Principal,
        services: &Services,
    ) -> Self {
        Self::of_parts(listener, peer, principal, (&services.cluster, &services.access, &services.quotas))
    }

    /// As [`Self::new`], on a node that may be no broker.
    pub(crate) fn of_parts(
        listener: Arc<str>,
        peer: SocketAddr,
        principal: Principal,
        (cluster, access, quotas): (&Cluster, &Arc<Access>, &Arc<ClientQuotas>),
    ) -> Self {
        Self {
            listener,
            peer,
            link: Arc::default(),
            zone: ClientZone::new(cluster.settings.zones.zone_of(peer.ip())),
            client: Client { principal, host: peer.ip() },
            has_token: false,
            is_of_provider: false,
            access: Arc::clone(access),
            quotas: Arc::clone(quotas),
            counters: OnceLock::new(),
            user: OnceLock::new(),
            noted_uses: NotedUses::default(),
            is_java: OnceLock::new(),
            refused_producer_ids: AtomicU32::new(0),
            shares: OnceLock::new(),
            may_evict_at_ms: AtomicI64::new(i64::MIN),
            fetch_session: AtomicI32::new(0),
            commits: CommitHistory::default(),
            commit_turn: Default::default(),
            unanswered: Unanswered::default(),
        }
    }

    /// Counts the bytes of the records in a response.
    pub(crate) fn fetched(&self, bytes: u64) {
        self.counters.get().inspect(|it| it.fetched_bytes.add(bytes));
        self.user.get().inspect(|it| it.bytes_out.add(bytes));
    }

    /// Notes that the client has written or read records of the topic with this stored id.
    pub(crate) fn used_topic(&self, topic: Uuid, used: Use) {
        let now_ms = clock::unix_ms();
        if let Some(user) = self.user.get().filter(|_| self.noted_uses.is_new(topic, used, now_ms)) {
            self.quotas.topic_uses.note(topic, &user.name, used, now_ms);
        }
    }

    /// Whether the client may ask for delegation tokens: it must have proved who it is, and not by such a token.
    pub(crate) fn may_manage_tokens(&self) -> bool {
        !self.has_token && self.client.principal != Principal::anonymous()
    }

    /// The name by which permissions are checked for a topic that a request names, or gives the id of.
    pub(crate) fn topic_named(&self, name: &Text, id: Uuid) -> Option<Text> {
        if id.is_zero() { Some(name.clone()) } else { self.access.name_for_permissions(id) }
    }
}

/// A request without its body.
pub struct Caller {
    pub(crate) api: ApiKey,
    /// Version of the request. Handlers evaluate it once and pass named values on.
    pub(crate) version: i16,
    /// The client id; empty if the client sends none.
    pub(crate) client_id: Text,
    /// The connection.
    pub session: Arc<Session>,
    /// Encodes the response.
    pub(crate) respond: Responder,
}

impl Caller {
    /// Whether the client may do this. A refusal is written to the audit log.
    pub fn may(&self, operation: Operation, kind: ResourceType, name: &str) -> bool {
        self.session
            .access
            .may(&self.session.client, AccessRequest { request: self.api.name(), operation, kind, name })
    }

    /// The client, for lines of the audit log. Changes of the metadata get theirs without it.
    pub fn actor(&self) -> Actor {
        Actor::new(&self.session.client, &self.client_id, self.api.name())
    }

    /// The name of the client's library; empty if it tells none.
    pub(crate) fn software(&self) -> &str {
        self.session.link.software.get().map_or("", String::as_str)
    }

    /// The client, as the leaders of partitions tell it from others.
    pub(crate) fn client_key(&self) -> ClientKey {
        ClientKey::new(&self.client_id, self.session.peer.ip())
    }

    /// The quota of this kind that holds for the client, if there is one.
    pub(crate) fn quota(&self, kind: QuotaKind) -> Option<Quota> {
        let session = &self.session;
        session.quotas.of_client(kind, &session.client.principal, &self.client_id)
    }

    /// What the client may create and delete now. Clients know the error for a refused change from version `refused_from`
    /// of the request on; earlier ones are served, and wait afterwards.
    pub(crate) fn mutations(&self, refused_from: i16) -> MutationQuota {
        MutationQuota::new(self.quota(QuotaKind::ControllerMutationRate), self.version >= refused_from)
    }

    /// The authorized operations on a resource for a response, if the client asked for them: one bit for each code.
    pub(crate) fn operations(&self, is_asked: bool, kind: ResourceType, name: &str) -> i32 {
        if is_asked { self.session.access.operations(&self.session.client, kind, name) } else { NOT_ASKED }
    }
}

/// A request's [`Caller`] with `parts` of the broker: only those that the handler names in its signature.
pub struct Context<P = ()> {
    caller: Caller,
    pub(crate) parts: P,
}

impl Context {
    /// A request without any part of the broker.
    pub(crate) fn new(caller: Caller) -> Self {
        Self { caller, parts: () }
    }

    /// Adds the parts that the handler uses.
    pub fn with<P: Part>(self, services: &Arc<Services>) -> Context<P> {
        self.with_parts(P::of(services))
    }

    pub(crate) fn with_parts<P>(self, parts: P) -> Context<P> {
        Context { caller: self.caller, parts }
    }
}

impl<P> Deref for Context<P> {
    type Target = Caller;

    fn deref(&self) -> &Caller {
        &self.caller
    }
}
