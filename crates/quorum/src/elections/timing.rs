//! When a lease ends and an election is due.

use crate::answered::unless_ended;
use crate::config::Timers;
use crate::types::{LogId, Raft, Vote};
use milena_bug_switches::{Bug, is_on};
use milena_state_machine::NodeId;
use openraft::async_runtime::WatchReceiver;
use openraft::{Instant as _, ServerState, TokioInstant as Instant};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::time::Duration;
use tokio::sync::{oneshot, watch};

/// openraft's lease, unless a longer one is configured.
pub(crate) const LONGEST_LEASE_MS: u64 = 3_000;
/// Round trips that each limit has on top of its configured time. Two heartbeats can be under way one after the other,
/// and a lost packet costs two more.
const ROUND_TRIPS: u32 = 4;
/// With this round trip, the lease is openraft's.
const LONGEST_ROUND_TRIP: Duration = Duration::from_millis(700);
/// A longer round trip may have been a busy moment, and is measured again after [`MEASURED_FOR`].
const NEAR: Duration = Duration::from_millis(10);
const MEASURED_FOR: Duration = Duration::from_secs(3);
/// How long a successor of a dead leader has to win before the next one begins. Votes are flushed before they count,
/// which takes 60 to 100 ms on a busy disk, and two candidates split the votes.
const CAMPAIGN_TIME: Duration = Duration::from_millis(120);

/// What the elections of one group go by.
pub(crate) struct Timing {
    me: NodeId,
    timers: Timers,
    started: Instant,
    voters: watch::Receiver<BTreeSet<NodeId>>,
    /// The latest two round trips to each member, and when the second one ended.
    round_trips: Mutex<BTreeMap<NodeId, ([Duration; 2], Instant)>>,
    /// When the connection with a member's entries last failed.
    pub(super) failures: Mutex<BTreeMap<NodeId, Instant>>,
    /// The latest leader whose lease has ended early.
    pub(super) released: watch::Sender<Option<(Vote, Release)>>,
}

/// Why a leader's lease has ended early.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Release {
    /// Its heartbeats do not count from then on.
    HandsOver { since: Instant },
    /// It is this node's `turn` to succeed it.
    IsDead { turn: Instant },
}

/// The vote of this node.
#[derive(Clone, Copy, PartialEq)]
pub(crate) struct Standing {
    pub vote: Vote,
    pub last_log: Option<LogId>,
    /// When the vote was cast, or last confirmed by its leader or by this leader's quorum.
    since: Instant,
    pub(super) release: Option<Release>,
    is_candidate: bool,
}

impl Standing {
    /// Whether the vote is for a leader that may still lead.
    fn is_leased(&self) -> bool {
        self.vote.committed && self.release.is_none()
    }
}

impl Timing {
    pub(crate) fn new(me: NodeId, timers: Timers, voters: watch::Receiver<BTreeSet<NodeId>>) -> Self {
        let (round_trips, failures, released) = Default::default();
        Self { me, timers, started: Instant::now(), voters, round_trips, failures, released }
    }

    pub(crate) fn measured(&self, node: NodeId, round_trip: Duration) {
        let round_trip = if is_on(Bug::FixedTimeLimits) { Duration::ZERO } else { round_trip };
        let (mut known, latest) = (self.round_trips.lock().unwrap(), round_trip.min(LONGEST_ROUND_TRIP));
        let before = known.get(&node).map_or(latest, |([_, it], _)| *it);
        known.insert(node, ([before, latest], Instant::now()));
    }

    /// The round trip to a member that does not answer must not delay the elections of the others.
    pub(crate) fn forget(&self, node: NodeId) {
        self.round_trips.lock().unwrap().remove(&node);
    }

    pub(crate) fn entries_failed(&self, node: NodeId) {
        if !is_on(Bug::LeadWithoutCommits) {
            self.failures.lock().unwrap().insert(node, Instant::now());
        }
    }

    pub(crate) fn hands_over(&self, leader: Vote) {
        self.released.send_replace(Some((leader, Release::HandsOver { since: Instant::now() })));
    }

    /// `rank` successors have their turns before this node. Returns whether the death is news.
    pub(crate) fn has_died(&self, leader: Vote, rank: u32) -> bool {
        let turn = Instant::now() + (CAMPAIGN_TIME + self.majority_round_trip() * 3) * rank;
        let is_news = self.dead_leader() != Some(leader);
        if is_news {
            self.released.send_replace(Some((leader, Release::IsDead { turn })));
        }
        is_news
    }

    /// Whether this candidacy follows a dead leader, whose lease the other voters may still honour.
    pub(crate) fn is_succession(&self, own: &Vote) -> bool {
        self.dead_leader().is_some_and(|dead| dead.leader_id().term + 1 == own.leader_id().term)
    }

    fn dead_leader(&self) -> Option<Vote> {
        self.released.borrow().filter(|(_, why)| matches!(why, Release::IsDead { .. })).map(|it| it.0)
    }

    /// The round trip to `node`. For this node itself it is that of the most distant voter, which a majority may need.
    pub(crate) fn round_trip(&self, node: NodeId) -> Duration {
        let (voters, known) = (self.voters.borrow(), self.round_trips.lock().unwrap());
        let counts = |id: &NodeId| if node == self.me { voters.contains(id) } else { *id == node };
        known.iter().filter(|(id, _)| counts(id)).map(|(_, ([a, b], _))| *a.min(b)).max().unwrap_or_default()
    }

    /// How long a confirmation by `node` counts, or that of this leader's quorum.
    pub(crate) fn lease(&self, node: NodeId) -> Duration {
        let longest = Duration::from_millis(self.timers.election_max_ms.max(LONGEST_LEASE_MS));
        longest.min(Duration::from_millis(self.timers.election_max_ms) + self.round_trip(node) * ROUND_TRIPS)
    }

    /// `None` if the group has stopped.
    pub(crate) async fn standing(&self, raft: &Raft) -> Option<Standing> {
        // `with_raft_state` logs an error if its caller has left.
        let (sender, read) = oneshot::channel();
        let asked = raft.external_request(|state| {
            _ = sender.send((*state.vote_ref(), state.vote_last_modified(), state.server_state))
        });
        let (vote, modified, role) =
            unless_ended(raft, async { asked.await.ok().and(read.await.ok()) }).await??;
        let (last_log, acked) = {
            let metrics = raft.data_metrics();
            let now = metrics.borrow_watched();
            (now.last_log, now.last_quorum_acked.as_ref().map(|it| **it))
        };
        let release = self.released.borrow().filter(|(leader, _)| *leader == vote).map(|it| it.1);
        let since = match release {
            Some(Release::HandsOver { since }) => since,
            _ => modified.max(acked).unwrap_or(self.started),
        };
        Some(Standing { vote, last_log, since, release, is_candidate: role == ServerState::Candidate })
    }

    /// Whether this node refuses all candidates, for the sake of its leader.
    pub(crate) fn is_bound(&self, own: &Standing) -> bool {
        own.is_leased() && own.since.elapsed() <= self.lease(own.vote.leader_id().voted_for)
    }

    /// The pause before an election or between two attempts. `share` is a random number below 1.
    pub(super) fn pause(&self, share: f64) -> Duration {
        let [least, most] =
            [self.timers.election_min_ms, self.timers.election_max_ms].map(Duration::from_millis);
        // Candidates that begin within one round trip split the votes.
        least + (most - least + self.majority_round_trip() * ROUND_TRIPS).mul_f64(share)
    }

    /// The round trip within which a majority answers.
    fn majority_round_trip(&self) -> Duration {
        let voters = self.voters.borrow().clone();
        let mut others =
            Vec::from_iter(voters.iter().filter(|it| **it != self.me).map(|it| self.round_trip(*it)));
        others.sort();
        // One of the nearer voters may be the leader that is gone.
        others.get(voters.len() / 2).or(others.last()).copied().unwrap_or_default()
    }

    /// `is_alone` says that this node needs no other vote.
    pub(super) fn election_at(&self, own: &Standing, is_alone: bool, share: f64) -> Instant {
        let voted_for = own.vote.leader_id().voted_for;
        match own.release {
            Some(Release::IsDead { turn }) => turn,
            _ if own.is_leased() => own.since + self.lease(voted_for) + self.pause(share),
            // It wins as soon as its disk has the vote.
            _ if is_alone && own.is_candidate => Instant::now() + self.pause(share),
            _ if is_alone => own.since,
            _ => own.since + self.round_trip(voted_for) * ROUND_TRIPS + self.pause(share),
        }
    }

    pub(super) fn is_unmeasured(&self, node: NodeId) -> bool {
        let known = self.round_trips.lock().unwrap().get(&node).copied();
        known.is_none_or(|([_, latest], at)| latest > NEAR && at.elapsed() > MEASURED_FOR)
    }
}
