//! Creates this broker's replicas: the partitions, replication, and the task that applies metadata to them.

use std::sync::{Arc, Mutex};

use milena_cluster::{Committed, Controller};
use milena_config::BrokerConfig;
use milena_metadata::{BrokerEpoch, BrokerId};
use milena_peer::liveness::Lease;
use milena_peer::replica::replica_service;
use milena_replica_manager::applier::Applier;
use milena_replica_manager::data_dirs::DataDirs;
use milena_replica_manager::partitions::Partitions;
use milena_replica_manager::replication::{
    Feeder, FetcherContext, Fetchers, IsrQueue, IsrUpdater, ReplicationQuota, Side,
};
use milena_replica_manager::strays::StrayService;
use milena_server_common::memory;
use milena_server_common::memory_budget::MemoryBudget;
use milena_server_common::settings::Settings;
use milena_server_common::view::View;
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;

use crate::node::formation::Peering;

/// What the replicas need.
pub(crate) struct ReplicaParts<'a> {
    pub(crate) config: &'a BrokerConfig,
    pub(crate) peering: Option<&'a Peering>,
    pub(crate) committed: &'a Committed,
    pub(crate) controller: &'a Controller,
    pub(crate) settings: &'a Arc<Settings>,
    pub(crate) view: &'a Arc<View>,
    pub(crate) data_dirs: &'a Arc<DataDirs>,
    /// Leader lease of this broker.
    pub(crate) lease: Arc<Lease>,
    pub(crate) broker: BrokerId,
    /// Broker epoch of this process.
    pub(crate) epoch: BrokerEpoch,
}

/// The replicas of this broker.
pub(crate) struct Replicas {
    pub(crate) partitions: Arc<Partitions>,
    pub(crate) applier: Arc<Applier>,
    /// Requests changes of the ISR.
    pub(crate) isr_updater: IsrUpdater,
}

impl Replicas {
    /// Creates the replicas and adds the replication service for other brokers. [`Applier::start`] opens the logs.
    pub(crate) fn new(parts: &ReplicaParts<'_>, shutdown: &CancellationToken) -> Self {
        let ReplicaParts { broker, epoch, settings, data_dirs, .. } = *parts;
        let fetch_max_bytes = parts.config.fetch_max_bytes().max(0) as usize;
        let answers = MemoryBudget::new(memory::for_answers(parts.config));
        let (view, lease) = (Arc::clone(parts.view), Arc::clone(&parts.lease));
        let partitions = Arc::new(Partitions::new(broker, fetch_max_bytes, answers, view, lease));
        let isr = Arc::<IsrQueue>::default();
        let quota = |side| ReplicationQuota::new(Arc::clone(settings), side);
        if let Some(peering) = parts.peering
            && let Some(identity) = peering.identity()
        {
            let feeder = Feeder::new(Arc::clone(&partitions), Arc::clone(&isr), quota(Side::Leader));
            let strays = StrayService { partitions: Arc::clone(&partitions), runtime: Handle::current() };
            peering.routes.add_strays(identity.clone(), Arc::new(strays));
            peering.routes.add(replica_service(identity, feeder, peering.closing.clone()));
        }
        let fetchers = FetcherContext {
            identity: parts.peering.and_then(Peering::identity),
            broker,
            broker_epoch: epoch.0,
            committed: parts.committed.clone(),
            partitions: Arc::clone(&partitions),
            data_dirs: Arc::clone(data_dirs),
            quota: quota(Side::Follower),
        };
        let applier = Arc::new(Applier {
            broker,
            fetchers: Fetchers::new(fetchers, shutdown.clone()),
            isr: Arc::clone(&isr),
            committed: parts.committed.clone(),
            view: Arc::clone(parts.view),
            partitions: Arc::clone(&partitions),
            data_dirs: Arc::clone(data_dirs),
            settings: Arc::clone(settings),
            unopened: Mutex::default(),
            damaged: Mutex::default(),
        });
        let isr_updater = IsrUpdater {
            queue: isr,
            // A queue of its own, because producers wait for these changes.
            controller: parts.controller.with_own_queue(),
            settings: Arc::clone(settings),
            broker,
            broker_epoch: epoch,
        };
        Self { partitions, applier, isr_updater }
    }
}
