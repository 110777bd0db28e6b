//! Failure detection: streams that carry only heartbeats.
//!
//! Crate `liveness` decides which streams there are and which peers are alive, [`Lease`] limits how long a broker may
//! act as a leader, and [`Liveness`] runs both. It uses its own thread, so that neither clients nor Raft can delay a
//! heartbeat, and reads all the time, so that the end of a process shows at once as the end of its connection.

mod clock;
mod dial;
mod lease;
mod message;
mod probe;
mod raft_status;
mod service;
mod shared;
mod socket;
mod wall_clock;

pub use crate::generated::liveness::liveness_server::{Liveness as Service, LivenessServer};
pub use lease::Lease;
pub use milena_host::clock::{since_boot as boottime, unix_ms as own_unix_ms};
pub use milena_liveness::{
    Cause, DeathReport, Detector, DiskState, Evidence, Expectations, Health, HeartbeatBody, Incarnation,
    LogEnd, Members, Path, PeerHealth, PeerState, Wants, disk_pause,
};
pub use raft_status::RaftStatus;
pub use shared::Ask;
pub use wall_clock::agreed_clock;

use crate::addresses::Addresses;
use crate::identity::Identity;
use clock::Beats;
use milena_quorum::NodeId;
use probe::Probes;
use shared::SharedState;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::sleep_until;
use tokio_util::sync::{CancellationToken, DropGuard};

/// Niceness of urgent threads: half of the possible range.
const URGENT: i32 = -10;

/// Heartbeats of this node and all others. Clones share the state; dropping the last one stops the heartbeats.
#[derive(Clone)]
pub struct Liveness {
    shared: Arc<SharedState>,
    identity: Identity,
    addresses: Addresses,
    probes: Arc<Probes>,
    _running: Arc<DropGuard>,
}

impl Liveness {
    /// Starts the thread; it connects to no peer before [`Liveness::watch`]. `lease` is [`Lease::none`], or
    /// [`Lease::always`] on a node that never has peers. `ask` is called for every heartbeat.
    pub fn start(
        identity: Identity,
        incarnation: Incarnation,
        addresses: Addresses,
        lease: Lease,
        expect: Expectations,
        ask: Ask,
    ) -> io::Result<Liveness> {
        let shared = Arc::new(SharedState::new(identity.node(), incarnation, lease, expect, ask));
        let stop = CancellationToken::new();
        let running = run(shared.clone(), identity.clone(), addresses.clone(), stop.clone());
        milena_host::thread::spawn_runtime(
            "liveness",
            urgent,
            milena_host::critical::task("heartbeats", running),
        )?;
        let probes = Arc::default();
        Ok(Liveness { shared, identity, addresses, probes, _running: Arc::new(stop.drop_guard()) })
    }

    /// The service that answers peers, for [`crate::Routes::add`]. Streams end at `closing`.
    pub fn service(&self, closing: CancellationToken) -> LivenessServer<impl Service> {
        service::service(self.shared.clone(), self.identity.clone(), closing)
    }

    /// Sets the members of the cluster, which decide to which peers this node connects.
    pub fn set_members(&self, members: Members) {
        self.shared.clocks.lock().expect("no panic under the lock").keep(&members.nodes);
        self.shared.change(|monitor, now| monitor.set_members(members, now));
    }

    /// Connects to all of these peers and monitors them closely; this node is ignored.
    pub fn watch(&self, mut peers: BTreeSet<NodeId>) {
        peers.insert(self.identity.node());
        self.set_members(Members::all_voting(peers));
    }

    /// Changes the state that this node reports, and sends it at once.
    pub fn update_heartbeat(&self, change: impl FnOnce(&mut HeartbeatBody)) {
        self.shared.change(|monitor, _| {
            let mut body = monitor.body();
            change(&mut body);
            monitor.set_body(body);
        });
    }

    /// The state that this node reports.
    pub fn heartbeat_body(&self) -> HeartbeatBody {
        self.shared.monitor().body()
    }

    /// Sets the processes that get a lease while this node is the controller: those of all brokers that are not fenced,
    /// including this one.
    pub fn grant_to(&self, leaseholders: BTreeMap<NodeId, Incarnation>) {
        self.shared.change(|monitor, _| monitor.grant_to(leaseholders));
        self.shared.renew_own_lease();
    }

    /// State of the peers, with notifications of changes.
    pub fn health(&self) -> watch::Receiver<Health> {
        self.shared.health.subscribe()
    }

    /// Checks for at most 20 ms whether the process of a peer has ended. A client that requests metadata has often just
    /// lost its connection, and a refused connection is evidence.
    pub async fn probe(&self, node: NodeId) {
        self.probes.probe(&self.shared, &self.addresses, node).await;
    }

    /// See [`milena_liveness::Monitor::check`].
    pub fn check(&self, node: NodeId) {
        self.shared.change(|monitor, now| monitor.check(node, now));
    }

    /// See [`milena_liveness::Monitor::set_unfetched`].
    pub fn set_unfetched(&self, node: NodeId, fails: bool) {
        self.shared.change(|monitor, now| monitor.set_unfetched(node, fails, now));
    }

    /// See [`milena_liveness::Monitor::unfetched`].
    pub fn unfetched(&self) -> BTreeMap<NodeId, DeathReport> {
        self.shared.monitor().unfetched()
    }

    /// See [`milena_liveness::Monitor::least_round_trip`].
    pub fn least_round_trip(&self, node: NodeId) -> Option<Duration> {
        self.shared.monitor().least_round_trip(node)
    }

    /// See [`milena_liveness::Monitor::round_trip`].
    pub fn round_trip(&self, node: NodeId) -> Duration {
        self.shared.monitor().round_trip(node)
    }

    /// See [`milena_liveness::Monitor::broken_links`].
    pub fn broken_links(&self) -> BTreeSet<(NodeId, NodeId)> {
        self.shared.monitor().broken_links()
    }

    /// How long a peer has not confirmed any heartbeat of this node, and its current session time-out.
    pub fn silence(&self, node: NodeId) -> (Duration, Duration) {
        self.shared.monitor().silence(node, boottime())
    }

    /// See [`milena_liveness::Monitor::served_ago`].
    pub fn served_ago(&self, node: NodeId) -> Option<Duration> {
        self.shared.monitor().served_ago(node, boottime())
    }

    /// Ends of a peer's logs in its latest heartbeat.
    pub fn ends(&self, node: NodeId) -> Vec<LogEnd> {
        self.shared.monitor().ends(node)
    }

    /// This node's information about a death, while it is valid.
    pub fn death_report(&self, node: NodeId) -> Option<DeathReport> {
        self.shared.monitor().death_report(node)
    }

    /// This node's own verdicts on the peers to which it sends frequent heartbeats.
    pub fn own_states(&self) -> Vec<PeerState> {
        self.shared.monitor().own_states().collect()
    }

    /// The leader lease of this broker.
    pub fn lease(&self) -> Arc<Lease> {
        self.shared.lease.clone()
    }
}

/// Gives the calling thread a higher priority than others on this machine, if permitted (Linux: root,
/// CAP_SYS_NICE). For threads that send heartbeats and need only microseconds.
pub fn urgent() {
    crate::platform::set_thread_niceness(URGENT);
}

async fn run(shared: Arc<SharedState>, identity: Identity, addresses: Addresses, stop: CancellationToken) {
    let mut paces = shared.paces.subscribe();
    paces.mark_changed();
    let mut dialling: BTreeMap<NodeId, JoinHandle<()>> = BTreeMap::new();
    let beats = Beats::new();
    loop {
        let tick = beats.next(shared.monitor().tick_interval());
        tokio::select! {
            () = stop.cancelled() => return,
            () = sleep_until(tick) => {
                shared.change(|monitor, now| monitor.tick(now));
                shared.renew_own_lease();
            }
            Ok(()) = paces.changed() => {
                let peers = paces.borrow_and_update().clone();
                dialling.retain(|node, task| peers.contains_key(node) || { task.abort(); false });
                for node in peers.into_keys() {
                    let attend = || dial::attend(shared.clone(), identity.clone(), addresses.clone(), node, beats);
                    dialling.entry(node).or_insert_with(|| tokio::spawn(milena_host::critical::task("heartbeats", attend())));
                }
            }
        }
    }
}
