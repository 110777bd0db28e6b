//! Chooses the voters of the Raft group `coordination` in clusters with dedicated controllers. They should be brokers,
//! because clients must reach the coordinator of their groups. In clusters where every voter is also a broker, nothing
//! changes.
//!
//! Controllers form such a cluster before any broker exists, and at first they vote in both groups. When brokers
//! register, the leader of `coordination` replaces controllers by brokers. Controllers keep the votes for which there
//! is no broker, so that committed offsets are on several nodes from the start. A controller that is elected transfers
//! the leadership to a broker.

use std::collections::BTreeSet;
use std::time::Duration;

use milena_cluster::liveness::broker;
use milena_cluster::{Committed, raft_leadership};
use milena_metadata::Image;
use milena_quorum::{GroupHandle, NodeId};
use tokio_util::sync::CancellationToken;
use tracing::{debug, info};

/// Fewest voters, if there are enough nodes.
const MIN_VOTERS: usize = 3;
/// Most voters; each stores all offsets.
const MAX_VOTERS: usize = 5;
/// Interval between checks without changes: new members are learners before they can vote.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// The next step of the group's leader.
#[derive(Debug, PartialEq, Eq)]
enum Step {
    /// Nothing to change, or nothing that can be changed now.
    Nothing,
    /// Change the voters to these.
    Vote(BTreeSet<NodeId>),
    /// Transfer the leadership to one of these.
    HandOver(BTreeSet<NodeId>),
}

/// Maintains the voters while this node leads the group, until `shutdown`.
///
/// A controller votes here only while it votes in `cluster`: one that was removed there may return without its log.
pub async fn maintain_voters(
    group: GroupHandle,
    cluster: GroupHandle,
    committed: Committed,
    shutdown: CancellationToken,
) {
    let mut leader = group.leader();
    let mut images = committed.changes();
    loop {
        let leads = leader.borrow_and_update().is_self;
        images.borrow_and_update();
        if leads {
            let status = group.status();
            let members: BTreeSet<NodeId> = status.voters.union(&status.learners).copied().collect();
            let controllers = cluster.status().voters;
            match next(&committed.image(), group.node_id(), &controllers, &status.voters, &members) {
                Step::Nothing => {}
                Step::Vote(voters) => match group.keep_voters(voters.clone()).await {
                    Ok(()) => info!(group = %group.id(), ?voters, "brokers vote on groups and transactions"),
                    // If another leader was elected, it continues.
                    Err(error) => debug!(group = %group.id(), %error, "voters not changed yet"),
                },
                Step::HandOver(successors) => {
                    raft_leadership::transfer(&group, |id| successors.contains(&id)).await
                }
            }
        }
        tokio::select! {
            () = shutdown.cancelled() => return,
            changed = leader.changed() => if changed.is_err() { return },
            changed = images.changed() => if changed.is_err() { return },
            () = tokio::time::sleep(CHECK_INTERVAL), if leads => {}
        }
    }
}

/// The next step if `me` leads a group of `members`, of which `voters` vote; `controllers` vote in `cluster`.
fn next(
    image: &Image,
    me: NodeId,
    controllers: &BTreeSet<NodeId>,
    voters: &BTreeSet<NodeId>,
    members: &BTreeSet<NodeId>,
) -> Step {
    let count = image.controllers().count();
    if count == 0 {
        return Step::Nothing;
    }
    let is_broker = |id: &&NodeId| image.broker(broker(**id)).is_some();
    let is_live = |id: &&NodeId| image.is_active(broker(**id));
    let is_controller = |id: &&NodeId| image.controller(broker(**id)).is_some() && controllers.contains(id);
    // A broker that is down keeps its vote: it still has the offsets and will return. An unregistered broker loses its
    // vote.
    let current = voters.iter().filter(is_broker);
    let waiting = members.difference(voters).filter(is_live);
    let fillers = voters.iter().chain(members.difference(voters)).filter(is_controller);
    let size = count.clamp(MIN_VOTERS, MAX_VOTERS);
    let mut chosen: Vec<NodeId> = current.chain(waiting).chain(fillers).copied().take(size).collect();
    // An even number of voters tolerates no more failures than one less, and needs a larger majority.
    if chosen.len().is_multiple_of(2) {
        chosen.pop();
    }
    let chosen: BTreeSet<NodeId> = chosen.into_iter().collect();
    if !chosen.iter().any(|id| is_live(&id)) {
        return Step::Nothing;
    }
    let may_lead = is_broker(&&me) && chosen.contains(&me);
    if may_lead {
        return if chosen == *voters { Step::Nothing } else { Step::Vote(chosen) };
    }
    let successors: BTreeSet<NodeId> = chosen.intersection(voters).filter(is_live).copied().collect();
    match successors.is_empty() {
        false => Step::HandOver(successors),
        // First they vote in addition to the current voters.
        true => Step::Vote(voters.union(&chosen).copied().collect()),
    }
}

#[cfg(test)]
mod tests {
    use milena_metadata::{Broker, BrokerId, DedicatedController, Record};
    use milena_wire::Uuid;

    use super::*;
    use milena_server_common::testing;

    fn ids(list: &[u64]) -> BTreeSet<NodeId> {
        list.iter().copied().map(NodeId).collect()
    }

    /// Controllers 1 to `controllers`, and brokers of which some are fenced.
    fn image(controllers: i32, brokers: &[i32], fenced: &[i32]) -> Image {
        let mut image = Image::default();
        for id in 1..=controllers {
            let (id, directory) = (BrokerId(id), Uuid([9; 16]));
            let controller = DedicatedController { id, directory, peer_address: String::new() };
            image = image.with(1, &[Record::ControllerRegistered(controller)]);
        }
        for id in brokers {
            let broker = Broker { fenced: fenced.contains(id), ..testing::registered(*id) };
            image = image.with(2, &[Record::BrokerRegistered(broker)]);
        }
        image
    }

    #[test]
    fn brokers_replace_controllers_as_voters_and_lead() {
        let vote = |list: &[u64]| Step::Vote(ids(list));
        let over = |list: &[u64]| Step::HandOver(ids(list));
        for (image, me, voters, learners, want) in [
            // Nodes with both roles are not changed.
            (image(0, &[1, 2, 3, 4], &[]), 1, &[1, 2, 3][..], &[4][..], Step::Nothing),
            // Controllers wait for a broker that is a member and is not fenced.
            (image(3, &[], &[]), 1, &[1, 2, 3], &[], Step::Nothing),
            (image(3, &[4], &[]), 1, &[1, 2, 3], &[], Step::Nothing),
            (image(3, &[4], &[4]), 1, &[1, 2, 3], &[4], Step::Nothing),
            // The broker votes in addition to them, becomes leader, and replaces one of them.
            (image(3, &[4], &[]), 1, &[1, 2, 3], &[4], vote(&[1, 2, 3, 4])),
            (image(3, &[4], &[]), 1, &[1, 2, 3, 4], &[], over(&[4])),
            (image(3, &[4], &[]), 4, &[1, 2, 3, 4], &[], vote(&[1, 2, 4])),
            (image(3, &[4], &[]), 4, &[1, 2, 4], &[3], Step::Nothing),
            // The next brokers do the same.
            (image(3, &[4, 5], &[]), 4, &[1, 2, 4], &[3, 5], vote(&[1, 4, 5])),
            (image(3, &[4, 5, 6], &[]), 4, &[1, 4, 5], &[2, 3, 6], vote(&[4, 5, 6])),
            (image(3, &[4, 5, 6, 7], &[]), 4, &[4, 5, 6], &[1, 2, 3, 7], Step::Nothing),
            // A broker that is down keeps its vote; an unregistered one loses it.
            (image(3, &[4, 5, 6, 7], &[5]), 4, &[4, 5, 6], &[1, 2, 3, 7], Step::Nothing),
            (image(3, &[4, 6, 7], &[]), 4, &[4, 5, 6], &[1, 2, 3, 7], vote(&[4, 6, 7])),
            // An elected controller transfers the leadership to a live broker, if there is one.
            (image(3, &[4, 5], &[4]), 1, &[1, 4, 5], &[2, 3], over(&[5])),
            (image(3, &[4, 5], &[4, 5]), 1, &[1, 4, 5], &[2, 3], Step::Nothing),
            // Clusters with few nodes.
            (image(1, &[2], &[]), 1, &[1], &[2], vote(&[1, 2])),
            (image(1, &[2], &[]), 2, &[1, 2], &[], vote(&[2])),
            (image(1, &[2, 3], &[]), 2, &[2], &[1, 3], vote(&[1, 2, 3])),
        ] {
            let (voters, learners) = (ids(voters), ids(learners));
            let members = voters.union(&learners).copied().collect();
            let next = next(&image, NodeId(me), &ids(&[1, 2, 3]), &voters, &members);
            assert_eq!(next, want, "{me} {voters:?} {learners:?}");
        }
    }

    #[test]
    fn controller_that_was_removed_from_the_quorum_gets_no_vote() {
        let (voters, members) = (ids(&[4, 5]), ids(&[1, 2, 3, 4, 5]));
        let next = next(&image(3, &[4, 5], &[]), NodeId(4), &ids(&[2, 3]), &voters, &members);
        assert_eq!(next, Step::Vote(ids(&[2, 4, 5])));
    }
}
