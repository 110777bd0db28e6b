//! Removes delegation tokens that have expired, while this node is the controller.

use std::sync::Arc;
use std::time::Duration;

use milena_cluster::{Committed, Controller, Members};
use milena_metadata::Refusal;
use milena_metadata::decide::delegation_tokens;
use milena_server_common::clock;
use milena_server_common::settings::Settings;
use tracing::{info, warn};

/// Looks at every `delegation.token.expiry.check.interval.ms`. An expired token is refused before it is removed.
pub async fn remove(members: Members, committed: Committed, controller: Controller, settings: Arc<Settings>) {
    let interval_ms = settings.broker().delegation_token_expiry_check_interval_ms().max(1) as u64;
    loop {
        tokio::time::sleep(Duration::from_millis(interval_ms)).await;
        let leads = || members.groups[0].leader().borrow().is_self;
        if !leads() || committed.image().delegation_tokens().next().is_none() {
            continue;
        }
        let now_ms = clock::unix_ms_for_ages();
        let remove = |image: &_| Ok::<_, Refusal>(delegation_tokens::remove_expired(image, now_ms));
        match controller.change(remove).await {
            Ok(changed) => {
                for token in changed.answer {
                    info!(id = token.id, owner = %token.owner, "delegation token removed: it has expired");
                }
            }
            Err(error) => warn!(%error, "expired delegation tokens not removed"),
        }
    }
}
