//! Membership of the Raft groups: their leaders make the changes, and other nodes send requests to them.

use std::collections::BTreeSet;
use std::sync::{Arc, RwLock};
use std::time::Duration;

use milena_group::{Groups, ShareQuorum};
use milena_peer::message::change_members_request::Change;
use milena_peer::message::change_members_response::Outcome;
use milena_peer::message::{ChangeMembersRequest, NotLeader, Peer};
use milena_peer::{Addresses, Peers};
use milena_quorum::{ChangeError, GroupHandle, GroupStatus, NodeId};
use tokio::time::{Instant, timeout};

use crate::raft_leadership;
use crate::raft_status;

/// Longest duration of one change: a new member first gets the log or a snapshot.
const TIMEOUT: Duration = Duration::from_secs(30);
/// Pause before a request is repeated.
const PAUSE: Duration = Duration::from_millis(50);
/// How long to wait for responses of voters, and for a new voter to catch up, before a change is refused.
const QUORUM_WAIT: Duration = Duration::from_secs(5);
/// Entries that a new voter may still lack.
const BEHIND: u64 = 1_000;

/// Makes a change to a group that this node may lead.
pub async fn change(group: &GroupHandle, addresses: &Addresses, change: Option<Change>) -> Outcome {
    // The address is stored even if this node does not lead: after a restart of all nodes with new addresses, the
    // others may have no other way to learn it.
    if let Some(Change::AddLearner(peer) | Change::AddVoter(peer)) = &change {
        store_address(addresses, peer);
    }
    let Some(change) = change else {
        return Outcome::Refused("the request names no change this release knows".to_owned());
    };
    match lead_change(group, change).await {
        Ok(()) => Outcome::Changed(true),
        Err(outcome) => outcome,
    }
}

/// Makes a change as the leader; an error is any other outcome.
async fn lead_change(group: &GroupHandle, change: Change) -> Result<(), Outcome> {
    // Only the leader knows the members, and only while no change of voters is running: in between it would count old
    // and new ones.
    group.settled().await;
    let now = *group.leader().borrow();
    if !now.is_self {
        return Err(led_by(now.leader));
    }
    let status = group.status();
    let is_member = |id: NodeId| status.voters.contains(&id) || status.learners.contains(&id);
    let mut voters: BTreeSet<NodeId> = status.voters.clone();
    let made = match change {
        Change::AddLearner(peer) if is_member(NodeId(peer.node)) => Ok(()),
        Change::AddLearner(peer) => group.add_learner(NodeId(peer.node)).await,
        Change::AddVoter(peer) => {
            let node = NodeId(peer.node);
            if !voters.insert(node) {
                return Ok(());
            }
            if !is_member(node) {
                group.add_learner(node).await.map_err(refused)?;
            }
            await_quorum(group, &status, &voters, Some(node)).await?;
            group.keep_voters(voters).await
        }
        Change::RemoveVoter(node) | Change::Remove(node) if status.voters.contains(&NodeId(node)) => {
            voters.remove(&NodeId(node));
            if voters.is_empty() {
                return Err(Outcome::Refused("the last voter cannot be removed".to_owned()));
            }
            let answering = await_quorum(group, &status, &voters, None).await?;
            match change {
                // The successor makes the change, so that the group does not wait for an election time-out.
                Change::RemoveVoter(_) if node == group.node_id().0 => {
                    raft_leadership::transfer(group, |id| answering.contains(&id)).await;
                    return Err(led_by(None));
                }
                Change::RemoveVoter(_) => group.keep_voters(voters).await,
                _ => group.change_voters(voters).await,
            }
        }
        Change::Remove(node) if status.learners.contains(&NodeId(node)) => {
            group.remove_learners(BTreeSet::from([NodeId(node)])).await
        }
        Change::RemoveVoter(_) | Change::Remove(_) => Ok(()),
    };
    made.map_err(refused)
}

fn refused(error: ChangeError) -> Outcome {
    match error {
        ChangeError::NotLeader { leader } => led_by(leader),
        // The sender repeats the request.
        ChangeError::InProgress => led_by(None),
        error => Outcome::Refused(error.to_string()),
    }
}

fn led_by(leader: Option<NodeId>) -> Outcome {
    Outcome::NotLeader(NotLeader { leader: leader.map(|id| id.0) })
}

/// Waits until a majority of `voters` answers, and returns the nodes that do. Without a majority, the new voters could
/// not even revert the change. If the voters are no longer those of `before`, the request must be repeated: the change
/// would revert a concurrent one.
async fn await_quorum(
    group: &GroupHandle,
    before: &GroupStatus,
    voters: &BTreeSet<NodeId>,
    newcomer: Option<NodeId>,
) -> Result<BTreeSet<NodeId>, Outcome> {
    let began = Instant::now();
    loop {
        let (status, leader) = (group.status(), *group.leader().borrow());
        if !leader.is_self || status.voters != before.voters {
            return Err(led_by(leader.leader));
        }
        // Only responses after the start of this call count: nodes that have just died had answered shortly before.
        let has_answered = |id: &NodeId| {
            let heard = status.replicas.get(id).and_then(|it| it.silent_for);
            heard.is_some_and(|silent_for| silent_for < began.elapsed())
        };
        let others = status.replicas.keys().copied().filter(has_answered);
        let answering = others.chain([group.node_id()]).collect();
        match obstacle(&status, &answering, voters, newcomer) {
            None => return Ok(answering),
            Some(reason) if began.elapsed() >= QUORUM_WAIT => return Err(Outcome::Refused(reason)),
            Some(_) => tokio::time::sleep(PAUSE).await,
        }
    }
}

/// Why `voters` must not become the voters of a group in which the members `answering` respond.
fn obstacle(
    status: &GroupStatus,
    answering: &BTreeSet<NodeId>,
    voters: &BTreeSet<NodeId>,
    newcomer: Option<NodeId>,
) -> Option<String> {
    if let Some(newcomer) = newcomer {
        let matched = status.replicas.get(&newcomer).and_then(|it| it.matched_index).unwrap_or(0);
        let behind = status.last_index.unwrap_or(0).saturating_sub(matched);
        match answering.contains(&newcomer) {
            false => return Some(format!("node {newcomer} does not answer; start it first")),
            true if behind > BEHIND => {
                return Some(format!("node {newcomer} still lacks {behind} entries; try again later"));
            }
            true => {}
        }
    }
    let down: Vec<String> = voters.difference(answering).map(NodeId::to_string).collect();
    (2 * down.len() >= voters.len()).then(|| {
        format!(
            "of the {} resulting voters, node {} does not answer, and without a majority the cluster stops \
             permanently; start the node, or remove it first",
            voters.len(),
            down.join(" and node ")
        )
    })
}

/// Stores a peer's address, because the leader must be able to reach it.
fn store_address(addresses: &Addresses, peer: &Peer) {
    if !peer.address.is_empty() {
        addresses.set(NodeId(peer.node), peer.address.as_str());
    }
}

/// Sends changes of members to the leaders of the Raft groups.
#[derive(Clone)]
pub struct Members {
    /// `cluster` and `coordination`.
    pub groups: [GroupHandle; 2],
    /// Once it is formed, its leader gives it the members of `coordination`.
    pub share: GroupHandle,
    /// Like `share`.
    pub schemas: GroupHandle,
    /// The state of `cluster`, which says whether `schemas` is formed.
    pub metadata: crate::Committed,
    /// The state of `coordination`, which says whether `share` is formed.
    pub coordinated: Arc<RwLock<Groups>>,
    /// The addresses of the other nodes.
    pub addresses: Addresses,
    /// The connections to other nodes; `None` on a single node.
    pub peers: Option<Peers>,
}

/// Why members were not changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum MembersError {
    /// The leader refused the change.
    #[error("{0}")]
    Refused(String),
    /// No leader made the change in time; it may still take effect.
    #[error("the leader of {group} did not answer in time: {last}")]
    TimedOut { group: String, last: String },
}

impl Members {
    /// All groups, without those that are not formed yet.
    pub fn formed(&self) -> Vec<&GroupHandle> {
        self.groups
            .iter()
            .chain([&self.share, &self.schemas].into_iter().filter(|it| it.is_formed()))
            .collect()
    }

    /// How far `share` is with its formation, by this node's state of `coordination`.
    pub fn share_stage(&self) -> ShareQuorum {
        // Until that group is formed, this looks at all groups.
        let groups = self.coordinated.read().unwrap().clone();
        groups.share_quorum()
    }

    /// Makes a change to `cluster` and `coordination`, and waits until the other groups have the same voters.
    ///
    /// The change is not sent to those. Such a group may still lack an earlier change, and a removal before an earlier
    /// addition would leave it with too few voters to survive a failure.
    pub async fn change(&self, change: &Change) -> Result<(), MembersError> {
        for group in &self.groups {
            self.change_one(group, change).await?;
        }
        if matches!(change, Change::AddLearner(_)) {
            return Ok(());
        }
        let [cluster, coordination] = &self.groups;
        let has_shares = || self.share_stage() != ShareQuorum::Unneeded;
        let has_schemas = || !self.metadata.image().registry().founders.is_empty();
        let late = |group: &GroupHandle| MembersError::TimedOut {
            group: group.id().name(),
            last: "its voters are not yet those of coordination; start all voters".to_owned(),
        };
        timeout(TIMEOUT, self.await_voters(&self.share, coordination, &has_shares))
            .await
            .map_err(|_| late(&self.share))?;
        timeout(TIMEOUT, self.await_voters(&self.schemas, cluster, &has_schemas))
            .await
            .map_err(|_| late(&self.schemas))
    }

    /// Waits until `group` has committed the voters of `coordination`, if the state of `parent` says that it is needed.
    async fn await_voters(
        &self,
        group: &GroupHandle,
        parent: &GroupHandle,
        is_needed: &(dyn Fn() -> bool + Sync),
    ) {
        let ([_, coordination], peers) = (&self.groups, self.peers.as_ref());
        // A new node may not have read yet that the group is formed.
        while !raft_status::catch_up(parent, peers).await {
            tokio::time::sleep(PAUSE).await;
        }
        while is_needed() {
            let present = raft_status::of_leader(group, peers).await;
            if present.leader.is_some()
                && present.voters == coordination.status().voters
                && group.wait_applied(present.last_index.unwrap_or(0)).await
            {
                return;
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Whether this node is a member of `cluster` and `coordination`, by its own information.
    pub fn is_member(&self) -> bool {
        self.groups.iter().all(|group| {
            let (status, me) = (group.status(), group.node_id());
            status.voters.contains(&me) || status.learners.contains(&me)
        })
    }

    /// Whether a node votes in `cluster` and in `coordination`, by the information of their leaders.
    pub async fn votes(&self, node: NodeId) -> [bool; 2] {
        let [cluster, coordination] = &self.groups;
        let peers = self.peers.as_ref();
        let (one, other) =
            tokio::join!(raft_status::of_leader(cluster, peers), raft_status::of_leader(coordination, peers));
        [one, other].map(|group| group.voters.contains(&node))
    }

    async fn change_one(&self, group: &GroupHandle, change: &Change) -> Result<(), MembersError> {
        let deadline = Instant::now() + TIMEOUT;
        let mut leader = group.leader().borrow().leader;
        let candidates: Vec<NodeId> = self.addresses.all().into_keys().collect();
        let mut candidates = candidates.iter().copied().cycle();
        let mut last = "no leader is known".to_owned();
        while Instant::now() < deadline {
            // Without a known leader, the nodes are asked in turn; each returns the leader that it follows.
            let is_guess = leader.is_none();
            let asked = leader.take().or_else(|| candidates.next());
            let outcome = match asked {
                Some(node) if node == group.node_id() => {
                    self::change(group, &self.addresses, Some(change.clone())).await
                }
                Some(node) => match self.ask(group, node, change).await {
                    Ok(outcome) => outcome,
                    Err(reason) => {
                        last = reason;
                        led_by(None)
                    }
                },
                None => led_by(None),
            };
            // Many nodes that join at once would otherwise stay connected to each other.
            if let (true, Some(node), Some(peers)) = (is_guess, asked, &self.peers) {
                peers.close_control(node);
            }
            match outcome {
                Outcome::Changed(_) => return Ok(()),
                Outcome::Refused(reason) => return Err(MembersError::Refused(reason)),
                Outcome::NotLeader(reported) => {
                    leader = reported.leader.map(NodeId).or(group.leader().borrow().leader)
                }
            }
            if leader.is_none() || leader == asked {
                tokio::time::sleep(PAUSE).await;
            }
        }
        Err(MembersError::TimedOut { group: group.id().name(), last })
    }

    async fn ask(&self, group: &GroupHandle, node: NodeId, change: &Change) -> Result<Outcome, String> {
        let peers = self.peers.as_ref().ok_or("this node has no peers")?;
        let request = ChangeMembersRequest { group: group.id().0.into(), change: Some(change.clone()) };
        let answer = peers.change_members(node, request, TIMEOUT).await.map_err(|error| error.to_string())?;
        answer.outcome.ok_or_else(|| format!("node {node} runs a release that does not know this request"))
    }
}

#[cfg(test)]
mod tests {
    use milena_quorum::{GroupId, ReplicaStatus};

    use super::*;

    fn ids(ids: &[u64]) -> BTreeSet<NodeId> {
        ids.iter().copied().map(NodeId).collect()
    }

    #[test]
    fn voters_without_a_majority_are_refused() {
        let matched = |index| ReplicaStatus { matched_index: Some(index), silent_for: None };
        let status = GroupStatus {
            group: GroupId::CLUSTER,
            leader: Some(NodeId(1)),
            term: 1,
            last_index: Some(5_000),
            committed_index: None,
            applied_index: None,
            snapshot_index: None,
            purged_index: None,
            voters: ids(&[1, 2, 3]),
            learners: ids(&[4]),
            replicas: [(1, matched(5_000)), (2, matched(5_000)), (3, matched(5_000)), (4, matched(10))]
                .map(|(id, replica)| (NodeId(id), replica))
                .into(),
        };
        for (voters, newcomer, refused) in [
            (&[1, 2][..], None, None),
            (&[1, 2, 3], None, None),
            (&[1], None, None),
            (&[1, 3], None, Some("node 3 does not answer, and without a majority")),
            (&[1, 3, 5], None, Some("node 3 and node 5 does not answer")),
            (&[1, 2, 3], Some(3), Some("node 3 does not answer; start it first")),
            (&[1, 2, 4], Some(4), Some("node 4 still lacks 4990 entries")),
        ] {
            let reason = obstacle(&status, &ids(&[1, 2, 4]), &ids(voters), newcomer.map(NodeId));
            match refused {
                None => assert_eq!(reason, None, "{voters:?}"),
                Some(text) => {
                    assert!(reason.clone().is_some_and(|it| it.contains(text)), "{voters:?} {reason:?}")
                }
            }
        }
    }
}
