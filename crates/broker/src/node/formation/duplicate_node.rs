//! Detects another process with this node's id: a copy of this node with its data directory, as when a machine is
//! cloned, or a new node that was given the same id by mistake.
//!
//! Both would vote under one id, and each could win the same term with a majority of its own.

use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use milena_config::BrokerConfig;
use milena_peer::PeerSecurity;
use milena_peer::message::{HelloRequest, HelloResponse, Stage};

use super::{Answer, JoinService, NewNode, Refusal};

/// Longest wait for nodes that do not answer. The others answer within one round trip.
const TIMEOUT: Duration = Duration::from_millis(300);

/// Refuses to start a second process with this node's id. A killed predecessor does not answer any more, even if the
/// cluster still considers it alive. If no node answers, nothing is known, but without them this node cannot win an
/// election either.
pub(super) async fn check(config: &BrokerConfig, join_service: &JoinService) -> Result<(), Refusal> {
    let quorum = config.quorum();
    let voters = quorum.voters.iter().map(|voter| &voter.address);
    // Without an address, so that the others do not send messages for the other process here.
    let request = HelloRequest { address: String::new(), is_returning: true, ..join_service.introduction() };
    let asked = voters.chain(&quorum.bootstrap_servers);
    let mut answers: FuturesUnordered<_> =
        asked.map(|address| join_service.security.hello(address, request.clone(), TIMEOUT)).collect();
    while let Some(response) = answers.next().await {
        // The first answer that names a process is enough.
        if let Some(found) = response.ok().and_then(|response| found(join_service, &response)) {
            return found;
        }
    }
    Ok(())
}

/// The result of one response; `None` if it says nothing about this node.
fn found(join_service: &JoinService, response: &HelloResponse) -> Option<Result<(), Refusal>> {
    let own = &join_service.incarnation.0[..];
    // The address may now belong to another cluster, which has a node with the same id.
    if response.cluster_id != join_service.cluster_id() {
        return None;
    }
    if response.incarnation == own || response.incumbent.is_empty() {
        return None;
    }
    if response.incumbent == own {
        return Some(Ok(()));
    }
    let peer = response.peers.iter().find(|peer| peer.node == join_service.node.0);
    let address = peer.map(|peer| peer.address.clone()).unwrap_or_default();
    Some(Err(Refusal::IdInUse { node: join_service.node.0, address }))
}

/// Asks the node that a running cluster has at a newcomer's id: an empty directory does not mean that the old one was
/// lost. `None` if no node with this id and cluster answers there. After a quick restart the newcomer itself may
/// answer.
pub(super) async fn incumbent(me: &NewNode, answers: &[Answer], security: &PeerSecurity) -> Option<Answer> {
    let members = answers.iter().filter_map(|answer| answer.response.as_ref().ok());
    let (cluster_id, address) =
        members.filter(|response| response.stage() == Stage::Formed).find_map(|response| {
            let known =
                response.peers.iter().find(|peer| peer.node == me.node && !peer.address.is_empty())?;
            Some((&response.cluster_id, &known.address))
        })?;
    let response = security.hello(address, HelloRequest::default(), TIMEOUT).await.ok()?;
    let is_incumbent = response.node == me.node && response.cluster_id == *cluster_id;
    is_incumbent.then(|| Answer { address: address.clone(), response: Ok(response) })
}
