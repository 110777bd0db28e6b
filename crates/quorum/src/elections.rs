//! Starts elections, with time limits that follow the round trips between the voters.
//!
//! openraft's limits are fixed at its start, and its leader takes no command if a round trip outlasts its lease. So its
//! limits are long, and only the last resort. This module ends a leader's lease earlier, and runs the pre-vote.

use crate::answered::unless_ended;
use crate::config::Timers;
use crate::history::History;
use crate::outbound::Outbound;
use crate::runtime::Runtime;
use crate::types::{LogId, Raft, Vote};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use milena_bug_switches::{Bug, is_on};
use milena_state_machine::NodeId;
use openraft::async_runtime::WatchReceiver;
use openraft::{AsyncRuntime, Instant as _, TokioInstant as Instant};
use rand::RngExt;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::{oneshot, watch};
use tokio::time::sleep;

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
/// How long a leader's entries may fail to reach a majority before it gives way.
const UNCOMMITTED: Duration = Duration::from_secs(5);
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// What the elections of one group go by.
pub(crate) struct Timing {
    me: NodeId,
    timers: Timers,
    started: Instant,
    voters: watch::Receiver<BTreeSet<NodeId>>,
    /// The latest two round trips to each member, and when the second one ended.
    round_trips: Mutex<BTreeMap<NodeId, ([Duration; 2], Instant)>>,
    /// When the connection with a member's entries last failed.
    failures: Mutex<BTreeMap<NodeId, Instant>>,
    /// A leader that is dead or hands over. The time is that of the handover, after which its heartbeats do not count.
    released: watch::Sender<Option<(Vote, Option<Instant>)>>,
}

/// The vote of this node.
#[derive(Clone, Copy, PartialEq)]
pub(crate) struct Standing {
    pub vote: Vote,
    pub last_log: Option<LogId>,
    /// When the vote was cast, or last confirmed by its leader or by this leader's quorum.
    since: Instant,
    /// Whether it is for a leader that may still lead.
    is_leased: bool,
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

    pub(crate) fn release(&self, leader: Vote, hands_over: bool) {
        self.released.send_replace(Some((leader, hands_over.then(Instant::now))));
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
        let asked =
            raft.external_request(|state| _ = sender.send((*state.vote_ref(), state.vote_last_modified())));
        let (vote, modified) = unless_ended(raft, async { asked.await.ok().and(read.await.ok()) }).await??;
        let (last_log, acked) = {
            let metrics = raft.data_metrics();
            let now = metrics.borrow_watched();
            (now.last_log, now.last_quorum_acked.as_ref().map(|it| **it))
        };
        let released = self.released.borrow().filter(|(leader, _)| *leader == vote);
        let confirmed = modified.max(acked).unwrap_or(self.started);
        let since = released.and_then(|(_, at)| at).unwrap_or(confirmed);
        Some(Standing { vote, last_log, since, is_leased: vote.committed && released.is_none() })
    }

    /// Whether this node refuses all candidates, for the sake of its leader.
    pub(crate) fn is_bound(&self, own: &Standing) -> bool {
        own.is_leased && own.since.elapsed() <= self.lease(own.vote.leader_id().voted_for)
    }

    /// The pause before an election or between two attempts. `share` is a random number below 1.
    fn pause(&self, share: f64) -> Duration {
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

    fn election_at(&self, own: &Standing, share: f64) -> Instant {
        let voted_for = own.vote.leader_id().voted_for;
        let first =
            if own.is_leased { self.lease(voted_for) } else { self.round_trip(voted_for) * ROUND_TRIPS };
        own.since + first + self.pause(share)
    }

    fn is_unmeasured(&self, node: NodeId) -> bool {
        let known = self.round_trips.lock().unwrap().get(&node).copied();
        known.is_none_or(|([_, latest], at)| latest > NEAR && at.elapsed() > MEASURED_FOR)
    }
}

/// Runs until the group stops.
pub(crate) async fn run(raft: Raft, outbound: Outbound) {
    let (history, mut voters, mut server) =
        (&outbound.history, outbound.voters.clone(), raft.server_metrics());
    while voters.wait_for(|it| it.len() > 1 && it.contains(&history.node)).await.is_ok() {
        let leads = server.borrow_and_update().state.is_leader();
        let work =
            async { if leads { lead(&raft, history).await } else { campaign(&raft, &outbound).await } };
        tokio::select! {
            biased;
            _ = work => return,
            role = server.wait_until(|it| it.state.is_leader() != leads) => if role.is_err() { return },
            _ = voters.changed() => {}
        }
    }
}

/// Starts an election whenever one is due and a majority would vote for this node. Returns when the group has stopped.
async fn campaign(raft: &Raft, outbound: &Outbound) -> Option<()> {
    let (history, timing) = (&outbound.history, &outbound.history.timing);
    let mut released = timing.released.subscribe();
    // Calls outlast their round: on a slow link they would otherwise never end.
    let (mut calls, mut called) = (FuturesUnordered::new(), BTreeSet::new());
    let (mut before, mut granted, mut share, mut next_round) = (None, BTreeSet::new(), 0.0, Instant::now());
    loop {
        let own = timing.standing(raft).await?;
        if before.replace(own) != Some(own) {
            (granted, share, next_round) = (BTreeSet::from([history.node]), draw(), Instant::now());
        }
        let due = timing.election_at(&own, share);
        let is_due = Instant::now() >= due;
        if is_due && is_majority(raft, &granted) {
            raft.trigger().elect(false).await.ok()?;
            (granted, next_round) = (BTreeSet::from([history.node]), Instant::now() + timing.pause(draw()));
        } else if Instant::now() >= next_round {
            let others = outbound.voters.borrow().clone().into_iter().filter(|it| *it != history.node);
            for node in others.filter(|it| (is_due || timing.is_unmeasured(*it)) && called.insert(*it)) {
                granted.remove(&node);
                calls.push(async move {
                    let grants = match is_due {
                        true => outbound.would_vote(node, own.last_log).await,
                        false => history.measure(node).await,
                    };
                    (node, own, grants && is_due)
                });
            }
            next_round = if is_due { Instant::now() + timing.pause(draw()) } else { due };
        }
        tokio::select! {
            biased;
            Some((node, asked_with, grants)) = calls.next() => {
                called.remove(&node);
                granted.extend((grants && asked_with == own).then_some(node));
            }
            _ = released.changed() => {}
            () = Runtime::sleep_until(if is_due { next_round } else { due }) => {}
        }
    }
}

/// Gives way if heartbeats reach a majority and entries do not. Returns when the group has stopped.
async fn lead(raft: &Raft, history: &Arc<History>) -> Option<()> {
    let (timing, mut stalled) = (&history.timing, None);
    loop {
        sleep(CHECK_INTERVAL).await;
        let own = timing.standing(raft).await?;
        let committed = history.summary().committed.map(|it| it.index);
        stalled = stalled.filter(|(at, _)| *at == committed).or(Some((committed, Instant::now())));
        stalled = stalled.filter(|_| own.last_log.map(|it| it.index()) > committed && timing.is_bound(&own));
        let Some((_, since)) = stalled.filter(|(_, since)| since.elapsed() >= UNCOMMITTED) else { continue };
        let (voters, failures) = (timing.voters.borrow().clone(), timing.failures.lock().unwrap().clone());
        let (failed, served): (BTreeSet<_>, _) =
            voters.into_iter().partition(|it| failures.get(it) >= Some(&since));
        if let Some(successor) = failed.first().filter(|_| !is_majority(raft, &served)) {
            tracing::warn!(group = %history.group, event = "quorum", "the leader gives way: its entries do not reach a majority");
            timing.release(own.vote, true);
            raft.trigger().transfer_leader(*successor).await.ok()?;
        }
    }
}

fn is_majority(raft: &Raft, nodes: &BTreeSet<NodeId>) -> bool {
    let members = raft.server_metrics().borrow_watched().membership_config.clone();
    members
        .membership()
        .get_joint_config()
        .iter()
        .all(|voters| 2 * voters.intersection(nodes).count() > voters.len())
}

fn draw() -> f64 {
    Runtime::thread_rng().random()
}
