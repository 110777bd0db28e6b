//! Forms the Raft group `schemas` once the metadata names its founders. Until then it has no log and sends nothing.

use std::collections::BTreeSet;
use std::time::Duration;

use milena_cluster::{Controller, Members, raft_status};
use milena_metadata::Refusal;
use milena_metadata::decide::registry;
use milena_quorum::NodeId;
use tokio::time::{Instant, sleep, timeout};
use tracing::{debug, info};

/// Interval between the steps.
const INTERVAL: Duration = Duration::from_millis(10);
/// The coordinator forms the group, and the other founders only after this time, so that votes are not split.
const COORDINATOR_FIRST: Duration = Duration::from_secs(1);
/// Longest wait for one step.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Every node runs this. After the formation it keeps the members equal to those of `coordination`.
pub async fn form(members: Members, controller: Controller) {
    let stage = || controller.image().registry().clone();
    if members.metadata.changes().wait_for(|_| !stage().founders.is_empty()).await.is_err() {
        return;
    }
    let since = Instant::now();
    while !stage().is_formed {
        let [leads, coordinates] =
            [&members.schemas, &members.groups[1]].map(|it| it.leader().borrow().is_self);
        if leads {
            let _ = controller.change(|image| Ok::<_, Refusal>(registry::formed(image))).await;
        } else if coordinates || since.elapsed() > COORDINATOR_FIRST {
            let _ =
                timeout(TIMEOUT, found(&members, stage().founders.into_iter().map(NodeId).collect())).await;
        }
        sleep(INTERVAL).await;
    }
    members.follow_coordination(&members.schemas).await;
}

/// A founder that returns with an empty disk passes this stage while it reads the log, so it catches up first.
async fn found(members: &Members, founders: BTreeSet<NodeId>) {
    let raft = &members.schemas;
    if founders.contains(&raft.node_id())
        && !raft.is_formed()
        && raft_status::catch_up(&members.groups[0], members.peers.as_ref()).await
        && !members.metadata.image().registry().is_formed
    {
        match raft.form(&founders).await {
            Ok(()) => info!(group = %raft.id(), ?founders, "Raft group formed for the schema registry"),
            Err(error) => debug!(group = %raft.id(), %error, "Raft group not formed yet"),
        }
    }
}
