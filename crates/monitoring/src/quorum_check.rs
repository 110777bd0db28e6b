//! The part of `milena cluster verify` about the Raft groups: each member verifies its files, and their states are
//! compared.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::Duration;

use futures_util::future::join_all;
use milena_cluster::Members;
use milena_peer::message::StatusRequest;
use milena_quorum::{GroupHandle, NodeId};
use milena_reports::verification::Verification;

/// Longest wait for a member.
const TIMEOUT: Duration = Duration::from_secs(4);
/// Members store their state a moment after each other, so they are asked this often for one of the same index.
const ATTEMPTS: usize = 6;
const PAUSE: Duration = Duration::from_millis(300);

pub(crate) async fn verify(members: &Members) -> Verification {
    let groups = members.groups.iter().chain([&members.share, &members.schemas]);
    let checks = groups.flat_map(|group| {
        let status = group.status();
        status
            .voters
            .into_iter()
            .chain(status.learners)
            .map(move |node| async move { (node, check(members, group, node).await) })
    });
    let (mut damage, mut unchecked) = (BTreeSet::new(), BTreeMap::new());
    for (node, found) in join_all(checks).await {
        match found {
            Ok(found) => damage.extend(found.iter().map(|it| format!("node {node}: {it}"))),
            Err(why) => _ = unchecked.insert(node, format!("node {node}: {why}")),
        }
    }
    Verification {
        is_done: true,
        damage: Vec::from_iter(damage),
        unchecked: unchecked.into_values().collect(),
        ..Verification::default()
    }
}

/// The damage of one member.
async fn check(members: &Members, group: &GroupHandle, node: NodeId) -> Result<Vec<String>, String> {
    let Some(peers) = members.peers.as_ref().filter(|_| node != group.node_id()) else {
        return Ok(group.verify_files().await);
    };
    for _ in 0..ATTEMPTS {
        let own: HashMap<_, _> = group.state_sums().into_iter().collect();
        let request = StatusRequest { group: group.id().0.into(), verifies: true };
        let mut answer = peers.status(node, request, TIMEOUT).await.map_err(|error| error.to_string())?;
        let common = own.keys().filter(|index| answer.state_sums.contains_key(index)).max();
        if let Some(index) = common.filter(|index| own[index] != answer.state_sums[index]) {
            answer.damage.push(format!(
                "its state of the group {} at index {index} differs from that of node {}",
                group.id(),
                group.node_id()
            ));
        }
        if common.is_some() || !answer.damage.is_empty() {
            return Ok(answer.damage);
        }
        tokio::time::sleep(PAUSE).await;
    }
    Err(format!("its state of the group {} was not compared: it lags", group.id()))
}
