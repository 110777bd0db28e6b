//! The replicated state of a stopped cluster, from the Raft logs of its nodes.
//!
//! A node does not know what was committed last. The newest log among a majority of the voters has all of that, and
//! what it has beyond could have been committed at the next start.

use std::collections::BTreeSet;
use std::mem::take;
use std::sync::Arc;

use milena_admin::failure::{Failure, Outcome};
use milena_admin::some_of;
use milena_cluster::{ClusterMachine, Committed};
use milena_coordinators::groups::{CoordinationMachine, CoordinationState};
use milena_group::Groups;
use milena_metadata::Image;
use milena_quorum::{GroupId, StateMachine};
use milena_share::ShareStates;
use milena_share_manager::machine::{ShareMachine, StoredShares};
use milena_txn::Transactions;

use crate::failure;
use crate::node::Node;

/// What a cluster had replicated when it stopped.
pub(crate) struct State {
    pub image: Arc<Image>,
    pub groups: Groups,
    pub transactions: Transactions,
    pub shares: ShareStates,
    /// The last Raft term of groups and transactions.
    pub coordinator_term: u64,
    /// The nodes that are not exported.
    pub without: BTreeSet<i32>,
}

impl State {
    /// Reads the state from `nodes`. Each node of the cluster must be among them or in `without`.
    pub fn read(nodes: &[&Node], without: BTreeSet<i32>) -> Outcome<Self> {
        check_nodes(nodes, &without)?;
        let (metadata, coordination, shares) =
            (Committed::new(), CoordinationState::default(), StoredShares::default());
        let quorum = Quorum { nodes, without: &without };
        quorum.replay(GroupId::CLUSTER, ClusterMachine::new(metadata.clone()))?;
        let image = metadata.image();
        check_image(&image)?;
        quorum.require(image.brokers().map(|broker| broker.id.0))?;
        let coordinator_term = quorum.replay(
            GroupId::COORDINATION,
            CoordinationMachine::new(coordination.clone(), metadata.clone()),
        )?;
        quorum.replay(GroupId::SHARE, ShareMachine { states: shares.clone(), metadata })?;
        let groups = take(&mut *coordination.groups.write().unwrap());
        let transactions = take(&mut *coordination.transactions.write().unwrap());
        let shares = take(&mut *shares.write().unwrap());
        Ok(Self { image, groups, transactions, shares, coordinator_term, without })
    }
}

struct Quorum<'a> {
    nodes: &'a [&'a Node],
    without: &'a BTreeSet<i32>,
}

impl Quorum<'_> {
    /// Gives `machine` the newest log of `group`, and returns its last term.
    fn replay(&self, group: GroupId, mut machine: impl StateMachine) -> Outcome<u64> {
        let ends = self.nodes.iter().map(|node| Ok((node.raft.end(group).map_err(failure)?, node)));
        let newest = ends.collect::<Outcome<Vec<_>>>()?.into_iter().max_by_key(|(end, _)| *end);
        let Some((Some(end), node)) = newest else {
            return Ok(0);
        };
        let voters = node.raft.replay(group, &mut machine).map_err(failure)?;
        let voters: BTreeSet<i32> = voters.iter().map(|voter| voter.0 as i32).collect();
        self.require(voters.iter().copied())?;
        if 2 * voters.difference(self.without).count() <= voters.len() {
            return Err(Failure::new(format!(
                "the newest changes may be only on the nodes that are left out: the voters are {}",
                some_of(&voters)
            ))
            .hint("name a majority of the voters with --with"));
        }
        Ok(end.term)
    }

    fn require(&self, ids: impl Iterator<Item = i32>) -> Outcome {
        let is_named = |id: &i32| self.without.contains(id) || self.nodes.iter().any(|node| node.id == *id);
        let missing: Vec<i32> = ids.filter(|id| !is_named(id)).collect();
        if missing.is_empty() {
            return Ok(());
        }
        Err(Failure::new(format!("the cluster has further nodes, which may know more: {}", some_of(missing))).hint(
            "stop all nodes; then name each other one with --with DIR (its data directory, or a copy of its \
             meta.properties and its folder raft), or with --without ID if it is lost",
        ))
    }
}

fn check_nodes(nodes: &[&Node], without: &BTreeSet<i32>) -> Outcome {
    let mut seen = BTreeSet::new();
    for node in nodes {
        let (dir, cluster) = (node.raft_root.display(), &nodes[0].cluster_id);
        if node.cluster_id != *cluster {
            return Err(Failure::new(format!(
                "{dir} belongs to cluster {}, not to {cluster}",
                node.cluster_id
            )));
        }
        if !seen.insert(node.id) || without.contains(&node.id) {
            return Err(Failure::new(format!("node {} is named twice: {dir}", node.id))
                .hint("name each other node once, with --with or with --without"));
        }
    }
    Ok(())
}

fn check_image(image: &Image) -> Outcome {
    if image.cluster_id().is_none() || image.is_importing() {
        return Err(Failure::new("the cluster has not finished its first start").hint(
            "start all nodes, and stop them when they are ready; or, after an import, use `milena import --undo`",
        ));
    }
    Ok(())
}
