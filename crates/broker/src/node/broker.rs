//! The broker role of a node: partitions, coordinators and clients. A clean stop saves the next start from checking the
//! logs.

use std::sync::Arc;
use std::time::Duration;

use milena_cluster::AppliedEverywhere;
use milena_cluster::Cluster;
use milena_cluster::liveness::Liveness;
use milena_config::BrokerConfig;
use milena_config::topic_list::TopicToCreate;
use milena_controller::failure_detection;
use milena_listeners::sasl::ListenerSasl;
use milena_listeners::sockets::{self, Bound};
use milena_metadata::{BrokerEpoch, BrokerId, Endpoint};
use milena_operations::monitor::BrokerMonitor;
use milena_operations::traffic;
use milena_peer::liveness::Lease;
use milena_replica_manager::cleaner::{LogCleaner, RunningCleaner};
use milena_replica_manager::housekeeping::Housekeeping;
use milena_replica_manager::lost_dirs::LostDirs;
use milena_replica_manager::partitions::Partitions;
use milena_replica_manager::strays::StrayReview;
use milena_requests::api::services::Services;
use milena_requests::network::accepting::{self, ClientListener};
use milena_requests::network::alternatives::Alternatives;
use milena_requests::network::connection::Limits;
use milena_requests::network::limits::connection_gate::{self, ConnectionGate};
use milena_requests::network::limits::connection_limit::ConnectionLimit;
use milena_requests::network::limits::sending_away::send_away;
use milena_requests::quotas::ClientQuotas;
use milena_server_common::access::Access;
use milena_server_common::memory;
use milena_server_common::memory_budget::MemoryBudget;
use milena_server_common::meters::Meters;
use milena_server_common::task;
use milena_share_manager::{PartitionService, Shares};
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tracing::{error, warn};

use crate::node::controlled_shutdown::{ControlledShutdown, DISCONNECT_DELAY};
use crate::node::coordinators::{CoordinatorParts, Coordinators};
use crate::node::first_topics::FirstTopics;
use crate::node::first_users::{self, FirstUsers};
use crate::node::formation::Peering;
use crate::node::load_samples;
use crate::node::member::{DiskWatches, Member};
use crate::node::registration::{self, BrokerRegistration};
use crate::node::replicas::{ReplicaParts, Replicas};
use crate::node::start::StartError;
use crate::node::unfit_leader::resign_while_fenced;

/// A running broker.
pub(crate) struct Broker {
    pub(crate) services: Arc<Services>,
    pub(crate) endpoints: Vec<Endpoint>,
    epoch: BrokerEpoch,
    /// One task for each socket. It ends with the last connection after `closing` was cancelled.
    listening: JoinSet<()>,
    cleaner: Option<RunningCleaner>,
    pub(crate) watches: DiskWatches,
    connection_gate: Arc<ConnectionGate>,
    /// Why the broker cannot run without its failed data directories, once that is the case.
    lost_dirs: watch::Sender<Option<String>>,
    /// Cancelled when no more clients may connect.
    closing: CancellationToken,
}

impl Broker {
    /// Registers the broker and opens its partitions; it serves clients at `bound` when this returns.
    pub(crate) async fn start(
        member: &mut Member,
        bound: Vec<Bound>,
        create_topics: Vec<TopicToCreate>,
        users: FirstUsers,
        control: &Handle,
    ) -> Result<Self, StartError> {
        let (config, settings) = (member.config.clone(), Arc::clone(&member.settings));
        let (data_dirs, controller) = (Arc::clone(&member.data_dirs), member.controller.clone());
        let (committed, shutdown) = (member.quorum.committed.clone(), member.shutdown.clone());
        let (data_dir, broker) = (data_dirs.first(), BrokerId(member.meta.node_id));
        let registered = committed.image().broker(broker).cloned();
        let formatted = data_dirs.format_new(&member.meta, registered.as_deref());
        formatted.map_err(StartError::data_dir(data_dir.root()))?;
        let is_new = committed.image().cluster_id().is_none();
        if let Some(liveness) = &member.liveness {
            for group in &member.quorum.groups() {
                let (committed, stop) = (committed.clone(), shutdown.clone());
                control.spawn(task::of(resign_while_fenced(
                    group.clone(),
                    committed,
                    liveness.clone(),
                    stop,
                )));
            }
        }
        let access = Arc::new(Access::new(&config, Arc::clone(&member.view))?);
        let is_protected = |bound: &Bound| bound.tls.is_some() || bound.sasl.is_some();
        let is_open = |peering: &Peering| !peering.join_service.security.has_credentials();
        if member.peering.as_ref().is_some_and(is_open)
            && (access.has_rules() || bound.iter().any(is_protected))
        {
            warn!(
                "clients are checked, but other nodes are not: anyone who reaches the port for other nodes can read and change \
                 everything; set milena.peer.secret to the same text on every node"
            );
        }
        let endpoints: Vec<_> = bound.iter().map(|bound| bound.advertised.clone()).collect();
        let certificates: Vec<_> = bound.iter().filter_map(|bound| bound.tls.clone()).collect();
        let epoch = register(member, &endpoints).await?;
        let replicas = Replicas::new(
            &ReplicaParts {
                config: &config,
                peering: member.peering.as_ref(),
                committed: &committed,
                controller: &controller,
                settings: &settings,
                view: &member.view,
                data_dirs: &data_dirs,
                lease: member.liveness.as_ref().map_or_else(|| Arc::new(Lease::always()), Liveness::lease),
                broker,
                epoch,
            },
            &shutdown,
        );
        let Replicas { partitions, applier, isr_updater } = replicas;
        member.startup.enter("opening logs");
        let opening = Arc::clone(&applier);
        let opening = tokio::task::spawn_blocking(move || opening.start());
        let damaged = opening.await.expect("opening logs does not panic");
        // Reported before the broker asks to be unfenced below, because the controller may unfence it at once.
        registration::report_damaged(&controller, &config, (broker, epoch), &damaged).await?;
        data_dirs
            .mark_running(epoch.0)
            .and_then(|()| data_dir.mark_founded())
            .map_err(StartError::data_dir(data_dir.root()))?;
        let everywhere = Arc::new(AppliedEverywhere::default());
        let watches = member.watch(control)?;
        let connection_gate = Arc::new(ConnectionGate::new(member.liveness.is_some()));
        if let (Some(liveness), Some(stall)) = (&member.liveness, &watches.stall) {
            liveness.request_unfencing(epoch);
            let reporting = failure_detection::report_applied(
                liveness.clone(),
                Arc::clone(&everywhere),
                shutdown.clone(),
            );
            control.spawn(task::of(reporting));
            let cluster = member.quorum.cluster.handle();
            let sending = send_away(liveness.clone(), cluster, stall.stalled(), Arc::clone(&connection_gate));
            control.spawn(task::until(&shutdown, sending));
        }
        member.startup.enter("waiting to be unfenced");
        let unfenced = registration::unfence(&controller, &config, (broker, epoch)).await?;
        let (coordinators, coordinating) = Coordinators::new(&CoordinatorParts {
            access: &access,
            config: &config,
            quorum: &member.quorum,
            peering: member.peering.as_ref(),
            controller: &controller,
            settings: &settings,
            view: &member.view,
            partitions: &partitions,
            broker,
            epoch,
        });
        let (groups, transactions) = (coordinators.groups.clone(), coordinators.transactions.clone());
        let cluster = Arc::new(Cluster {
            broker_id: broker,
            settings: Arc::clone(&settings),
            view: Arc::clone(&member.view),
            controller: controller.clone(),
            committed,
            everywhere,
            members: member.members.clone(),
            liveness: member.liveness.clone(),
            cluster_raft: member.quorum.cluster.handle(),
            coordination_raft: member.quorum.coordination.handle(),
            disk: data_dir.health(),
        });
        let shares = start_shares(member, &cluster, &partitions);
        let services = Arc::new(Services {
            access,
            quotas: Arc::new(ClientQuotas::new(&config, Arc::clone(&member.view))),
            cluster,
            partitions: Arc::clone(&partitions),
            coordination: coordinators.groups,
            shares,
            transactions: coordinators.transactions,
            verifier: Arc::new(coordinators.verifier),
            producer_ids: coordinators.producer_ids,
            data_dirs: Arc::clone(&data_dirs),
            meters: Meters::default(),
            client_traffic: Default::default(),
            latencies: Arc::default(),
            certificates: certificates.clone(),
            tokens: bound.iter().filter_map(|bound| bound.sasl.as_ref()?.tokens.clone()).collect(),
            cleaner: Arc::default(),
        });
        let (balancer, timeline) = (Arc::clone(&member.balancer), Arc::clone(&member.timeline));
        let monitor = Arc::new(BrokerMonitor::new(Arc::clone(&services), balancer, timeline));
        member.balancer.sampler.get_or_init(|| load_samples::sampler(&services));
        let lost_dirs = watch::Sender::new(None);
        let tasks = &mut member.tasks;
        let stop = || shutdown.clone();
        tasks.spawn(task::of(Arc::clone(&monitor.group_lags).run(stop())));
        tasks.spawn(task::until(&stop(), traffic::record(Arc::clone(&monitor))));
        // A single broker with one directory can neither hand over its partitions nor run without the directory.
        if data_dirs.all().len() > 1 || member.liveness.is_some() {
            let losing = LostDirs {
                data_dirs: Arc::clone(&data_dirs),
                partitions: Arc::clone(&partitions),
                fetchers: Arc::clone(&applier.fetchers),
                controller: controller.with_own_queue(),
                settings: Arc::clone(&settings),
                broker,
                epoch,
                ended: lost_dirs.clone(),
            };
            tasks.spawn(task::of(losing.run(stop())));
        }
        tasks.spawn(task::of(isr_updater.run(stop())));
        let topics_deleted = move |deleted: Vec<_>| {
            let (groups, transactions) = (groups.clone(), transactions.clone());
            task::of(async move {
                transactions.topics_deleted(&deleted).await;
                groups.topics_deleted(deleted);
            })
        };
        tasks.spawn(task::of(applier.run(topics_deleted, stop())));
        coordinating.spawn(tasks, &shutdown);
        for certificate in certificates {
            tasks.spawn(task::until(&shutdown, certificate.watch()));
        }
        for tokens in &services.tokens {
            tasks.spawn(task::until(&shutdown, Arc::clone(tokens).watch()));
        }
        let cleaner = LogCleaner::new(
            Arc::clone(&partitions),
            Arc::clone(&data_dirs),
            Arc::clone(&settings),
            Arc::clone(&services.cleaner),
        );
        let strays = StrayReview {
            data_dirs: Arc::clone(&data_dirs),
            partitions: Arc::clone(&partitions),
            peers: member.members.peers.clone(),
            broker,
        };
        tasks.spawn(task::until(&shutdown, strays.run()));
        tasks.spawn(task::of(Housekeeping { partitions, data_dirs, settings }.run(stop())));
        member.view.applied(unfenced).await;
        match first_users::create(&controller, member.data_dirs.first(), &users).await? {
            Some(created) => {
                member.view.applied(created).await;
                first_users::warn_of_dead_ends(&config, &bound, &member.view.image());
            }
            None => {
                let data_dirs = Arc::clone(&member.data_dirs);
                let waiting = first_users::await_level(controller.clone(), data_dirs, users);
                tasks.spawn(task::until(&shutdown, waiting));
            }
        }
        if is_new && !create_topics.is_empty() {
            let mut topics = FirstTopics { controller, config: config.clone(), wanted: create_topics };
            member.view.applied(topics.create().await?).await;
            tasks.spawn(task::until(&shutdown, topics.await_brokers()));
        }
        sockets::open_all(&bound)?;
        let mut broker = Self {
            services,
            endpoints,
            epoch,
            listening: JoinSet::new(),
            cleaner: None,
            watches,
            connection_gate,
            lost_dirs,
            closing: CancellationToken::new(),
        };
        broker.accept(bound, &monitor, &config, control, &shutdown);
        broker.cleaner = Some(cleaner.start());
        member.startup.end(monitor);
        Ok(broker)
    }

    /// Waits until the broker cannot continue because of its disks; returns the reason.
    pub(crate) async fn failed(&self) -> String {
        let mut ended = self.lost_dirs.subscribe();
        tokio::select! {
            reason = self.watches.space.failed() => reason,
            why = ended.wait_for(Option::is_some) => why.ok().and_then(|why| why.clone()).unwrap_or_default(),
        }
    }

    /// Transfers the leaderships, disconnects clients, and flushes and closes everything.
    pub(crate) async fn stop(mut self, member: &mut Member) {
        let (cluster, config) = (Arc::clone(&self.services.cluster), member.settings.broker().clone());
        let controlled_shutdown = ControlledShutdown {
            broker: cluster.broker_id,
            epoch: self.epoch,
            config: &config,
            controller: &cluster.controller,
            committed: &cluster.committed,
            everywhere: &cluster.everywhere,
            groups: [&cluster.cluster_raft, &cluster.coordination_raft, &cluster.members.share],
            coordination: &self.services.coordination,
        };
        controlled_shutdown.await_rebalances().await;
        // Recorded before the controlled shutdown, which takes time and may be interrupted. A disk that hangs must not
        // delay it.
        let data_dirs = Arc::clone(&self.services.data_dirs);
        tokio::task::spawn_blocking(move || data_dirs.suspect_if_failed());
        if let Some(liveness) = &cluster.liveness {
            liveness.leave();
        }
        let others_take_over = controlled_shutdown.prepare().await;
        self.closing.cancel();
        if others_take_over {
            let all_gone = async { while self.listening.join_next().await.is_some() {} };
            let _ = tokio::time::timeout(DISCONNECT_DELAY, all_gone).await;
        }
        member.shutdown.cancel();
        while self.listening.join_next().await.is_some() {}
        while member.tasks.join_next().await.is_some() {}
        let cleaner = self.cleaner.take();
        let _ = tokio::task::spawn_blocking(move || drop(cleaner)).await;
        let (services, epoch) = (self.services, self.epoch);
        let closed = tokio::task::spawn_blocking(move || services.close(epoch)).await;
        if !matches!(closed, Ok(true)) {
            warn!("not everything could be closed; the next start will check the logs");
        }
    }

    fn accept(
        &mut self,
        bound: Vec<Bound>,
        monitor: &Arc<BrokerMonitor>,
        config: &BrokerConfig,
        control: &Handle,
        shutdown: &CancellationToken,
    ) {
        let limits = Limits {
            request_max_bytes: config.socket_request_max_bytes().max(0) as usize,
            // A negative value means no limit, as in Kafka.
            max_idle: u64::try_from(config.connections_max_idle_ms())
                .map_or(Duration::MAX, |ms| Duration::from_millis(ms.max(1))),
            budget: MemoryBudget::new(memory::for_requests(config)),
            login_budget: MemoryBudget::new(LOGIN_MEMORY),
            answers: self.services.partitions.answers.clone(),
            answer_bytes: config.connection_memory_bytes().max(1) as usize,
            // The second descriptor belongs to the connection gate.
            connection_limit: Arc::new(ConnectionLimit::beside(
                config.open_files().max(0) as usize,
                1 + usize::from(self.services.cluster.liveness.is_some()),
            )),
            pending_logins: Arc::default(),
            address_limit: Arc::default(),
            connection_gate: Arc::clone(&self.connection_gate),
            unserved: Arc::default(),
            alternatives: Arc::new(Alternatives::of(&self.endpoints)),
        };
        for listener in bound {
            let committed = &self.services.cluster.committed;
            let client_listener = Arc::new(ClientListener {
                name: listener.name,
                tls: listener.tls,
                principals: Default::default(),
                sasl: listener.sasl.map(|settings| Arc::new(ListenerSasl::new(settings, committed.clone()))),
                names: listener.names,
                connection_limit: Arc::new(ConnectionLimit::of_listener()),
                max_connections: listener.max_connections,
                private_requests: monitor.clone(),
            });
            for socket in listener.sockets {
                match socket.try_clone() {
                    Ok(second) => {
                        let connection_gate = Arc::clone(&limits.connection_gate);
                        control.spawn(task::of(connection_gate::turn_away(
                            connection_gate,
                            second,
                            self.closing.clone(),
                        )));
                    }
                    Err(error) => warn!(%error, "clients cannot be disconnected while the disk has stalled"),
                }
                let accepting = accepting::accept(
                    socket,
                    Arc::clone(&client_listener),
                    Arc::clone(&self.services),
                    limits.clone(),
                    self.closing.clone(),
                    shutdown.clone(),
                );
                self.listening.spawn(async move {
                    if let Err(error) = accepting.await {
                        error!(%error, "listener failed");
                    }
                });
            }
        }
    }
}

/// Bytes of requests of all clients that have not logged in.
const LOGIN_MEMORY: usize = 8 << 20;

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
    member.tasks.spawn(task::until(&member.shutdown, Arc::clone(&shares).run()));
    shares
}

/// Registers this process as the broker with its id.
async fn register(member: &Member, endpoints: &[Endpoint]) -> Result<BrokerEpoch, StartError> {
    let mut broker_registration =
        BrokerRegistration::new(&member.config, &member.meta, endpoints, &member.data_dirs, &member.members);
    if let Some(peering) = &member.peering {
        broker_registration.incarnation = peering.join_service.incarnation;
        broker_registration.peer_address = peering.join_service.address.clone();
    }
    broker_registration.liveness = member.liveness.clone();
    member.startup.enter("registering with the controller");
    tokio::select! {
        registered = broker_registration.register(&member.controller) => Ok(registered?),
        reason = member.failed() => Err(StartError::Registration(reason)),
    }
}
