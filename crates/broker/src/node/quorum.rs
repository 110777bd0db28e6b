//! The Raft groups of a node, with their state machines.

use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::Arc;

use futures_util::future::maybe_done;
use milena_cluster::liveness::broker;
use milena_cluster::{ClusterMachine, Committed, peer_security};
use milena_config::BrokerConfig;
use milena_controller::peer_addresses::peer_addresses;
use milena_coordinators::groups::{Applied, CoordinationMachine, CoordinationState};
use milena_metadata::{Image, Outcome};
use milena_peer::Peers;
use milena_peer::history::History;
use milena_quorum::{GroupHandle, GroupId, Network, Node, NodeConfig, NodeId, Proposer, Timers};
use milena_registry_manager::{SchemaMachine, SchemaStore, StoredSchemas};
use milena_replica_manager::data_dir::DataDir;
use milena_share_manager::machine::{ShareMachine, StoredShares};
use milena_share_manager::store::ShareStore;
use tokio::runtime::Handle;
use tokio::sync::watch;

use crate::node::formation::join_service::Groups;
use crate::node::formation::{Membership, Peering, former_addresses};

/// Shortest configurable election time-out: a shorter one has no time for heartbeats.
const SHORTEST_ELECTION_MS: u64 = 20;

pub(crate) struct Quorum {
    pub(crate) node: Node,
    pub(crate) cluster: Proposer<Outcome>,
    pub(crate) committed: Committed,
    pub(crate) coordination: Proposer<Applied>,
    /// Replicated state of the group `coordination`.
    pub(crate) coordinated: CoordinationState,
    /// The group `share`, which is formed for the first share group.
    pub(crate) shares: ShareStore,
    /// The group `schemas`, which is formed for the first change of the registry.
    pub(crate) schemas: Arc<SchemaStore>,
    /// Connections to other nodes; `None` on a node without peers.
    pub(crate) peers: Option<Peers>,
    /// See [`History::replaced`].
    pub(crate) replaced: watch::Sender<BTreeSet<NodeId>>,
    /// Whether this node has started without metadata, to join a running cluster.
    pub(crate) is_new: bool,
}

impl Quorum {
    pub(crate) fn groups(&self) -> [GroupHandle; 4] {
        [
            self.cluster.handle(),
            self.coordination.handle(),
            self.shares.raft.handle(),
            self.schemas.raft.handle(),
        ]
    }

    /// Starts the groups on the control runtime. With a single voter those that are formed have a leader when this returns.
    pub(crate) async fn start(
        data_dir: &DataDir,
        config: &BrokerConfig,
        membership: &Membership,
        peering: Option<&Peering>,
        control: &Handle,
    ) -> Result<Self, milena_quorum::OpenError> {
        let node_id = NodeId(config.node_id() as u64);
        let peers = peering.and_then(|peering| peering.belong_to(&membership.meta.cluster_id));
        let mut node_config = NodeConfig::single(data_dir.root(), node_id);
        node_config.disk_health = data_dir.health();
        if let Some(peers) = &peers {
            let network: Arc<dyn Network> = Arc::new(peers.clone());
            let founders: BTreeSet<_> = membership.founders.iter().map(|peer| NodeId(peer.node)).collect();
            node_config = NodeConfig {
                initial_voters: founders,
                timers: timers(config),
                network: Some(network),
                ..node_config
            };
        }
        let (committed, replaced) = (Committed::new(), watch::Sender::default());
        if let Some(peering) = peering
            && let Some(identity) = peering.identity()
        {
            let (committed, metadata) = (committed.clone(), committed.clone());
            let history = History {
                directory: u128::from_be_bytes(peering.join_service.directory.0),
                is_founder: !membership.founders.is_empty(),
                registered: Box::new(move |id| {
                    Some(u128::from_be_bytes(committed.image().directory_of(broker(id))?.0))
                }),
                replaced: replaced.clone(),
            };
            identity.guard(history, Box::new(move || metadata.image().founding()));
        }
        let started = control.spawn(async move {
            let node = Node::open(node_config).await?;
            let mut cluster =
                pin!(maybe_done(node.start(GroupId::CLUSTER, ClusterMachine::new(committed.clone()))));
            if peers.is_some() {
                // The other groups must call no node before the metadata says which history this one has.
                cluster.as_mut().await;
            }
            let coordinated = CoordinationState::default();
            let (states, registry) = (StoredShares::default(), StoredSchemas::default());
            let (cluster, coordination, raft, schemas) = tokio::try_join!(
                async move {
                    cluster.as_mut().await;
                    cluster.take_output().expect("it is done")
                },
                node.start(
                    GroupId::COORDINATION,
                    CoordinationMachine::new(coordinated.clone(), committed.clone())
                ),
                node.start_unformed(
                    GroupId::SHARE,
                    ShareMachine { states: Arc::clone(&states), metadata: committed.clone() }
                ),
                node.start_unformed(
                    GroupId::SCHEMAS,
                    SchemaMachine::new(Arc::clone(&registry), committed.clone())
                ),
            )?;
            Ok::<_, milena_quorum::OpenError>(Self {
                replaced,
                is_new: false,
                node: node.clone(),
                cluster,
                committed,
                coordination,
                coordinated,
                shares: ShareStore { raft, states, peers: peers.clone() },
                schemas: SchemaStore::new(schemas, registry, peers.clone()),
                peers,
            })
        });
        let mut quorum = started.await.expect("starting the quorum does not panic")?;
        if let Some(peering) = peering {
            // Before the first request of another node is served.
            let (own, stored) = (&peering.join_service, peer_addresses(&quorum.committed.image()));
            // A node that was rolled back has no metadata either, but has kept its vote and its file.
            quorum.is_new =
                stored.is_empty() && membership.founders.is_empty() && quorum.cluster.status().term == 0;
            let noted = former_addresses::read(data_dir.root());
            let told =
                former_addresses::ask(own, config.quorum(), &stored, quorum.is_new || noted.is_err()).await;
            let former = if told.is_none() && quorum.is_new && config.quorum().names_others(config.node_id())
            {
                Err(std::io::Error::other("no node of the cluster answers; start the others first"))
            } else {
                let me = (node_id, own.address.as_str());
                former_addresses::find(data_dir.root(), config.quorum(), me, &stored, told, noted)
            };
            let path = data_dir.root().join(former_addresses::FILE);
            let former =
                former.map_err(|source| milena_quorum::OpenError::Io { doing: "update", path, source })?;
            own.former_addresses.get_or_init(|| former);
            if let (Some(peers), Some(mode)) =
                (&quorum.peers, peer_security::of_cluster(&quorum.committed.image(), node_id))
            {
                peers.protect(mode);
            }
            peering.serve_raft(quorum.node.inbound());
            if let Some(identity) = peering.identity() {
                peering
                    .routes
                    .add_schemas(identity.clone(), Arc::clone(&quorum.schemas).service(Handle::current()));
                peering.routes.add_share_state(identity, Arc::new(quorum.shares.clone()));
            }
            peering.join_service.open(Groups {
                cluster: quorum.cluster.clone(),
                coordination: quorum.coordination.clone(),
                later: [quorum.shares.raft.handle(), quorum.schemas.raft.handle()],
                committed: quorum.committed.clone(),
                coordinated: quorum.coordinated.clone(),
                peers: quorum.peers.clone(),
            });
        }
        Ok(quorum)
    }
}

/// Reads the cluster metadata stored on this node, without contacting other nodes or forming a cluster.
pub(crate) fn stored_metadata(
    data_dir: &DataDir,
    node_id: i32,
) -> impl Future<Output = Result<Arc<Image>, milena_quorum::OpenError>> + Send + 'static {
    let config = NodeConfig {
        initial_voters: BTreeSet::new(),
        disk_health: data_dir.health(),
        ..NodeConfig::single(data_dir.root(), NodeId(node_id as u64))
    };
    async move {
        let node = Node::open(config).await?;
        let committed = Committed::new();
        let started = node.start(GroupId::CLUSTER, ClusterMachine::new(committed.clone())).await;
        node.shutdown().await;
        started.map(|_| committed.image())
    }
}

/// Kafka's default of one second is far too long for Milena, so only a configured time-out is used. Heartbeats do not
/// become less frequent with it, because the leader leases of the brokers depend on them.
fn timers(config: &BrokerConfig) -> Timers {
    if !config.is_set("controller.quorum.election.timeout.ms") {
        return Timers::default();
    }
    let longest = (config.controller_quorum_election_timeout_ms().max(0) as u64).max(SHORTEST_ELECTION_MS);
    let heartbeat_ms = (longest / 8).min(Timers::default().heartbeat_ms);
    Timers { heartbeat_ms, election_min_ms: longest / 2, election_max_ms: longest }
}
