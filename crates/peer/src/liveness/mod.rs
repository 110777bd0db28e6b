//! Failure detection: each pair of brokers has a stream with only heartbeats.
//!
//! [`Detector`] decides which peers are alive, [`Lease`] limits how long a broker may act as a leader, and [`Liveness`]
//! runs both. It uses its own thread, so that neither clients nor Raft can delay a heartbeat, and reads all the time,
//! so that the end of a process shows at once as the end of its connection.

mod board;
mod clock;
mod detector;
#[cfg(test)]
mod detector_tests;
mod dial;
mod gaps;
mod glance;
mod lease;
mod message;
mod reach;
mod service;
mod socket;

pub use crate::generated::liveness::liveness_server::{Liveness as Service, LivenessServer};
pub use board::{Ask, Health, PeerHealth, Saying};
pub use clock::boottime;
pub use detector::{Cause, Detector, Expectations, Incarnation, Path, Sign, Verdict};
pub use lease::Lease;
pub use message::{LogEnd, Sighting, Standing, Wants};

use crate::addresses::Addresses;
use crate::identity::Identity;
use board::Board;
use glance::Glances;
use milena_quorum::NodeId;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{MissedTickBehavior, interval};
use tokio_util::sync::{CancellationToken, DropGuard};

/// Niceness of urgent threads: half of the possible range.
const URGENT: i32 = -10;

/// Heartbeats of this node and all others. Clones share the state; dropping the last one stops the heartbeats.
#[derive(Clone)]
pub struct Liveness {
    board: Arc<Board>,
    identity: Identity,
    addresses: Addresses,
    glances: Arc<Glances>,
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
        let board = Arc::new(Board::new(identity.node(), incarnation, lease, expect, ask));
        let stop = CancellationToken::new();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let running = run(board.clone(), identity.clone(), addresses.clone(), stop.clone());
        std::thread::Builder::new().name("liveness".to_owned()).spawn(move || {
            urgent();
            runtime.block_on(running);
            // The resolution of a name may hang; it is not waited for.
            runtime.shutdown_background();
        })?;
        let glances = Arc::default();
        Ok(Liveness { board, identity, addresses, glances, _running: Arc::new(stop.drop_guard()) })
    }

    /// The service that answers peers, for [`crate::Routes::add`]. Streams end at `closing`.
    pub fn service(&self, closing: CancellationToken) -> LivenessServer<impl Service> {
        service::service(self.board.clone(), self.identity.clone(), closing)
    }

    /// Sets the peers to connect to and to monitor; this node is ignored.
    pub fn watch(&self, peers: BTreeSet<NodeId>) {
        self.board.watch(peers);
    }

    /// Changes the state that this node reports, and sends it at once.
    pub fn say(&self, change: impl FnOnce(&mut Saying)) {
        self.board.say(change);
    }

    /// The state that this node reports.
    pub fn saying(&self) -> Saying {
        self.board.saying()
    }

    /// Sets the processes that get a lease while this node is the controller: those of all brokers that are not fenced,
    /// including this one.
    pub fn grant_to(&self, leaseholders: BTreeMap<NodeId, Incarnation>) {
        self.board.grant_to(leaseholders);
    }

    /// State of the peers, with notifications of changes.
    pub fn health(&self) -> watch::Receiver<Health> {
        self.board.health.subscribe()
    }

    /// Checks for at most 20 ms whether the process of a peer has ended. A client that requests metadata has often just
    /// lost its connection, and a refused connection is evidence.
    pub async fn look(&self, node: NodeId) {
        self.glances.look(&self.board, &self.addresses, node).await;
    }

    /// How long a peer has not confirmed any heartbeat of this node, and its current session time-out.
    pub fn silence(&self, node: NodeId) -> (Duration, Duration) {
        self.board.silence(node)
    }

    /// Ends of a peer's logs in its latest heartbeat.
    pub fn ends(&self, node: NodeId) -> Vec<LogEnd> {
        self.board.ends(node)
    }

    /// This node's information about a death, while it is valid.
    pub fn sighting(&self, node: NodeId) -> Option<Sighting> {
        self.board.sighting(node)
    }

    /// The leader lease of this broker.
    pub fn lease(&self) -> Arc<Lease> {
        self.board.lease.clone()
    }
}

/// Gives the calling thread a higher priority than others on this machine, if permitted (Linux: root,
/// CAP_SYS_NICE). For threads that send heartbeats and need only microseconds.
pub fn urgent() {
    crate::platform::set_thread_niceness(URGENT);
}

async fn run(board: Arc<Board>, identity: Identity, addresses: Addresses, stop: CancellationToken) {
    let mut watched = board.watched.subscribe();
    watched.mark_changed();
    let mut dialling: BTreeMap<NodeId, JoinHandle<()>> = BTreeMap::new();
    // Twice per heartbeat interval, so that a session ends on time.
    let mut ticks = interval(board.expect.beat / 2);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            () = stop.cancelled() => return,
            _ = ticks.tick() => board.tick(),
            Ok(()) = watched.changed() => {
                let peers = watched.borrow_and_update().clone();
                dialling.retain(|node, task| peers.contains(node) || { task.abort(); false });
                for node in peers {
                    let attend = || dial::attend(board.clone(), identity.clone(), addresses.clone(), node);
                    dialling.entry(node).or_insert_with(|| tokio::spawn(attend()));
                }
            }
        }
    }
}
