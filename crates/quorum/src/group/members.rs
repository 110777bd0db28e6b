//! Changes of a group's members, made by its leader.
//!
//! A change of voters takes two steps. Between them the group needs majorities of both the old and the new voters, so
//! the second step must follow even if the caller gives up, which is ensured here, or the leader fails, which
//! [`crate::joint_consensus`] handles.

use super::GroupHandle;
use crate::answered::unless_ended;
use crate::error::{ChangeError, OpenError};
use crate::types::Types;
use futures_util::future::BoxFuture;
use milena_state_machine::NodeId;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::{ChangeMembershipError, ClientWriteError, InitializeError, RaftError};
use openraft::{ChangeMembers, ServerState};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Pause before the second step of a change is tried again.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

impl GroupHandle {
    /// Forms the group, unless this node has a log or has voted. All nodes that call this must name the same voters.
    pub fn form<'a>(&'a self, voters: &'a BTreeSet<NodeId>) -> BoxFuture<'a, Result<(), OpenError>> {
        Box::pin(async move {
            let (raft, members) =
                (&self.inner.raft, voters.iter().map(|id| (*id, ())).collect::<BTreeMap<_, _>>());
            let reason = match unless_ended(raft, raft.initialize(members)).await {
                // Not allowed: the group was formed before.
                Some(Ok(()) | Err(RaftError::APIError(InitializeError::NotAllowed(_)))) => return Ok(()),
                Some(Err(error)) => error.to_string(),
                None => "stopped".to_owned(),
            };
            Err(OpenError::Group { group: self.id().name(), reason })
        })
    }

    /// Whether this node knows voters of the group.
    pub fn is_formed(&self) -> bool {
        !self.status().voters.is_empty()
    }

    /// Adds a learner, a member without a vote; waits until it has nearly caught up. The network must already be able
    /// to reach it. Only the leader can do this.
    pub fn add_learner(&self, node: NodeId) -> BoxFuture<'_, Result<(), ChangeError>> {
        Box::pin(async move { self.changed(self.inner.raft.add_learner(node, (), true)).await })
    }

    /// Makes exactly `voters` the voters: learners among them are promoted, and other voters leave the group. Goes
    /// through a joint configuration and returns when that is left.
    pub fn change_voters(&self, voters: BTreeSet<NodeId>) -> BoxFuture<'_, Result<(), ChangeError>> {
        Box::pin(async move { self.change(voters.into(), false).await })
    }

    /// Makes exactly `voters` the voters; former voters remain as learners.
    pub fn keep_voters(&self, voters: BTreeSet<NodeId>) -> BoxFuture<'_, Result<(), ChangeError>> {
        Box::pin(async move { self.change(voters.into(), true).await })
    }

    pub fn remove_learners(&self, nodes: BTreeSet<NodeId>) -> BoxFuture<'_, Result<(), ChangeError>> {
        Box::pin(async move { self.change(ChangeMembers::RemoveNodes(nodes), false).await })
    }

    /// Waits until no membership change is in progress, or this node does not lead. During a change,
    /// [`GroupHandle::status`] reports old and new voters together, which does not show the requested result.
    pub fn settled(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let mut metrics = self.inner.raft.metrics();
            loop {
                {
                    let now = metrics.borrow_and_update();
                    let (members, committed) = (&now.membership_config, &now.committed_membership_config);
                    let is_joint = members.membership().get_joint_config().len() > 1;
                    let is_under_way = is_joint || members.log_id() != committed.log_id();
                    if now.state != ServerState::Leader || !is_under_way {
                        return;
                    }
                }
                if metrics.changed().await.is_err() {
                    return;
                }
            }
        })
    }

    /// The change continues if the caller drops the future.
    async fn change(&self, members: ChangeMembers<NodeId, ()>, others_stay: bool) -> Result<(), ChangeError> {
        let group = self.clone();
        let change = async move {
            loop {
                match group.changed(group.inner.raft.change_membership(members.clone(), others_stay)).await {
                    // A leader refuses entries while its quorum is late. Its term goes on, so no other leader would make
                    // the second step.
                    Err(ChangeError::NotLeader { .. }) if group.leads_between_steps() => {
                        tokio::time::sleep(RETRY_PAUSE).await
                    }
                    outcome => return outcome,
                }
            }
        };
        let made = tokio::spawn(change).await;
        made.unwrap_or_else(|_| Err(ChangeError::Stopped { reason: self.end() }))
    }

    fn leads_between_steps(&self) -> bool {
        let metrics = self.inner.raft.metrics();
        let now = metrics.borrow_watched();
        now.state == ServerState::Leader && now.membership_config.membership().get_joint_config().len() > 1
    }

    pub(super) async fn changed<T>(
        &self,
        change: impl Future<Output = Result<T, RaftError<Types, ClientWriteError<Types>>>>,
    ) -> Result<(), ChangeError> {
        match unless_ended(&self.inner.raft, change).await {
            Some(Ok(_)) => Ok(()),
            None => Err(ChangeError::Stopped { reason: self.end() }),
            Some(Err(RaftError::Fatal(fatal))) => Err(ChangeError::Stopped { reason: self.why(&fatal) }),
            Some(Err(RaftError::APIError(error))) => Err(match error {
                ClientWriteError::ForwardToLeader(forward) => {
                    ChangeError::NotLeader { leader: forward.leader_id }
                }
                ClientWriteError::LogEntryDiscarded(_) => ChangeError::Indeterminate,
                ClientWriteError::ChangeMembershipError(ChangeMembershipError::InProgress(_)) => {
                    ChangeError::InProgress
                }
                other => ChangeError::Refused(other.to_string()),
            }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::suite::Nothing;
    use crate::types::{Membership, Payload};
    use crate::{GroupId, Node, NodeConfig};

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn next_leader_finishes_a_change_of_voters() {
        let dir = tempfile::tempdir().unwrap();
        let config = || NodeConfig::single(dir.path(), NodeId(1));
        let voters_of = |group: &GroupHandle| {
            let metrics = group.inner.raft.metrics();
            metrics.borrow_watched().membership_config.membership().get_joint_config().clone()
        };
        let (one, node) = (BTreeSet::from([NodeId(1)]), Node::open(config()).await.unwrap());
        let group = node.start(GroupId::CLUSTER, Nothing).await.unwrap();
        // Only the first step: old and new voters, which are the same here.
        let first = Membership::new_with_defaults(vec![one.clone(), one.clone()], []);
        group.inner.raft.append_membership(first, Payload::Blank, []).await.unwrap();
        // The metrics follow the answer.
        let is_joint = |it: &openraft::RaftMetrics<Types>| {
            it.membership_config.membership().get_joint_config().len() > 1
        };
        group.inner.raft.wait(Some(Duration::from_secs(60))).metrics(is_joint, "first step").await.unwrap();
        assert_eq!(voters_of(&group), [one.clone(), one.clone()]);
        node.shutdown().await;

        let node = Node::open(config()).await.unwrap();
        let group = node.start(GroupId::CLUSTER, Nothing).await.unwrap();
        tokio::time::timeout(Duration::from_secs(60), group.settled()).await.unwrap();
        assert_eq!(voters_of(&group), [one]);
        node.shutdown().await;
    }
}
