//! Ranks the successors of a Raft group's leader that is found dead.
//!
//! All survivors stop honouring the dead leader's lease and find the same order, so that one node campaigns and
//! the others vote. This takes milliseconds instead of an election time-out. They agree because each one reports where
//! its log ended when it learnt of the death, and all choose by these reports.
//!
//! If the death is certain (for example, a refused connection), they act at once. A silent leader is replaced when a
//! majority finds it silent, each by its own session time-out, which follows the delays measured on that machine.
//! Raft's fixed time-outs are longer and remain as the last resort. The votes are counted as usual.

use std::collections::BTreeMap;
use std::time::Duration;

use milena_peer::liveness::{DeathReport, Health, Liveness, LogEnd, PeerState};
use milena_quorum::{GroupHandle, NodeId};
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;
use tracing::info;

/// How long to wait for the reports of the others if the death is certain.
const REPORTS_WAIT: Duration = Duration::from_millis(5);

/// Monitors a group's leader until `shutdown`.
pub(super) async fn replace_dead_leaders(peers: Liveness, group: GroupHandle, shutdown: CancellationToken) {
    let mut health = peers.health();
    let mut leader = group.leader();
    loop {
        let dead = leader.borrow_and_update().leader.filter(|leader| {
            let state = health.borrow_and_update().get(leader).map(|peer| peer.state);
            state.is_some_and(PeerState::is_dead)
        });
        if let Some(dead) = dead {
            replace(&peers, &group, dead).await;
        }
        tokio::select! {
            () = shutdown.cancelled() => return,
            changed = health.changed() => if changed.is_err() { return },
            changed = leader.changed() => if changed.is_err() { return },
        }
    }
}

async fn replace(peers: &Liveness, group: &GroupHandle, dead: NodeId) {
    let successors = candidates(peers, group, dead).await;
    if let Some(rank) = successors.iter().position(|it| *it == group.node_id())
        && group.leader_died(dead, rank as u32)
    {
        info!(group = %group.id(), %dead, successor = %successors[0], "leader is dead, naming a successor");
    }
}

/// The voters that are alive, in the order in which they should campaign.
async fn candidates(peers: &Liveness, group: &GroupHandle, dead: NodeId) -> Vec<NodeId> {
    let me = group.node_id();
    let voters = group.status().voters;
    let mut health = peers.health();
    let mut leader = group.leader();
    let deadline = Instant::now() + REPORTS_WAIT;
    loop {
        let state = health.borrow_and_update().get(&dead).map(|peer| peer.state).unwrap_or_default();
        if !state.is_dead() || leader.borrow_and_update().leader != Some(dead) {
            return Vec::new();
        }
        let mut ends: BTreeMap<NodeId, Option<Option<LogEnd>>> = BTreeMap::new();
        {
            // A clone, because the calls below wait for tasks that change the value.
            let health = Health::clone(&health.borrow());
            let incarnation = health.get(&dead).and_then(|peer| peer.incarnation);
            let of_it = |report: &&DeathReport| report.incarnation == incarnation;
            for node in voters.iter().filter(|node| **node != dead) {
                let peer = health.get(node);
                if *node != me && !peer.is_some_and(|peer| peer.state == PeerState::Alive) {
                    continue;
                }
                let reported = peer
                    .and_then(|peer| peer.sightings.get(&dead).filter(of_it).map(|it| end(&it.ends, group)));
                let own = || peers.death_report(dead).map(|it| end(&it.ends, group));
                ends.insert(*node, if *node == me { own() } else { reported });
            }
        }
        let agreed = ends.values().filter(|reported| reported.is_some()).count();
        let majority = voters.len() / 2 + 1;
        let is_early = Instant::now() < deadline;
        // A minority cannot elect a leader; a failed attempt would only disturb a later election.
        let is_time = match state.is_evident() {
            true => ends.len() >= majority && (agreed == ends.len() || !is_early),
            false => agreed >= majority,
        };
        if is_time {
            if !state.is_evident() {
                ends.retain(|_, reported| reported.is_some());
            }
            let own = group.brief_status();
            let known = |(node, reported): (NodeId, Option<Option<LogEnd>>)| {
                let latest = match node == me {
                    true => own.last_log.map(|(term, index)| LogEnd { group: group.id(), term, index }),
                    false => end(&peers.ends(node), group),
                };
                (node, end_that_counts(reported.flatten(), latest, own.leader.term))
            };
            return rank(ends.into_iter().map(known).collect());
        }
        tokio::select! {
            () = sleep_until(deadline), if state.is_evident() && is_early => {}
            changed = health.changed() => if changed.is_err() { return Vec::new() },
            changed = leader.changed() => if changed.is_err() { return Vec::new() },
        }
    }
}

fn end(ends: &[LogEnd], group: &GroupHandle) -> Option<LogEnd> {
    ends.iter().copied().find(|end| end.group == group.id())
}

/// A node that is found dead may still win elections. A report from before its `term` then says nothing about the log, and
/// a successor that cannot win would depose it again and again.
fn end_that_counts(reported: Option<LogEnd>, latest: Option<LogEnd>, term: u64) -> Option<LogEnd> {
    reported.filter(|it| it.term >= term).or(reported.max(latest))
}

/// The longest log first, since others cannot win; among equal logs the lowest id.
fn rank(mut nodes: Vec<(NodeId, Option<LogEnd>)>) -> Vec<NodeId> {
    nodes.sort_by_key(|(node, end)| (std::cmp::Reverse(end.map(|end| (end.term, end.index))), *node));
    nodes.into_iter().map(|(node, _)| node).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use milena_quorum::GroupId;

    #[test]
    fn report_counts_unless_it_is_older_than_the_dead_leader() {
        let at = |term, index| Some(LogEnd { group: GroupId::CLUSTER, term, index });
        assert_eq!(end_that_counts(at(2, 26), at(2, 28), 2), at(2, 26));
        assert_eq!(end_that_counts(at(2, 26), at(5, 28), 7), at(5, 28));
        assert_eq!(end_that_counts(at(2, 26), at(2, 25), 7), at(2, 26));
        assert_eq!(end_that_counts(None, at(2, 25), 2), at(2, 25));
    }

    #[test]
    fn longest_log_campaigns_first_and_the_lowest_id_among_equals() {
        let at = |term, index| Some(LogEnd { group: GroupId::CLUSTER, term, index });
        for (nodes, want) in [
            (vec![(1, at(2, 7)), (3, at(2, 7))], vec![1, 3]),
            (vec![(1, at(2, 7)), (3, at(2, 8))], vec![3, 1]),
            // The later term wins, even with a shorter log.
            (vec![(1, at(2, 70)), (2, at(3, 8)), (3, None)], vec![2, 1, 3]),
        ] {
            let nodes = nodes.into_iter().map(|(node, end)| (NodeId(node), end)).collect();
            assert_eq!(rank(nodes), want.into_iter().map(NodeId).collect::<Vec<_>>());
        }
    }
}
