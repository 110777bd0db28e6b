//! Whether connections between nodes are protected: follows `milena.peer.security` in the metadata, requires protection
//! as soon as every node can give it, and refuses changes that would separate nodes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use milena_metadata::decide::configs::{self, Alteration, Target};
use milena_metadata::{BrokerId, Image, Refusal, Resource};
use milena_peer::Peers;
use milena_peer::message::HelloRequest;
use milena_peer::security::Mode;
use milena_quorum::NodeId;
use milena_wire::ErrorCode;
use tracing::{debug, info, warn};

use super::{Committed, Controller, Members, levels};
use crate::error::Explained;
use crate::replicas::data_dir::DataDir;
use crate::settings::Settings;

/// The setting.
pub(crate) const SETTING: &str = "milena.peer.security";
/// Longest wait for the answer of a node.
const PATIENCE: Duration = Duration::from_secs(1);
/// Interval at which nodes check whether others can protect connections by now.
const LOOK: Duration = Duration::from_secs(5);
/// Checks after which a node that still accepts unprotected connections says so.
const LOOKS_TO_WARNING: u32 = 6;
/// Kafka's code of the resource type for settings of brokers.
pub(crate) const BROKER: i8 = 4;

/// What the cluster's metadata says for `node`, if anything.
pub(crate) fn of_cluster(image: &Image, node: NodeId) -> Option<Mode> {
    [Resource::Broker(node.to_string()), Resource::ALL_BROKERS]
        .iter()
        .find_map(|resource| image.overrides(resource).get(SETTING)?.parse().ok())
}

/// Follows the committed metadata while it is polled, and keeps a note of the mode for the next start. `configured` is the
/// mode in the node's own settings.
pub(crate) async fn follow(
    committed: Committed,
    node: NodeId,
    peers: Peers,
    configured: Option<Mode>,
    data_dir: Arc<DataDir>,
) {
    let (mut changes, mut unless_set, mut noted) = (committed.changes(), peers.security().mode(), None);
    loop {
        changes.borrow_and_update();
        let (before, set) = (peers.security().mode(), of_cluster(&committed.image(), node));
        if set.is_some_and(|mode| mode != Mode::Require) {
            // Nodes without a proof may have joined by the time that the setting is removed.
            unless_set = configured.unwrap_or(Mode::Prefer);
        }
        peers.protect(set.unwrap_or(unless_set));
        let now = peers.security().mode();
        if before != now {
            info!(%before, %now, "protection of connections between nodes changed");
        }
        if noted.replace(now) != Some(now) {
            let data_dir = Arc::clone(&data_dir);
            let note = move || data_dir.write_peers_protected(now == Mode::Require);
            if let Ok(Err(error)) = tokio::task::spawn_blocking(note).await {
                warn!(%error, "protection of connections between nodes not noted for the next start");
            }
        }
        tokio::select! {
            changed = changes.changed() => if changed.is_err() { return },
            () = tokio::time::sleep(LOOK), if now == Mode::Prefer => peers.protect_more().await,
        }
    }
}

/// What a node says about its connections.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Said {
    /// `None` of an earlier release.
    mode: Option<Mode>,
    has_credentials: bool,
    /// Nodes to which it has opened unprotected connections.
    unprotected: Vec<NodeId>,
}

/// All nodes, with what those said that have answered.
type Nodes = BTreeMap<NodeId, Option<Said>>;

async fn ask(members: &Members, image: &Image) -> Nodes {
    let Some(peers) = &members.peers else { return Nodes::new() };
    let own = members.groups[0].node_id();
    let asked = levels::nodes(members, image).await.into_iter().map(|node| async move {
        if node == own {
            let security = peers.security();
            let (mode, has_credentials) = (Some(security.mode()), security.has_credentials());
            return (node, Some(Said { mode, has_credentials, unprotected: security.plain_links() }));
        }
        let Some(address) = members.addresses.get(node) else { return (node, None) };
        let answer = peers.security().hello(&address, HelloRequest::default(), PATIENCE).await.ok();
        let said = answer.filter(|answer| answer.node == node.0).map(|answer| Said {
            mode: answer.peer_security.parse().ok(),
            has_credentials: answer.has_peer_credentials,
            unprotected: answer.unprotected.into_iter().map(NodeId).collect(),
        });
        (node, said)
    });
    join_all(asked).await.into_iter().collect()
}

/// Why the mode cannot become `next` now; `None` if it can. A node that still requires protection would neither let others
/// in without it nor hear of the change.
fn obstacle(nodes: &Nodes, next: Option<Mode>) -> Option<String> {
    let requires = |said: &Said| said.mode == Some(Mode::Require);
    for (node, said) in nodes {
        let Some(said) = said else {
            let can_matter = next == Some(Mode::Require)
                || nodes.values().flatten().any(|it| it.mode >= Some(Mode::Prefer));
            if can_matter && next != Some(Mode::Prefer) {
                return Some(format!(
                    "node {node} does not answer: start it, or unregister it, and try again"
                ));
            }
            continue;
        };
        match next {
            Some(Mode::Require) if !said.has_credentials => {
                return Some(format!(
                    "node {node} cannot prove who it is: set milena.peer.secret there and restart it"
                ));
            }
            Some(Mode::Require) if let Some(to) = said.unprotected.first() => {
                return Some(format!(
                    "the connection from node {node} to node {to} is not protected yet: set {SETTING}=prefer first, and \
                     wait some seconds"
                ));
            }
            Some(Mode::Require | Mode::Prefer) => {}
            _ if requires(said) => {
                return Some(format!("node {node} requires protection: set {SETTING}=prefer first"));
            }
            _ => {}
        }
    }
    None
}

/// Why the setting must not be changed to `value` now, or be removed if that is `None`.
pub(crate) async fn refusal(members: &Members, image: &Image, value: Option<&str>) -> Option<Explained> {
    // What is no mode is refused elsewhere, and `auto` leaves the decision to each node.
    let next = value.and_then(|value| value.trim().parse().ok());
    let reason = obstacle(&ask(members, image).await, next)?;
    Some(Explained::new(ErrorCode::InvalidConfig, reason))
}

/// Requires protection while this node is the controller, as soon as every node can give it and no one has said otherwise.
pub(crate) async fn require_when_possible(
    members: Members,
    committed: Committed,
    controller: Controller,
    settings: Arc<Settings>,
) {
    let Some(peers) = members.peers.clone().filter(|peers| peers.security().has_credentials()) else {
        return;
    };
    let mut looks = 0_u32;
    loop {
        tokio::time::sleep(LOOK).await;
        looks = looks.saturating_add(1);
        let image = committed.image();
        let is_open = settings.broker().peer_security() == "auto"
            && image.overrides(&Resource::ALL_BROKERS).get(SETTING).is_none()
            && peers.security().mode() >= Mode::Prefer;
        if is_open && looks == LOOKS_TO_WARNING && peers.security().mode() == Mode::Prefer {
            warn!(
                "the port for other nodes stays open to everyone until all nodes recognise each other; set \
                 milena.peer.secret to the same text on every node"
            );
        }
        if !is_open || image.cluster_id().is_none() || !members.groups[0].leader().borrow().is_self {
            continue;
        }
        if let Some(reason) = obstacle(&ask(&members, &image).await, Some(Mode::Require)) {
            debug!(reason, "protection of connections between nodes is not required yet");
            continue;
        }
        let value = Some(Mode::Require.name().to_owned());
        let target = Target { code: BROKER, name: String::new() };
        let alteration = [Alteration { target, operations: vec![(SETTING.to_owned(), 0, value)] }];
        let node = BrokerId(members.groups[0].node_id().0 as i32);
        let config = settings.broker().clone();
        let changed = controller
            .change(|image| {
                Ok::<_, Refusal>(configs::alter_incrementally(image, &config, node, &alteration, false))
            })
            .await;
        match changed {
            Ok(_) => info!("every node can protect its connections to others, and has to from now on"),
            Err(error) => warn!(%error, "protection of connections between nodes is not required"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn change_waits_for_the_nodes_that_it_would_separate() {
        use Mode::{Allow, Off, Prefer, Require};
        let said = |mode, has_credentials, unprotected: &[u64]| {
            let unprotected = unprotected.iter().copied().map(NodeId).collect();
            Some(Said { mode: Some(mode), has_credentials, unprotected })
        };
        let (ready, requires) = (said(Prefer, true, &[]), said(Require, true, &[]));
        let silent = "node 2 does not answer: start it, or unregister it, and try again";
        for (other, next, want) in [
            (ready.clone(), Some(Require), None),
            (
                said(Prefer, true, &[1]),
                Some(Require),
                Some(
                    "the connection from node 2 to node 1 is not protected yet: set milena.peer.security=prefer first, and \
                 wait some seconds",
                ),
            ),
            (
                said(Off, false, &[]),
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
