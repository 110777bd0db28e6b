//! Holds back responses that name a broker while it is being replaced.
//!
//! A client that has lost a connection asks other brokers at once, often before they know of the failure. If the
//! response still names the dead broker, most clients wait for 100 ms; librdkafka accepts any response that names a
//! leader and asks again only a second later. A failover takes tens of milliseconds.

use std::collections::BTreeSet;
use std::time::Duration;

use milena_cluster::Cluster;
use milena_metadata::BrokerId;
use tokio::time::timeout;

/// Longest delay of a response: longer than an election on a busy disk, and short enough that a client with a short
/// time-out does not go to another broker.
const MAX_DELAY: Duration = Duration::from_millis(300);

/// Interval between checks without notifications.
const CHECK_INTERVAL: Duration = Duration::from_millis(25);

/// The brokers that a response would name; `None` while there is none to name.
pub(crate) type NamedBrokers = Option<BTreeSet<BrokerId>>;

/// Whether the response cannot depend on the failure of another broker, so that it can be sent at once.
pub(crate) fn is_independent(cluster: &Cluster, named: impl Fn() -> NamedBrokers) -> bool {
    cluster.liveness.is_none() || named().is_some_and(|named| named.iter().all(|id| *id == cluster.broker_id))
}

/// Checks whether the brokers in `named` are alive, and waits while one of them is failing.
pub(crate) async fn wait(cluster: &Cluster, named: impl Fn() -> NamedBrokers) {
    let Some(liveness) = &cluster.liveness else { return };
    let mut peers = liveness.peers();
    let mut applied = cluster.view.indexes();
    let mut coordinator = cluster.coordination_raft.leader();
    liveness.probe(named().into_iter().flatten()).await;
    let settled = async {
        while named().is_none_or(|named| liveness.dying().iter().any(|id| named.contains(id))) {
            let changed = tokio::select! {
                changed = peers.changed() => changed,
                changed = applied.changed() => changed,
                changed = coordinator.changed() => changed,
                // There is no notification when a silent broker responds again.
                () = tokio::time::sleep(CHECK_INTERVAL) => Ok(()),
            };
            // The broker is shutting down.
            if changed.is_err() {
                return;
            }
        }
    };
    let _ = timeout(MAX_DELAY, settled).await;
}
