//! The connections between nodes: the listener for other nodes, their addresses, and the client side.

use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use milena_cluster::Committed;
use milena_config::BrokerConfig;
use milena_config::quorum::join_address;
use milena_listeners::peer::credentials::{NodeProof, Proving};
use milena_listeners::peer::node_certificates::Certificates;
use milena_listeners::peer::node_port::{EarlierRun, NodePort, listeners_ask_for_protection};
use milena_listeners::sockets::{self, ListenError};
use milena_listeners::tls::ListenerTls;
use milena_peer::security::{Credentials, Mode};
use milena_peer::{Addresses, Identity, PeerConfig, PeerSecurity, Peers, Routes, serve_on};
use milena_quorum::{Inbound, NodeId};
use milena_server_common::task;
use milena_transport::ServerSocket;
use milena_wire::Uuid;
use tokio::runtime::Handle;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tracing::{error, info, warn};

use crate::node::formation::{JoinService, own_port};

/// Longest wait for connections of other nodes to close when this one stops.
const CLOSING: Duration = Duration::from_millis(200);

/// What a node needs to communicate with other nodes.
pub(crate) struct Peering {
    /// This node's identity, and its answers to other nodes.
    pub(crate) join_service: Arc<JoinService>,
    /// The services on the listener; more may be added while it runs.
    pub(crate) routes: Routes,
    /// Ends the streams of all services when the node stops.
    pub(crate) closing: CancellationToken,
    /// Whether the port admits no other node.
    pub(crate) is_unused: bool,
    identity: Arc<OnceLock<Identity>>,
    serving: Vec<JoinHandle<()>>,
    certificates: Option<Arc<Certificates>>,
}

impl Peering {
    /// Opens the listener for other nodes; `None` if none is configured. It runs on the control runtime, except for
    /// bulk data, which the current runtime serves. For now only requests about this node's identity are answered.
    /// `earlier` says how the node protected it before.
    pub(crate) async fn open(
        config: &BrokerConfig,
        directory: Uuid,
        incarnation: Uuid,
        earlier: EarlierRun,
        control: &Handle,
    ) -> Result<Option<Self>, ListenError> {
        let Some((host, port)) = &config.quorum().listen else { return Ok(None) };
        let (sockets, port) = own_port::open(config, host, *port).await?;
        let node = NodeId(config.node_id() as u64);
        let address = config
            .quorum()
            .advertised
            .clone()
            .unwrap_or_else(|| own_address(host, config.quorum().host.as_deref(), &sockets, port));
        let addresses = Addresses::default();
        for voter in config.quorum().voters.iter().filter(|voter| voter.id != config.node_id()) {
            addresses.set(NodeId(voter.id as u64), voter.address.as_str());
        }
        let closing = CancellationToken::new();
        let proving = Proving::load(config, earlier, &addresses);
        let Proving { port, credentials, certificates } =
            proving.map_err(|error| ListenError::Credentials(Box::new(error)))?;
        if let Some(certificates) = &certificates {
            tokio::spawn(task::critical_until(
                "peer certificates",
                &closing,
                Arc::clone(certificates).watch(),
            ));
        }
        let security = protection(config, port, credentials);
        let join_service =
            JoinService::new(node, directory, incarnation, address, addresses, security.clone());
        let join_service = Arc::new(join_service);
        let identity = Arc::new(OnceLock::new());
        let routes = Routes::default();
        routes.add_control(Arc::clone(&identity), join_service.clone());
        let bulk = Handle::current();
        let serving = sockets.into_iter().map(|socket| {
            let (routes, closing, bulk) = (routes.clone(), closing.clone(), bulk.clone());
            let security = security.clone();
            control.spawn(task::critical("peer listener", async move {
                if let Err(error) = serve_on(socket, security, routes, &bulk, closing).await {
                    error!(%error, "peer listener failed");
                }
            }))
        });
        let serving = serving.collect();
        let is_unused = port == NodePort::Unused;
        Ok(Some(Self { join_service, routes, closing, is_unused, identity, serving, certificates }))
    }

    /// Lets the access control lists in the metadata decide which certificates are those of nodes.
    pub(crate) fn authorize_by(&self, committed: &Committed) {
        if let Some(certificates) = &self.certificates {
            certificates.committed.get_or_init(|| committed.clone());
        }
    }

    /// The key and the authorities, if nodes recognise each other by certificates.
    pub(crate) fn tls(&self) -> Option<Arc<ListenerTls>> {
        self.certificates.as_ref().map(|it| Arc::clone(it.tls()))
    }

    /// Sets the cluster, after which nodes of the cluster can call each other.
    pub(crate) fn belong_to(&self, cluster_id: &str) -> Option<Peers> {
        let security = self.join_service.security.clone();
        let identity = Identity::new(cluster_id, self.join_service.node, security)?;
        let identity = self.identity.get_or_init(|| identity);
        Some(Peers::new(identity.clone(), self.join_service.addresses.clone(), PeerConfig::default()))
    }

    /// This node's identity, for further services.
    pub(crate) fn identity(&self) -> Option<Identity> {
        self.identity.get().cloned()
    }

    /// Adds the service for the Raft groups.
    pub(crate) fn serve_raft(&self, inbound: Inbound) {
        if let Some(identity) = self.identity.get() {
            self.routes.add_raft(identity.clone(), inbound, self.closing.clone());
        }
    }

    /// Closes the listener and its connections.
    pub(crate) async fn close(self) {
        self.closing.cancel();
        for serving in self.serving {
            // Connections that do not close in time end with the process.
            let _ = tokio::time::timeout(CLOSING, serving).await;
        }
    }
}

/// How connections to other nodes are protected, until the cluster says something else.
fn protection(config: &BrokerConfig, port: NodePort, credentials: Option<Credentials>) -> PeerSecurity {
    let mode = port.mode(config);
    match &credentials {
        _ if port == NodePort::Unused => warn!(
            "this node is protected, and cannot recognise other nodes, so no other node is let in; to add nodes, set \
             milena.peer.secret to the same text on each"
        ),
        _ if matches!(port, NodePort::Closed(NodeProof::Login | NodeProof::Certificate))
            && !config.roles().controller
            && !listeners_ask_for_protection(config) =>
        {
            warn!(
                "this broker joins only nodes that prove themselves, which a dedicated controller with PLAINTEXT cannot; \
                 if it waits for the voters, add milena.peer.secret=SECRET to every node, with the same text"
            );
        }
        Some(how) if mode > Mode::Off => info!(%mode, ?how, "connections between nodes can be protected"),
        _ => {}
    }
    PeerSecurity::new(NodeId(config.node_id() as u64), mode, credentials)
}

/// The default address for other nodes: the configured host, the host by which clients of other brokers know this one,
/// or the machine's name.
fn own_address(host: &str, known_as: Option<&str>, sockets: &[ServerSocket], port: u16) -> String {
    let is_any = |address: SocketAddr| address.ip().is_unspecified();
    let everywhere = sockets.iter().any(|socket| socket.local_addr().is_ok_and(is_any));
    match everywhere {
        true => join_address(known_as.unwrap_or(&sockets::machine_name()), port),
        false => join_address(host, port),
    }
}
