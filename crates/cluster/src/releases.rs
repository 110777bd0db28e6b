//! Asks the nodes of the cluster which release they run and which levels they know.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::join_all;
use milena_levels::{Level, RELEASE};
use milena_metadata::decide::floor::{self, BelowFloor};
use milena_metadata::decide::upgrade::{Member, ReleaseReport};
use milena_metadata::{BrokerId, Image};
use milena_peer::message::{HelloRequest, HelloResponse};
use milena_quorum::NodeId;
use milena_server_common::clock;

use crate::{Members, raft_status};

/// Longest wait for the answer of a node.
const TIMEOUT: Duration = Duration::from_secs(1);

/// The release of this process.
pub fn own() -> ReleaseReport {
    let up_for = Duration::from_millis(clock::monotonic_ms().max(0) as u64);
    ReleaseReport { release: RELEASE.to_owned(), newest: Level::NEWEST, up_for }
}

/// Asks every node for its release.
pub async fn ask(members: &Members, image: &Image) -> Vec<Member> {
    join_all(nodes(members, image).await.into_iter().map(|node| ask_one(members, node))).await
}

/// All brokers, controllers and members of a Raft group.
pub(crate) async fn nodes(members: &Members, image: &Image) -> BTreeSet<NodeId> {
    let peers = members.peers.as_ref();
    let [cluster, coordination] = &members.groups;
    let (cluster, coordination) =
        tokio::join!(raft_status::of_leader(cluster, peers), raft_status::of_leader(coordination, peers));
    let mut nodes = BTreeSet::new();
    for group in [cluster, coordination] {
        nodes.extend(group.voters);
        nodes.extend(group.learners);
    }
    nodes.extend(image.brokers().map(|broker| NodeId(broker.id.0 as u64)));
    nodes.extend(image.controllers().map(|controller| NodeId(controller.id.0 as u64)));
    nodes
}

/// Asks one node for its release.
pub async fn ask_one(members: &Members, node: NodeId) -> Member {
    let id = BrokerId(node.0 as i32);
    if node == members.groups[0].node_id() {
        return Member { id, said: Some(own()) };
    }
    let (Some(address), Some(peers)) = (members.addresses.get(node), &members.peers) else {
        return Member { id, said: None };
    };
    let answer = peers.security().hello(&address, HelloRequest::default(), TIMEOUT).await.ok();
    let report = answer.filter(|answer| answer.node == node.0).map(|answer| ReleaseReport {
        newest: newest_level(&answer),
        up_for: Duration::from_millis(answer.up_ms),
        release: answer.release,
    });
    Member { id, said: report }
}

/// Refuses to serve beside the node that has given this answer, if its release does not know the floor.
pub fn check(answer: &HelloResponse) -> Result<(), BelowFloor> {
    floor::check_release(BrokerId(answer.node as i32), newest_level(answer))
}

fn newest_level(answer: &HelloResponse) -> Level {
    Level::of_feature(i16::try_from(answer.newest_level).unwrap_or(i16::MAX))
}
