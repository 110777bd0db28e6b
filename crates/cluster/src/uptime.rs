//! Tells whether a Raft group may have forgotten entries. A node forgets only while it is stopped or rolled back, and
//! every majority has a voter with each committed entry.

use std::collections::BTreeSet;
use std::future::ready;
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt};
use milena_quorum::{GroupStatus, NodeId};

use crate::{Members, releases};

/// Whether the leader, whose `status` this is, surely has all entries that were committed in the last `period`.
pub async fn remembers(members: &Members, status: &GroupStatus, period: Duration) -> bool {
    have_run(members, status, &status.voters, status.voters.len() / 2 + 1, period).await
}

/// Whether all `nodes` have the leader's history, and have finished any rollback.
pub async fn have_joined(members: &Members, status: &GroupStatus, nodes: &BTreeSet<NodeId>) -> bool {
    have_run(members, status, nodes, nodes.len(), Duration::ZERO).await
}

/// Whether `needed` of the `nodes` follow the leader, and have run for longer than `period`.
async fn have_run(
    members: &Members,
    status: &GroupStatus,
    nodes: &BTreeSet<NodeId>,
    needed: usize,
    period: Duration,
) -> bool {
    let answers = FuturesUnordered::new();
    for &node in nodes {
        if status.leader == Some(node)
            || status.replicas.get(&node).is_some_and(|it| it.matched_index.is_some())
        {
            answers.push(async move {
                releases::ask_one(members, node).await.said.is_some_and(|it| it.up_for > period)
            });
        }
    }
    answers.filter_map(|has_run| ready(has_run.then_some(()))).take(needed).count().await == needed
}
