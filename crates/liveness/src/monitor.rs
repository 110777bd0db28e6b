//! The state of failure detection on one node: it reads and writes heartbeats, and keeps the state of all peers.
//!
//! After each call that changes it, the owner calls [`Monitor::settle`] and acts on the result. A heartbeat costs the
//! same in a cluster of any size, unless it brings news.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use milena_state_machine::NodeId;

use crate::detector::ROUND_TRIPS;
use crate::leases::Leases;
use crate::pace::{Contact, WITNESSES};
use crate::relay::{Relayed, Table};
use crate::{
    Cause, DeathReport, Detector, Echo, Evidence, Expectations, Grant, Heartbeat, HeartbeatBody, Incarnation,
    LogEnd, Members, Observed, Pace, Paces, Path, PeerState, RelayPosition,
};

/// A lease ends this much earlier than the controller's promise, because a decision takes effect a moment later.
const MARGIN: Duration = Duration::from_millis(20);

/// How long this node reports a leader from which it could not fetch. Nothing shows whether a fenced leader would serve
/// its followers again.
const UNFETCHED: Duration = Duration::from_secs(30);

/// Information about a peer.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PeerHealth {
    /// The process that sent the latest heartbeat.
    pub incarnation: Option<Incarnation>,
    /// The body of its latest heartbeat.
    pub saying: HeartbeatBody,
    /// Whether it is alive.
    pub state: PeerState,
    /// Whether there was a sign of its death and no heartbeat since; that may not be enough for a verdict.
    pub doubted: bool,
    pub sightings: BTreeMap<NodeId, DeathReport>,
    /// It is dead only by silence, and may still have a lease from another controller. This node must not fence it yet.
    pub may_have_lease: bool,
}

/// All peers, by node id.
pub type Health = Arc<BTreeMap<NodeId, PeerHealth>>;

/// If this node is the controller: its term, and how long ago a quorum is known to have followed it.
pub type Leading = Option<(u64, Duration)>;

/// What the owner has to do.
#[derive(Debug, Default)]
pub struct Changes {
    /// The new state of all peers.
    pub health: Option<Health>,
    /// The streams to keep from now on.
    pub paces: Option<Paces>,
    /// Whether every stream should send a heartbeat at once.
    pub hurry: bool,
    /// This node's own verdicts that have changed.
    pub states: Vec<PeerStateChange>,
}

/// A new verdict on a peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PeerStateChange {
    /// The peer.
    pub node: NodeId,
    /// The verdict before.
    pub was: PeerState,
    pub now: Observed,
}

/// See the module. Every `now` is from the same monotonic clock.
#[derive(Debug)]
pub struct Monitor {
    me: NodeId,
    incarnation: Incarnation,
    expect: Expectations,
    body: HeartbeatBody,
    /// Whether any peer has confirmed a heartbeat of this process.
    is_confirmed: bool,
    members: Members,
    /// When the controller's own stream last worked in both directions.
    controller_heard: Duration,
    /// The inputs of `paces` besides the members.
    planned_for: Contact,
    paces: Paces,
    detector: Detector,
    /// Also of members without a stream from this node: they may have one to it, and need an echo.
    heard: BTreeMap<NodeId, Heard>,
    /// Deaths known to this node, with the ends of its logs when it learnt of them.
    deaths: BTreeMap<NodeId, (Duration, DeathReport)>,
    /// When the addresses of members without a stream refused a connection.
    refused: BTreeMap<NodeId, Duration>,
    /// Members that get a stream until they answer on it, see [`Monitor::check`].
    checked: BTreeSet<NodeId>,
    /// Leaders from which this node cannot fetch, with their process and the latest failure.
    unfetched: BTreeMap<NodeId, (Option<Incarnation>, Duration)>,
    /// Processes that may get a lease if this node is the controller.
    leaseholders: BTreeMap<NodeId, Incarnation>,
    leases: Leases,
    /// The metadata index that all other leaseholders have applied.
    applied_by_all: Option<u64>,
    table: Table,
    relayed: Relayed,
    health: Health,
    /// Nodes whose entries in `table`, `deaths` and `health` may be outdated.
    touched: BTreeSet<NodeId>,
    changes: Changes,
}

/// The latest heartbeat of a peer.
#[derive(Debug)]
struct Heard {
    incarnation: Incarnation,
    body: HeartbeatBody,
    sent: Duration,
    arrived: Duration,
    /// When this node sent the heartbeat that it confirms.
    echoed: Option<Duration>,
    ends: Vec<LogEnd>,
    deaths: BTreeMap<NodeId, DeathReport>,
    relay_position: RelayPosition,
}

impl Monitor {
    /// A node that knows no members yet.
    pub fn new(me: NodeId, incarnation: Incarnation, expect: Expectations, now: Duration) -> Self {
        Self {
            me,
            incarnation,
            expect,
            body: HeartbeatBody::default(),
            is_confirmed: false,
            members: Members::default(),
            controller_heard: now,
            planned_for: Contact::Regular,
            paces: Paces::new(),
            detector: Detector::new(expect, now),
            heard: BTreeMap::new(),
            deaths: BTreeMap::new(),
            refused: BTreeMap::new(),
            checked: BTreeSet::new(),
            unfetched: BTreeMap::new(),
            leaseholders: BTreeMap::new(),
            leases: Leases::new(expect.longest_session),
            applied_by_all: None,
            table: Table::default(),
            relayed: Relayed::default(),
            health: Health::default(),
            touched: BTreeSet::new(),
            changes: Changes::default(),
        }
    }

    /// Sets the members of the cluster.
    pub fn set_members(&mut self, members: Members, now: Duration) {
        if members != self.members {
            self.touched.extend(members.nodes.symmetric_difference(&self.members.nodes));
            self.heard.retain(|node, _| members.nodes.contains(node));
            self.members.nodes.difference(&members.nodes).for_each(|node| self.relayed.forget(*node));
            if members.controller != self.members.controller {
                let sessions = members.nodes.iter().map(|node| (*node, self.relayed.get(*node).session));
                self.leases.elected(self.me, members.controller, sessions, now);
                self.touched.extend(&members.nodes);
            }
            self.members = members;
            self.plan(now);
        }
    }

    /// The state that this node reports.
    pub fn body(&self) -> HeartbeatBody {
        self.body
    }

    /// Changes the state that this node reports.
    pub fn set_body(&mut self, body: HeartbeatBody) {
        self.changes.hurry |= std::mem::replace(&mut self.body, body) != body;
    }

    /// Sets the processes that may get a lease while this node is the controller.
    pub fn grant_to(&mut self, leaseholders: BTreeMap<NodeId, Incarnation>) {
        self.changes.hurry |= self.leaseholders != leaseholders;
        self.leaseholders = leaseholders;
    }

    /// Processes a heartbeat. If it has a grant, returns when this node's lease ends from now on.
    pub fn received(&mut self, from: NodeId, path: Path, beat: Heartbeat, now: Duration) -> Option<Duration> {
        if from == self.me || !self.members.nodes.contains(&from) {
            return None;
        }
        // An echo for an earlier process of this node says nothing about this one.
        let echo = beat.echo.filter(|echo| echo.incarnation == self.incarnation && echo.sent <= now);
        let is_watched = self.paces.contains_key(&from);
        // Peers confirm a new process once they have reached it, which a stale name can prevent for half a minute. Until
        // one has, an answer is proof enough: otherwise this node would fence them all.
        self.is_confirmed |= echo.is_some();
        let echoed = echo.map(|it| it.sent).or((path == Path::Dialled && !self.is_confirmed).then_some(now));
        if let Some(echo) = echo {
            self.detector.measured(from, (now - echo.sent).saturating_sub(echo.held), now);
        }
        if is_watched && !self.detector.heard(from, beat.incarnation, path, echoed, now) {
            // A new process gets the whole table before this node has reached it.
            self.heard.entry(from).and_modify(|heard| heard.relay_position = beat.relay_position);
            return None;
        }
        if path == Path::Accepted && self.members.controller == Some(from) {
            // The controller's heartbeats also arrive while TCP repeats one of the answers.
            let held = echo.map_or(Duration::ZERO, |it| it.held);
            let overdue = held.saturating_sub(Pace::Steady.interval(&self.expect));
            self.controller_heard = self.controller_heard.max(now.saturating_sub(overdue));
        }
        // The other brokers are always waited for: one of release 0.12.0 keeps the longer lease.
        if let Some(echo) = echo.filter(|_| self.paces.get(&from) == Some(&Pace::Close)) {
            self.leases.confirmed(from, echo.sent);
        }
        if path == Path::Dialled && self.checked.remove(&from) {
            self.plan(now);
        }
        self.touched.insert(from);
        if let Some(relay) = beat.relay {
            self.touched.extend(self.relayed.apply(relay, now));
        }
        for (node, age, report) in beat.deaths.iter().filter(|(_, _, report)| report.sign.is_some()) {
            self.detector.reported(from, *node, report.incarnation, now.saturating_sub(*age), now);
            self.touched.insert(*node);
        }
        // With two connections, an older heartbeat may be read last.
        let is_newest = |last: &Heard| last.incarnation != beat.incarnation || last.sent <= beat.sent;
        if self.heard.get(&from).is_none_or(is_newest) {
            let Heartbeat { incarnation, body, sent, ends, relay_position, .. } = beat;
            let deaths = beat.deaths.into_iter().map(|(node, _, report)| (node, report)).collect();
            self.heard.insert(
                from,
                Heard {
                    incarnation,
                    body,
                    sent,
                    arrived: now,
                    echoed: echo.map(|it| it.sent),
                    ends,
                    deaths,
                    relay_position,
                },
            );
        }
        let (echo, grant) = (echo?, beat.grant?);
        // The controller made the promise after our heartbeat had arrived, so it is valid at least from the time when
        // that was sent.
        let promised = (echo.sent + echo.held).min(now);
        let ends = promised + grant.remaining.min(self.expect.longest_session).saturating_sub(MARGIN);
        self.leases.take(grant.term, ends, now)
    }

    /// The next heartbeat for `to`. `now` must be read before `leading`, so that a pause in between only makes a
    /// promise shorter.
    pub fn compose(&mut self, to: NodeId, leading: Leading, ends: Vec<LogEnd>, now: Duration) -> Heartbeat {
        let heard = self.heard.get(&to);
        let grant = leading.and_then(|(term, quorum_acked_ago)| {
            heard.filter(|heard| self.leaseholders.get(&to) == Some(&heard.incarnation))?;
            Some(Grant { term, remaining: self.detector.promise(to, quorum_acked_ago, now)? })
        });
        self.leases.sent(to, grant.is_some(), now);
        // A controller without a quorum may be cut off, and then its verdicts are wrong.
        let relays = |ago| self.members.nodes.len() > WITNESSES && ago < self.expect.longest_session;
        let relay = leading
            .filter(|(_, ago)| relays(*ago))
            .map(|(term, _)| self.table.after(term, heard.map(|it| it.relay_position).unwrap_or_default()));
        let deaths = self.deaths.iter();
        let mut deaths: Vec<_> =
            deaths.map(|(node, (at, it))| (*node, now.saturating_sub(*at), it.clone())).collect();
        // A receiver reads a limited number, and elections depend on those of voters.
        let votes = |node| self.members.voters.contains(&node) || self.members.coordinators.contains(&node);
        deaths.sort_by_key(|(node, ..)| !votes(*node));
        Heartbeat {
            incarnation: self.incarnation,
            body: self.body,
            sent: now,
            echo: heard.map(|it| Echo {
                incarnation: it.incarnation,
                sent: it.sent,
                held: now.saturating_sub(it.arrived),
            }),
            grant,
            ends,
            deaths,
            relay,
            relay_position: self.relayed.position(),
        }
    }

    /// Records that a connection to a peer has ended or was refused.
    pub fn saw(&mut self, node: NodeId, sign: Evidence, now: Duration) {
        self.detector.saw(node, sign, now);
        if sign == Evidence::Refused && !self.paces.contains_key(&node) {
            self.refused.entry(node).or_insert(now);
        }
        self.touched.insert(node);
    }

    /// Watches a member that other connections of this node do not reach, so that the controller learns of it.
    pub fn check(&mut self, node: NodeId, now: Duration) {
        if !self.paces.contains_key(&node) && self.checked.insert(node) {
            self.plan(now);
        }
    }

    /// Reports a leader like a silent node, because fetching from it fails although it is alive.
    pub fn set_unfetched(&mut self, node: NodeId, fails: bool, now: Duration) {
        match fails {
            true => self.unfetched.insert(node, (self.health.get(&node).and_then(|it| it.incarnation), now)),
            false => self.unfetched.remove(&node),
        };
        self.touched.insert(node);
    }

    /// This node's reports about those leaders.
    pub fn unfetched(&self) -> BTreeMap<NodeId, DeathReport> {
        self.unfetched.keys().filter_map(|node| Some((*node, self.death_report(*node)?))).collect()
    }

    /// The shortest round trip to a peer since this node has had a stream to it.
    pub fn least_round_trip(&self, node: NodeId) -> Option<Duration> {
        self.detector.least_round_trip(node)
    }

    /// The present round trip to a peer, without the delays of single heartbeats; zero if this node has no stream to it.
    pub fn round_trip(&self, node: NodeId) -> Duration {
        self.detector.round_trip(node)
    }

    /// The pairs of running nodes of which the first does not reach the second, as far as this node knows.
    pub fn broken_links(&self) -> BTreeSet<(NodeId, NodeId)> {
        let lives = |node: &NodeId| self.health.get(node).is_some_and(|it| it.state == PeerState::Alive);
        let one_way = self.paces.keys().copied().filter(|node| self.detector.is_one_way(*node));
        let mut links: BTreeSet<_> = one_way.map(|to| (self.me, to)).collect();
        for (from, peer) in self.health.iter().filter(|(node, _)| lives(node)) {
            // A report about an earlier process is only late.
            let runs = |to: &NodeId, report: &DeathReport| match *to == self.me {
                true => report.incarnation == Some(self.incarnation),
                false => {
                    (lives(to) || self.detector.is_one_way(*to))
                        && report.incarnation.is_none_or(|it| Some(it) == self.health[to].incarnation)
                }
            };
            links.extend(
                peer.sightings.iter().filter(|(to, report)| runs(to, report)).map(|(to, _)| (*from, *to)),
            );
        }
        links
    }

    /// Checks for silent peers; to be called every [`Monitor::tick_interval`].
    pub fn tick(&mut self, now: Duration) {
        self.detector.set_quorum_round_trip(self.quorum_round_trip());
        self.detector.tick(now);
        self.touched.extend(self.leases.expire(now));
        let health = &self.health;
        let is_over = |node: &NodeId, (process, at): &mut (Option<Incarnation>, Duration)| {
            now.saturating_sub(*at) > UNFETCHED || health.get(node).and_then(|it| it.incarnation) != *process
        };
        self.touched.extend(self.unfetched.extract_if(.., is_over).map(|(node, _)| node));
        let is_outdated =
            |node: &NodeId| self.table.get(*node).map(|it| it.state) != Some(self.detector.state(*node));
        self.touched.extend(self.paces.keys().copied().filter(is_outdated));
        self.touched.extend(self.relayed.expire(now, self.expect.longest_session));
        // By now the controller has said whether the process has ended.
        let is_old = |_: &NodeId, at: &mut Duration| now.saturating_sub(*at) > self.expect.first_session;
        self.touched.extend(self.refused.extract_if(.., is_old).map(|(node, _)| node));
    }

    /// See [`Detector::tick_interval`].
    pub fn tick_interval(&self) -> Duration {
        let interval = self.detector.tick_interval();
        if self.detector.is_calm() { interval.max(self.expect.beat) } else { interval }
    }

    /// Whether to leave out the regular heartbeat to `node` that is due now.
    pub fn skips_beat(&mut self, node: NodeId, now: Duration) -> bool {
        self.detector.skips_beat(node, now)
    }

    /// Until when the controller's own lease lasts. While a quorum follows it, it cannot be fenced: another controller
    /// would need some of these votes.
    pub fn own_lease(&mut self, leading: Leading, now: Duration) -> Option<Duration> {
        let (term, quorum_acked_ago) = leading?;
        // Some followers may have heard from the controller one or two heartbeats before they followed it.
        let elapsed = quorum_acked_ago + self.expect.beat * 2 + MARGIN;
        let holds_one = self.leaseholders.get(&self.me) == Some(&self.incarnation);
        // The followers measure the round trip themselves, and may find it a little shorter.
        let session = self.expect.shortest_session + self.quorum_round_trip() * (ROUND_TRIPS - 1);
        let ends =
            holds_one.then(|| now + session.min(self.expect.longest_session).saturating_sub(elapsed))?;
        self.leases.take(term, ends, now)
    }

    /// Draws the conclusions from the calls since the last one. `ends` returns the ends of this node's Raft logs.
    pub fn settle(&mut self, now: Duration, ends: impl Fn() -> Vec<LogEnd>) -> Changes {
        if self.planned_for != self.contact(now) {
            self.plan(now);
        }
        let mut is_changed = false;
        for node in std::mem::take(&mut self.touched) {
            self.remember_death(node, now, &ends);
            self.observe(node);
            is_changed |= self.update_health(node);
        }
        if is_changed {
            self.changes.health = Some(Arc::clone(&self.health));
            // Requests on any broker wait until all have applied a change of the metadata.
            let others = self.leaseholders.keys().filter_map(|node| self.table.get(*node));
            let applied = others.map(|it| it.body.applied).min();
            self.changes.hurry |=
                std::mem::replace(&mut self.applied_by_all, applied) != applied && self.relays();
        }
        std::mem::take(&mut self.changes)
    }

    /// How long a peer has been silent, and its session time-out. For a member without a stream it is the time since it
    /// came under suspicion.
    pub fn silence(&self, node: NodeId, now: Duration) -> (Duration, Duration) {
        let suspected = self.relayed.suspected_since(node).or(self.refused.get(&node).copied());
        let silence = match self.paces.contains_key(&node) {
            true => self.detector.silence(node),
            false => suspected.map_or(Duration::ZERO, |since| now.saturating_sub(since)),
        };
        (silence, self.detector.session(node))
    }

    /// How long ago a peer surely ran as a registered broker. Unlike a silence, this includes pauses of this node.
    pub fn served_ago(&self, node: NodeId, now: Duration) -> Option<Duration> {
        let heard = self.heard.get(&node).filter(|it| it.body.wants != crate::Wants::Fenced)?;
        Some(now.saturating_sub(heard.echoed?))
    }

    /// Whether a peer has confirmed a heartbeat of this process. It does so only once it has reached this node's address.
    pub fn has_confirmed(&self, node: NodeId) -> bool {
        self.heard.get(&node).is_some_and(|it| it.echoed.is_some())
    }

    /// Ends of a peer's logs in its latest heartbeat to this node.
    pub fn ends(&self, node: NodeId) -> Vec<LogEnd> {
        self.heard.get(&node).map(|heard| heard.ends.clone()).unwrap_or_default()
    }

    /// This node's own information about a death.
    pub fn death_report(&self, node: NodeId) -> Option<DeathReport> {
        self.deaths.get(&node).map(|(_, report)| report.clone())
    }

    /// This node's own verdicts, on the peers to which it sends frequent heartbeats: the others may be seconds old.
    pub fn own_states(&self) -> impl Iterator<Item = PeerState> {
        self.paces.iter().filter(|(_, pace)| **pace != Pace::Slow).map(|(node, _)| self.detector.state(*node))
    }

    /// The round trip within which a majority of the voters answers this controller.
    fn quorum_round_trip(&self) -> Duration {
        let voters = &self.members.voters;
        let counts = |it: &&NodeId| {
            self.members.controller == Some(self.me) && self.detector.state(**it) == PeerState::Alive
        };
        let mut others = Vec::from_iter(voters.iter().filter(counts).map(|it| self.detector.round_trip(*it)));
        others.sort();
        (voters.len() / 2).checked_sub(1).and_then(|nth| others.get(nth).copied()).unwrap_or_default()
    }

    fn relays(&self) -> bool {
        self.members.controller == Some(self.me) && self.members.nodes.len() > WITNESSES
    }

    fn contact(&self, now: Duration) -> Contact {
        match self.members.voters.contains(&self.me) {
            true => Contact::Regular,
            false => Contact::after(now.saturating_sub(self.controller_heard), &self.expect),
        }
    }

    fn plan(&mut self, now: Duration) {
        self.planned_for = self.contact(now);
        let mut paces = self.members.paces(self.me, self.planned_for);
        self.checked.retain(|node| self.members.nodes.contains(node));
        self.checked.iter().for_each(|node| _ = paces.entry(*node).or_insert(Pace::Slow));
        if paces != self.paces {
            self.touched.extend(paces.keys().chain(self.paces.keys()));
            self.detector.watch_at(&paces, now);
            for (node, _) in self.paces.iter().filter(|(_, was)| !was.is_urgent()) {
                if paces.get(node) == Some(&Pace::Steady) {
                    self.detector.inherit(*node, self.relayed.get(*node).session);
                }
            }
            self.changes.paces = Some(paces.clone());
            self.paces = paces;
        }
    }

    /// Records the ends of this node's logs when a death is first noticed, because all survivors must choose by the
    /// same values.
    fn remember_death(&mut self, node: NodeId, now: Duration, ends: impl Fn() -> Vec<LogEnd>) {
        let (sign, at) = match self.detector.sign(node) {
            Some((sign, at)) => (Some(sign), at),
            None if self.detector.state(node).is_dead() || self.unfetched.contains_key(&node) => (None, now),
            None => return drop(self.deaths.remove(&node)),
        };
        let incarnation = self.detector.incarnation(node);
        match self.deaths.get_mut(&node) {
            Some((when, known)) if known.incarnation == incarnation => {
                self.changes.hurry |= known.sign != sign && sign.is_some();
                (known.sign, *when) = (sign.or(known.sign), at.min(now));
            }
            _ => {
                self.deaths.insert(node, (at, DeathReport { incarnation, sign, ends: ends() }));
                self.changes.hurry = true;
            }
        }
    }

    /// Updates the table of this node's own observations.
    fn observe(&mut self, node: NodeId) {
        let observed = self.paces.get(&node).map(|pace| Observed {
            incarnation: self.detector.incarnation(node),
            body: self.heard.get(&node).map(|heard| heard.body).unwrap_or_default(),
            state: self.detector.state(node),
            doubted: self.detector.is_doubted(node),
            session: pace.is_urgent().then(|| self.detector.session(node)),
        });
        let Observed { state: was, session, body, .. } = self.table.get(node).unwrap_or_default();
        self.changes.hurry |= observed.is_some_and(|now| now.body.disk != body.disk) && self.relays();
        // The next controller must know of a longer lease as soon as its holder does.
        self.changes.hurry |= observed.is_some_and(|now| now.session > session) && self.relays();
        if let Some(now) = observed.filter(|now| now.state != was) {
            self.changes.states.push(PeerStateChange { node, was, now });
            self.changes.hurry |= self.relays();
        }
        self.table.put(node, observed);
    }

    /// Returns whether the entry has changed.
    fn update_health(&mut self, node: NodeId) -> bool {
        if node == self.me || !self.members.nodes.contains(&node) {
            return self.health.contains_key(&node)
                && Arc::make_mut(&mut self.health).remove(&node).is_some();
        }
        let (own, relayed) = (self.table.get(node), self.relayed.get(node));
        let Observed { incarnation, body, state, doubted, .. } = match own {
            None => Observed { doubted: relayed.doubted || self.refused.contains_key(&node), ..relayed },
            // The controller notices silence seconds earlier.
            Some(own)
                if self.paces[&node] == Pace::Slow
                    && own.state == PeerState::Alive
                    && relayed.state.is_dead()
                    && relayed.incarnation == own.incarnation
                    && self.members.controller != Some(node) =>
            {
                Observed { state: relayed.state, ..own }
            }
            Some(own) => own,
        };
        let sightings = own.and(self.heard.get(&node)).map(|heard| heard.deaths.clone()).unwrap_or_default();
        let may_have_lease = state == PeerState::Dead(Cause::Silence) && self.leases.may_be_held_by(node);
        let peer = PeerHealth { incarnation, saying: body, state, doubted, sightings, may_have_lease };
        let is_changed = self.health.get(&node) != Some(&peer);
        if is_changed {
            Arc::make_mut(&mut self.health).insert(node, peer);
        }
        is_changed
    }
}

#[cfg(test)]
mod tests;
