//! The partitions of one member, and its steps towards the target.
//!
//! A member first gives up what it must, in its old epoch. Then it moves to the assignment epoch and takes each
//! partition of its target as soon as no member owns it.

use milena_bug_switches::{Bug, is_on};

use crate::epochs::owned::{Owned, Target};
use crate::stored;
use crate::streams::hand_over::Standbys;
use crate::topic::{PartitionSet, TopicId, by_topic};

/// See `MemberPartitions` in `proto/group.proto`.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Ownership {
    pub epoch: i32,
    pub unchanged_since: i32,
    pub is_paused: bool,
    pub assigned: Owned,
    pub revoking: Owned,
    pub target: Target,
    /// Only in a streams group, and never empty.
    pub standbys: Option<Box<Standbys>>,
}

impl Ownership {
    /// A member without partitions.
    pub fn at(epoch: i32) -> Self {
        Self { epoch, unchanged_since: epoch, ..Self::default() }
    }

    /// The partitions that no other member may get.
    pub fn owned(&self) -> impl Iterator<Item = (TopicId, i32)> {
        self.assigned.keys().chain(self.revoking.keys()).copied()
    }

    pub fn owned_since(&self, partition: &(TopicId, i32)) -> Option<i32> {
        self.assigned.get(partition).or_else(|| self.revoking.get(partition))
    }

    pub fn is_at_target(&self) -> bool {
        self.revoking.is_empty()
            && self.assigned.keys().eq(self.target.iter())
            && self.standbys().is_at_target()
    }

    /// Whether the member has partitions to give up; it may not know that yet.
    pub fn must_revoke(&self) -> bool {
        !self.is_at_target()
            && (!self.revoking.is_empty()
                || self.assigned.keys().any(|it| !self.target.contains(it))
                || self.standbys().must_revoke(&self.target))
    }

    /// The next step, if the member can take one. `reported` are the partitions that its heartbeat lists.
    pub fn reconciled(
        &self,
        reported: Option<&PartitionSet>,
        assignment_epoch: i32,
        is_free: impl Fn(&(TopicId, i32)) -> bool,
    ) -> Option<Self> {
        let may_hold = |partitions: &Owned| match reported {
            Some(reported) => partitions.keys().any(|it| reported.contains(it)),
            None => !partitions.is_empty() && !is_on(Bug::RevokeWithoutAcknowledgement),
        };
        if self.is_at_target() || may_hold(&self.revoking) {
            return None;
        }
        let assigned = self.assigned.filtered(|it| self.target.contains(it));
        let revoking = self.assigned.filtered(|it| !self.target.contains(it));
        let target = self.target.clone();
        if may_hold(&revoking) {
            return Some(Self { assigned, revoking, target, ..Self::at(self.epoch) });
        }
        // A partition that it has just given up may be part of a newer target again.
        let may_take =
            |it: &&_| is_free(it) || self.revoking.get(it).is_some() || is_on(Bug::AssignOwnedPartition);
        let taken = target.iter().filter(may_take).map(|it| (*it, assignment_epoch));
        let assigned: Owned = assigned.iter().chain(taken).collect();
        let has_changed = assigned != self.assigned || !self.revoking.is_empty();
        has_changed.then(|| Self { assigned, target, ..Self::at(assignment_epoch) })
    }

    /// With another target. `member_epoch` is the present one, at which the member stays while it must revoke.
    pub fn with_target(&self, target: PartitionSet, member_epoch: i32) -> Self {
        let next = Self { target: target.into(), epoch: member_epoch.max(self.epoch), ..self.clone() };
        if self.is_paused { next.paused() } else { next }
    }

    /// A static member has left for a while. It reads nothing, so it keeps only what its target has.
    pub fn paused(mut self) -> Self {
        self.is_paused = true;
        self.revoking = Owned::default();
        self.assigned = self.assigned.filtered(|it| self.target.contains(it));
        self.standbys = self.standbys().paused(&self.target);
        self
    }

    pub fn to_stored(&self) -> stored::MemberPartitions {
        let owned = |owned: &Owned| {
            let topics = by_topic(owned.iter().map(|((topic, index), epoch)| (topic, (index, epoch))));
            let topics = topics.into_iter().map(|(topic, pairs)| {
                let (partitions, epochs) = pairs.into_iter().unzip();
                stored::PartitionsOfTopic { topic_id: topic.to_stored(), partitions, epochs }
            });
            topics.collect()
        };
        stored::MemberPartitions {
            epoch: self.epoch,
            unchanged_since: self.unchanged_since,
            is_paused: self.is_paused,
            assigned: owned(&self.assigned),
            revoking: owned(&self.revoking),
            target: stored::PartitionsOfTopic::list(self.target.iter()),
            standbys: self.standbys.as_deref().map(Standbys::to_stored),
        }
    }

    pub fn from_stored(stored: &stored::MemberPartitions) -> Self {
        let owned = |topics: &[stored::PartitionsOfTopic]| {
            topics.iter().flat_map(|it| it.each().zip(it.epochs.iter().copied())).collect()
        };
        Self {
            epoch: stored.epoch,
            unchanged_since: stored.unchanged_since,
            is_paused: stored.is_paused,
            assigned: owned(&stored.assigned),
            revoking: owned(&stored.revoking),
            target: stored.target.iter().flat_map(stored::PartitionsOfTopic::each).collect(),
            standbys: stored.standbys.as_ref().and_then(Standbys::from_stored),
        }
    }
}

impl stored::PartitionsOfTopic {
    /// Sorted partitions, without epochs.
    pub(crate) fn list<'a>(partitions: impl Iterator<Item = &'a (TopicId, i32)>) -> Vec<Self> {
        let topics = by_topic(partitions.copied()).into_iter();
        topics
            .map(|(topic, partitions)| Self { topic_id: topic.to_stored(), partitions, epochs: Vec::new() })
            .collect()
    }

    pub(crate) fn each(&self) -> impl Iterator<Item = (TopicId, i32)> {
        let topic = TopicId::from_stored(&self.topic_id).unwrap_or_default();
        self.partitions.iter().map(move |index| (topic, *index))
    }
}
