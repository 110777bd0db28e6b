//! The part of a node that is independent of its roles: data directories, the quorums, contact to the other nodes,
//! and monitoring of the disks.

use std::fmt::Display;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use milena_cluster::liveness::{Liveness, broker};
use milena_cluster::{ChangeError, Controller, Members};
use milena_config::BrokerConfig;
use milena_config::load::Loaded;
use milena_controller::balancer::Balancer;
use milena_controller::{
    ControllerTasks, coordination_voters, default_minimum, expired_tokens, failure_detection, levels,
    peer_mode,
};
use milena_log::MetaProperties;
use milena_metadata::decide::Decision;
use milena_metadata::{BrokerId, Image};
use milena_monitoring::http::{self, HttpPort, Startup};
use milena_peer::liveness::{Incarnation, Lease, RaftStatus};
use milena_replica_manager::data_dirs::DataDirs;
use milena_replica_manager::disk_space::DiskSpace;
use milena_server_common::events::timeline::Timeline;
use milena_server_common::settings::Settings;
use milena_server_common::task;
use milena_server_common::view::View;
use milena_server_common::zones::ZoneRanges;
use milena_share_manager::ShareQuorumTask;
use tokio::runtime::Handle;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tracing::warn;

use crate::node::disk_stall::DiskStall;
use crate::node::formation::Peering;
use crate::node::joined::Joined;
use crate::node::quorum::Quorum;
use crate::node::registration::RETRY_PAUSE;
use crate::node::start::{StartError, open_data_dirs};
use crate::node::stop_grants::StopGrants;
use crate::node::{expired_copies, floor, import, other_history, restart};

/// A node that belongs to a cluster.
pub(crate) struct Member {
    pub(crate) config: BrokerConfig,
    /// The configuration with all dynamic changes.
    pub(crate) settings: Arc<Settings>,
    pub(crate) meta: MetaProperties,
    /// A dedicated controller only has the directory with the metadata log.
    pub(crate) data_dirs: Arc<DataDirs>,
    pub(crate) quorum: Quorum,
    /// `None` on a single node, as is `liveness`.
    pub(crate) peering: Option<Peering>,
    pub(crate) liveness: Option<Liveness>,
    pub(crate) controller: Controller,
    pub(crate) balancer: Arc<Balancer>,
    /// The members of the quorums.
    pub(crate) members: Members,
    /// The metadata that the node has applied; a dedicated controller applies none.
    pub(crate) view: Arc<View>,
    /// Answers probes until the node has started.
    pub(crate) startup: Arc<Startup>,
    /// The port of metrics and probes, if they are enabled.
    pub(crate) http: Option<HttpPort>,
    pub(crate) timeline: Arc<Timeline>,
    /// Other brokers ask for it.
    pub(crate) has_token_keys: Arc<AtomicBool>,
    /// Tasks that end at `shutdown`.
    pub(crate) tasks: JoinSet<()>,
    pub(crate) shutdown: CancellationToken,
}

impl Member {
    /// Opens the directories, and waits until the node belongs to a cluster and exchanges heartbeats with its other
    /// nodes. The node registers only afterwards: the controller fences a registered broker without heartbeats.
    pub(crate) async fn join(loaded: &Loaded, control: &Handle) -> Result<Self, StartError> {
        let config = loaded.broker.clone();
        ZoneRanges::of(&config).map_err(milena_config::StartError::Invalid)?;
        let (startup, shutdown) = (Arc::new(Startup::new()), CancellationToken::new());
        let mut tasks = JoinSet::new();
        let http = http::open(&config, &startup, &mut tasks, &shutdown)?;
        import::link_if_asked(&config, &startup).await?;
        let data_dirs = Arc::new(open_data_dirs(&config)?);
        let cluster_id = loaded.cluster_id.as_deref();
        let untouched = floor::Untouched::new(&data_dirs);
        let joined = Joined::join(&config, data_dirs.all(), cluster_id, control, &startup).await?;
        floor::reach(&joined, &config, &startup).await?;
        untouched.begin_use();
        let Joined { quorum, peering, meta, controller, members } = joined;
        let view = Arc::new(View::new(Arc::default()));
        let liveness = match &peering {
            Some(peering) => {
                let liveness = start_liveness(peering, &quorum, &config, &view, &shutdown, control);
                let liveness = liveness.map_err(StartError::Liveness)?;
                peering
                    .join_service
                    .stop_grants
                    .get_or_init(|| StopGrants::new(members.clone(), liveness.clone()));
                Some(liveness)
            }
            None => None,
        };
        let settings = Arc::new(Settings::new(config.clone()));
        let has_token_keys = Arc::default();
        let balancer = Arc::new(Balancer::new(
            &quorum.cluster,
            &quorum.committed,
            quorum.peers.clone(),
            liveness.clone(),
            Arc::clone(&settings),
        ));
        if let Some(peering) = &peering
            && let Some(identity) = peering.identity()
        {
            peering.routes.add_zone(
                identity.clone(),
                config.rack().map(str::to_owned),
                Arc::clone(&has_token_keys),
            );
            peering.routes.add_balance(identity, balancer.clone());
            tasks.spawn(task::critical_until("balancer", &shutdown, Arc::clone(&balancer).run()));
        }
        let interval = Duration::from_millis(config.log_retention_check_interval_ms() as u64);
        let deleting = expired_copies::delete(data_dirs.first().root().to_owned(), interval);
        tasks.spawn(task::critical_until("expiry of Raft copies", &shutdown, deleting));
        let join_service = peering.as_ref().map(|it| Arc::clone(&it.join_service));
        let begin_uptime = move || {
            if let Some(own) = join_service {
                own.up_since.get_or_init(milena_host::Instant::now);
            }
        };
        if quorum.node.has_rolled_back() {
            let skipping = Arc::clone(&quorum.schemas).skip_ids(controller.clone());
            let node = quorum.node.clone();
            let skipping = async move {
                skipping.await;
                begin_uptime();
                if let Some(Err(error)) = task::blocking(move || node.acknowledge_rollback()).await {
                    tracing::warn!(%error, "rollback not acknowledged; the next start skips schema ids again");
                }
            };
            tasks.spawn(task::critical_until("skipping of schema ids", &shutdown, skipping));
        } else {
            begin_uptime();
        }
        let commands = Arc::clone(&quorum.committed.applied_commands);
        let timeline = Arc::new(Timeline::new(meta.node_id, data_dirs.first().root(), commands));
        Ok(Self {
            config,
            settings,
            meta,
            data_dirs,
            quorum,
            peering,
            liveness,
            controller,
            balancer,
            members,
            view,
            startup,
            http,
            timeline,
            has_token_keys,
            tasks,
            shutdown,
        })
    }

    /// This node's id.
    pub(crate) fn broker(&self) -> BrokerId {
        BrokerId(self.meta.node_id)
    }

    /// Starts the tasks of every registered node on `control`: the controller's tasks, which work while this node leads
    /// the metadata quorum, and the monitoring of the disks, which is returned.
    pub(crate) fn watch(&self, control: &Handle) -> Result<DiskWatches, StartError> {
        let Self { quorum, shutdown, data_dirs, config, .. } = self;
        let space = DiskSpace::tend(data_dirs.first(), &data_dirs.all()[1..], config);
        let space = space.map_err(StartError::DiskWatch)?;
        let raising = levels::raise_when_due(
            self.members.clone(),
            quorum.committed.clone(),
            self.controller.with_own_queue(),
            Arc::clone(&self.settings),
        );
        control.spawn(task::critical_until("level upgrade", shutdown, raising));
        let requiring = peer_mode::require_when_possible(
            self.members.clone(),
            quorum.committed.clone(),
            self.controller.with_own_queue(),
            Arc::clone(&self.settings),
        );
        control.spawn(task::critical_until("peer security upgrade", shutdown, requiring));
        let removing = expired_tokens::remove(
            self.members.clone(),
            quorum.committed.clone(),
            self.controller.with_own_queue(),
            Arc::clone(&self.settings),
        );
        control.spawn(task::critical_until("token expiry", shutdown, removing));
        let keeper = ShareQuorumTask {
            store: quorum.shares.clone(),
            coordination: quorum.coordination.clone(),
            coordinated: quorum.coordinated.clone(),
            members: self.members.clone(),
        };
        control.spawn(task::critical_until("share quorum", shutdown, keeper.run()));
        control.spawn(task::critical_until(
            "schema quorum",
            shutdown,
            milena_registry_manager::form(self.members.clone(), self.controller.with_own_queue()),
        ));
        // A single node has no other one to which it could transfer anything.
        let Some(liveness) = &self.liveness else { return Ok(DiskWatches { space, stall: None }) };
        let settings = Arc::clone(&self.settings);
        let tasks = ControllerTasks::new(&quorum.cluster, &quorum.committed, liveness, settings);
        control.spawn(task::critical("controller", tasks.run(shutdown.clone())));
        control.spawn(task::critical(
            "coordination voters",
            coordination_voters::maintain(self.members.clone(), shutdown.clone()),
        ));
        let following = default_minimum::follow(
            quorum.cluster.handle(),
            quorum.committed.clone(),
            self.controller.with_own_queue(),
            Arc::clone(&self.settings),
        );
        control.spawn(task::critical_until("default minimum", shutdown, following));
        space.follow(liveness, shutdown, control);
        let stall = DiskStall::watch(data_dirs.all().iter().map(|dir| &**dir), config);
        let stall = stall.map_err(StartError::DiskWatch)?;
        stall.follow(self, liveness, control);
        Ok(DiskWatches { space, stall: Some(stall) })
    }

    /// Changes the metadata for the start, however long the quorum takes. After an attempt without an answer, `decide` may
    /// find its own change. Returns the answer, and the index of an image with the change.
    pub(crate) async fn change<T, R: Display + Into<StartError>>(
        &self,
        mut decide: impl FnMut(&Image) -> Result<Decision<T>, R>,
    ) -> Result<(T, u64), StartError> {
        let mut failed = pin!(self.failed());
        loop {
            match self.controller.change(&mut decide).await {
                Ok(changed) => return Ok((changed.answer, changed.index)),
                Err(ChangeError::Refused(refusal)) => return Err(refusal.into()),
                Err(error) => warn!(reason = %error, "the start waits for a change of the metadata"),
            }
            if let Ok(reason) = tokio::time::timeout(RETRY_PAUSE, &mut failed).await {
                return Err(StartError::Registration(reason));
            }
        }
    }

    /// Waits until one of the quorums has stopped on this node; returns the reason.
    pub(crate) async fn failed(&self) -> String {
        tokio::select! {
            reason = self.quorum.cluster.stopped() => reason,
            reason = self.quorum.coordination.stopped() => reason,
            reason = self.quorum.shares.raft.stopped() => reason,
            reason = self.quorum.schemas.raft.stopped() => reason,
            reason = self.quorum.node.must_reopen() => restart::because(&reason, &self.timeline).await,
            reason = other_history::found(&self.quorum, self.liveness.as_ref()) => reason,
        }
    }

    /// Closes the connections to other nodes and the quorums, after everything else has stopped.
    pub(crate) async fn close(self) {
        self.shutdown.cancel();
        if let Some(peering) = self.peering {
            peering.close().await;
        }
        self.timeline.write().await;
        self.data_dirs.all().iter().for_each(|dir| dir.health().close());
        self.quorum.node.shutdown().await;
    }
}

/// Monitors the disks until it is dropped.
pub(crate) struct DiskWatches {
    pub(crate) space: DiskSpace,
    pub(crate) stall: Option<DiskStall>,
}

/// Starts heartbeats, on `control` and a thread of their own, until `shutdown`. The broker asks to stay fenced until
/// [`Liveness::request_unfencing`].
fn start_liveness(
    peering: &Peering,
    quorum: &Quorum,
    config: &BrokerConfig,
    view: &Arc<View>,
    shutdown: &CancellationToken,
    control: &Handle,
) -> std::io::Result<Liveness> {
    let identity = peering.identity().ok_or_else(|| std::io::Error::other("no cluster is known"))?;
    let (me, incarnation) = (peering.join_service.node, Incarnation(peering.join_service.incarnation.0));
    let groups = quorum.groups();
    let peers = milena_peer::liveness::Liveness::start(
        identity,
        incarnation,
        peering.join_service.addresses.clone(),
        Lease::none(),
        failure_detection::expectations(config),
        Box::new(move || RaftStatus::of(&groups)),
    )?;
    peering.routes.add_liveness(&peers, peering.closing.clone());
    let liveness = Liveness::new(peers, broker(me), incarnation);
    let cluster = quorum.cluster.handle();
    failure_detection::start(&liveness, &quorum.committed, view, cluster, quorum.groups(), shutdown, control);
    Ok(liveness)
}
