//! Lets requests wait while the coordinator corrects offsets, after a log has lost its end or a topic was restored.

use std::time::Duration;

use milena_cluster::Cluster;
use milena_coordinators::groups::Coordination;
use milena_group::{OffsetToCommit, Refusal};
use milena_metadata::Image;
use milena_wire::Uuid;
use tokio::time::{Instant, timeout};

/// Longest wait of one request. The client repeats it after that.
const WAIT: Duration = Duration::from_secs(2);
/// Longest attempt to learn whether a partition has got a leader.
const CATCH_UP: Duration = Duration::from_millis(500);

/// Waits until the metadata has no note that `concerns` the request.
pub(super) async fn wait(
    (coordination, cluster): (&Coordination, &Cluster),
    concerns: impl Fn(&Image) -> bool,
) -> Result<(), Refusal> {
    let is_free = || !concerns(&cluster.committed.image());
    if is_free() || timeout(WAIT, cluster.committed.changes().wait_for(|_| is_free())).await.is_ok() {
        return Ok(());
    }
    Err(if coordination.read().await.is_ok() { Refusal::Busy } else { Refusal::NotCoordinator })
}

/// Holds back a commit that the coordinator would lower afterwards. Producers do not wait for the coordinator, so the offset
/// may be that of a new record, and the group would process that twice.
pub(crate) async fn before_commit(
    parts @ (_, cluster): (&Coordination, &Cluster),
    offsets: &[OffsetToCommit],
) -> Result<(), Refusal> {
    let image = cluster.committed.image();
    // The note comes with the partition's next leader, and the client may know that before this broker does.
    let awaits_leader = |it: &OffsetToCommit| {
        let partition = image.partition(Uuid(it.topic_id.0), it.partition);
        partition.is_some_and(|it| it.leader.is_none() || it.recovering)
    };
    if offsets.iter().any(awaits_leader) {
        // Without a metadata quorum the partition gets no leader.
        let _ = cluster.controller.catch_up(Instant::now() + CATCH_UP).await;
    }
    let is_beyond = |image: &Image, it: &OffsetToCommit| {
        image.lost_end(Uuid(it.topic_id.0), it.partition).is_some_and(|lost| it.offset > lost.end.0)
    };
    wait(parts, |image| offsets.iter().any(|it| is_beyond(image, it))).await
}
