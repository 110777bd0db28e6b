//! Failure detection for the rest of the broker: whether other brokers are alive, the leader lease, and how far each
//! broker has applied the metadata.
//!
//! `milena_peer::liveness` sends heartbeats and judges peers. `milena-controller` starts it, and connects it with the
//! metadata and with Raft.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::join_all;
use milena_config::BrokerConfig;
use milena_metadata::{Broker, BrokerEpoch, BrokerId, Image};
use milena_peer::liveness::{
    DiskState, Health, HeartbeatBody, Incarnation, Lease, PeerHealth, PeerState, Wants,
};
use milena_quorum::{GroupHandle, GroupId, NodeId};
use milena_wire::Uuid;
use tokio::sync::watch;
use tokio::time::timeout;

/// How long Metadata responses that name a dead broker are held back until the controller has fenced it.
const FENCING_DELAY: Duration = Duration::from_secs(1);

/// Entries by which a node may lag behind in a Raft group: more than a busy node lags between two heartbeats.
pub const MAX_LAG: u64 = 1_000;
/// As `MAX_LAG`, for a voter that lacks large entries: a slow link needs a second or two for them.
const MAX_LAG_BYTES: u64 = 1 << 20;

/// Most brokers that are contacted for one response. In a larger cluster the connections would cost more than the
/// millisecond by which they are ahead of the controller's report.
const MOST_PROBED: usize = 8;

/// Heartbeats and verdicts on peers. Clones share the same state.
#[derive(Clone)]
pub struct Liveness {
    peers: milena_peer::liveness::Liveness,
    me: BrokerId,
    incarnation: Incarnation,
    waiting_groups: Arc<Mutex<Vec<(GroupId, Duration)>>>,
}

impl Liveness {
    /// The handle of node `me`, whose heartbeats `peers` sends.
    pub fn new(peers: milena_peer::liveness::Liveness, me: BrokerId, incarnation: Incarnation) -> Self {
        Self { peers, me, incarnation, waiting_groups: Arc::default() }
    }

    /// Asks to be unfenced from now on, unless it is shutting down. The broker is registered with `epoch` and ready.
    pub fn request_unfencing(&self, epoch: BrokerEpoch) {
        self.peers.update_heartbeat(|body| {
            body.broker_epoch = epoch.0;
            if body.wants != Wants::Shutdown {
                body.wants = Wants::Unfenced;
            }
        });
    }

    /// The state of all other brokers, with notifications of changes, by node id.
    pub fn peers(&self) -> watch::Receiver<Health> {
        self.peers.health()
    }

    /// The state of all nodes, including this one as its peers would see it.
    pub fn all(&self) -> BTreeMap<BrokerId, PeerHealth> {
        let peers = self.peers();
        let mut health: BTreeMap<_, _> =
            peers.borrow().iter().map(|(id, peer)| (broker(*id), peer.clone())).collect();
        let me = PeerHealth {
            incarnation: Some(self.incarnation),
            saying: self.peers.heartbeat_body(),
            state: PeerState::Alive,
            sightings: self.peers.unfetched(),
            ..PeerHealth::default()
        };
        health.insert(self.me, me);
        health
    }

    /// Brokers that probably are dead but not fenced yet: found dead a moment ago, or without heartbeats or connections
    /// while this is being verified. If the controller does not fence such a broker, it is left out after [`FENCING_DELAY`].
    pub fn dying(&self) -> Vec<BrokerId> {
        let health = self.peers.health();
        let health = health.borrow();
        let is_dying = |(id, peer): &(&NodeId, &PeerHealth)| {
            let (silence, session) = self.peers.silence(**id);
            let is_suspect = peer.state.is_dead() || peer.doubted || silence > session / 2;
            is_suspect && silence < session + FENCING_DELAY
        };
        health.iter().filter(is_dying).map(|(id, _)| broker(*id)).collect()
    }

    /// Live brokers of `image` whose registered processes are not alive, or were replaced by others. Waits until the
    /// state of all is known, at most for `max_wait`; brokers that are unknown by then count as gone.
    pub async fn gone(&self, image: &Image, max_wait: Duration) -> Vec<(BrokerId, Uuid)> {
        let others: Vec<_> = image.live_brokers().filter(|broker| broker.id != self.me).collect();
        let state = |health: &Health, id| health.get(&node(id)).map_or(PeerState::Unknown, |peer| peer.state);
        let mut peers = self.peers.health();
        let all_known = peers
            .wait_for(|health| others.iter().all(|broker| state(health, broker.id) != PeerState::Unknown));
        let _ = timeout(max_wait, all_known).await.map(drop);
        let health = self.peers.health().borrow().clone();
        let lives = |broker: &Broker| {
            state(&health, broker.id) == PeerState::Alive
                && health[&node(broker.id)].incarnation == Some(Incarnation(broker.incarnation.0))
        };
        others.iter().filter(|broker| !lives(broker)).map(|broker| (broker.id, broker.incarnation)).collect()
    }

    /// Contacts brokers in parallel to check whether they are alive, unless they are more than [`MOST_PROBED`].
    pub async fn probe(&self, brokers: impl IntoIterator<Item = BrokerId>) {
        let others: Vec<_> = brokers.into_iter().filter(|id| *id != self.me).collect();
        if others.len() <= MOST_PROBED {
            join_all(others.into_iter().map(|id| self.peers.probe(node(id)))).await;
        }
    }

    /// Whether another node is alive.
    pub fn lives(&self, id: BrokerId) -> bool {
        let health = self.peers.health();
        health.borrow().get(&node(id)).is_some_and(|peer| peer.state == PeerState::Alive)
    }

    /// For how long a node that counts as dead has been silent.
    pub fn dead_for(&self, id: NodeId) -> Option<Duration> {
        let is_dead = self.peers.health().borrow().get(&id).is_some_and(|peer| peer.state.is_dead());
        is_dead.then(|| self.peers.silence(id).0)
    }

    /// The last index in another node's log of a Raft group, by its heartbeats.
    pub fn log_end(&self, id: NodeId, group: GroupId) -> Option<u64> {
        self.peers.ends(id).iter().find(|it| it.group == group).map(|it| it.index)
    }

    /// The voters of a group whose logs, by their heartbeats, end far before the longest. They can store no new entry
    /// until they have caught up, which may take a snapshot.
    pub fn lagging_voters(&self, group: &GroupHandle) -> Vec<BrokerId> {
        let status = group.status();
        let end = |id: &NodeId| match *id == group.node_id() {
            true => status.last_index,
            false => self.log_end(*id, group.id()),
        };
        let living = status.voters.iter().filter(|id| **id == group.node_id() || self.lives(broker(**id)));
        let ends: Vec<_> = living.map(|id| (broker(*id), end(id).unwrap_or(0))).collect();
        let longest = ends.iter().map(|(_, end)| *end).max().unwrap_or(0);
        let lags = |end: u64| {
            end + MAX_LAG < longest
                || status.purged_index > Some(end)
                || group.bytes_after(end) > MAX_LAG_BYTES
        };
        ends.into_iter().filter(|(_, end)| lags(*end)).map(|(id, _)| id).collect()
    }

    /// The Raft groups whose leaders have entries that this node has not applied, with the time since it last got on.
    pub fn waiting_groups(&self) -> Vec<(GroupId, Duration)> {
        self.waiting_groups.lock().unwrap().clone()
    }

    pub fn set_waiting_groups(&self, groups: Vec<(GroupId, Duration)>) {
        *self.waiting_groups.lock().unwrap() = groups;
    }

    /// Whether another broker is alive and has started.
    pub fn serves(&self, id: BrokerId) -> bool {
        let health = self.peers.health();
        let health = health.borrow();
        let peer = health.get(&node(id));
        peer.is_some_and(|peer| peer.state == PeerState::Alive && peer.saying.wants == Wants::Unfenced)
    }

    /// The leader lease of this broker: check it before every append and every acknowledgement.
    pub fn lease(&self) -> Arc<Lease> {
        self.peers.lease()
    }

    /// Reports how long the disk has finished no write; zero if that is within the limit.
    pub fn disk_stalled(&self, stalled: Duration) {
        let ms = u32::try_from(stalled.as_millis()).unwrap_or(u32::MAX);
        self.peers.update_heartbeat(|body| body.disk_still_ms = ms);
    }

    /// Reports what this node knows about a short stall of its disk.
    pub fn set_disk_state(&self, state: DiskState) {
        self.peers.update_heartbeat(|body| body.disk = state);
    }

    /// Reports whether the disk is full.
    pub fn is_full(&self, full: bool) {
        self.peers.update_heartbeat(|body| body.disk_full = full);
    }

    /// Reports that the broker is shutting down and should not be unfenced.
    pub fn leave(&self) {
        self.peers.update_heartbeat(|body| body.wants = Wants::Shutdown);
    }

    /// The heartbeats, for the controller's tasks.
    pub fn beats(&self) -> &milena_peer::liveness::Liveness {
        &self.peers
    }

    /// The state that this broker reports in its heartbeats.
    pub fn heartbeat_body(&self) -> HeartbeatBody {
        self.peers.heartbeat_body()
    }
}

/// The configured session time-out, if there is one; it replaces the time-out derived from measured delays.
pub fn configured_session(config: &BrokerConfig) -> Option<Duration> {
    let ms = config.broker_session_timeout_ms().max(0) as u64;
    config.is_set("broker.session.timeout.ms").then(|| Duration::from_millis(ms))
}

/// A broker's id in Raft and between peers.
pub fn node(id: BrokerId) -> NodeId {
    NodeId(u64::try_from(id.0).unwrap_or(u64::MAX))
}

/// A node's id in Kafka's protocol.
pub fn broker(node: NodeId) -> BrokerId {
    BrokerId(i32::try_from(node.0).unwrap_or(-1))
}
