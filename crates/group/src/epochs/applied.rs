//! Applies the commands about the members of groups with epochs. One entry changes a group's type.

use std::collections::BTreeSet;
use std::sync::Arc;

use milena_bug_switches::{Bug, is_on};
use milena_state_machine::Changes;
use prost::Message;

use crate::epochs::group::EpochGroup;
use crate::epochs::ownership::Ownership;
use crate::groups::kinds::Membership;
use crate::groups::records::{
    MEMBER_PARTITIONS, MEMBER_PROFILE, group_key, header_key, member_key, share_topic_key,
};
use crate::groups::{Answer, Groups, StoredGroup};
use crate::refusal::Refusal;
use crate::stored;

impl Groups {
    /// Whether a member may fetch the group's offsets. Only consumer groups and streams groups check, and only
    /// clients that name a member.
    ///
    /// # Errors
    /// If the member is unknown, or its partitions have changed since `epoch`.
    pub fn check_fetch(&self, group: &str, member_id: Option<&str>, epoch: i32) -> Result<(), Refusal> {
        let member_id = member_id.unwrap_or_default();
        let Some(group) = self.owning_group(group).filter(|_| !member_id.is_empty() || epoch >= 0) else {
            return Ok(());
        };
        group.check_epoch(group.member(member_id).ok_or(Refusal::UnknownMemberId)?, epoch)
    }

    pub(crate) fn change_consumer_group(
        &mut self,
        index: u64,
        command: &stored::ChangeConsumerGroup,
        changes: &mut Changes,
    ) -> Answer {
        let (id, header) = (&command.group, command.header.unwrap_or_default());
        let is_current = self.revision(id) == header.revision || is_on(Bug::ApplyStaleGroupChange);
        // A commit creates a classic group at revision 0.
        let is_of_type = self.membership(id).is_none_or(|it| it.accepts(&header));
        if !is_current
            || !is_of_type
            || !(has_single_owners(self.owning_group(id), command) || is_on(Bug::AssignOwnedPartition))
        {
            return Answer::Stale;
        }
        let entry = self.entries.get_or_create(id);
        entry.store_header(id, stored::ConsumerGroupHeader { revision: index, ..header }, changes);
        entry.subscribe(id, index, &command.subscribed, changes);
        let group = entry.members(id, changes);
        group.apply_application_changes(id, command, changes);
        for member_id in &command.removed {
            group.remove(member_id);
            remove_member_keys(id, member_id, changes);
        }
        for change in &command.members {
            group.store_member(id, change, changes);
        }
        Answer::Membership { revision: index }
    }

    pub(crate) fn convert_to_classic(
        &mut self,
        index: u64,
        command: &stored::ConvertToClassic,
        changes: &mut Changes,
    ) -> Answer {
        let record = command.record.clone().unwrap_or_default();
        if self.revision(&command.group) != record.revision {
            return Answer::Stale;
        }
        let entry = self.entries.get_or_create(&command.group);
        entry.remove_membership_keys(&command.group, changes);
        entry.set(&command.group, stored::Group { revision: index, ..record }, changes);
        Answer::Membership { revision: index }
    }
}

/// Whether every partition has at most one owner after the change.
fn has_single_owners(before: Option<&EpochGroup>, command: &stored::ChangeConsumerGroup) -> bool {
    let changed = || command.members.iter().filter_map(|it| Some((&it.member_id, it.partitions.as_ref()?)));
    let replaced: BTreeSet<&str> =
        changed().map(|it| it.0).chain(&command.removed).map(String::as_str).collect();
    let topics = changed().flat_map(|(_, it)| it.assigned.iter().chain(&it.revoking));
    let mut seen = BTreeSet::new();
    topics.flat_map(stored::PartitionsOfTopic::each).all(|partition| {
        let owner = before.and_then(|group| group.owner(&partition));
        seen.insert(partition) && owner.is_none_or(|it| replaced.contains(it))
    })
}

fn remove_member_keys(group: &str, member_id: &str, changes: &mut Changes) {
    changes.remove(member_key(MEMBER_PROFILE, group, member_id));
    changes.remove(member_key(MEMBER_PARTITIONS, group, member_id));
}

impl StoredGroup {
    /// Makes the group one of the header's type.
    pub(crate) fn store_header(
        &mut self,
        id: &str,
        header: stored::ConsumerGroupHeader,
        changes: &mut Changes,
    ) {
        if header.is_streams_group {
            self.members(id, changes);
        }
        self.membership.adopt_type_of(&header);
        self.members(id, changes).header = header;
        changes.put(header_key(id), header.encode_to_vec());
    }

    /// The members of a group with epochs. A classic group is replaced by an empty consumer group.
    pub(crate) fn members(&mut self, id: &str, changes: &mut Changes) -> &mut EpochGroup {
        if matches!(self.membership, Membership::Classic(_)) {
            self.remove_membership_keys(id, changes);
            self.membership = Membership::Consumer(EpochGroup::default());
        }
        self.membership.epoch_group_mut().expect("a classic group was replaced above")
    }

    /// Removes all stored pairs of the group but its offsets.
    pub(crate) fn remove_membership_keys(&self, id: &str, changes: &mut Changes) {
        let Some(group) = self.membership.epoch_group() else { return changes.remove(group_key(id)) };
        self.share_topic_ids().for_each(|topic_id| changes.remove(share_topic_key(id, topic_id)));
        group.members().for_each(|(member_id, _)| remove_member_keys(id, member_id, changes));
        group.remove_application_keys(id, changes);
        changes.remove(header_key(id));
    }
}

impl EpochGroup {
    pub(crate) fn store_member(&mut self, id: &str, change: &stored::MemberChange, changes: &mut Changes) {
        let mut member = self.remove(&change.member_id).map(Arc::unwrap_or_clone).unwrap_or_default();
        if let Some(profile) = &change.profile {
            changes.put(member_key(MEMBER_PROFILE, id, &change.member_id), profile.encode_to_vec());
            member.profile = self.shared_profile(profile);
        }
        if let Some(partitions) = &change.partitions {
            changes.put(member_key(MEMBER_PARTITIONS, id, &change.member_id), partitions.encode_to_vec());
            member.ownership = Ownership::from_stored(partitions);
        }
        self.put(change.member_id.as_str().into(), member);
    }
}
