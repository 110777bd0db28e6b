//! The setting `milena.peer.security` in the metadata. A change of it is refused if it would separate nodes.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use milena_metadata::{Image, Resource};
use milena_peer::message::HelloRequest;
use milena_peer::security::Mode;
use milena_quorum::NodeId;
use milena_wire::ErrorCode;

use crate::Explained;
use crate::{Members, releases};

pub const SETTING: &str = "milena.peer.security";
/// Longest wait for the answer of a node.
const TIMEOUT: Duration = Duration::from_secs(1);
/// Kafka's code of the resource type for settings of brokers.
pub const BROKER: i8 = 4;

/// What the cluster's metadata says for `node`, if anything.
pub fn of_cluster(image: &Image, node: NodeId) -> Option<Mode> {
    [Resource::Broker(node.to_string()), Resource::ALL_BROKERS]
        .iter()
        .find_map(|resource| image.overrides(resource).get(SETTING)?.parse().ok())
}

/// What a node says about its connections.
#[derive(Debug, Clone, PartialEq, Eq)]
struct NodeSecurity {
    mode: Mode,
    has_credentials: bool,
    /// Nodes to which it has opened unprotected connections.
    unprotected: Vec<NodeId>,
}

/// All nodes, with the answers of those that have answered.
type Nodes = BTreeMap<NodeId, Option<NodeSecurity>>;

async fn ask(members: &Members, image: &Image) -> Nodes {
    let Some(peers) = &members.peers else { return Nodes::new() };
    let own = members.groups[0].node_id();
    let asked = releases::nodes(members, image).await.into_iter().map(|node| async move {
        if node == own {
            let security = peers.security();
            let (mode, has_credentials) = (security.mode(), security.has_credentials());
            return (node, Some(NodeSecurity { mode, has_credentials, unprotected: security.plain_links() }));
        }
        let Some(address) = members.addresses.get(node) else { return (node, None) };
        let answer = peers.security().hello(&address, HelloRequest::default(), TIMEOUT).await.ok();
        let reported = answer.filter(|answer| answer.node == node.0).and_then(|answer| {
            Some(NodeSecurity {
                mode: answer.peer_security.parse().ok()?,
                has_credentials: answer.has_peer_credentials,
                unprotected: answer.unprotected.into_iter().map(NodeId).collect(),
            })
        });
        (node, reported)
    });
    join_all(asked).await.into_iter().collect()
}

/// Why the mode cannot become `next` now; `None` if it can. A node that still requires protection would neither let others
/// in without it nor hear of the change.
fn obstacle(nodes: &Nodes, next: Option<Mode>) -> Option<String> {
    let requires = |reported: &NodeSecurity| reported.mode == Mode::Require;
    for (node, reported) in nodes {
        let Some(reported) = reported else {
            let can_matter =
                next == Some(Mode::Require) || nodes.values().flatten().any(|it| it.mode >= Mode::Prefer);
            if can_matter && next != Some(Mode::Prefer) {
                return Some(format!(
                    "node {node} does not answer: start it, or unregister it, and try again"
                ));
            }
            continue;
        };
        match next {
            Some(Mode::Require) if !reported.has_credentials => {
                return Some(format!(
                    "node {node} cannot prove who it is: set milena.peer.secret there and restart it"
                ));
            }
            Some(Mode::Require) if let Some(to) = reported.unprotected.first() => {
                return Some(format!(
                    "the connection from node {node} to node {to} is not protected yet: set {SETTING}=prefer first, and \
                     wait some seconds"
                ));
            }
            Some(Mode::Require | Mode::Prefer) => {}
            _ if requires(reported) => {
                return Some(format!("node {node} requires protection: set {SETTING}=prefer first"));
            }
            _ => {}
        }
    }
    None
}

/// Why the setting must not be changed to `value` now, or be removed if that is `None`.
pub async fn refusal(members: &Members, image: &Image, value: Option<&str>) -> Option<Explained> {
    // An invalid value is refused elsewhere, and `auto` leaves the decision to each node.
    let next = value.and_then(|value| value.trim().parse().ok());
    let reason = obstacle(&ask(members, image).await, next)?;
    Some(Explained::new(ErrorCode::InvalidConfig, reason))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn change_waits_for_the_nodes_that_it_would_separate() {
        use Mode::{Allow, Off, Prefer, Require};
        let reported = |mode, has_credentials, unprotected: &[u64]| {
            let unprotected = unprotected.iter().copied().map(NodeId).collect();
            Some(NodeSecurity { mode, has_credentials, unprotected })
        };
        let (ready, requires) = (reported(Prefer, true, &[]), reported(Require, true, &[]));
        let silent = "node 2 does not answer: start it, or unregister it, and try again";
        for (other, next, want) in [
            (ready.clone(), Some(Require), None),
            (
                reported(Prefer, true, &[1]),
                Some(Require),
                Some(
                    "the connection from node 2 to node 1 is not protected yet: set milena.peer.security=prefer first, and \
                 wait some seconds",
                ),
            ),
            (
                reported(Off, false, &[]),
                Some(Require),
                Some("node 2 cannot prove who it is: set milena.peer.secret there and restart it"),
            ),
            (None, Some(Require), Some(silent)),
            (None, Some(Off), Some(silent)),
            (None, Some(Prefer), None),
            (requires.clone(), Some(Prefer), None),
            (
                requires.clone(),
                Some(Allow),
                Some("node 2 requires protection: set milena.peer.security=prefer first"),
            ),
            (requires, None, Some("node 2 requires protection: set milena.peer.security=prefer first")),
            (ready.clone(), Some(Off), None),
        ] {
            let nodes = Nodes::from([(NodeId(1), ready.clone()), (NodeId(2), other.clone())]);
            assert_eq!(obstacle(&nodes, next).as_deref(), want, "{other:?} to {next:?}");
        }
    }
}
