//! Asks the leaders of all Raft groups to readmit this voter, which has lost its log.
//! [`milena_quorum::GroupHandle::readmit`] decides. The node stores nothing before, so after a crash it asks again.

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use milena_peer::Peers;
use milena_peer::message::{ReadmitRequest, StatusRequest};
use milena_quorum::{GroupId, NodeId};

use super::{JoinService, LEADER_TIMEOUT};

/// Succeeds if this node may start its Raft groups. The error says what is missing.
pub(super) async fn ask(own: &JoinService, peers: &Peers) -> Result<(), String> {
    let mut groups = vec![GroupId::COORDINATION, GroupId::CLUSTER];
    while let Some(group) = groups.pop() {
        groups.extend(ask_group(own, peers, group).await?);
    }
    Ok(())
}

/// Asks all nodes, since one that was replaced may still call itself the leader. Returns the further groups to ask.
async fn ask_group(own: &JoinService, peers: &Peers, group: GroupId) -> Result<Vec<GroupId>, String> {
    let ask_if_leader = |node: NodeId| async move {
        let group = u32::from(group.0);
        let status = peers.status(node, StatusRequest { group, verifies: false }, LEADER_TIMEOUT).await;
        if status.is_ok_and(|it| it.leader == Some(node.0)) {
            let request = ReadmitRequest { group, node: own.node.0, address: own.address.clone() };
            return Some(peers.readmit(node, request, LEADER_TIMEOUT).await);
        }
        None
    };
    let mut answers: FuturesUnordered<_> = own.addresses.all().into_keys().map(ask_if_leader).collect();
    let mut reason = "no leader answers; a majority of its voters must run with their data".to_owned();
    while let Some(answer) = answers.next().await {
        match answer {
            Some(Ok(it)) if it.is_readmitted => {
                return Ok(it.further_groups.into_iter().map(|id| GroupId(id as u8)).collect());
            }
            Some(Ok(it)) => reason = it.obstacle,
            Some(Err(error)) => reason = error.to_string(),
            None => {}
        }
    }
    Err(format!("the Raft group {group} to readmit this voter, which has lost its log: {reason}"))
}
