//! The broker role of a node: partitions, coordinators and clients. A clean stop saves the next start from checking the
//! logs.

use std::sync::Arc;

use milena_cluster::AppliedEverywhere;
use milena_config::topic_list::TopicToCreate;
use milena_controller::failure_detection;
use milena_listeners::sockets::Bound;
use milena_listeners::tokens::Tokens;
use milena_metadata::decide::brokers;
use milena_metadata::{BrokerEpoch, Endpoint};
use milena_replica_manager::cleaner::RunningCleaner;
use milena_requests::api::services::Services;
use milena_server_common::task;
use milena_tier_manager::TierManager;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tracing::warn;

use crate::node::altered_settings;
use crate::node::clients::{self, ClientConnections};
use crate::node::controlled_shutdown::{ControlledShutdown, DISCONNECT_DELAY};
use crate::node::coordinators::Coordinators;
use crate::node::first_topics::FirstTopics;
use crate::node::first_users::{self, FirstUsers};
use crate::node::import;
use crate::node::member::{DiskWatches, Member};
use crate::node::registration::BrokerRegistration;
use crate::node::replicas::{self, Replicas};
use crate::node::restart_delay;
use crate::node::services;
use crate::node::start::StartError;
use crate::node::token_keys;
use crate::node::unfit_leader::resign_while_fenced;

pub(crate) struct Broker {
    pub(crate) services: Arc<Services>,
    pub(crate) endpoints: Vec<Endpoint>,
    epoch: BrokerEpoch,
    clients: ClientConnections,
    cleaner: RunningCleaner,
    tiers: Option<Arc<TierManager>>,
    pub(crate) watches: DiskWatches,
    /// Why the broker cannot run without its failed data directories, once that is the case.
    lost_dirs: watch::Sender<Option<String>>,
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
        format_new_directories(member)?;
        let is_new_cluster = member.quorum.committed.image().cluster_id().is_none();
        resign_leaderships_while_fenced(member, control);
        let access = services::access(member, &bound)?;
        let tokens = services::tokens(&bound);
        token_keys::start(member, &tokens);
        let endpoints = clients::endpoints(&bound);
        let epoch = register(member, &endpoints).await?;
        milena_import::decide::steps::check_protection(&member.controller.image(), &member.config)?;
        let store =
            milena_tier_manager::open(&member.settings, &member.controller.image(), &member.data_dirs).await;
        let store = store.map_err(StartError::Store)?;
        let replicas = Replicas::open(member, epoch, store.clone().map(|it| it as _)).await?;
        let watches = member.watch(control)?;
        let mut clients = ClientConnections::new(member, &watches, control);
        let (everywhere, unfenced) = unfence(member, epoch, tokens, control).await?;
        let (coordinators, coordinating) = Coordinators::new(member, &access, &replicas.partitions, epoch);
        let services =
            services::start(member, access, &replicas.partitions, coordinators, everywhere, &bound);
        let monitor = services::monitor(member, &services, store);
        let lost_dirs = replicas.spawn(member, &services, epoch);
        coordinating.spawn(&mut member.tasks, &member.shutdown);
        member.view.applied(unfenced).await;
        await_recovery(member).await;
        if member.controller.image().is_importing() {
            member.view.applied(import::await_end(member).await?).await;
        }
        member.view.applied(first_users::create(member, &users).await?).await;
        first_users::warn_of_dead_ends(&member.config, &bound, &member.view.image());
        if is_new_cluster {
            create_first_topics(member, create_topics).await?;
        }
        altered_settings::follow(member, &bound).await;
        services::serve_controller_port(member, Arc::clone(&services.cluster), Arc::clone(&services.access));
        clients.accept(member, bound, &monitor, control)?;
        let cleaner = replicas::start_cleaner(&services);
        let tiers = monitor.tiers.clone();
        member.startup.end(monitor);
        Ok(Self { services, endpoints, epoch, clients, cleaner, tiers, watches, lost_dirs })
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
            groups: [
                &cluster.cluster_raft,
                &cluster.coordination_raft,
                &cluster.members.share,
                &cluster.members.schemas,
            ],
            coordination: &self.services.coordination,
        };
        controlled_shutdown.await_rebalances().await;
        // Recorded before the controlled shutdown, which takes time and may be interrupted. A disk that hangs must not
        // delay it.
        let data_dirs = Arc::clone(&self.services.data_dirs);
        milena_host::thread::spawn_blocking(move || data_dirs.suspect_if_failed());
        if let Some(tiers) = self.tiers.take() {
            tiers.complete_backup().await;
        }
        self.services.shares.drain().await;
        if let Some(liveness) = &cluster.liveness {
            liveness.leave();
        }
        let others_take_over = controlled_shutdown.prepare().await;
        self.clients.stop_accepting();
        if others_take_over {
            let _ = tokio::time::timeout(DISCONNECT_DELAY, self.clients.ended()).await;
        }
        member.shutdown.cancel();
        self.clients.ended().await;
        while member.tasks.join_next().await.is_some() {}
        let cleaner = self.cleaner;
        let _ = milena_host::thread::spawn_blocking(move || drop(cleaner)).await;
        let (services, epoch) = (self.services, self.epoch);
        let closed = milena_host::thread::spawn_blocking(move || services.close(epoch)).await;
        if !matches!(closed, Ok(true)) {
            warn!("not everything could be closed; the next start will check the logs");
        }
    }
}

/// Formats the data directories that were added since the last start.
fn format_new_directories(member: &Member) -> Result<(), StartError> {
    let registered = member.quorum.committed.image().broker(member.broker()).cloned();
    let formatted = member.data_dirs.format_new(&member.meta, registered.as_deref());
    formatted.map_err(StartError::data_dir(member.data_dirs.first().root()))
}

fn resign_leaderships_while_fenced(member: &Member, control: &Handle) {
    let Some(liveness) = &member.liveness else { return };
    for group in member.quorum.groups() {
        let (committed, stop) = (member.quorum.committed.clone(), member.shutdown.clone());
        control.spawn(task::critical(
            "resignation while fenced",
            resign_while_fenced(group, committed, liveness.clone(), stop),
        ));
    }
}

/// Registers this process as the broker with its id.
async fn register(member: &Member, endpoints: &[Endpoint]) -> Result<BrokerEpoch, StartError> {
    let mut broker_registration =
        BrokerRegistration::new(&member.config, &member.meta, endpoints, &member.data_dirs, &member.members);
    if let Some(peering) = &member.peering {
        broker_registration.incarnation = peering.join_service.incarnation;
        broker_registration.join_service = Some(&peering.join_service);
    }
    broker_registration.liveness = member.liveness.clone();
    member.startup.enter("registering with the controller");
    tokio::select! {
        registered = broker_registration.register(&member.controller) => Ok(registered?),
        reason = member.failed() => Err(StartError::Registration(reason)),
    }
}

/// Asks to be unfenced, and waits for it unless that is delayed. Returns how far the other brokers have applied the metadata
/// from now on, and the index of the metadata that clients must see.
async fn unfence(
    member: &Member,
    epoch: BrokerEpoch,
    tokens: Vec<Arc<Tokens>>,
    control: &Handle,
) -> Result<(Arc<AppliedEverywhere>, u64), StartError> {
    let everywhere = Arc::new(AppliedEverywhere::default());
    if let Some(liveness) = &member.liveness {
        let reporting = failure_detection::report_applied(
            liveness.clone(),
            Arc::clone(&everywhere),
            member.shutdown.clone(),
        );
        control.spawn(task::critical("metadata progress of brokers", reporting));
        let (committed, id) = (member.quorum.committed.clone(), member.broker());
        let delay = restart_delay::remaining(&member.config, member.data_dirs.first().stopped_at());
        let delay = delay.filter(|_| !restart_delay::is_needed(&committed.image(), id));
        let lacks_keys = token_keys::are_missing(&tokens).await;
        let peers = member.members.peers.clone().filter(|_| lacks_keys);
        if delay.is_some() || peers.is_some() {
            let (liveness, index) = (liveness.clone(), committed.image().index());
            control.spawn(task::critical_until("delay of unfencing", &member.shutdown, async move {
                if let Some(delay) = delay {
                    restart_delay::wait(&committed, id, delay).await;
                }
                if let Some(peers) = peers {
                    token_keys::wait(&tokens, &committed, &peers, id).await;
                }
                liveness.request_unfencing(epoch);
            }));
            return Ok((everywhere, index));
        }
        liveness.request_unfencing(epoch);
    }
    member.startup.enter("waiting to be unfenced");
    let config = member.settings.broker().clone();
    let ((), index) = member.change(|image| brokers::unfence(image, &config, member.broker(), epoch)).await?;
    Ok((everywhere, index))
}

/// Waits a moment until the leaders on this broker have reported their log ends, and the offsets of groups are lowered.
async fn await_recovery(member: &Member) {
    const MAX_WAIT: std::time::Duration = std::time::Duration::from_secs(1);
    let recovers = |it: &milena_metadata::Partition| it.recovering && it.leader == Some(member.broker());
    let is_done = |_: &u64| {
        let image = member.view.image();
        let mut partitions = image.stored_topics().flat_map(|topic| topic.iter());
        image.lost_ends().next().is_none() && !partitions.any(|(_, it)| recovers(it))
    };
    let mut indexes = member.view.indexes();
    let _ = tokio::time::timeout(MAX_WAIT, indexes.wait_for(is_done)).await;
}

/// Creates the topics of a new cluster. Those that need more brokers are created when these have registered.
async fn create_first_topics(member: &mut Member, wanted: Vec<TopicToCreate>) -> Result<(), StartError> {
    if !wanted.is_empty() {
        let mut topics =
            FirstTopics { controller: member.controller.clone(), config: member.config.clone(), wanted };
        let (outcomes, index) = member.change(|image| topics.decide(image)).await?;
        topics.note(outcomes);
        member.view.applied(index).await;
        member.tasks.spawn(task::critical_until("first topics", &member.shutdown, topics.await_brokers()));
    }
    Ok(())
}
