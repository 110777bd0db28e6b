//! The members of a group as a value: their epochs, and which member owns which partition.
//!
//! The replicated state holds one for each group. The coordinator decides on a copy and proposes the difference.

use std::collections::BTreeMap;
use std::sync::Arc;

use milena_bug_switches::{Bug, is_on};

use crate::GroupState;
use crate::assign::Assignor;
use crate::epochs::messages::PAUSE_EPOCH;
use crate::epochs::ownership::Ownership;
use crate::epochs::rules::EpochRules;
use crate::fence::{Committer, MemberLookup};
use crate::groups::kinds::rules_of;
use crate::refusal::Refusal;
use crate::stored::{ConsumerGroupHeader, MemberProfile, StreamsApplication, TopologyDescription};
use crate::topic::{PartitionSet, TopicId};

/// The epoch of a group before its first member. A member epoch of 0 would mean a join.
pub(crate) const FIRST_EPOCH: i32 = 1;

#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct EpochGroup {
    pub header: ConsumerGroupHeader,
    /// Only a streams group has these two.
    pub application: Option<Arc<StreamsApplication>>,
    pub description: Option<Arc<TopologyDescription>>,
    /// A member is never changed in place, so the coordinator's copy of the group shares it.
    members: BTreeMap<Arc<str>, Arc<EpochMember>>,
    /// The member that has a partition assigned or is revoking it.
    owners: BTreeMap<(TopicId, i32), Arc<str>>,
    /// Member ids by group instance id.
    statics: BTreeMap<String, Arc<str>>,
    classic_members: usize,
}

/// The two halves are stored apart: a rebalance does not write subscriptions again.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct EpochMember {
    pub profile: Arc<MemberProfile>,
    pub ownership: Ownership,
}

impl EpochMember {
    /// Whether it uses JoinGroup, SyncGroup and Heartbeat.
    pub fn is_classic(&self) -> bool {
        self.profile.classic.is_some()
    }

    fn stale_epoch(&self) -> Refusal {
        if self.is_classic() { Refusal::IllegalGeneration } else { Refusal::StaleMemberEpoch }
    }
}

impl EpochGroup {
    /// A group without members.
    pub fn new(header: ConsumerGroupHeader) -> Self {
        Self { header, ..Self::default() }
    }

    pub fn rules(&self) -> &'static dyn EpochRules {
        rules_of(&self.header)
    }

    pub fn state(&self) -> GroupState {
        if self.is_empty() { GroupState::Empty } else { self.rules().state(self) }
    }

    /// The partitions of a member that gets another target.
    pub fn retargeted(&self, member: &EpochMember, target: PartitionSet) -> Ownership {
        self.rules().retargeted(self, member, target)
    }

    pub fn member(&self, id: &str) -> Option<&EpochMember> {
        self.members.get(id).map(|it| &**it)
    }

    /// A member with its id, which other lists can share.
    pub fn entry(&self, id: &str) -> Option<(&Arc<str>, &EpochMember)> {
        self.members.get_key_value(id).map(|(id, it)| (id, &**it))
    }

    /// The id of a member that is here, or a new one.
    pub fn shared_id(&self, id: &str) -> Arc<str> {
        self.entry(id).map_or_else(|| id.into(), |(id, _)| Arc::clone(id))
    }

    /// In the order of member ids.
    pub fn members(&self) -> impl Iterator<Item = (&Arc<str>, &EpochMember)> {
        self.members.iter().map(|(id, it)| (id, &**it))
    }

    pub fn len(&self) -> usize {
        self.members.len()
    }

    pub fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    pub fn has_classic_members(&self) -> bool {
        self.classic_members > 0
    }

    pub fn has_only_classic_members(&self) -> bool {
        !self.is_empty() && self.classic_members == self.len()
    }

    pub fn owner(&self, partition: &(TopicId, i32)) -> Option<&str> {
        self.owners.get(partition).map(|it| &**it)
    }

    /// Adds or replaces a member. The members of one change may be put in any order.
    pub fn put(&mut self, id: Arc<str>, member: impl Into<Arc<EpochMember>>) {
        let member = member.into();
        self.remove(&id);
        self.owners.extend(member.ownership.owned().map(|it| (it, Arc::clone(&id))));
        if let Some(instance) = &member.profile.instance_id {
            self.statics.insert(instance.clone(), Arc::clone(&id));
        }
        self.classic_members += usize::from(member.is_classic());
        self.members.insert(id, member);
    }

    /// A copy of `profile`. Members in one process mostly have the same one, and then share it.
    pub fn shared_profile(&self, profile: &MemberProfile) -> Arc<MemberProfile> {
        let known = self.members.values().next().map(|it| &it.profile).filter(|it| ***it == *profile);
        known.cloned().unwrap_or_else(|| Arc::new(profile.clone()))
    }

    /// If the member is the same in both groups, drops this group's copy and uses the other one.
    pub fn reuse_member(&mut self, other: &Self, id: &str) {
        if let Some((id, member)) = other.members.get_key_value(id)
            && self.members.get(id) == Some(member)
        {
            self.put(Arc::clone(id), Arc::clone(member));
        }
    }

    pub fn remove(&mut self, id: &str) -> Option<Arc<EpochMember>> {
        let member = self.members.remove(id)?;
        for partition in member.ownership.owned() {
            if self.owner(&partition) == Some(id) {
                self.owners.remove(&partition);
            }
        }
        if let Some(instance) = member.profile.instance_id.as_ref().filter(|it| self.holds(id, it)) {
            self.statics.remove(instance);
        }
        self.classic_members -= usize::from(member.is_classic());
        Some(member)
    }

    /// The member epoch. A member with nothing to give up follows the assignment epoch without a record, so a rebalance
    /// writes only for members whose partitions change. A classic member learns its epoch only by joining.
    pub fn epoch_of(&self, member: &EpochMember) -> i32 {
        match &member.ownership {
            it if it.is_paused => PAUSE_EPOCH,
            it if member.is_classic() || it.must_revoke() => it.epoch,
            _ => self.header.assignment_epoch,
        }
    }

    /// Whether the target is older than the group epoch.
    pub fn is_assigning(&self) -> bool {
        self.header.group_epoch > self.header.assignment_epoch
    }

    /// The assignor that most members name; on a tie the first of `offered`.
    pub fn assignor(&self, offered: &[Assignor]) -> Assignor {
        let votes = |assignor: &Assignor| {
            self.members().filter(|(_, it)| it.profile.assignor.as_deref() == Some(assignor.name())).count()
        };
        offered.iter().rev().copied().max_by_key(votes).unwrap_or(Assignor::Uniform)
    }

    /// Whether the group accepts offsets of these partitions from this committer. An earlier epoch is valid for
    /// partitions that the member has owned ever since (KIP-1251).
    pub fn check_commit(
        &self,
        committer: &Committer<'_>,
        mut partitions: impl Iterator<Item = (TopicId, i32)>,
    ) -> Result<(), Refusal> {
        if committer.generation < 0 && self.is_empty() {
            return Ok(());
        }
        let member = self.member(committer.member_id).ok_or(Refusal::UnknownMemberId)?;
        let has_kept =
            |it| member.ownership.owned_since(&it).is_some_and(|since| since <= committer.generation);
        if committer.generation < self.epoch_of(member)
            && (partitions.all(has_kept) || is_on(Bug::AcceptCommitOfEarlierEpoch))
        {
            return Ok(());
        }
        self.check_epoch(member, committer.generation)
    }

    /// Checks that the member already had its current partitions in this epoch.
    pub fn check_epoch(&self, member: &EpochMember, epoch: i32) -> Result<(), Refusal> {
        let is_valid = (member.ownership.unchanged_since..=self.epoch_of(member)).contains(&epoch);
        if is_valid { Ok(()) } else { Err(member.stale_epoch()) }
    }
}

impl MemberLookup for EpochGroup {
    fn has_member(&self, member_id: &str) -> bool {
        self.members.contains_key(member_id)
    }

    fn static_member(&self, instance_id: &str) -> Option<&str> {
        self.statics.get(instance_id).map(|it| &**it)
    }
}
