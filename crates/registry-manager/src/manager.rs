//! Answers the requests of a broker's clients.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use milena_cluster::{Cluster, raft_status};
use milena_config::HttpApi;
use milena_metadata::decide::registry::found;
use milena_registry::api::{self, Need, Outcome, Recency};
use milena_registry::stored::record::Kind;
use milena_registry::{Code, Policy, Refusal, Registry, transfer};
use milena_reports::registry::{RegistryRequest, RegistryResponse};
use milena_security::{CLUSTER_NAME, Client, Operation, ResourceType};
use milena_server_common::access::Access;
use milena_server_common::audit::{AccessRequest, Actor, Line};
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep, timeout};
use tracing::warn;

use crate::SchemaStore;
use crate::batches::Counts;
use crate::store::{TIMEOUT, unconfirmed};

/// How long a read waits for a majority. An election takes less.
const READ_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a request waits that cannot be answered without one.
const MAJORITY_TIMEOUT: Duration = Duration::from_secs(3);
/// Before the leader is asked again.
const PAUSE: Duration = Duration::from_millis(20);

/// The schema registry on a broker.
pub struct RegistryManager {
    pub(crate) store: Arc<SchemaStore>,
    pub(crate) violations: Counts,
    cluster: Arc<Cluster>,
    access: Arc<Access>,
    policy: Policy,
    /// When the last read began that a majority has confirmed. Requests that wait meanwhile share the next one.
    confirmed: Mutex<Option<Instant>>,
}

impl RegistryManager {
    /// Starts nothing.
    pub fn new(store: Arc<SchemaStore>, cluster: Arc<Cluster>, access: Arc<Access>) -> Self {
        let policy = Policy::of(&cluster.settings());
        Self { store, violations: Counts::default(), cluster, access, policy, confirmed: Mutex::default() }
    }

    /// This node's state, which may lag.
    pub fn state(&self) -> Arc<Registry> {
        self.store.state.load_full()
    }

    /// Answers a request of a client, or without one a request of the broker itself.
    pub fn answer(
        self: Arc<Self>,
        client: Option<Client>,
        request: RegistryRequest,
    ) -> BoxFuture<'static, RegistryResponse> {
        Box::pin(async move {
            let quick = api::is_quick(&request).then(|| self.decide(client.as_ref(), &request));
            if let Some(known) = quick.filter(|it| it.recency == Recency::Any) {
                return known.response;
            }
            let answered = timeout(TIMEOUT, self.answer_in_turn(client, Arc::new(request))).await;
            answered.unwrap_or_else(|_| Err(unconfirmed())).unwrap_or_else(Into::into)
        })
    }

    /// Waits until this node has every change that was confirmed before the call. False if no majority answers.
    pub async fn catch_up(&self) -> bool {
        let asked = Instant::now();
        let catching_up = async {
            let mut confirmed = self.confirmed.lock().await;
            while confirmed.is_none_or(|began| began <= asked) {
                let began = Instant::now();
                if self.read().await { *confirmed = Some(began) } else { sleep(PAUSE).await }
            }
        };
        timeout(READ_TIMEOUT, catching_up).await.is_ok()
    }

    /// Whether the cluster has the topic of another registry, whose ids this one does not know.
    pub fn awaits_import(&self) -> bool {
        let (image, config) = (self.cluster.committed.image(), self.cluster.settings());
        let is_mirrored =
            image.topic(transfer::TOPIC).is_some_and(|it| image.mirrors().topic(it.id).is_some());
        let is_foreign = is_mirrored || image.imported_coordinator_epoch().is_some();
        (config.registry_awaits_import()
            || !HttpApi::Registry.is_set(&config)
            || (is_foreign && !config.is_set("milena.registry.awaits.import")))
            && !image.registry().is_formed
            && image.topic(transfer::TOPIC).is_some()
    }

    async fn answer_in_turn(
        self: &Arc<Self>,
        client: Option<Client>,
        request: Arc<RegistryRequest>,
    ) -> Result<RegistryResponse, Refusal> {
        let (began, mut is_unconfirmed) = (Instant::now(), false);
        loop {
            let is_current = self.catch_up().await;
            let (manager, asker, asked) = (Arc::clone(self), client.clone(), Arc::clone(&request));
            let outcome = self.store.apart(Box::new(move || manager.decide(asker.as_ref(), &asked))).await;
            if !is_current && outcome.recency == Recency::Required {
                match began.elapsed() {
                    waited if waited < MAJORITY_TIMEOUT && request.method != "GET" => continue,
                    _ => return Err(if is_unconfirmed { unconfirmed() } else { no_majority() }),
                }
            }
            let Some(command) = &outcome.command else { return Ok(outcome.response) };
            self.form(&request).await?;
            // A context has the last id. An import brings its own ids.
            let raises_id = command.records.iter().any(|it| matches!(it.kind, Some(Kind::ContextSet(_))));
            if raises_id && request.target != api::IMPORT_PATH && !self.store.check_ids(&self.cluster).await {
                return Err(if is_unconfirmed { unconfirmed() } else { no_majority() });
            }
            match self.change(client.as_ref(), &request, &outcome.warnings).await {
                // All other requests can be repeated. A second deletion of the latest version would take another one.
                Some(response) if response.status < 500 || request.method == "DELETE" => return Ok(response),
                response => is_unconfirmed |= response.is_some(),
            }
            sleep(PAUSE).await;
        }
    }

    /// What a request replaces or deletes: a setting, a schema, or the versions of a subject.
    fn value_before(&self, RegistryRequest { method, target, .. }: &RegistryRequest) -> Option<String> {
        let (path, query) = (method != "POST").then(|| target.split_once('?').unwrap_or((target, "")))?;
        let is_subject = path.trim_end_matches('/').rsplit('/').nth(1) == Some("subjects");
        let (rest, deleted) = (if is_subject { "/versions" } else { "" }, query.contains("permanent=true"));
        let read = RegistryRequest::new(
            "GET",
            &format!("{}{rest}?deleted={deleted}", path.trim_end_matches('/')),
            "",
        );
        Some(self.decide(None, &read).response)
            .filter(|it| it.status == 200)
            .map(|it| format!("{:.4096}", it.body))
    }

    async fn change(
        &self,
        client: Option<&Client>,
        request: &RegistryRequest,
        warnings: &[String],
    ) -> Option<RegistryResponse> {
        let line = || Line { before: self.value_before(request), ..Line::of_registry(request) };
        let audited = client.map(|it| Actor::current_or(it).begin([line()]));
        let response = self.store.change(request, &self.policy()).await;
        let status = response.as_ref().map(|it| it.status);
        let is_done = matches!(status, Some(..400));
        if let Some(audited) = audited.filter(|_| !matches!(status, Some(500..))) {
            audited.end(is_done);
        }
        if let Some(cause) = warnings.first().filter(|_| is_done) {
            warn!(
                event = "schema",
                request = request.target,
                cause,
                "a new schema is compatible, but readers may get wrong values"
            );
        }
        response
    }

    fn decide(&self, client: Option<&Client>, request: &RegistryRequest) -> Outcome {
        let access =
            |operation, kind, name| AccessRequest { request: "SchemaRegistry", operation, kind, name };
        let cluster = access(Operation::Alter, ResourceType::Cluster, CLUSTER_NAME);
        self.store.decide(request, &self.policy(), &|need| {
            client.is_none_or(|client| match need {
                Need::Topic(operation, name) => self
                    .access
                    .may(client, AccessRequest { operation, kind: ResourceType::Topic, name, ..cluster }),
                Need::Listing(name) => {
                    self.access.shows(client, Operation::Describe, ResourceType::Topic, name)
                }
                Need::Cluster => self.access.may(client, cluster),
            })
        })
    }

    /// The state is empty for as long as the metadata says that the group is not formed.
    async fn read(&self) -> bool {
        let peers = self.cluster.members.peers.as_ref();
        (self.is_formed() || raft_status::catch_up(&self.cluster.cluster_raft, peers).await)
            && (!self.is_formed() || raft_status::catch_up(&self.store.raft, peers).await)
    }

    fn policy(&self) -> Policy {
        self.policy.reserving(self.cluster.committed.image().registry().reserved_ids)
    }

    fn is_formed(&self) -> bool {
        self.cluster.committed.image().registry().is_formed
    }

    async fn form(&self, request: &RegistryRequest) -> Result<(), Refusal> {
        if self.is_formed() {
            return Ok(());
        } else if self.awaits_import() && request.target != api::IMPORT_PATH {
            return Err(Code::NotPermitted.because(
                "this cluster has a topic _schemas, whose ids would be given out again; run `milena schema import \
                 --from-topic` first, or begin empty with milena.registry.listener and milena.registry.awaits.import=false",
            ));
        }
        let founders = Vec::from_iter(self.cluster.coordination_raft.status().voters.iter().map(|id| id.0));
        let founding = self
            .cluster
            .controller
            .change(|image| Ok::<_, milena_metadata::Refusal>(found(image, &founders)));
        founding.await.map_err(|_| no_majority())?;
        self.cluster
            .committed
            .changes()
            .wait_for(|_| self.is_formed())
            .await
            .map(drop)
            .map_err(|_| no_majority())
    }
}

fn no_majority() -> Refusal {
    Code::NoLeader
        .because("this broker cannot reach a majority of the voters; try again, or ask another broker")
}
