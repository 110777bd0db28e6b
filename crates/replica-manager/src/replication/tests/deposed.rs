//! Requests that wait at a leader without connection to its followers.

use super::*;
use crate::replica::{PendingAck, wait_for_acks};

#[tokio::test]
async fn what_all_replicas_have_is_acknowledged_behind_what_is_waited_for_in_vain() {
    let (mut cut_off, mut whole) = (TestCluster::new(2, 1).await, TestCluster::new(2, 1).await);
    for cluster in [&mut cut_off, &mut whole] {
        cluster.elect(0, &[0, 1]);
        cluster.settle().await;
    }
    cut_off.node(1).fetchers.stop(PartitionKey::of(&cut_off.node(1).replica));
    let append = |cluster: &TestCluster| {
        let replica = Arc::clone(&cluster.node(0).replica);
        let appended = replica.append(batch(&["a"]), Acks::All, true, None).unwrap();
        assert!(!appended.replicated);
        PendingAck { replica, appended }
    };
    let batches = [append(&cut_off), append(&whole), append(&cut_off), append(&whole)];
    whole.settle().await;
    let codes = wait_for_acks(&batches, Instant::now() + TIMEOUT, std::future::ready(())).await;
    let want = [ErrorCode::NotLeaderOrFollower, ErrorCode::None].repeat(2);
    assert_eq!(codes, want);
}
