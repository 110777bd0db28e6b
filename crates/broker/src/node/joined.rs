//! Starts a node's part in the cluster, given its open data directory: peers, membership, Raft groups.

use std::sync::Arc;
use std::time::Duration;

use milena_cluster::{Controller, Members, MembersError};
use milena_config::BrokerConfig;
use milena_controller::{levels, peer_addresses, peer_mode};
use milena_listeners::peer::credentials_error::CredentialsError;
use milena_listeners::sockets::ListenError;
use milena_log::MetaProperties;
use milena_metadata::BrokerId;
use milena_monitoring::http::Startup;
use milena_peer::message::Peer;
use milena_peer::message::change_members_request::Change;
use milena_peer::security::Mode;
use milena_replica_manager::data_dir::DataDir;
use milena_server_common::{clock, task};
use milena_wire::Uuid;
use tokio::runtime::Handle;
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;
use tracing::{debug, info, warn};

use crate::node::formation::{self, JoinService, Peering};
use crate::node::other_history;
use crate::node::quorum::Quorum;
use crate::node::registration::Deadline;
use crate::node::start::{StartError, check_meta, check_raft_log, restore_meta};

/// Pause before the leader is asked again to confirm the membership.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Longest time in which a new node tries to become a member.
const JOIN_TIMEOUT: Duration = Duration::from_secs(30);
/// Pause before it tries again, since other nodes may be added at the same time.
const JOIN_RETRY_PAUSE: Duration = Duration::from_millis(100);

/// Longest time in which the cluster cannot call a new node. DNS may give a former address for half a minute.
const CALLBACK_TIMEOUT: Duration = Duration::from_secs(60);
/// Interval at which the node checks and logs that.
const CALLBACK_INTERVAL: Duration = Duration::from_secs(3);

/// Interval at which a member has its membership confirmed.
const CONFIRMATION_INTERVAL: Duration = Duration::from_secs(10);

/// A node whose Raft groups are running.
pub(crate) struct Joined {
    pub(crate) meta: MetaProperties,
    pub(crate) quorum: Quorum,
    /// `None` on a node without peers.
    pub(crate) peering: Option<Peering>,
    pub(crate) controller: Controller,
    /// The members of the quorums.
    pub(crate) members: Members,
}

impl Joined {
    /// Waits until the node belongs to a cluster: its existing one, a new one, or one that it joins. The first of its
    /// directories is the one with the metadata log.
    pub(crate) async fn join(
        config: &BrokerConfig,
        data_dirs: &[Arc<DataDir>],
        cluster_id: Option<&str>,
        control: &Handle,
        startup: &Startup,
    ) -> Result<Self, StartError> {
        clock::begin();
        let data_dir = &*data_dirs[0];
        check_raft_log(data_dir)?;
        restore_meta(data_dir, config, control).await?;
        let before = check_meta(data_dir, config, cluster_id)?;
        let directory = before.as_ref().and_then(|meta| meta.directory_id.parse().ok());
        let directory: Uuid = directory.unwrap_or_else(milena_random::uuid);
        let earlier = super::start::earlier_run(config);
        let peering = Peering::open(config, directory, milena_random::uuid(), earlier, control).await?;
        let membership = match &peering {
            Some(peering) => {
                formation::with_peers(data_dirs, config, cluster_id, peering, &startup.progress).await?
            }
            None => formation::alone(data_dir, config.node_id(), cluster_id)?,
        };
        // Noted before there is a metadata log, by which the next start knows that the node has run.
        if peering
            .as_ref()
            .is_some_and(|it| !it.is_unused && it.join_service.security.mode() == Mode::Require)
        {
            data_dir.write_peers_protected(true).map_err(StartError::data_dir(data_dir.root()))?;
        }
        startup.enter("joining the metadata quorum");
        let started = Quorum::start(data_dir, config, &membership, peering.as_ref(), control).await;
        let quorum = started?;
        if let Some(found) =
            quorum.committed.image().cluster_id().filter(|id| *id != membership.meta.cluster_id)
        {
            let (dir, written) = (data_dir.root().to_path_buf(), membership.meta.cluster_id.clone());
            return Err(StartError::WrongMeta { dir, written, found: found.to_owned() });
        }
        // Others may have joined a node that names none of them. It would shut them out.
        let has_others = || {
            let status = quorum.cluster.status();
            status.voters.len() > 1
                || quorum.committed.image().brokers().any(|it| it.id != BrokerId(config.node_id()))
        };
        if peering.as_ref().is_some_and(|it| it.is_unused) && has_others() {
            return Err(ListenError::Credentials(Box::new(CredentialsError::OpenPort)).into());
        }
        let controller =
            Controller::new(quorum.cluster.clone(), quorum.peers.clone(), quorum.committed.clone());
        if let (Some(peering), Some(peers)) = (&peering, &quorum.peers) {
            let (committed, addresses) = (quorum.committed.clone(), peering.join_service.addresses.clone());
            let former = peering.join_service.former_addresses.get().cloned().unwrap_or_default();
            let following = peer_addresses::follow(committed, addresses, peers.clone(), former);
            // Old entries name addresses that may be another cluster's by now. The members tell a new node today's.
            let waits = quorum.is_new && config.quorum().names_others(config.node_id());
            let controller = controller.clone();
            let following = async move {
                while waits && controller.catch_up(Instant::now() + JOIN_TIMEOUT).await.is_err() {
                    tokio::time::sleep(JOIN_RETRY_PAUSE).await;
                }
                following.await;
            };
            control.spawn(task::critical_until("peer addresses", &peering.closing, following));
            let (committed, node) = (quorum.committed.clone(), peering.join_service.node);
            peering.authorize_by(&committed);
            // Before the node needs others: the certificate of its start may have expired.
            if let Some(tls) = peering.tls() {
                let following = tls.follow(committed.clone(), BrokerId(config.node_id()));
                control.spawn(task::critical_until("peer key store", &peering.closing, following));
            }
            let (configured, data_dir) = (config.peer_security().parse().ok(), Arc::clone(&data_dirs[0]));
            let store = move |is_required| data_dir.write_peers_protected(is_required);
            let following = peer_mode::follow(committed, node, peers.clone(), configured, store);
            control.spawn(task::critical_until("peer security", &peering.closing, following));
        }
        if let Some(peering) = &peering
            && let Some(identity) = peering.identity()
        {
            let guarding = levels::guard(quorum.committed.clone(), identity);
            control.spawn(task::critical_until("level guard", &peering.closing, guarding));
        }
        if let Some(reason) = other_history::at_start(&quorum, other_history::START_WAIT).await {
            return Err(StartError::Registration(reason));
        }
        let members = Members {
            groups: [quorum.cluster.handle(), quorum.coordination.handle()],
            share: quorum.shares.raft.handle(),
            schemas: quorum.schemas.raft.handle(),
            metadata: quorum.committed.clone(),
            coordinated: Arc::clone(&quorum.coordinated.groups),
            addresses: peering.as_ref().map(|it| it.join_service.addresses.clone()).unwrap_or_default(),
            peers: quorum.peers.clone(),
        };
        match &peering {
            Some(peering) => {
                let request = MembershipRequest::new(members.clone(), peering);
                // The founders of a cluster are its members.
                if membership.founders.is_empty() {
                    request.gain(config, peering, control, startup).await?;
                }
                if config.quorum().voter(config.node_id()).is_some() && config.quorum().voters.len() > 2 {
                    startup.expect_vote(quorum.cluster.handle());
                }
                if quorum.is_new {
                    let growing = formation::growth::add_listed_voters(members.clone(), config.clone());
                    control.spawn(task::critical_until("listed voters", &peering.closing, growing));
                }
                control.spawn(task::critical("quorum membership", request.keep(peering.closing.clone())));
            }
            None if quorum.cluster.status().voters.len() > 1 => {
                return Err(StartError::NoPeers { node: config.node_id() });
            }
            None => {}
        }
        Ok(Self { meta: membership.meta, quorum, peering, controller, members })
    }
}

/// Asks the leaders of the Raft groups to add this node.
struct MembershipRequest {
    members: Members,
    change: Change,
}

impl MembershipRequest {
    fn new(members: Members, peering: &Peering) -> Self {
        let own = Peer { node: peering.join_service.node.0, address: peering.join_service.address.clone() };
        Self { members, change: Change::AddLearner(own) }
    }

    /// Makes this node a member of a running cluster: its leader must add it before it gets any metadata.
    async fn gain(
        &self,
        config: &BrokerConfig,
        peering: &Peering,
        control: &Handle,
        startup: &Startup,
    ) -> Result<(), StartError> {
        let announced = formation::announce(config.clone(), Arc::clone(&peering.join_service));
        if self.members.is_member() {
            control.spawn(task::critical("announcement to the cluster", announced));
            return Ok(());
        }
        info!(node = %peering.join_service.node, "asking to be a member of the quorum");
        announced.await;
        let asking = async { Ok::<_, StartError>(self.ask(config).await) };
        match tokio::try_join!(asking, self.await_call(&peering.join_service, startup))? {
            // The call has come after the request's time-out.
            (Err(_), true) => Ok(self.ask(config).await?),
            (added, _) => Ok(added?),
        }
    }

    /// Waits while the cluster cannot call this node back, and says so. Returns whether it had to.
    async fn await_call(&self, own: &JoinService, startup: &Startup) -> Result<bool, StartError> {
        let mut has_waited = false;
        let (deadline, mut leader) = (Instant::now() + CALLBACK_TIMEOUT, self.members.groups[0].leader());
        while timeout(CALLBACK_INTERVAL, leader.wait_for(|it| it.leader.is_some())).await.is_err() {
            let Some(node) = own.failed_callback().await else { break };
            let reason = format!(
                "node {node} cannot call this node back at {}; make that address reachable for the other nodes, or \
                 give another one in advertised.listeners or controller.quorum.voters",
                own.address
            );
            if Instant::now() > deadline {
                return Err(StartError::Registration(reason));
            }
            warn!("{reason}");
            startup.enter(reason);
            has_waited = true;
        }
        Ok(has_waited)
    }

    /// Waits for a quorum as long as a registration does.
    async fn ask(&self, config: &BrokerConfig) -> Result<(), MembersError> {
        let (mut first_refusal, mut deadline) = (None, Deadline::new(config, &self.members));
        while let Err(refused) = self.members.change(&self.change).await {
            let is_late = match refused {
                // Members are added one at a time, and all brokers of a new cluster may arrive together.
                MembersError::Refused(_) => {
                    first_refusal.get_or_insert_with(Instant::now).elapsed() > JOIN_TIMEOUT
                }
                MembersError::TimedOut { .. } => deadline.has_passed(),
            };
            if is_late {
                return Err(refused);
            }
            debug!(%refused, "not a member yet");
            tokio::time::sleep(JOIN_RETRY_PAUSE).await;
        }
        Ok(())
    }

    /// Repeats the request periodically, on founders too: a node that was removed while it was unreachable does not
    /// know it. For an existing member the leader changes nothing.
    async fn keep(self, closing: CancellationToken) {
        let request = async {
            loop {
                match self.members.change(&self.change).await {
                    Ok(()) => tokio::time::sleep(CONFIRMATION_INTERVAL).await,
                    Err(MembersError::Refused(reason)) => {
                        warn!(reason, "the cluster refuses this node; asking again");
                        tokio::time::sleep(CONFIRMATION_INTERVAL / 2).await;
                    }
                    Err(error) => {
                        debug!(%error, "membership not confirmed yet");
                        tokio::time::sleep(RETRY_PAUSE).await;
                    }
                }
            }
        };
        closing.run_until_cancelled(request).await;
    }
}
