//! Keeps a restarted broker fenced until clients have forgotten its old IP address (`milena.restart.delay.ms`). It copies
//! records and answers new clients meanwhile.

use std::time::{Duration, SystemTime};

use milena_cluster::Committed;
use milena_config::BrokerConfig;
use milena_controller::stops::has_too_few;
use milena_metadata::{BrokerId, Image, Topic};
use tracing::info;

/// What is left of the delay after an orderly stop at time `stopped`.
pub(crate) fn remaining(config: &BrokerConfig, stopped: Option<SystemTime>) -> Option<Duration> {
    let delay = Duration::from_millis(config.restart_delay_ms() as u64);
    delay
        .checked_sub(milena_host::clock::wall().duration_since(stopped?).unwrap_or_default())
        .filter(|it| !it.is_zero())
}

/// Whether the cluster or one of its partitions cannot do without the fenced broker `id`.
pub(crate) fn is_needed(image: &Image, id: BrokerId) -> bool {
    image.live_brokers().next().is_none() || is_needed_by_partition(image, id)
}

/// Whether a partition cannot do without it.
pub(crate) fn is_needed_by_partition(image: &Image, id: BrokerId) -> bool {
    image
        .topics()
        .flat_map(Topic::iter)
        .any(|(_, it)| it.replicas.contains(&id) && has_too_few(it, |other| image.is_active(other)))
}

/// Waits for `delay`, or until the broker is needed.
pub(crate) async fn wait(committed: &Committed, id: BrokerId, delay: Duration) {
    let delay_ms = delay.as_millis() as u64;
    info!(delay_ms, event = "fencing", "the broker stays fenced for the rest of milena.restart.delay.ms");
    let mut changes = committed.changes();
    let needed = async { while !is_needed(&committed.image(), id) && changes.changed().await.is_ok() {} };
    let _ = tokio::time::timeout(delay, needed).await;
}
