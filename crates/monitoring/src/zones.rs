//! Collects the voters of all Raft groups, and the racks of the controllers.

use futures_util::future::join_all;
use milena_cluster::liveness::broker;
use milena_cluster::{Members, raft_status, zones};
use milena_quorum::{GroupStatus, NodeId};
use milena_reports::zones::{RaftGroup, ZoneReport};

pub(crate) async fn report(members: &Members) -> ZoneReport {
    let (image, peers) = (members.metadata.image(), members.peers.as_ref());
    let asked = Vec::from_iter(members.formed().into_iter().map(|it| raft_status::of_leader(it, peers)));
    let (groups, racks) = tokio::join!(join_all(asked), zones::controller_racks(&image, peers));
    let combined = image.live_brokers().filter(|it| !it.broker_only).map(|it| it.id.0);
    ZoneReport {
        groups: groups.iter().map(group).collect(),
        controller_racks: racks.into_iter().map(|(id, rack)| (id.0, rack)).collect(),
        controllers: image.controllers().map(|it| it.id.0).chain(combined).collect(),
    }
}

fn group(status: &GroupStatus) -> RaftGroup {
    let (id, voters) = (|node: NodeId| broker(node).0, status.voters.iter().copied());
    let silent =
        voters.clone().filter(|it| status.leader.is_some() && !raft_status::answers_leader(status, *it));
    RaftGroup::new(
        status.group.name(),
        status.leader.map(id),
        voters.map(id).collect(),
        silent.map(id).collect(),
    )
}
