//! Starts a node again whose memory no longer fits the cluster: its metadata is rolled back, or its registration was
//! taken. A start already knows how to rebuild everything.

use std::sync::OnceLock;

use milena_server_common::events::timeline::Timeline;
use tracing::{error, warn};

static RESTART: OnceLock<fn() -> std::io::Error> = OnceLock::new();

/// Sets the function that replaces this process by a new one; it returns only if it fails. Without one, a node that
/// must start again fails instead.
pub fn restart_with(restart: fn() -> std::io::Error) {
    RESTART.get_or_init(|| restart);
}

/// Starts again. If that is not possible, returns why the node fails.
pub(crate) async fn because(reason: &str, timeline: &Timeline) -> String {
    if let Some(restart) = RESTART.get() {
        warn!(reason, event = "node", "the node starts again");
        timeline.write().await;
        let error = restart();
        error!(%error, "the node cannot start itself");
    }
    format!("{reason}; start this node again")
}
