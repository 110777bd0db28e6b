//! Whether connections between nodes are protected: follows `milena.peer.security` in the metadata, and requires
//! protection as soon as every node can give it.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use milena_cluster::peer_security::{self, BROKER, SETTING, of_cluster};
use milena_cluster::{Committed, Controller, Members};
use milena_metadata::decide::configs::{self, Alteration, Target};
use milena_metadata::{BrokerId, Refusal, Resource};
use milena_peer::Peers;
use milena_peer::security::Mode;
use milena_quorum::NodeId;
use milena_server_common::settings::Settings;
use tracing::{debug, info, warn};

/// Interval at which nodes check whether others can protect connections by now.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// Checks after which a node that still accepts unprotected connections logs a warning.
const CHECKS_TO_WARNING: u32 = 6;

/// Follows the committed metadata while it is polled. `configured` is the mode in the node's own settings. `store` may
/// block: it records for the next start whether protection is required.
pub async fn follow<E: Display + Send + 'static>(
    committed: Committed,
    node: NodeId,
    peers: Peers,
    configured: Option<Mode>,
    store: impl Fn(bool) -> Result<(), E> + Clone + Send + 'static,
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
            let store = store.clone();
            let note = move || store(now == Mode::Require);
            if let Ok(Err(error)) = milena_host::thread::spawn_blocking(note).await {
                warn!(%error, "protection of connections between nodes not noted for the next start");
            }
        }
        tokio::select! {
            changed = changes.changed() => if changed.is_err() { return },
            () = tokio::time::sleep(CHECK_INTERVAL), if now == Mode::Prefer => peers.protect_more().await,
        }
    }
}

/// Requires protection while this node is the controller, as soon as every node supports it, unless a setting names a mode.
pub async fn require_when_possible(
    members: Members,
    committed: Committed,
    controller: Controller,
    settings: Arc<Settings>,
) {
    let Some(peers) = members.peers.clone().filter(|peers| peers.security().has_credentials()) else {
        return;
    };
    let mut checks = 0_u32;
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        checks = checks.saturating_add(1);
        let image = committed.image();
        let is_open = settings.broker().peer_security() == "auto"
            && image.overrides(&Resource::ALL_BROKERS).get(SETTING).is_none()
            && peers.security().mode() >= Mode::Prefer;
        if is_open && checks == CHECKS_TO_WARNING && peers.security().mode() == Mode::Prefer {
            warn!(
                "the port for other nodes stays open to everyone until all nodes recognise each other; set \
                 milena.peer.secret to the same text on every node"
            );
        }
        if !is_open || image.cluster_id().is_none() || !members.groups[0].leader().borrow().is_self {
            continue;
        }
        if let Some(refusal) = peer_security::refusal(&members, &image, Some(Mode::Require.name())).await {
            debug!(reason = refusal.message, "protection of connections between nodes is not required yet");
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
