//! The replicated half: every group's members and every committed offset.

pub(crate) mod kinds;
pub(crate) mod records;
mod table;
pub(crate) mod view;

use std::collections::BTreeMap;

use imbl::OrdMap;
use milena_state_machine::Changes;
use prost::Message;

use crate::command::Command;
use crate::epochs::group::EpochGroup;
use crate::groups::kinds::Membership;
use crate::groups::records::{group_key, offset_key};
use crate::groups::table::GroupTable;
use crate::offsets::committed::TopicOffsets;
use crate::offsets::expired::ExpiredGroups;
use crate::offsets::kept::KeptChanges;
use crate::offsets::pending::PendingOffset;
use crate::offsets::sorted::SortedMap;
use crate::refusal::Refusal;
use crate::stored::command::Kind;
use crate::topic::TopicId;
use crate::{GroupState, GroupType, stored};

/// State of all groups, a function of the log alone.
///
/// Reads take no lock and change nothing. This may be the state of a deposed leader, so a read for a client must follow
/// a confirmation of leadership (ReadIndex).
///
/// A clone takes constant time. A caller that walks all groups must walk a clone: while it holds the lock of the shared
/// state, the thread of all Raft groups waits and sends no heartbeats.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Groups {
    pub(crate) entries: GroupTable,
    pub(crate) share_quorum: Option<stored::ShareQuorum>,
    pub(crate) earlier: KeptChanges,
    pub(crate) expired: ExpiredGroups,
    /// By topic, the number of partitions up to which its groups have got their starts.
    pub(crate) partition_counts: OrdMap<TopicId, i32>,
}

/// One group: its membership, and its offsets if it has any.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct StoredGroup {
    pub(crate) membership: Membership,
    pub(crate) offsets: SortedMap<TopicId, TopicOffsets>,
    /// By topic, partition and producer id.
    pub(crate) pending: BTreeMap<(TopicId, i32, i64), PendingOffset>,
    /// By topic and partition.
    pub(crate) lost: BTreeMap<(TopicId, i32), stored::LostPositions>,
}

/// The result of applying a command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Answer {
    /// The change of membership took effect; the group now has this revision.
    Membership {
        /// Log index of the command.
        revision: u64,
    },
    /// The group was not at the revision that the command builds on; nothing changed.
    Stale,
    /// One outcome per item of the batch.
    Commits(Vec<Result<(), Refusal>>),
    /// TxnOffsetCommit: for all offsets.
    OffsetsPending(Result<(), Refusal>),
    /// For all, or one outcome per partition.
    OffsetsDeleted(Result<Vec<Result<(), Refusal>>, Refusal>),
    /// Whether the start offsets of a share group were changed.
    ShareOffsets(Result<(), Refusal>),
    /// The command cannot be refused.
    Noted,
    GroupDeleted(Result<(), Refusal>),
    /// The numbers of items that expiry or a topic's deletion has removed.
    Removed {
        offsets: u64,
        /// Groups with nothing left.
        groups: u64,
    },
    /// Expiry has made room by forgetting these groups, each with its offsets as text.
    Forgotten(Vec<(String, String)>),
}

impl StoredGroup {
    /// Makes the group a classic one with this record.
    pub fn set(&mut self, group: &str, record: stored::Group, changes: &mut Changes) {
        changes.put(group_key(group), record.encode_to_vec());
        self.membership = Membership::Classic(record);
    }
}

impl Groups {
    /// Applies the committed command at log position `index`, which grows from call to call. A command that does not
    /// fit the state changes nothing, and the answer says so.
    pub fn apply(&mut self, index: u64, command: &Command, changes: &mut Changes) -> Answer {
        match &command.0 {
            Kind::FormGeneration(it) => self.form_generation(index, it, changes),
            Kind::StoreAssignment(it) => self.store_assignment(index, it, changes),
            Kind::ReplaceMember(it) => self.replace_member(index, it, changes),
            Kind::EmptyGroup(it) => self.empty_group(index, it, changes),
            Kind::DeleteGroup(it) => Answer::GroupDeleted(self.delete_group(it, changes)),
            Kind::CommitBatch(it) => Answer::Commits(self.commit_batch(it, changes)),
            Kind::DeleteOffsets(it) => Answer::OffsetsDeleted(self.delete_offsets(it, changes)),
            Kind::ExpireOffsets(it) => self.expire_offsets(index, it, changes),
            Kind::DeleteTopics(it) => self.delete_topics(it, changes),
            Kind::ChangeConsumerGroup(it) => self.change_consumer_group(index, it, changes),
            Kind::ConvertToClassic(it) => self.convert_to_classic(index, it, changes),
            Kind::ChangeShareOffsets(it) => {
                Answer::ShareOffsets(self.change_share_offsets(index, it, changes))
            }
            Kind::CopyOffsets(it) => self.copy_offsets(it, Self::takes_copies, changes),
            Kind::CopyOffsetsToEmpty(it) => self.copy_offsets(it, Self::takes_copies_if_empty, changes),
            Kind::KeepOffsets(it) => self.keep_offsets(index, it, changes),
            Kind::LowerOffsets(it) => self.lower_offsets(index, it, changes),
            Kind::ReplaceTopic(it) => self.replace_topic(index, it, changes),
            Kind::StoreStarts(it) => self.store_starts(it, changes),
            Kind::DropStarts(it) => self.drop_starts(&it.group, changes),
            Kind::AddPartitions(it) => self.add_partitions(index, it, changes),
            Kind::ReviveOffsets(it) => self.revive_offsets(it, changes),
            Kind::CopyExpired(it) => self.copy_unlisted(index, (it, true), changes),
            Kind::CopyStarts(it) => self.copy_unlisted(index, (it, false), changes),
            Kind::NoteSubscribers(it) => self.note_subscribers(&it.groups, changes),
            Kind::ReleaseCopies(it) => self.release_copies(it, changes),
            Kind::FormShareQuorum(it) => self.form_share_quorum(it, changes),
            Kind::TxnCommitOffsets(it) => Answer::OffsetsPending(self.commit_pending(index, it, changes)),
        }
    }

    /// The number of groups, including those that have only offsets.
    pub fn group_count(&self) -> usize {
        self.entries.len()
    }

    /// Whether the group exists, with members or offsets or neither.
    pub fn contains(&self, group: &str) -> bool {
        self.entries.contains_key(group)
    }

    /// Every group with its state and the number of its members. A group that waits for members to join is in its earlier
    /// state here.
    pub fn states(&self) -> impl Iterator<Item = (&str, GroupState, usize)> {
        self.memberships().map(|(group, it)| (group, it.state(), it.len()))
    }

    /// The type of a group; `None` if it does not exist.
    pub fn group_type(&self, group: &str) -> Option<GroupType> {
        self.membership(group).map(Membership::group_type)
    }

    pub(crate) fn membership(&self, group: &str) -> Option<&Membership> {
        self.entries.get(group).map(|entry| &entry.membership)
    }

    /// In the order of group ids.
    pub(crate) fn memberships(&self) -> impl Iterator<Item = (&str, &Membership)> {
        self.entries.iter().map(|(group, entry)| (group, &entry.membership))
    }

    /// Log index of the last change of the group's members; 0 if there was none.
    pub fn revision(&self, group: &str) -> u64 {
        self.membership(group).map_or(0, Membership::revision)
    }

    /// The record of a classic group.
    pub(crate) fn record(&self, group: &str) -> Option<&stored::Group> {
        let Membership::Classic(record) = self.membership(group)? else { return None };
        Some(record)
    }

    pub(crate) fn consumer_group(&self, group: &str) -> Option<&EpochGroup> {
        let Membership::Consumer(group) = self.membership(group)? else { return None };
        Some(group)
    }

    /// The members of a group in which each partition has one owner: a consumer group or a streams group.
    pub(crate) fn owning_group(&self, group: &str) -> Option<&EpochGroup> {
        self.epoch_group(group).filter(|it| !it.header.is_share_group)
    }

    /// The members of a group in which the coordinator assigns.
    pub(crate) fn epoch_group(&self, group: &str) -> Option<&EpochGroup> {
        self.membership(group)?.epoch_group()
    }
}

impl Groups {
    pub(crate) fn delete_group(
        &mut self,
        command: &stored::DeleteGroup,
        changes: &mut Changes,
    ) -> Result<(), Refusal> {
        match self.entries.get(&command.group) {
            Some(entry) if !entry.membership.is_empty() => return Err(Refusal::NonEmptyGroup),
            None if !self.expired.contains(&command.group) => return Err(Refusal::GroupIdNotFound),
            _ => {}
        }
        self.remove_entry(&command.group, changes);
        self.expired.set(&command.group, None, changes);
        Ok(())
    }

    /// Removes the group with its offsets, and returns their number.
    pub(crate) fn remove_entry(&mut self, group: &str, changes: &mut Changes) -> u64 {
        let Some(mut entry) = self.entries.remove(group) else { return 0 };
        entry.drop_all_pending(group, changes);
        entry.drop_lost_if(group, changes, |_| true);
        let mut removed = 0;
        for (topic_id, topic) in entry.offsets.iter() {
            for partition in topic.partitions.keys() {
                changes.remove(offset_key(group, *topic_id, *partition));
                removed += 1;
            }
        }
        entry.remove_membership_keys(group, changes);
        removed
    }
}
