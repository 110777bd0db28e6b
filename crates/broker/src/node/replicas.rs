//! Starts this broker's replicas: the partitions, replication, cleaning, and the task that applies metadata to them.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use milena_cluster::liveness::Liveness;
use milena_group::TopicId;
use milena_metadata::decide::{Decision, directories, lost_ends};
use milena_metadata::{BrokerEpoch, Image, Refusal, Topic};
use milena_peer::liveness::Lease;
use milena_peer::replica::replica_service;
use milena_replica_manager::applier::Applier;
use milena_replica_manager::cleaner::{LogCleaner, RunningCleaner};
use milena_replica_manager::copies::CopyService;
use milena_replica_manager::deleted_topics::DeletedTopics;
use milena_replica_manager::dir_moves::Mover;
use milena_replica_manager::housekeeping::Housekeeping;
use milena_replica_manager::longest_log::LongestLog;
use milena_replica_manager::lost_dirs::LostDirs;
use milena_replica_manager::omitted_settings;
use milena_replica_manager::partitions::Partitions;
use milena_replica_manager::repair_sources::RepairSources;
use milena_replica_manager::replica::RemoteReader;
use milena_replica_manager::replication::{
    Feeder, FetcherContext, Fetchers, IsrQueue, IsrUpdater, ReplicationQuota, Side,
};
use milena_replica_manager::scrubber::Scrubber;
use milena_replica_manager::strays::{StrayReview, StrayService};
use milena_replica_manager::unwritable::HandOver;
use milena_requests::api::services::Services;
use milena_server_common::memory;
use milena_server_common::memory_budget::MemoryBudget;
use milena_server_common::task::{self, Task};
use tokio::runtime::Handle;
use tokio::sync::watch;

use crate::node::formation::Peering;
use crate::node::member::Member;
use crate::node::registration;
use crate::node::start::StartError;

/// The replicas of this broker.
pub(crate) struct Replicas {
    pub(crate) partitions: Arc<Partitions>,
    applier: Arc<Applier>,
    /// Requests changes of the ISR.
    isr_updater: IsrUpdater,
}

impl Replicas {
    /// Opens the logs, and reports the damaged ones to the controller.
    pub(crate) async fn open(
        member: &Member,
        epoch: BrokerEpoch,
        remote: Option<Arc<dyn RemoteReader>>,
    ) -> Result<Self, StartError> {
        let replicas = Self::new(member, epoch, remote);
        member.startup.enter("opening logs");
        let applier = Arc::clone(&replicas.applier);
        let opening = milena_host::thread::spawn_blocking(move || applier.start());
        let damaged = opening.await.expect("opening logs does not panic");
        // Reported while the broker is still fenced, so that it is not elected for their records and no partition waits
        // for it. The controller may unfence it as soon as it asks.
        if !damaged.is_empty() {
            let (config, id) = (member.settings.broker().clone(), member.broker());
            member.change(|image| directories::found_damaged(image, &config, id, epoch, &damaged)).await?;
        }
        replicas.recover_short_logs(member).await?;
        let (data_dirs, first) = (&member.data_dirs, member.data_dirs.first());
        data_dirs
            .mark_running(epoch.0)
            .and_then(|()| first.mark_founded())
            .map_err(StartError::data_dir(first.root()))?;
        Ok(replicas)
    }

    /// Has those logs recovered that end before a record which a group has read. This finds a loss of which the data
    /// directory shows no sign. Tools may set any offset, so only those count that members commit with a leader epoch.
    async fn recover_short_logs(&self, member: &Member) -> Result<(), StartError> {
        let (image, id) = (member.controller.image(), member.broker());
        let mut partitions = image.stored_topics().flat_map(|topic| topic.iter());
        if !partitions.any(|(_, it)| it.elr == [id]) {
            return Ok(());
        }
        let (groups, mut read_to) =
            (member.quorum.coordinated.groups.read().unwrap().clone(), HashMap::new());
        let with_members = groups.states().map(|it| it.0).filter(|group| groups.revision(group) > 0);
        let offsets = with_members.flat_map(|group| groups.offsets(group));
        for (topic, _, index, it) in offsets.filter(|it| it.3.leader_epoch >= 0) {
            let end = read_to.entry((topic.0, index)).or_insert(0);
            *end = it.offset.max(*end);
        }
        let is_short = |topic: &Topic, index| {
            let read_to = read_to.get(&(topic.id.0, index));
            read_to.zip(self.partitions.get(topic.id, index)).is_some_and(|(end, it)| it.log_end().0 < *end)
        };
        let decide = |image: &Image| {
            let mut decision = Decision::unchanged(());
            lost_ends::recover_doubtful(image, id, is_short, &mut decision);
            Ok::<_, Refusal>(decision)
        };
        member.change(decide).await.map(drop)
    }

    /// Starts the tasks of the replicas. The returned channel gets the reason once the broker cannot run without its failed
    /// data directories.
    pub(crate) fn spawn(
        self,
        member: &mut Member,
        services: &Services,
        epoch: BrokerEpoch,
    ) -> watch::Sender<Option<String>> {
        let Self { partitions, applier, isr_updater } = self;
        let (broker, lost_dirs) = (member.broker(), watch::Sender::new(None));
        let (data_dirs, settings) = (Arc::clone(&member.data_dirs), Arc::clone(&member.settings));
        let (tasks, shutdown) = (&mut member.tasks, &member.shutdown);
        Mover {
            data_dirs: Arc::clone(&data_dirs),
            partitions: Arc::clone(&partitions),
            settings: Arc::clone(&settings),
        }
        .resume();
        // A single broker with one directory can neither hand over its partitions nor run without the directory.
        if data_dirs.all().len() > 1 || member.liveness.is_some() {
            let losing = LostDirs {
                data_dirs: Arc::clone(&data_dirs),
                partitions: Arc::clone(&partitions),
                fetchers: Arc::clone(&applier.fetchers),
                controller: member.controller.with_own_queue(),
                settings: Arc::clone(&settings),
                broker,
                epoch,
                ended: lost_dirs.clone(),
            };
            tasks.spawn(task::critical_until(
                "unwritable replicas",
                shutdown,
                HandOver::beside(&losing).run(),
            ));
            tasks.spawn(task::critical("lost directories", losing.run(shutdown.clone())));
        }
        tasks.spawn(task::critical("ISR updater", isr_updater.run(shutdown.clone())));
        tasks.spawn(task::critical(
            "metadata applier",
            applier.run(topics_deleted(services), shutdown.clone()),
        ));
        let deleted = DeletedTopics {
            cluster: Arc::clone(&services.cluster),
            partitions: Arc::clone(&partitions),
            data_dirs: Arc::clone(&data_dirs),
        };
        tasks.spawn(task::critical_until("deleted topics", shutdown, deleted.run()));
        let omitted = omitted_settings::run(Arc::clone(&services.cluster), Arc::clone(&partitions));
        tasks.spawn(task::critical_until("omitted settings", shutdown, omitted));
        let running = registration::note_running(member.controller.clone());
        tasks.spawn(task::critical_until("time of the last run", shutdown, running));
        let strays = StrayReview {
            data_dirs: Arc::clone(&data_dirs),
            partitions: Arc::clone(&partitions),
            peers: member.members.peers.clone(),
            broker,
        };
        tasks.spawn(task::critical_until("stray logs", shutdown, strays.run()));
        let scrubber = Scrubber {
            broker,
            partitions: Arc::clone(&partitions),
            data_dirs: Arc::clone(&data_dirs),
            settings: Arc::clone(&settings),
            peers: member.members.peers.clone(),
            runtime: Handle::current(),
            shutdown: shutdown.clone(),
        };
        tasks.spawn(task::critical_until("scrubber", shutdown, scrubber.run()));
        if let Some((peers, liveness)) = member.members.peers.clone().zip(member.liveness.clone()) {
            let own = CopyService {
                data_dirs: Arc::clone(&data_dirs),
                partitions: Arc::clone(&partitions),
                epoch,
                runtime: Handle::current(),
            };
            let (controller, settings) = (member.controller.with_own_queue(), Arc::clone(&settings));
            tasks.spawn(task::critical_until(
                "election of the longest log",
                shutdown,
                LongestLog { broker, own, peers, liveness, controller, settings }.run(),
            ));
        }
        tasks.spawn(task::critical(
            "log housekeeping",
            Housekeeping { partitions, data_dirs, settings }.run(shutdown.clone()),
        ));
        lost_dirs
    }

    /// Creates the replicas and adds the replication service for other brokers.
    fn new(member: &Member, epoch: BrokerEpoch, remote: Option<Arc<dyn RemoteReader>>) -> Self {
        let Member { settings, data_dirs, shutdown, .. } = member;
        let (broker, peering) = (member.broker(), member.peering.as_ref());
        let fetch_max_bytes = member.config.fetch_max_bytes().max(0) as usize;
        let answers = MemoryBudget::new(memory::for_answers(&member.config));
        let view = Arc::clone(&member.view);
        let lease = member.liveness.as_ref().map_or_else(|| Arc::new(Lease::always()), Liveness::lease);
        let partitions = Partitions::new(broker, fetch_max_bytes, answers, view, lease);
        let partitions = Arc::new(partitions.with_recent_bytes(memory::for_recent_batches(&member.config)));
        let isr = Arc::new(IsrQueue::with_liveness(member.liveness.clone()));
        let quota = |side| ReplicationQuota::new(Arc::clone(settings), side);
        if let Some(peering) = peering
            && let Some(identity) = peering.identity()
        {
            let feeder = Feeder::new(Arc::clone(&partitions), Arc::clone(&isr), quota(Side::Leader));
            let strays = StrayService { partitions: Arc::clone(&partitions), runtime: Handle::current() };
            peering.routes.add_strays(identity.clone(), Arc::new(strays));
            let copies = CopyService {
                data_dirs: Arc::clone(data_dirs),
                partitions: Arc::clone(&partitions),
                epoch,
                runtime: Handle::current(),
            };
            peering.routes.add_copies(identity.clone(), Arc::new(copies));
            peering.routes.add(replica_service(identity, feeder, peering.closing.clone()));
        }
        if let Some(peers) = member.members.peers.clone() {
            data_dirs.repair_from(&Arc::new(RepairSources::new(
                broker,
                peers,
                member.quorum.committed.clone(),
            )));
        }
        let fetchers = FetcherContext {
            identity: peering.and_then(Peering::identity),
            broker,
            broker_epoch: epoch.0,
            committed: member.quorum.committed.clone(),
            partitions: Arc::clone(&partitions),
            data_dirs: Arc::clone(data_dirs),
            quota: quota(Side::Follower),
        };
        let applier = Arc::new(Applier {
            broker,
            fetchers: Fetchers::reporting_to(member.liveness.clone(), fetchers, shutdown.clone()),
            isr: Arc::clone(&isr),
            remote,
            committed: member.quorum.committed.clone(),
            view: Arc::clone(&member.view),
            partitions: Arc::clone(&partitions),
            data_dirs: Arc::clone(data_dirs),
            settings: Arc::clone(settings),
            unopened: Mutex::default(),
            damaged: Mutex::default(),
        });
        let isr_updater = IsrUpdater {
            queue: isr,
            // A queue of its own, because producers wait for these changes.
            controller: member.controller.with_own_queue(),
            settings: Arc::clone(settings),
            broker,
            broker_epoch: epoch,
        };
        Self { partitions, applier, isr_updater }
    }
}

/// Starts the log cleaner; it runs until it is dropped.
pub(crate) fn start_cleaner(services: &Services) -> RunningCleaner {
    let Services { partitions, data_dirs, cluster, cleaner, .. } = services;
    LogCleaner::new(
        Arc::clone(partitions),
        Arc::clone(data_dirs),
        Arc::clone(&cluster.settings),
        Arc::clone(cleaner),
    )
    .start()
}

/// Removes deleted topics from transactions and groups.
fn topics_deleted(services: &Services) -> impl Fn(Vec<TopicId>) -> Task + use<> {
    let (groups, transactions) = (services.coordination.clone(), services.transactions.clone());
    move |deleted| {
        let (groups, transactions) = (groups.clone(), transactions.clone());
        Box::pin(async move {
            transactions.topics_deleted(&deleted).await;
            groups.topics_deleted(deleted);
        })
    }
}
