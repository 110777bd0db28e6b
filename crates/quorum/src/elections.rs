//! Starts all elections but those of a founding and a handover, with time limits that follow the round trips between the
//! voters.
//!
//! openraft's own timer is off, because its limits are fixed at its start. Its leader takes no command if a round trip
//! outlasts its lease, so that lease is long. This module ends it earlier, and runs the pre-vote.

mod timing;

pub(crate) use timing::{LONGEST_LEASE_MS, Timing};

use crate::answered::unless_ended;
use crate::outbound::Outbound;
use crate::runtime::Runtime;
use crate::types::{Raft, Types};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use milena_state_machine::NodeId;
use openraft::async_runtime::WatchReceiver;
use openraft::metrics::RaftServerMetrics;
use openraft::raft::TransferLeaderRequest;
use openraft::{AsyncRuntime, Instant as _, TokioInstant as Instant};
use rand::RngExt;
use std::collections::BTreeSet;
use std::time::Duration;
use timing::Release;
use tokio::time::sleep;

/// How long a leader's entries may fail to reach a majority before it gives way.
const UNCOMMITTED: Duration = Duration::from_secs(5);
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// What a node has to do about elections.
#[derive(Clone, Copy, PartialEq)]
enum Duty {
    Campaign,
    Lead,
    None,
}

impl Duty {
    fn of(node: &RaftServerMetrics<Types>) -> Self {
        // A removed voter may be the only one that can commit its removal.
        let memberships = [&node.membership_config, &node.committed_membership_config];
        let mut voters = memberships.into_iter().flat_map(|it| it.membership().get_joint_config()).flatten();
        match node.state.is_leader() {
            true => Self::Lead,
            false if voters.any(|it| *it == node.id) => Self::Campaign,
            false => Self::None,
        }
    }
}

/// Runs until the group stops.
pub(crate) async fn run(raft: Raft, outbound: Outbound) {
    let (mut voters, mut server) = (outbound.voters.clone(), raft.server_metrics());
    loop {
        let duty = Duty::of(&server.borrow_and_update());
        let work = async {
            match duty {
                Duty::Campaign => campaign(&raft, &outbound).await,
                Duty::Lead => lead(&raft, &outbound).await,
                Duty::None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            _ = work => return,
            other = server.wait_until(|it| Duty::of(it) != duty) => if other.is_err() { return },
            Ok(()) = voters.changed() => {}
        }
    }
}

/// Starts an election whenever one is due and a majority would vote for this node. The successor of a dead leader does not
/// ask first. Returns when the group has stopped.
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
        let due = timing.election_at(&own, is_majority(raft, &BTreeSet::from([history.node])), share);
        let is_due = Instant::now() >= due;
        if is_due && (matches!(own.release, Some(Release::IsDead { .. })) || is_majority(raft, &granted)) {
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

/// Gives way if heartbeats reach a majority and entries do not, and ends a handover that has failed. Returns when the group has stopped.
async fn lead(raft: &Raft, outbound: &Outbound) -> Option<()> {
    let (history, timing, mut stalled) = (&outbound.history, &outbound.history.timing, None);
    let mut released = timing.released.subscribe();
    loop {
        sleep(CHECK_INTERVAL).await;
        let own = timing.standing(raft).await?;
        if own.release.is_some() {
            // This is the only election that openraft lets a leader start, and only once its handover has timed out.
            let to_itself = TransferLeaderRequest::new(own.vote, history.node, None);
            let _ = unless_ended(raft, raft.handle_transfer_leader(to_itself)).await?;
        } else if outbound.voters.borrow().len() == 1 {
            // An idle node need not wake. But a handover may have been asked for just before the other voters left.
            released.changed().await.ok()?;
        }
        let committed = history.summary().committed.map(|it| it.index);
        stalled = stalled.filter(|(at, _)| *at == committed).or(Some((committed, Instant::now())));
        stalled = stalled.filter(|_| own.last_log.map(|it| it.index()) > committed && timing.is_bound(&own));
        let Some((_, since)) = stalled.filter(|(_, since)| since.elapsed() >= UNCOMMITTED) else { continue };
        let (voters, failures) = (outbound.voters.borrow().clone(), timing.failures.lock().unwrap().clone());
        let (failed, served): (BTreeSet<_>, _) =
            voters.into_iter().partition(|it| failures.get(it) >= Some(&since));
        if let Some(successor) = failed.first().filter(|_| !is_majority(raft, &served)) {
            tracing::warn!(group = %history.group, event = "quorum", "the leader gives way: its entries do not reach a majority");
            timing.hands_over(own.vote);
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
