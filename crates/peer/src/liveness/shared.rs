//! State of failure detection: received and sent heartbeats, and the verdicts on all peers.
//!
//! It is shared by the thread with outgoing connections and the service for incoming ones. Every decision is made under
//! one lock, held for microseconds.

use super::clock::boottime;
use super::detector::{Detector, Evidence, Expectations, Incarnation, Path, Verdict};
use super::lease::Lease;
use super::message::{
    self, DeathReport, LogEnd, RaftStatus, Wants, incarnation_from, incarnation_to, micros, wants_from,
};
use crate::generated::liveness as proto;
use milena_quorum::NodeId;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use tokio::sync::watch;

/// A lease ends this much earlier than the controller's promise, because a decision takes effect a moment later.
const MARGIN: Duration = Duration::from_millis(20);

/// What this node reports in every heartbeat.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct HeartbeatBody {
    /// Its broker epoch; 0 before the registration.
    pub broker_epoch: i64,
    /// Index of the latest cluster metadata that it has applied.
    pub applied: u64,
    /// What it requests from the controller.
    pub wants: Wants,
    /// How long its disk has finished no write, in milliseconds; zero below its `milena.disk.stall.timeout.ms`.
    pub disk_still_ms: u32,
    /// Whether its disk is full.
    pub disk_full: bool,
}

/// Information about a peer.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PeerHealth {
    /// The process that sent the latest heartbeat.
    pub incarnation: Option<Incarnation>,
    /// The body of its latest heartbeat.
    pub saying: HeartbeatBody,
    /// Whether it is alive.
    pub verdict: Verdict,
    /// Whether this node saw a sign of its death and has not heard from it since; that may not be enough for a verdict.
    pub doubted: bool,
    /// The deaths that it has reported.
    pub sightings: BTreeMap<NodeId, DeathReport>,
}

/// All peers, by node id.
pub type Health = Arc<BTreeMap<NodeId, PeerHealth>>;

/// Returns the state of this node's Raft groups; called for every heartbeat.
pub type Ask = Box<dyn Fn() -> RaftStatus + Send + Sync>;

pub(super) struct SharedState {
    pub(super) me: NodeId,
    incarnation: Incarnation,
    pub(super) expect: Expectations,
    ask: Ask,
    pub(super) lease: Arc<Lease>,
    pub(super) health: watch::Sender<Health>,
    /// Number of the latest published change of `health`.
    published_change: AtomicU64,
    /// Changes when a heartbeat should be sent at once.
    pub(super) news: watch::Sender<u64>,
    pub(super) watched: watch::Sender<BTreeSet<NodeId>>,
    state: Mutex<State>,
}

struct State {
    detector: Detector,
    saying: HeartbeatBody,
    heard: BTreeMap<NodeId, Heard>,
    /// Deaths known to this node, with the ends of its logs when it learnt of them.
    sightings: BTreeMap<NodeId, (Duration, DeathReport)>,
    /// Processes that may get a lease if this node is the controller.
    leaseholders: BTreeMap<NodeId, Incarnation>,
    /// The published state of the peers, and the number of its changes.
    health: Health,
    changes: u64,
}

/// The latest heartbeat of a peer.
struct Heard {
    incarnation: Incarnation,
    saying: HeartbeatBody,
    sent_us: u64,
    arrived: Duration,
    ends: Vec<LogEnd>,
    sightings: BTreeMap<NodeId, DeathReport>,
}

impl SharedState {
    pub(super) fn new(
        me: NodeId,
        incarnation: Incarnation,
        lease: Lease,
        expect: Expectations,
        ask: Ask,
    ) -> SharedState {
        let state = State {
            detector: Detector::new(expect, boottime()),
            saying: HeartbeatBody::default(),
            heard: BTreeMap::new(),
            sightings: BTreeMap::new(),
            leaseholders: BTreeMap::new(),
            health: Health::default(),
            changes: 0,
        };
        SharedState {
            me,
            incarnation,
            expect,
            ask,
            lease: Arc::new(lease),
            health: watch::Sender::default(),
            published_change: AtomicU64::new(0),
            news: watch::Sender::default(),
            watched: watch::Sender::default(),
            state: Mutex::new(state),
        }
    }

    /// Sets the peers to monitor.
    pub(super) fn watch(&self, mut peers: BTreeSet<NodeId>) {
        peers.remove(&self.me);
        let mut state = self.state();
        state.detector.watch(&peers, boottime());
        state.heard.retain(|node, _| peers.contains(node));
        self.watched.send_if_modified(|watched| std::mem::replace(watched, peers.clone()) != peers);
        self.publish(state);
    }

    /// Changes the reported state and sends it at once.
    pub(super) fn update_heartbeat(&self, change: impl FnOnce(&mut HeartbeatBody)) {
        let mut state = self.state();
        let before = state.saying;
        change(&mut state.saying);
        if state.saying != before {
            self.hurry();
        }
    }

    pub(super) fn heartbeat_body(&self) -> HeartbeatBody {
        self.state().saying
    }

    /// Sets the processes that may get a lease while this node is the controller.
    pub(super) fn grant_to(&self, leaseholders: BTreeMap<NodeId, Incarnation>) {
        let mut state = self.state();
        if state.leaseholders != leaseholders {
            state.leaseholders = leaseholders;
            self.hurry();
        }
        drop(state);
        self.renew_own_lease();
    }

    /// Processes a heartbeat from `from`.
    pub(super) fn received(&self, from: NodeId, path: Path, beat: proto::Beat) {
        let now = boottime();
        let Some(incarnation) = incarnation_from(&beat.incarnation) else { return };
        let mut state = self.state();
        // An echo for an earlier process of this node says nothing about this one.
        let echo = beat.echo.filter(|echo| incarnation_from(&echo.incarnation) == Some(self.incarnation));
        let echoed =
            echo.as_ref().map(|echo| Duration::from_micros(echo.sent_us)).filter(|sent| *sent <= now);
        if !state.detector.heard(from, incarnation, path, echoed, now) {
            return;
        }
        if let (Some(sent), Some(grant)) = (echoed, &beat.grant) {
            let held = Duration::from_micros(echo.map_or(0, |echo| echo.held_us));
            // The controller made the promise after our heartbeat had arrived, so it is valid at least from the time
            // when that was sent.
            let from = (sent + held).min(now);
            let remaining = Duration::from_micros(grant.remaining_us).min(self.expect.longest_session);
            self.lease.extend(from + remaining.saturating_sub(MARGIN));
        }
        let mut sightings = BTreeMap::new();
        for (node, age, report) in message::death_reports_from(beat.sightings) {
            if report.sign.is_some() {
                state.detector.reported(from, node, report.incarnation, now.saturating_sub(age), now);
            }
            sightings.insert(node, report);
        }
        let saying = HeartbeatBody {
            broker_epoch: beat.broker_epoch,
            applied: beat.applied,
            wants: wants_from(beat.wants),
            disk_still_ms: beat.disk_still_ms,
            disk_full: beat.disk_full,
        };
        let heard = Heard {
            incarnation,
            saying,
            sent_us: beat.sent_us,
            arrived: now,
            ends: message::ends_from(beat.ends),
            sightings,
        };
        // With two connections, an older heartbeat may be read last.
        let is_newest = |last: &Heard| last.incarnation != incarnation || last.sent_us <= beat.sent_us;
        if state.heard.get(&from).is_none_or(is_newest) {
            state.heard.insert(from, heard);
        }
        self.publish(state);
    }

    /// Builds the next heartbeat for `to`.
    pub(super) fn compose(&self, to: NodeId) -> proto::Beat {
        // Read before the state of the groups, so that a pause in between only makes the promise shorter.
        let now = boottime();
        let raft_status = (self.ask)();
        let mut state = self.state();
        let state = &mut *state;
        let heard = state.heard.get(&to);
        let grant = raft_status.controller.and_then(|(term, quorum_acked_ago)| {
            let holder = state.leaseholders.get(&to)?;
            heard.filter(|heard| heard.incarnation == *holder)?;
            let remaining = state.detector.promise(to, quorum_acked_ago, now)?;
            Some(proto::Grant { term, remaining_us: micros(remaining) })
        });
        let sightings = state.sightings.iter();
        proto::Beat {
            incarnation: incarnation_to(Some(self.incarnation)),
            broker_epoch: state.saying.broker_epoch,
            applied: state.saying.applied,
            wants: message::wants_to(state.saying.wants),
            disk_still_ms: state.saying.disk_still_ms,
            disk_full: state.saying.disk_full,
            sent_us: micros(now),
            echo: heard.map(|heard| proto::Echo {
                incarnation: incarnation_to(Some(heard.incarnation)),
                sent_us: heard.sent_us,
                held_us: micros(now.saturating_sub(heard.arrived)),
            }),
            grant,
            ends: message::ends_to(&raft_status.ends),
            sightings: sightings
                .map(|(node, (at, report))| message::death_report_to(*node, now.saturating_sub(*at), report))
                .collect(),
        }
    }

    /// Records that a connection to a peer has ended or was refused.
    pub(super) fn saw(&self, node: NodeId, sign: Evidence) {
        let mut state = self.state();
        state.detector.saw(node, sign, boottime());
        self.publish(state);
    }

    /// Checks for silent peers; called periodically.
    pub(super) fn tick(&self) {
        let mut state = self.state();
        state.detector.tick(boottime());
        self.publish(state);
        self.renew_own_lease();
    }

    /// How long a peer has not confirmed any of our heartbeats, and its current session time-out.
    pub(super) fn silence(&self, node: NodeId) -> (Duration, Duration) {
        let state = self.state();
        (state.detector.silence(node), state.detector.session(node))
    }

    /// Ends of a peer's logs in its latest heartbeat.
    pub(super) fn ends(&self, node: NodeId) -> Vec<LogEnd> {
        self.state().heard.get(&node).map(|heard| heard.ends.clone()).unwrap_or_default()
    }

    /// This node's own information about a death.
    pub(super) fn death_report(&self, node: NodeId) -> Option<DeathReport> {
        self.state().sightings.get(&node).map(|(_, report)| report.clone())
    }

    /// Extends the controller's own lease. While a quorum follows it, it cannot be fenced: another controller would
    /// need some of these votes.
    fn renew_own_lease(&self) {
        let now = boottime();
        let Some((_, quorum_acked_ago)) = (self.ask)().controller else { return };
        if self.state().leaseholders.get(&self.me) == Some(&self.incarnation) {
            // Some followers may have heard from the controller one or two heartbeats before they followed it.
            let elapsed = quorum_acked_ago + self.expect.beat * 2 + MARGIN;
            let remaining = self.expect.shortest_session.saturating_sub(elapsed);
            self.lease.extend(now + remaining);
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no panic under the lock")
    }

    fn hurry(&self) {
        self.news.send_modify(|news| *news = news.wrapping_add(1));
    }

    /// Publishes the changes since the last call, without holding the lock: a task that reads the published state may
    /// call this module again, and would deadlock with the publisher.
    fn publish(&self, mut state: MutexGuard<'_, State>) {
        let mut health = BTreeMap::new();
        for node in state.detector.watched() {
            let heard = state.heard.get(&node);
            let verdict = state.detector.verdict(node);
            health.insert(
                node,
                PeerHealth {
                    incarnation: state.detector.incarnation(node),
                    saying: heard.map(|heard| heard.saying).unwrap_or_default(),
                    verdict,
                    doubted: state.detector.is_doubted(node),
                    sightings: heard.map(|heard| heard.sightings.clone()).unwrap_or_default(),
                },
            );
        }
        self.remember_deaths(&mut state);
        if *state.health == health {
            return;
        }
        for (node, now) in &health {
            let was = state.health.get(node).map(|peer| peer.verdict).unwrap_or_default();
            self.log(&state, *node, was, now.verdict);
        }
        state.health = Arc::new(health);
        state.changes += 1;
        let (health, change) = (Arc::clone(&state.health), state.changes);
        drop(state);
        self.health.send_if_modified(|current| {
            // Another thread may have published a later change in the meantime.
            let is_newest = self.published_change.fetch_max(change, Ordering::AcqRel) < change;
            if is_newest {
                *current = health;
            }
            is_newest
        });
    }

    /// Records the ends of this node's logs when a death is first noticed, because all survivors must choose by the
    /// same values.
    fn remember_deaths(&self, state: &mut State) {
        let now = boottime();
        let mut deaths: BTreeMap<NodeId, (Option<Incarnation>, Option<Evidence>, Duration)> = BTreeMap::new();
        for (node, incarnation, sign, at) in state.detector.evidence() {
            deaths.insert(node, (incarnation, Some(sign), at));
        }
        for node in state.detector.watched().filter(|node| state.detector.verdict(*node).is_dead()) {
            deaths.entry(node).or_insert((state.detector.incarnation(node), None, now));
        }
        let mut is_news = false;
        state.sightings.retain(|node, _| deaths.contains_key(node));
        for (node, (incarnation, sign, at)) in deaths {
            match state.sightings.get_mut(&node) {
                Some((when, known)) if known.incarnation == incarnation => {
                    is_news |= known.sign != sign && sign.is_some();
                    (known.sign, *when) = (sign.or(known.sign), at.min(now));
                }
                _ => {
                    let ends = (self.ask)().ends;
                    state.sightings.insert(node, (at, DeathReport { incarnation, sign, ends }));
                    is_news = true;
                }
            }
        }
        if is_news {
            self.hurry();
        }
    }

    fn log(&self, state: &State, node: NodeId, was: Verdict, now: Verdict) {
        let silent_ms = state.detector.silence(node).as_millis() as u64;
        let session_ms = state.detector.session(node).as_millis() as u64;
        let was_leaving = state.heard.get(&node).is_some_and(|heard| heard.saying.wants == Wants::Shutdown);
        match now {
            Verdict::Dead(_) if was_leaving && was.is_dead() => {}
            // Without the field `node`, by which `milena doctor` counts deaths.
            Verdict::Dead(_) if was_leaving => {
                tracing::info!(broker = %node, event = "fencing", "broker has stopped as planned");
            }
            Verdict::Dead(cause) if now != was => {
                tracing::warn!(%node, %cause, silent_ms, session_ms, event = "fencing", "broker found dead");
            }
            Verdict::Alive if now != was => tracing::info!(%node, session_ms, "broker is alive"),
            _ => {}
        }
    }
}
