//! Gives the Raft group `coordination` the voters and the leader that [`coordination::next`] chooses.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use milena_cluster::liveness::{broker, node};
use milena_cluster::{Committed, Members, raft_leadership, raft_status, zones};
use milena_host::Instant;
use milena_metadata::BrokerId;
use milena_metadata::decide::coordination::{self, Membership, Step};
use milena_peer::Peers;
use milena_quorum::{GroupHandle, NodeId};
use tokio_util::sync::CancellationToken;
use tracing::{debug, info};

/// Interval between checks without changes: new members are learners before they can vote.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// Interval at which dedicated controllers are asked for their racks.
const RACKS_INTERVAL: Duration = Duration::from_secs(5);
/// Entries that a member may lack and still count as caught up.
const BEHIND: u64 = 1_000;

/// Maintains the voters while this node leads the group, until `shutdown`.
pub async fn maintain(members: Members, shutdown: CancellationToken) {
    let Members { groups: [cluster, group], share, schemas, metadata: committed, peers, .. } = members;
    VotersTask { group, cluster, later: vec![share, schemas], committed, peers }.run(shutdown).await
}

struct VotersTask {
    group: GroupHandle,
    cluster: GroupHandle,
    /// The groups that take over the voters of `group`.
    later: Vec<GroupHandle>,
    committed: Committed,
    peers: Option<Peers>,
}

impl VotersTask {
    async fn run(self, shutdown: CancellationToken) {
        let (mut leader, mut images) = (self.group.leader(), self.committed.changes());
        let (me, mut racks, mut racks_due) = (broker(self.group.node_id()), BTreeMap::new(), Instant::now());
        loop {
            let leads = leader.borrow_and_update().is_self;
            images.borrow_and_update();
            if leads {
                let image = self.committed.image();
                // A controller hands the leadership over at once; a silent node must not delay that.
                if image.broker(me).is_some() && racks_due <= Instant::now() {
                    racks.extend(zones::controller_racks(&image, self.peers.as_ref()).await);
                    racks.retain(|id, _| image.controller(*id).is_some());
                    racks_due = Instant::now() + RACKS_INTERVAL;
                }
                self.take(coordination::next(&self.committed.image(), me, &self.membership(&racks))).await;
            }
            tokio::select! {
                () = shutdown.cancelled() => return,
                changed = leader.changed() => if changed.is_err() { return },
                changed = images.changed() => if changed.is_err() { return },
                () = tokio::time::sleep(CHECK_INTERVAL), if leads => {}
            }
        }
    }

    fn membership(&self, racks: &BTreeMap<BrokerId, Option<String>>) -> Membership {
        let status = self.group.status();
        let ids = |nodes: &BTreeSet<NodeId>| BTreeSet::from_iter(nodes.iter().copied().map(broker));
        let is_ready = |id: &NodeId| {
            let matched = status.replicas.get(id).and_then(|it| it.matched_index);
            raft_status::answers_leader(&status, *id) && matched.map(|it| it + BEHIND) >= status.last_index
        };
        Membership {
            voters: ids(&status.voters),
            learners: ids(&status.learners),
            ready: status
                .replicas
                .keys()
                .copied()
                .filter(is_ready)
                .chain(status.leader)
                .map(broker)
                .collect(),
            controllers: ids(&self.cluster.status().voters),
            controller_racks: racks.iter().filter_map(|(id, rack)| Some((*id, rack.clone()?))).collect(),
            is_followed: self.later.iter().all(|it| !it.is_formed() || it.status().voters == status.voters),
        }
    }

    async fn take(&self, step: Step) {
        let group = &self.group;
        match step {
            Step::Nothing => {}
            Step::Vote(voters) => {
                let voters = BTreeSet::from_iter(voters.into_iter().map(node));
                match group.keep_voters(voters.clone()).await {
                    Ok(()) => info!(group = %group.id(), ?voters, "brokers vote on groups and transactions"),
                    // If another leader was elected, it continues.
                    Err(error) => debug!(group = %group.id(), %error, "voters not changed yet"),
                }
            }
            Step::HandOver(successors) => {
                raft_leadership::transfer(group, |id| successors.contains(&broker(id))).await
            }
        }
    }
}
