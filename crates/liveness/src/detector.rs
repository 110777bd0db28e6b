//! The failure detector: derives a verdict on each peer from what was received, and when. It has no clock and no
//! sockets.
//!
//! A peer is dead by evidence, which takes milliseconds, or by silence, which takes a session. A wrong verdict costs an
//! election but never data, since epochs and ISRs guarantee safety. So the detector decides quickly, but stops trusting
//! evidence that is repeatedly wrong.
//!
//! Silence counts from the last time when the peer is known to have received *our* heartbeats: a peer that does not
//! receive them is as useless as a silent one (one-way partition). Only time in which this process was running counts:
//! after a pause or CPU starvation, it first reads the heartbeats that have queued up.

use crate::gaps::Gaps;
use crate::pace::{Pace, Paces};
use crate::punctuality::Punctuality;
use crate::round_trip::RoundTrip;
use milena_bug_switches::{Bug, is_on};
use milena_state_machine::NodeId;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

/// How long a new controller keeps the sessions of the previous one: until it has measured enough silences itself.
const INHERITED: Duration = Duration::from_secs(60);

/// How long heartbeats count that arrive only on the peer's own connection. They bridge lost packets and a new
/// connection, but Raft and followers need to reach the peer.
const ONE_WAY: Duration = Duration::from_secs(3);

/// Round trips that the shortest session has on top. A confirmation is one round trip old when it arrives, a lease needs
/// two more, and so does a lost packet.
pub(crate) const ROUND_TRIPS: u32 = 4;

/// Identifies one process of a peer, by a random value.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Incarnation(pub [u8; 16]);

impl fmt::Debug for Incarnation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}

/// Time limits for peers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Expectations {
    /// Interval between heartbeats. If this process itself was delayed for longer, that does not count against the
    /// peers.
    pub beat: Duration,
    /// Session time-out before the usual silence of a peer is known.
    pub first_session: Duration,
    /// Lower limit of the session time-out afterwards, which is four times the silence that one in a thousand
    /// heartbeats exceeds ..
    pub shortest_session: Duration,
    /// .. and its upper limit.
    pub longest_session: Duration,
    /// Two witnesses must have seen a connection end within this time.
    pub together: Duration,
    /// After this many wrong verdicts by evidence ..
    pub wrongs: usize,
    /// .. within this time, only silence counts for a peer.
    pub probation: Duration,
}

impl Default for Expectations {
    fn default() -> Self {
        Expectations {
            beat: Duration::from_millis(25),
            first_session: Duration::from_millis(300),
            shortest_session: Duration::from_millis(200),
            longest_session: Duration::from_secs(3),
            together: Duration::from_millis(50),
            wrongs: 3,
            probation: Duration::from_secs(60),
        }
    }
}

/// A sign of a peer's death that this node has seen.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Evidence {
    /// Its connection was closed or reset. That does not happen when only the network fails.
    Closed,
    /// Its address refuses connections, so the process has ended.
    Refused,
}

/// The connection on which a heartbeat arrived.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Path {
    /// The connection opened by this node. A process that answers on a new connection is alive.
    Dialled,
    /// The connection opened by the peer. Data read from it may have been written by a process that is dead by now.
    Accepted,
}

/// Why a peer counts as dead.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cause {
    /// Its address refused a connection.
    Refused,
    /// This many brokers saw its connections end.
    Witnesses(usize),
    /// Our connection ended, and there is no other broker to ask.
    Closed,
    /// It was silent for a whole session.
    Silence,
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Cause::Refused => f.write_str("its address refuses connections"),
            Cause::Witnesses(count) => write!(f, "{count} brokers saw its connections end"),
            Cause::Closed => f.write_str("its connection ended"),
            Cause::Silence => f.write_str("it was silent for a session"),
        }
    }
}

/// The verdict on a peer.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum PeerState {
    /// No heartbeat has been received yet.
    #[default]
    Unknown,
    /// A heartbeat was received within its session.
    Alive,
    Dead(Cause),
}

impl PeerState {
    /// Whether it is dead by evidence, not only by silence.
    pub fn is_evident(self) -> bool {
        matches!(self, PeerState::Dead(cause) if cause != Cause::Silence)
    }

    /// Whether it counts as dead.
    pub fn is_dead(self) -> bool {
        matches!(self, PeerState::Dead(_))
    }
}

#[derive(Debug)]
struct Peer {
    pace: Pace,
    incarnation: Option<Incarnation>,
    state: PeerState,
    /// Running time at which the peer last received our heartbeats, as far as known.
    fresh: Duration,
    /// Running time at which this became known.
    refreshed: Duration,
    /// When the latest heartbeat arrived, on our clock.
    heard_at: Option<Duration>,
    /// Running time at which it last answered on our connection.
    reached: Duration,
    gaps: Gaps,
    round_trip: RoundTrip,
    /// The round trip of this node's quorum. A lease for the peer depends on that too.
    quorum_round_trip: Duration,
    punctuality: Punctuality,
    /// Running time until which we promised not to declare it dead for silence.
    promised: Duration,
    /// Its session under the previous controller, and the running time until which that is the lower limit.
    inherited: Option<(Duration, Duration)>,
    /// The sign that this node has seen, and when.
    sign: Option<(Evidence, Duration)>,
    /// When other brokers saw a sign.
    witnesses: BTreeMap<NodeId, Duration>,
    /// When verdicts by evidence turned out to be wrong.
    wrongs: Vec<Duration>,
}

/// The verdicts on all peers. Every `now` is from the same monotonic clock.
#[derive(Debug)]
pub struct Detector {
    expect: Expectations,
    peers: BTreeMap<NodeId, Peer>,
    /// Whether a failover may depend on the silence of a peer.
    is_urgent: bool,
    now: Duration,
    /// Time in which this process was running.
    awake: Duration,
}

impl Detector {
    /// A detector that monitors no peers yet.
    pub fn new(expect: Expectations, now: Duration) -> Detector {
        // Starts high enough that subtractions never reach zero.
        Detector { expect, peers: BTreeMap::new(), is_urgent: true, now, awake: Duration::from_secs(1 << 32) }
    }

    /// Sets the peers to monitor, all at [`Pace::Close`].
    pub fn watch(&mut self, peers: &BTreeSet<NodeId>, now: Duration) {
        self.watch_at(&peers.iter().map(|node| (*node, Pace::Close)).collect(), now);
    }

    /// Sets the peers to monitor. A new one has a session's time for its first heartbeat, and so has one that is asked
    /// more often from now on.
    pub fn watch_at(&mut self, paces: &Paces, now: Duration) {
        self.advance(now);
        self.peers.retain(|node, _| paces.contains_key(node));
        self.is_urgent = paces.is_empty() || paces.values().any(|pace| pace.is_urgent());
        // A new controller on a busy machine must not begin with the shortest sessions.
        let measured = self.peers.values().filter(|peer| peer.pace.is_urgent()).map(|peer| &peer.gaps);
        let usual = measured.max_by_key(|gaps| gaps.p999()).cloned().unwrap_or_else(Gaps::new);
        for (node, pace) in paces {
            let peer = self.peers.entry(*node).or_insert_with(|| Peer::new(*pace, usual.clone(), self.awake));
            if pace.interval(&self.expect) < peer.pace.interval(&self.expect) && !peer.state.is_dead() {
                peer.fresh = self.awake;
            }
            if pace.is_urgent() && !peer.pace.is_urgent() {
                peer.gaps = usual.clone();
            }
            peer.pace = *pace;
        }
    }

    /// Takes a peer over from the previous controller, under which it had `session`. Its lease from that controller may
    /// last as long, and so may its usual silence. If the session is not known, the lease may be of the longest kind.
    pub(crate) fn inherit(&mut self, node: NodeId, session: Option<Duration>) {
        let Some(peer) = self.peers.get_mut(&node) else { return };
        let longest = self.expect.longest_session;
        let session = session.map(|session| session.min(longest));
        peer.promised = peer.promised.max(self.awake + session.unwrap_or(longest));
        peer.inherited = session.map(|session| (session, self.awake + INHERITED));
    }

    /// Time between two calls of [`Detector::tick`]: half a heartbeat interval if a session must end on time.
    pub fn tick_interval(&self) -> Duration {
        if self.is_urgent { self.expect.beat / 2 } else { self.expect.beat * 2 }
    }

    /// Whether no session can end soon, and the machines are not busy.
    pub(crate) fn is_calm(&self) -> bool {
        let is_recent = |peer: &Peer| self.awake.saturating_sub(peer.fresh) <= self.expect.beat * 3;
        self.peers.values().all(|it| it.pace == Pace::Slow || (it.punctuality.is_punctual() && is_recent(it)))
    }

    /// See [`crate::Monitor::skips_beat`].
    pub(crate) fn skips_beat(&mut self, node: NodeId, now: Duration) -> bool {
        let Expectations { beat, shortest_session, .. } = self.expect;
        let may_skip = |it: &&mut Peer| it.pace == Pace::Close && shortest_session >= beat * 8;
        self.advance(now);
        let Some(peer) = self.peers.get_mut(&node).filter(may_skip) else { return false };
        let skips = peer.punctuality.skips(now) && peer.state == PeerState::Alive;
        if skips {
            // With this a silence is noticed as early as with all heartbeats, on average.
            peer.fresh = self.awake.min(peer.fresh + beat / 2);
        }
        skips
    }

    /// Updates the verdicts; to be called every [`Detector::tick_interval`].
    pub fn tick(&mut self, now: Duration) {
        self.advance(now);
        for peer in self.peers.values_mut() {
            let silence = self.awake.saturating_sub(peer.fresh);
            if !peer.state.is_dead() && silence > peer.session(&self.expect) && self.awake > peer.promised {
                peer.state = PeerState::Dead(Cause::Silence);
            }
            peer.inherited.take_if(|(_, until)| *until < self.awake);
            // Old reports of other brokers no longer count.
            let expect = &self.expect;
            peer.witnesses.retain(|_, at| now.saturating_sub(*at) < expect.first_session);
            peer.wrongs.retain(|at| now.saturating_sub(*at) < expect.probation);
        }
    }

    /// Processes a heartbeat. `echoed` is when we sent the latest heartbeat that the peer had received by then.
    ///
    /// Returns `false` if the heartbeat is ignored: the peer is not monitored, or an earlier process sent it.
    pub fn heard(
        &mut self,
        node: NodeId,
        incarnation: Incarnation,
        path: Path,
        echoed: Option<Duration>,
        now: Duration,
    ) -> bool {
        self.advance(now);
        let awake = self.awake;
        let Some(peer) = self.peers.get_mut(&node) else { return false };
        let is_same = peer.incarnation == Some(incarnation);
        let is_other = peer.incarnation.is_some() && !is_same;
        if path == Path::Accepted && (is_other || peer.sign.is_some()) {
            return false;
        }
        if is_other {
            *peer = Peer { round_trip: peer.round_trip, ..Peer::new(peer.pace, peer.gaps.clone(), awake) };
        }
        peer.incarnation = Some(incarnation);
        peer.heard_at = Some(now);
        peer.sign = None;
        peer.witnesses.clear();
        if is_same && peer.state.is_evident() {
            peer.wrongs.push(now);
        }
        if path == Path::Dialled {
            peer.reached = awake;
            peer.punctuality.answered(self.expect.beat, now);
        }
        let is_reached = awake.saturating_sub(peer.reached) <= ONE_WAY || is_on(Bug::TrustOneWayHeartbeats);
        let fresh = echoed
            .filter(|_| is_reached)
            .map_or(Duration::ZERO, |sent| awake.saturating_sub(now.saturating_sub(sent)));
        if fresh > peer.fresh {
            let silence = awake.saturating_sub(peer.fresh);
            // Silences of a whole session are pauses or partitions and do not count as usual: otherwise a broker that
            // is often paused would be allowed ever longer pauses. Heartbeats that have queued up and arrive together
            // do not count either. On a machine that is only slow there are enough shorter silences.
            let is_queued = awake.saturating_sub(peer.refreshed) < self.expect.beat / 4;
            let session = peer.session(&self.expect);
            if peer.pace.is_urgent() && peer.state == PeerState::Alive && !is_queued && silence <= session {
                peer.gaps.add(silence);
            }
            (peer.fresh, peer.refreshed) = (fresh, awake);
        }
        // After silence or evidence, the response must show that the peer receives our heartbeats again. One that is
        // nearly a session old would last only until the next tick.
        if awake.saturating_sub(peer.fresh) <= peer.session(&self.expect) * 2 / 3 {
            peer.state = PeerState::Alive;
        }
        true
    }

    /// Records the round trip of one heartbeat.
    pub(crate) fn measured(&mut self, node: NodeId, round_trip: Duration, now: Duration) {
        let round_trip = if is_on(Bug::FixedTimeLimits) { Duration::ZERO } else { round_trip };
        self.peers.entry(node).and_modify(|peer| peer.round_trip.add(round_trip, now));
    }

    pub(crate) fn round_trip(&self, node: NodeId) -> Duration {
        self.peers.get(&node).map_or(Duration::ZERO, |peer| peer.round_trip.get())
    }

    pub(crate) fn least_round_trip(&self, node: NodeId) -> Option<Duration> {
        self.peers.get(&node)?.round_trip.least
    }

    pub(crate) fn set_quorum_round_trip(&mut self, round_trip: Duration) {
        self.peers.values_mut().for_each(|peer| peer.quorum_round_trip = round_trip);
    }

    /// Records a sign of death that this node has seen.
    pub fn saw(&mut self, node: NodeId, sign: Evidence, now: Duration) {
        self.advance(now);
        let Some(peer) = self.peers.get_mut(&node) else { return };
        peer.sign = match peer.sign {
            // Other brokers saw the first end of a connection too, so its time is kept.
            Some((Evidence::Closed, at)) if sign == Evidence::Closed => Some((sign, at)),
            _ => Some((sign, now)),
        };
        self.conclude(node, now);
    }

    /// Records that `witness` saw a sign of the death of this process of `node`, at time `at` of our clock.
    pub fn reported(
        &mut self,
        witness: NodeId,
        node: NodeId,
        incarnation: Option<Incarnation>,
        at: Duration,
        now: Duration,
    ) {
        self.advance(now);
        let Some(peer) = self.peers.get_mut(&node) else { return };
        let is_older = peer.heard_at.is_some_and(|heard| at + self.expect.beat < heard);
        if witness == node || peer.incarnation != incarnation || is_older {
            return;
        }
        peer.witnesses.insert(witness, at);
        self.conclude(node, now);
    }

    /// The verdict on a peer.
    pub fn state(&self, node: NodeId) -> PeerState {
        self.peers.get(&node).map_or(PeerState::Unknown, |peer| peer.state)
    }

    /// Whether this node saw a sign of a peer's death and has not heard from it since.
    pub fn is_doubted(&self, node: NodeId) -> bool {
        self.sign(node).is_some()
    }

    /// Whether a peer counts as dead although its heartbeats arrive.
    pub(crate) fn is_one_way(&self, node: NodeId) -> bool {
        let is_heard =
            |peer: &Peer| peer.heard_at.is_some_and(|at| self.now.saturating_sub(at) < ONE_WAY / 2);
        self.peers.get(&node).is_some_and(|it| {
            it.state.is_dead() && is_heard(it) && self.awake.saturating_sub(it.reached) > ONE_WAY
        })
    }

    /// That sign, and when this node saw it.
    pub(crate) fn sign(&self, node: NodeId) -> Option<(Evidence, Duration)> {
        self.peers.get(&node)?.sign
    }

    /// The process of a peer that sent the latest heartbeat.
    pub fn incarnation(&self, node: NodeId) -> Option<Incarnation> {
        self.peers.get(&node)?.incarnation
    }

    /// How long a peer has not confirmed any of our heartbeats, in running time.
    pub fn silence(&self, node: NodeId) -> Duration {
        self.peers.get(&node).map_or(Duration::ZERO, |peer| self.awake.saturating_sub(peer.fresh))
    }

    /// The current session time-out of a peer.
    pub fn session(&self, node: NodeId) -> Duration {
        self.peers.get(&node).map_or(self.expect.first_session, |peer| peer.session(&self.expect))
    }

    /// The signs of death that this node has seen and that are still valid.
    pub fn evidence(&self) -> impl Iterator<Item = (NodeId, Option<Incarnation>, Evidence, Duration)> {
        self.peers.iter().filter_map(|(node, peer)| {
            let (sign, at) = peer.sign?;
            Some((*node, peer.incarnation, sign, at))
        })
    }

    /// Promises not to declare a peer dead for silence for the returned time, which is the rest of its session. `used`
    /// is the part that has passed for another reason. `None` if nothing is left, or if the peer counts as dead.
    pub fn promise(&mut self, node: NodeId, used: Duration, now: Duration) -> Option<Duration> {
        self.advance(now);
        let awake = self.awake;
        let peer = self
            .peers
            .get_mut(&node)
            .filter(|peer| peer.state == PeerState::Alive && peer.pace.is_urgent())?;
        let used = awake.saturating_sub(peer.fresh).max(used);
        let left = peer.session(&self.expect).checked_sub(used).filter(|left| !left.is_zero())?;
        peer.promised = peer.promised.max(awake + left);
        Some(left)
    }

    fn advance(&mut self, now: Duration) {
        let passed = now.saturating_sub(self.now);
        // After a much longer sleep than that between two ticks, the process was not running.
        self.awake += passed.min(self.tick_interval() + self.expect.beat * 3 / 2);
        self.now = self.now.max(now);
    }

    fn conclude(&mut self, node: NodeId, now: Duration) {
        let has_others = self.peers.iter().any(|(other, peer)| *other != node && !peer.state.is_dead());
        let expect = self.expect;
        let Some(peer) = self.peers.get_mut(&node) else { return };
        peer.wrongs.retain(|at| now.saturating_sub(*at) < expect.probation);
        let on_probation = peer.wrongs.len() >= expect.wrongs;
        if !on_probation
            && !peer.state.is_evident()
            && let Some(cause) = peer.evidence(has_others, &expect)
        {
            peer.state = PeerState::Dead(cause);
        }
    }
}

impl Peer {
    fn new(pace: Pace, gaps: Gaps, awake: Duration) -> Peer {
        Peer {
            pace,
            incarnation: None,
            state: PeerState::Unknown,
            fresh: awake,
            refreshed: awake,
            heard_at: None,
            reached: awake,
            gaps,
            round_trip: RoundTrip::default(),
            quorum_round_trip: Duration::ZERO,
            punctuality: Punctuality::default(),
            promised: Duration::ZERO,
            inherited: None,
            sign: None,
            witnesses: BTreeMap::new(),
            wrongs: Vec::new(),
        }
    }

    fn session(&self, expect: &Expectations) -> Duration {
        let shortest = if self.gaps.are_enough() { expect.shortest_session } else { expect.first_session };
        let distance = self.round_trip.get().max(self.quorum_round_trip) * ROUND_TRIPS;
        let inherited = self.inherited.map_or(Duration::ZERO, |(session, _)| session);
        (self.gaps.p999() * 4)
            .max(inherited)
            .max(shortest + distance)
            .clamp(shortest, expect.longest_session)
            .max(self.pace.shortest_session(expect))
    }

    /// The verdict that the signs justify. `has_others` if another live broker could confirm them.
    fn evidence(&self, has_others: bool, expect: &Expectations) -> Option<Cause> {
        if let Some((Evidence::Refused, _)) = self.sign {
            return Some(Cause::Refused);
        }
        let mut seen: Vec<Duration> = self.witnesses.values().copied().collect();
        seen.extend(self.sign.map(|(_, at)| at));
        seen.sort_unstable();
        let together = |first: &Duration| {
            seen.iter().filter(|at| *at >= first && at.saturating_sub(*first) <= expect.together).count()
        };
        match seen.iter().map(together).max() {
            Some(count) if count >= 2 => Some(Cause::Witnesses(count)),
            Some(1) if !has_others && self.sign.is_some() => Some(Cause::Closed),
            _ => None,
        }
    }
}
