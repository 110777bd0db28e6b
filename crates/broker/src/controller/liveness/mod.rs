//! Failure detection for the rest of the broker: whether other brokers are alive, the leader lease, and how far each
//! broker has applied the metadata.
//!
//! `milena_peer::liveness` sends heartbeats and judges peers. This module connects it with the metadata and with Raft:
//! it monitors registered brokers and voters, reports the applied metadata, and replaces a Raft leader that is known to
//! be dead without waiting for the election time-out.

mod members;
mod successor;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use milena_config::BrokerConfig;
use milena_metadata::{Broker, BrokerEpoch, BrokerId, Image};
use milena_peer::liveness::{
    Expectations, Health, Incarnation, Lease, PeerHealth, Saying, Standing, Verdict, Wants,
};
use milena_quorum::NodeId;
use milena_wire::Uuid;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use crate::controller::{AppliedEverywhere, Committed};
use crate::node::formation::Peering;
use crate::node::quorum::Quorum;
use crate::task;
use crate::view::View;

/// How long Metadata responses that name a dead broker are held back until the controller has fenced it.
const FENCING_DELAY: Duration = Duration::from_secs(1);
/// Fewest heartbeats within a session.
const HEARTBEATS_PER_SESSION: u32 = 8;

/// Heartbeats and verdicts on peers. Clones share the same state.
#[derive(Clone)]
pub(crate) struct Liveness {
    peers: milena_peer::liveness::Liveness,
    me: BrokerId,
    incarnation: Incarnation,
    committed: Committed,
}

impl Liveness {
    /// Starts heartbeats, on `control` and a thread of its own, until `shutdown`. The broker asks to stay fenced until
    /// [`Self::request_unfencing`].
    pub(crate) fn join(
        peering: &Peering,
        quorum: &Quorum,
        config: &BrokerConfig,
        view: &Arc<View>,
        shutdown: &CancellationToken,
        control: &Handle,
    ) -> std::io::Result<Self> {
        let identity = peering.identity().ok_or_else(|| std::io::Error::other("no cluster is known"))?;
        let (me, incarnation) = (peering.join_service.node, Incarnation(peering.join_service.incarnation.0));
        let groups = quorum.groups();
        let asked = groups.clone();
        let peers = milena_peer::liveness::Liveness::start(
            identity,
            incarnation,
            peering.join_service.addresses.clone(),
            Lease::none(),
            expectations(config),
            Box::new(move || Standing::of(&asked)),
        )?;
        peering.routes.add_liveness(&peers, peering.closing.clone());
        let liveness = Self { peers, me: broker(me), incarnation, committed: quorum.committed.clone() };
        control.spawn(task::of(members::follow(liveness.clone(), quorum.cluster.handle(), shutdown.clone())));
        control.spawn(task::of(members::say_applied(liveness.clone(), Arc::clone(view), shutdown.clone())));
        for group in groups {
            control.spawn(task::of(successor::replace_dead_leaders(
                liveness.peers.clone(),
                group,
                shutdown.clone(),
            )));
        }
        Ok(liveness)
    }

    /// Called when the broker is registered with `epoch` and ready: from now on it asks to be unfenced. `everywhere`
    /// gets the metadata index that the other brokers have applied.
    pub(crate) fn request_unfencing(
        &self,
        epoch: BrokerEpoch,
        everywhere: Arc<AppliedEverywhere>,
        shutdown: &CancellationToken,
        control: &Handle,
    ) {
        self.peers.say(|saying| {
            saying.broker_epoch = epoch.0;
            saying.wants = Wants::Unfenced;
        });
        control.spawn(task::of(members::report_applied(self.clone(), everywhere, shutdown.clone())));
    }

    /// The state of all other brokers, with notifications of changes, by node id.
    pub(crate) fn peers(&self) -> watch::Receiver<Health> {
        self.peers.health()
    }

    /// The state of all nodes, including this one as its peers would see it.
    pub(crate) fn all(&self) -> BTreeMap<BrokerId, PeerHealth> {
        let peers = self.peers();
        let mut health: BTreeMap<_, _> =
            peers.borrow().iter().map(|(id, peer)| (broker(*id), peer.clone())).collect();
        let me = PeerHealth {
            incarnation: Some(self.incarnation),
            saying: self.peers.saying(),
            verdict: Verdict::Alive,
            ..PeerHealth::default()
        };
        health.insert(self.me, me);
        health
    }

    /// Brokers that probably are dead but not fenced yet: found dead a moment ago, or without heartbeats or connections
    /// while this is being verified. If the controller does not fence such a broker, it is left out after [`FENCING_DELAY`].
    pub(crate) fn dying(&self) -> Vec<BrokerId> {
        let health = self.peers.health();
        let health = health.borrow();
        let is_dying = |(id, peer): &(&NodeId, &PeerHealth)| {
            let (silence, session) = self.peers.silence(**id);
            let is_suspect = peer.verdict.is_dead() || peer.doubted || silence > session / 2;
            is_suspect && silence < session + FENCING_DELAY
        };
        health.iter().filter(is_dying).map(|(id, _)| broker(*id)).collect()
    }

    /// Live brokers of `image` whose registered processes are not alive, or were replaced by others. Waits until the
    /// state of all is known, at most for `patience`; brokers that are unknown by then count as gone.
    pub(crate) async fn gone(&self, image: &Image, patience: Duration) -> Vec<(BrokerId, Uuid)> {
        let others: Vec<_> = image.live_brokers().filter(|broker| broker.id != self.me).collect();
        let verdict =
            |health: &Health, id| health.get(&node(id)).map_or(Verdict::Unknown, |peer| peer.verdict);
        let mut peers = self.peers.health();
        let all_known = peers
            .wait_for(|health| others.iter().all(|broker| verdict(health, broker.id) != Verdict::Unknown));
        let _ = timeout(patience, all_known).await.map(drop);
        let health = self.peers.health().borrow().clone();
        let lives = |broker: &Broker| {
            verdict(&health, broker.id) == Verdict::Alive
                && health[&node(broker.id)].incarnation == Some(Incarnation(broker.incarnation.0))
        };
        others.iter().filter(|broker| !lives(broker)).map(|broker| (broker.id, broker.incarnation)).collect()
    }

    /// Contacts brokers in parallel to check whether they are alive.
    pub(crate) async fn look(&self, brokers: impl IntoIterator<Item = BrokerId>) {
        let others = brokers.into_iter().filter(|id| *id != self.me);
        join_all(others.map(|id| self.peers.look(node(id)))).await;
    }

    /// Whether another node is alive.
    pub(crate) fn lives(&self, id: BrokerId) -> bool {
        let health = self.peers.health();
        health.borrow().get(&node(id)).is_some_and(|peer| peer.verdict == Verdict::Alive)
    }

    /// Whether another broker is alive and has started.
    pub(crate) fn serves(&self, id: BrokerId) -> bool {
        let health = self.peers.health();
        let health = health.borrow();
        let peer = health.get(&node(id));
        peer.is_some_and(|peer| peer.verdict == Verdict::Alive && peer.saying.wants == Wants::Unfenced)
    }

    /// The leader lease of this broker: check it before every append and every acknowledgement.
    pub(crate) fn lease(&self) -> Arc<Lease> {
        self.peers.lease()
    }

    /// Reports how long the disk has finished no write; zero if that is within the limit.
    pub(crate) fn disk_stalled(&self, stalled: Duration) {
        let ms = u32::try_from(stalled.as_millis()).unwrap_or(u32::MAX);
        self.peers.say(|saying| saying.disk_still_ms = ms);
    }

    /// Reports whether the disk is full.
    pub(crate) fn is_full(&self, full: bool) {
        self.peers.say(|saying| saying.disk_full = full);
    }

    /// Reports that the broker is shutting down and should not be unfenced.
    pub(crate) fn leave(&self) {
        self.peers.say(|saying| saying.wants = Wants::Shutdown);
    }

    /// The heartbeats, for the controller's tasks.
    pub(crate) fn beats(&self) -> &milena_peer::liveness::Liveness {
        &self.peers
    }

    /// The state that this broker reports in its heartbeats.
    pub(crate) fn saying(&self) -> Saying {
        self.peers.saying()
    }
}

/// The configured session time-out, if there is one; it replaces the time-out derived from measured delays.
pub(crate) fn configured_session(config: &BrokerConfig) -> Option<Duration> {
    let ms = config.broker_session_timeout_ms().max(0) as u64;
    config.is_set("broker.session.timeout.ms").then(|| Duration::from_millis(ms))
}

/// The time limits for other nodes.
fn expectations(config: &BrokerConfig) -> Expectations {
    let mut expect = Expectations::default();
    if let Some(session) = configured_session(config) {
        // A session of only a few heartbeats would make healthy nodes appear dead.
        let session = session.max(expect.beat * HEARTBEATS_PER_SESSION);
        (expect.first_session, expect.shortest_session, expect.longest_session) = (session, session, session);
    }
    if config.is_set("broker.heartbeat.interval.ms") {
        let interval = Duration::from_millis(config.broker_heartbeat_interval_ms().max(0) as u64);
        expect.beat = interval.clamp(expect.beat, expect.shortest_session / HEARTBEATS_PER_SESSION);
    }
    expect
}

/// A broker's id in Raft and between peers.
pub(crate) fn node(id: BrokerId) -> NodeId {
    NodeId(u64::try_from(id.0).unwrap_or(u64::MAX))
}

/// A node's id in Kafka's protocol.
pub(crate) fn broker(node: NodeId) -> BrokerId {
    BrokerId(i32::try_from(node.0).unwrap_or(-1))
}

#[cfg(test)]
mod tests {
    use super::*;
    use milena_config::Overrides;

    #[test]
    fn configured_session_replaces_the_measured_one() {
        for (session, interval, want) in [
            (None, None, (200, 3_000, 25)),
            (Some(9_000), None, (9_000, 9_000, 25)),
            (Some(9_000), Some(2_000), (9_000, 9_000, 1_125)),
            (Some(9_000), Some(500), (9_000, 9_000, 500)),
            (None, Some(2_000), (200, 3_000, 25)),
            (Some(1), Some(1), (200, 200, 25)),
        ] {
            let mut settings = Overrides::from([("node.id".to_owned(), "1".to_owned())]);
            let mut set = |name: &str, value: Option<i32>| {
                settings.extend(value.map(|value| (name.to_owned(), value.to_string())));
            };
            set("broker.session.timeout.ms", session);
            set("broker.heartbeat.interval.ms", interval);
            let expect = expectations(&BrokerConfig::new(settings).unwrap());
            let ms = |time: Duration| time.as_millis();
            let found = (ms(expect.shortest_session), ms(expect.longest_session), ms(expect.beat));
            assert_eq!(found, want, "{session:?} {interval:?}");
        }
    }
}
