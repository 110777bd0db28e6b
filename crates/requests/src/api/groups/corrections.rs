//! Lets requests wait while the coordinator corrects offsets: after a log has lost its end, or a topic was restored or
//! created again.

use std::time::Duration;

use milena_cluster::Cluster;
use milena_coordinators::groups::Coordination;
use milena_group::{Groups, OffsetToCommit, Refusal};
use milena_metadata::Image;
use milena_wire::Uuid;
use tokio::time::{Instant, timeout_at};

/// Longest wait of one request. The client repeats it after that.
const WAIT: Duration = Duration::from_secs(2);
/// Longest attempt to learn whether a partition has got a leader.
const CATCH_UP: Duration = Duration::from_millis(500);

/// Waits until the metadata has no note that `concerns` the request.
pub(super) async fn wait(
    (coordination, cluster): (&Coordination, &Cluster),
    began: Instant,
    concerns: impl Fn(&Image) -> bool,
) -> Result<(), Refusal> {
    let is_free = || !concerns(&cluster.committed.image());
    if is_free()
        || timeout_at(began + WAIT, cluster.committed.changes().wait_for(|_| is_free())).await.is_ok()
    {
        return Ok(());
    }
    Err(if coordination.read().await.is_ok() { Refusal::Busy } else { Refusal::NotCoordinator })
}

/// Holds back a commit that the coordinator cannot judge yet.
///
/// In a new topic it may be a position in a deleted namesake, and the group would skip records. Beyond a lost end it may be
/// that of a new record: it would be lowered, and the group would process that record twice.
pub(crate) async fn before_commit(
    parts @ (coordination, cluster): (&Coordination, &Cluster),
    began: Instant,
    (group, offsets): (&str, &[OffsetToCommit]),
) -> Result<(), Refusal> {
    let image = cluster.committed.image();
    let partition = |it: &OffsetToCommit| image.partition(Uuid(it.topic_id.0), it.partition);
    // The note of a loss comes with the partition's next leader, and the client may know that before this broker does.
    if offsets.iter().filter_map(partition).any(|it| it.leader.is_none() || it.recovering) {
        // Without a metadata quorum the partition gets no leader.
        let _ = cluster.controller.catch_up(began + CATCH_UP).await;
    }
    let is_adding = |groups: &Groups| {
        let lacks_start = |it: &&OffsetToCommit| groups.awaits_start(group, it.topic_id, it.partition);
        offsets.iter().filter(lacks_start).any(|it| partition(it).is_some() && groups.contains(group))
    };
    coordination.wait_while(began + WAIT, is_adding).await?;
    let is_beyond = |image: &Image, it: &OffsetToCommit| {
        image.lost_end(Uuid(it.topic_id.0), it.partition).is_some_and(|lost| it.offset > lost.end.0)
    };
    wait(parts, began, |image| offsets.iter().any(|it| is_beyond(image, it))).await
}
