//! Removes committed offsets of deleted topics that the coordinator was not notified about.
//!
//! The coordinator is notified of a deletion when it is applied. If a topic was deleted before its term and the former
//! coordinator did not remove the offsets, this task finds them: topics with offsets that the metadata does not know.
//! Outdated metadata does not know new topics either, so the task first waits for current metadata. A topic with an
//! offset at that time was created earlier, so current metadata has it unless it was deleted.

use std::time::Duration;

use milena_cluster::{Committed, Controller, Leadership};
use milena_group::TopicId;
use milena_wire::Uuid;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use super::Coordination;

/// Longest attempt to get current metadata.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Most topics in one notification.
const TOPICS_AT_ONCE: usize = 1_000;

/// Searches at the start of each term in which this broker is the coordinator, until `shutdown`.
pub async fn run(
    coordination: Coordination,
    controller: Controller,
    committed: Committed,
    shutdown: CancellationToken,
) {
    let mut leadership = Leadership::of(&coordination.raft);
    // Stops when another broker becomes the coordinator: that one searches itself.
    let terms = async {
        while leadership.while_leading(|_| remove(&coordination, &controller, &committed)).await.is_some() {}
    };
    shutdown.run_until_cancelled(terms).await;
}

async fn remove(coordination: &Coordination, controller: &Controller, committed: &Committed) {
    let is_known = |id: &TopicId| committed.image().stored_topic(Uuid(id.0)).is_some();
    let mut unknown = coordination.topics_except(is_known);
    while !unknown.is_empty() {
        match controller.catch_up(Instant::now() + TIMEOUT).await {
            Ok(()) => break,
            Err(reason) => {
                warn!(%reason, "search for offsets of deleted topics delayed: metadata is not current")
            }
        }
    }
    unknown.retain(|id| !is_known(id));
    if unknown.is_empty() {
        return;
    }
    info!(topics = unknown.len(), "removing offsets of deleted topics");
    for topics in unknown.chunks(TOPICS_AT_ONCE) {
        coordination.topics_deleted(topics.to_vec());
    }
}

#[cfg(test)]
mod tests {
    use milena_metadata::records::TopicCreated;
    use std::collections::BTreeSet;
    use std::convert::Infallible;

    use milena_group::{CommitOffsets, OffsetToCommit, Settings};
    use milena_metadata::Record;
    use milena_metadata::decide::Decision;
    use milena_quorum::{GroupId, Node, NodeConfig, NodeId};

    use super::*;
    use crate::groups::{self, CoordinationMachine, CoordinationState};
    use milena_cluster::ClusterMachine;

    const KEPT: [u8; 16] = [1; 16];
    const GONE: [u8; 16] = [2; 16];

    fn commit() -> CommitOffsets {
        let offsets = [(KEPT, "kept"), (GONE, "gone")].map(|(id, name)| OffsetToCommit {
            topic_id: TopicId(id),
            topic: name.to_owned(),
            partition: 0,
            offset: 5,
            leader_epoch: -1,
            metadata: String::new(),
        });
        CommitOffsets {
            group: "g".to_owned(),
            member_id: String::new(),
            instance_id: None,
            generation: -1,
            retention_ms: None,
            knows_group_id_not_found: true,
            offsets: offsets.into(),
        }
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_new_coordinator_removes_offsets_of_topics_that_are_gone_and_of_no_others() {
        let dir = tempfile::tempdir().expect("a directory");
        let node = Node::open(NodeConfig::single(dir.path(), NodeId(1))).await.expect("opens");
        let (committed, state) = (Committed::new(), CoordinationState::default());
        let cluster = node.start(GroupId::CLUSTER, ClusterMachine::new(committed.clone())).await;
        let raft = node
            .start(GroupId::COORDINATION, CoordinationMachine::new(state.clone(), Committed::new()))
            .await;
        let raft = raft.expect("starts");
        let controller = Controller::new(cluster.expect("starts"), None, committed.clone());
        let created = Record::TopicCreated(TopicCreated { id: Uuid(KEPT), name: "kept".to_owned() });
        let decide = |_: &milena_metadata::Image| {
            Ok::<_, Infallible>(Decision { records: vec![created.clone()], answer: () })
        };
        controller.change(decide).await.expect("is agreed on");

        let stop = CancellationToken::new();
        let (coordination, calls) =
            Coordination::new(state.groups.clone(), raft.handle(), Duration::from_secs(5));
        let groups = state.groups.clone();
        tokio::spawn(groups::run(
            calls,
            raft.clone(),
            groups,
            Settings::default,
            groups::Catalogs::empty(),
            stop.clone(),
        ));
        // Refused until the task has noticed that this node leads.
        while coordination.commit(commit()).await.is_err() {
            tokio::task::yield_now().await;
        }
        let before = raft.applied_index();
        tokio::spawn(run(coordination, controller, committed, stop.clone()));
        let removed = tokio::time::timeout(Duration::from_secs(30), raft.wait_applied(before + 1)).await;
        assert_eq!(removed, Ok(true));
        assert_eq!(state.groups.read().unwrap().topic_ids(), BTreeSet::from([TopicId(KEPT)]));
        stop.cancel();
        node.shutdown().await;
    }
}
