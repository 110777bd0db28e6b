//! Transfers Raft leaderships away from a broker that is fenced, if another node can take over: for example while it
//! opens its logs after a start, or when its disk is full. Such a leader could not fence dead brokers or coordinate
//! groups.

use std::time::Duration;

use milena_cluster::Committed;
use milena_cluster::liveness::{Liveness, broker};
use milena_cluster::raft_leadership::transfer;
use milena_metadata::{BrokerId, Image};
use milena_quorum::{GroupHandle, GroupId, NodeId};
use tokio_util::sync::CancellationToken;

/// How long such a broker may lead. Most starts are finished by then, and an extra election costs clients as much.
const GRACE_TIME: Duration = Duration::from_millis(200);

/// Transfers the leadership of a group whenever this broker leads it while it is fenced, until `shutdown`.
pub(crate) async fn resign_while_fenced(
    group: GroupHandle,
    committed: Committed,
    liveness: Liveness,
    shutdown: CancellationToken,
) {
    let stepping = async {
        let (mut leader, mut images) = (group.leader(), committed.changes());
        loop {
            let leads = leader.borrow_and_update().is_self;
            images.borrow_and_update();
            if leads && is_fenced(&committed.image(), broker(group.node_id())) {
                tokio::time::sleep(GRACE_TIME).await;
                let image = committed.image();
                let controls = |id| group.id() == GroupId::CLUSTER && image.controller(id).is_some();
                let is_fit = |id: NodeId| match broker(id) {
                    id if controls(id) => liveness.lives(id),
                    id => image.is_active(id) && liveness.serves(id),
                };
                if leader.borrow().is_self && is_fenced(&image, broker(group.node_id())) {
                    transfer(&group, is_fit).await;
                }
                continue;
            }
            let changed = tokio::select! {
                changed = leader.changed() => changed,
                changed = images.changed(), if leads => changed,
            };
            if changed.is_err() {
                return;
            }
        }
    };
    shutdown.run_until_cancelled(stepping).await;
}

/// Whether a broker is fenced or unregistered. During a controlled shutdown it transfers its leaderships itself.
fn is_fenced(image: &Image, id: BrokerId) -> bool {
    image.broker(id).is_none_or(|broker| broker.fenced && !broker.in_controlled_shutdown)
}

#[cfg(test)]
mod tests {
    use milena_metadata::Record;
    use milena_metadata::records::BrokerChanged;

    use super::*;
    use milena_server_common::testing::registered;

    #[test]
    fn unregistered_and_fenced_brokers_must_not_lead() {
        let id = BrokerId(1);
        let mut image = Image::default();
        assert!(is_fenced(&image, id));
        image = image.with(1, &[Record::BrokerRegistered(registered(1))]);
        for (fenced, in_controlled_shutdown, want) in
            [(true, false, true), (false, false, false), (false, true, false), (true, true, false)]
        {
            image =
                image.with(2, &[Record::BrokerChanged(BrokerChanged { id, fenced, in_controlled_shutdown })]);
            assert_eq!(is_fenced(&image, id), want, "{fenced} {in_controlled_shutdown}");
        }
    }
}
