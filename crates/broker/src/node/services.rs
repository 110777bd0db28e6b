//! Puts together the parts of a broker that handlers of requests use, and starts their background tasks.

use std::sync::Arc;

use milena_cluster::{AppliedEverywhere, Cluster};
use milena_listeners::peer::node_port::listeners_ask_for_protection;
use milena_listeners::peer::node_port::must_be_closed;
use milena_listeners::sockets::Bound;
use milena_listeners::tokens::Tokens;
use milena_mirror_manager::MirrorManager;
use milena_monitoring::monitor::BrokerMonitor;
use milena_monitoring::traffic;
use milena_registry_manager::RegistryManager;
use milena_replica_manager::partitions::Partitions;
use milena_requests::api::services::{FetchSessions, Services};
use milena_requests::network::dispatch::controller_port;
use milena_requests::quotas::ClientQuotas;
use milena_server_common::access::{Access, AccessError};
use milena_server_common::task;
use milena_share_manager::{PartitionService, Shares};
use milena_tier_manager::{Downloads, TierManager};
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tracing::warn;

use crate::node::coordinators::Coordinators;
use crate::node::load_samples;
use crate::node::member::Member;

/// The authorizer. Warns if the listeners encrypt and the port for other nodes does not.
pub(crate) fn access(member: &Member, bound: &[Bound]) -> Result<Arc<Access>, AccessError> {
    let tokens = tokens(bound);
    let token_listeners = tokens.iter().map(|it| (it.listener().to_owned(), it.reads_groups())).collect();
    let prefixes = tokens.iter().filter_map(|it| it.user_prefix()).map(str::to_owned);
    let access = Access::new(&member.config, Arc::clone(&member.view))?.with_token_listeners(token_listeners);
    let is_open = member.peering.as_ref().is_some_and(|it| !it.join_service.security.has_credentials());
    if is_open && !must_be_closed(&member.config) && bound.iter().any(|it| it.tls.is_some()) {
        warn!(
            "connections of clients are encrypted, but those between nodes are not, and any node may join; set \
             milena.peer.secret to the same text on every node"
        );
    }
    Ok(Arc::new(access.with_token_prefixes(prefixes.collect())))
}

/// The checks of tokens, one for each listener that takes any.
pub(crate) fn tokens(bound: &[Bound]) -> Vec<Arc<Tokens>> {
    bound.iter().filter_map(|bound| bound.sasl.as_ref()?.tokens.clone()).collect()
}

/// The parts of the broker. Starts share groups, and the reloading of certificates.
pub(crate) fn start(
    member: &mut Member,
    access: Arc<Access>,
    partitions: &Arc<Partitions>,
    coordinators: Coordinators,
    everywhere: Arc<AppliedEverywhere>,
    bound: &[Bound],
) -> Arc<Services> {
    let cluster = Arc::new(cluster(member, everywhere));
    let services = Arc::new(Services {
        registry: Arc::new(RegistryManager::new(
            Arc::clone(&member.quorum.schemas),
            Arc::clone(&cluster),
            Arc::clone(&access),
        )),
        access,
        quotas: Arc::new(ClientQuotas::new(&member.config, Arc::clone(&member.view))),
        shares: start_shares(member, &cluster, partitions),
        cluster,
        partitions: Arc::clone(partitions),
        fetch_sessions: Arc::new(FetchSessions::new(&member.config)),
        coordination: coordinators.groups,
        starts: coordinators.starts,
        transactions: coordinators.transactions,
        verifier: Arc::new(coordinators.verifier),
        producer_ids: coordinators.producer_ids,
        data_dirs: Arc::clone(&member.data_dirs),
        meters: Default::default(),
        client_traffic: Default::default(),
        latencies: Arc::default(),
        certificates: bound.iter().filter_map(|bound| bound.tls.clone()).collect(),
        tokens: tokens(bound),
        cleaner: Arc::default(),
    });
    let measuring = milena_requests::quotas::stored_bytes::measure(Arc::clone(&services));
    member.tasks.spawn(task::critical_until("budget of bytes", &member.shutdown, measuring));
    for certificate in &services.certificates {
        member.tasks.spawn(task::critical_until(
            "listener certificates",
            &member.shutdown,
            Arc::clone(certificate).watch(),
        ));
    }
    services
}

/// Starts the measurements for operators and for the balancer.
pub(crate) fn monitor(
    member: &mut Member,
    services: &Arc<Services>,
    store: Option<Arc<Downloads>>,
) -> Arc<BrokerMonitor> {
    let (balancer, timeline) = (Arc::clone(&member.balancer), Arc::clone(&member.timeline));
    let mirrors = start_mirrors(member, services);
    let tiers = store.map(|store| start_tiers(member, services, store));
    let monitor = Arc::new(BrokerMonitor::new(Arc::clone(services), balancer, timeline, mirrors, tiers));
    member.balancer.sampler.get_or_init(|| load_samples::sampler(services));
    member
        .tasks
        .spawn(task::critical("group lag", Arc::clone(&monitor.group_lags).run(member.shutdown.clone())));
    member.tasks.spawn(task::critical_until(
        "traffic meter",
        &member.shutdown,
        traffic::record(Arc::clone(&monitor)),
    ));
    monitor
}

/// Serves tools with `--bootstrap-controller`, if this node is a controller whose port asks for no protection.
pub(crate) fn serve_controller_port(member: &mut Member, cluster: Arc<Cluster>, access: Arc<Access>) {
    let Some(peering) = &member.peering else { return };
    let (security, (sender, arriving)) = (&peering.join_service.security, mpsc::channel(1));
    let is_protected = security.has_credentials() || listeners_ask_for_protection(&member.config);
    let serves = member.config.roles().controller && !is_protected;
    security.pass_on_kafka_clients(serves.then_some(sender));
    if serves {
        let serving = controller_port::serve(cluster, access, arriving);
        member.tasks.spawn(task::critical_until("controller port", &member.shutdown, serving));
    }
}

pub(crate) fn cluster(member: &Member, everywhere: Arc<AppliedEverywhere>) -> Cluster {
    Cluster {
        broker_id: member.broker(),
        settings: Arc::clone(&member.settings),
        view: Arc::clone(&member.view),
        controller: member.controller.clone(),
        committed: member.quorum.committed.clone(),
        everywhere,
        members: member.members.clone(),
        liveness: member.liveness.clone(),
        cluster_raft: member.quorum.cluster.handle(),
        coordination_raft: member.quorum.coordination.handle(),
        disk: member.data_dirs.first().health(),
    }
}

/// Starts the delivery of records to share groups.
fn start_shares(member: &mut Member, cluster: &Arc<Cluster>, partitions: &Arc<Partitions>) -> Arc<Shares> {
    let (coordinated, store) = (member.quorum.coordinated.clone(), member.quorum.shares.clone());
    let shares = Arc::new(Shares::new(Arc::clone(cluster), Arc::clone(partitions), coordinated, store));
    if let Some(peering) = &member.peering
        && let Some(identity) = peering.identity()
    {
        let service = PartitionService { shares: Arc::clone(&shares), runtime: Handle::current() };
        peering.routes.add_share_partitions(identity, Arc::new(service));
    }
    member.tasks.spawn(task::critical_until("share manager", &member.shutdown, Arc::clone(&shares).run()));
    shares
}

/// Starts the uploads, downloads and backups of tiered storage.
fn start_tiers(member: &mut Member, services: &Services, store: Arc<Downloads>) -> Arc<TierManager> {
    let tiers = Arc::new(
        TierManager::new(
            (store, Arc::clone(&services.cluster), Arc::clone(&services.registry)),
            (Arc::clone(&services.partitions), Arc::clone(&services.data_dirs)),
            (member.quorum.coordination.clone(), Arc::clone(&member.quorum.coordinated.groups)),
            services.access.has_rules(),
        )
        .with_access(Arc::clone(&services.access))
        .with_shares(Arc::clone(&services.shares)),
    );
    member.tasks.spawn(task::critical_until("tier manager", &member.shutdown, Arc::clone(&tiers).run()));
    tiers
}

/// Starts the mirrors, and adds the service by which brokers ask each other for their progress.
fn start_mirrors(member: &mut Member, services: &Services) -> Arc<MirrorManager> {
    let mirrors = Arc::new(
        MirrorManager::new(
            Arc::clone(&services.cluster),
            (Arc::clone(&services.partitions), Arc::clone(&services.data_dirs)),
            (member.quorum.coordination.clone(), Arc::clone(&member.quorum.coordinated.groups)),
            services.access.has_rules(),
        )
        .with_access(Arc::clone(&services.access))
        .with_registry(Arc::clone(&services.registry)),
    );
    if let Some(peering) = &member.peering
        && let Some(identity) = peering.identity()
    {
        peering.routes.add_mirrors(identity, Arc::clone(&mirrors).reporter(Handle::current()));
    }
    member.tasks.spawn(task::critical_until("mirror manager", &member.shutdown, Arc::clone(&mirrors).run()));
    mirrors
}
