//! How waiting callers learn that a group has ended.

use super::*;
use crate::error::ProposeError;
use crate::suite::Nothing;
use crate::{Node, NodeConfig};
use bytes::Bytes;
use std::future::pending;

/// The request reached the core's channel after the core last read it and before the core ended.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn caller_of_a_lost_request_learns_that_the_group_stopped() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::open(NodeConfig::single(dir.path(), NodeId(1))).await.unwrap();
    let group = node.start(GroupId::CLUSTER, Nothing).await.unwrap();
    let permit = group.permit_for(0).await.unwrap();
    let left = Submitted::never(group.clone(), permit);
    let outcome = tokio::spawn(left.outcome());
    let changing = group.clone();
    let change = tokio::spawn(async move { changing.changed(pending::<Result<(), _>>()).await });
    node.shutdown().await;
    let reason = "shutdown".to_owned();
    assert_eq!(outcome.await.unwrap(), Err(ProposeError::Stopped { reason: reason.clone() }));
    assert_eq!(change.await.unwrap(), Err(ChangeError::Stopped { reason }));
    // An answer is returned even if it arrives late.
    assert_eq!(unless_ended(&group.inner.raft, async { 7 }).await, Some(7));
}

/// A core that panicked was not shut down, and the process must be able to report the difference.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn group_whose_core_panicked_does_not_say_that_it_was_shut_down() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::open(NodeConfig::single(dir.path(), NodeId(1))).await.unwrap();
    let group = node.start(GroupId::CLUSTER, Nothing).await.unwrap();
    let _ = group.inner.raft.with_raft_state(|_| panic!("for the test")).await;
    assert_eq!(group.stopped().await, PANICKED);
    let refused = group.propose(Bytes::from_static(b"too late")).await;
    assert_eq!(refused, Err(ProposeError::Stopped { reason: PANICKED.to_owned() }));
    node.shutdown().await;
    assert_eq!(group.stopped().await, PANICKED);
}

/// Concurrent batches need permits as well: none may hold a part of them while it waits.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_that_need_more_room_than_there_is_are_proposed_all_the_same() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::open(NodeConfig::single(dir.path(), NodeId(1))).await.unwrap();
    let group = node.start(GroupId::CLUSTER, Nothing).await.unwrap();
    let command = Bytes::from(vec![0; crate::MAX_COMMAND]);
    let commands = vec![command; (PROPOSED_KIB << 10) / crate::MAX_COMMAND + 1];
    let proposed = tokio::time::timeout(Duration::from_secs(60), group.propose_many(commands)).await;
    assert!(proposed.expect("does not wait for itself").iter().all(Result::is_ok));
    node.shutdown().await;
}
