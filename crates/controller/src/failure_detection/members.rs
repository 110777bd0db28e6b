//! Keeps failure detection in step with the metadata.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures_util::future::select_all;
use milena_cluster::liveness::{Liveness, broker, node};
use milena_cluster::{AppliedEverywhere, Committed};
use milena_metadata::BrokerEpoch;
use milena_peer::liveness::{DiskState, Members};
use milena_quorum::{GroupHandle, NodeId};
use milena_server_common::view::View;
use tokio_util::sync::CancellationToken;

/// Monitors every registered broker and every voter, until `shutdown`. Ends the lease when this broker is fenced.
/// `cluster` is one of `groups`.
pub(super) async fn follow(
    liveness: Liveness,
    committed: Committed,
    cluster: GroupHandle,
    groups: Vec<GroupHandle>,
    shutdown: CancellationToken,
) {
    let mut images = committed.changes();
    let mut leader = cluster.leader();
    let mut memberships: Vec<_> = groups.iter().map(GroupHandle::voters).collect();
    loop {
        images.borrow_and_update();
        let mut voters_of = |is_cluster: bool| -> BTreeSet<NodeId> {
            let of_kind =
                groups.iter().zip(&mut memberships).filter(|(it, _)| (it.id() == cluster.id()) == is_cluster);
            of_kind.flat_map(|(_, voters)| voters.borrow_and_update().clone()).collect()
        };
        let (voters, coordinators) = (voters_of(true), voters_of(false));
        let controller = leader.borrow_and_update().leader;
        let image = committed.image();
        let learners = cluster.status().learners;
        let brokers = image.brokers().map(|broker| node(broker.id));
        let nodes =
            brokers.chain(voters.iter().copied()).chain(learners).chain([cluster.node_id()]).collect();
        liveness.beats().set_members(Members { nodes, voters, coordinators, controller });
        if image
            .broker(broker(cluster.node_id()))
            .is_some_and(|me| me.fenced && me.epoch.0 == liveness.heartbeat_body().broker_epoch)
        {
            liveness.lease().end();
        }
        tokio::select! {
            () = shutdown.cancelled() => return,
            changed = images.changed() => if changed.is_err() { return },
            changed = leader.changed() => if changed.is_err() { return },
            (changed, ..) = select_all(memberships.iter_mut().map(|it| Box::pin(it.changed()))) => {
                if changed.is_err() { return }
            }
        }
    }
}

/// Reports in heartbeats which metadata this broker has applied.
pub(super) async fn announce_applied(liveness: Liveness, view: Arc<View>, shutdown: CancellationToken) {
    let mut indexes = view.indexes();
    loop {
        let index = *indexes.borrow_and_update();
        liveness.beats().update_heartbeat(|body| body.applied = index);
        tokio::select! {
            () = shutdown.cancelled() => return,
            changed = indexes.changed() => if changed.is_err() { return },
        }
    }
}

/// Records how far the other brokers have applied the metadata.
pub async fn report_applied(
    liveness: Liveness,
    everywhere: Arc<AppliedEverywhere>,
    shutdown: CancellationToken,
) {
    let mut health = liveness.peers();
    loop {
        let peers = Arc::clone(&health.borrow_and_update());
        for (id, peer) in peers.iter() {
            everywhere.report(broker(*id), BrokerEpoch(peer.saying.broker_epoch), peer.saying.applied);
        }
        let stalled = peers.iter().filter(|(_, peer)| peer.saying.disk == DiskState::Stalled);
        everywhere.set_stalled(stalled.map(|(id, _)| broker(*id)).collect());
        tokio::select! {
            () = shutdown.cancelled() => return,
            changed = health.changed() => if changed.is_err() { return },
        }
    }
}
