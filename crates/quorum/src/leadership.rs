//! Publishes the leader and the voters of a group, and stops the heartbeats of a node without peers.

use crate::candidacy::Candidacy;
use crate::status::LeaderInfo;
use crate::types::{LogId, Membership, Raft};
use milena_state_machine::{GroupId, NodeId};
use openraft::ServerState;
use openraft::async_runtime::WatchReceiver;
use openraft::vote::RaftLeaderId;
use std::collections::BTreeSet;
use tokio::sync::watch;

/// Follows a group until it stops.
///
/// A leader is announced with `is_self` only when the first entry of its own term is applied: then its state holds
/// everything that was committed before, and it may act on that state.
pub(crate) async fn follow(
    group: GroupId,
    me: NodeId,
    raft: Raft,
    candidacy: Candidacy,
    mut applied: watch::Receiver<Option<LogId>>,
    (sender, voters): (watch::Sender<LeaderInfo>, watch::Sender<BTreeSet<NodeId>>),
) {
    let mut metrics = raft.server_metrics();
    loop {
        let (leader, term, leads, alone) = {
            let now = metrics.borrow_and_update();
            let term = now.vote.leader_id().term();
            let leads = now.state == ServerState::Leader && now.current_leader == Some(me);
            let membership = now.membership_config.membership();
            let current: BTreeSet<NodeId> = membership.voter_ids().collect();
            if *voters.borrow() != current {
                voters.send_replace(current);
            }
            let in_force = now.membership_config.log_id().map_or(0, |at| at.index());
            candidacy.in_force(in_force, membership.voter_ids().any(|voter| voter != me));
            (now.current_leader, term, leads, is_alone(me, membership))
        };
        if leads {
            tracing::trace!(target: crate::STEPS, %group, term, "leads");
        }
        raft.runtime_config().heartbeat(!alone);
        let ready = |applied: &Option<LogId>| applied.is_some_and(|at| at.committed_leader_id().term >= term);
        if leads && !ready(&applied.borrow()) {
            announce(group, &sender, LeaderInfo { leader, term, is_self: false }, alone);
            tokio::select! {
                changed = metrics.changed() => if changed.is_err() { break },
                waited = applied.wait_for(ready) => if waited.is_err() { break },
            }
            continue;
        }
        announce(group, &sender, LeaderInfo { leader, term, is_self: leads }, alone);
        if metrics.changed().await.is_err() {
            break;
        }
    }
    sender.send_modify(|info| *info = LeaderInfo { leader: None, term: info.term, is_self: false });
}

fn announce(group: GroupId, sender: &watch::Sender<LeaderInfo>, info: LeaderInfo, is_alone: bool) {
    let changed = sender.send_if_modified(|current| std::mem::replace(current, info) != info);
    // A node without other members always leads, so operators learn nothing from this line.
    if changed && is_alone {
        tracing::debug!(%group, term = info.term, is_self = info.is_self, "group leader");
    } else if changed {
        tracing::info!(%group, leader = ?info.leader, term = info.term, is_self = info.is_self, "group leader");
    }
}

/// Whether `me` is the only member of the group.
pub(crate) fn is_alone(me: NodeId, membership: &Membership) -> bool {
    membership.nodes().map(|(id, ())| *id).eq([me]) && membership.voter_ids().eq([me])
}
