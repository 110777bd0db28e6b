//! Writes, reads and deletes committed offsets. A commit is fenced when it is applied.

use std::collections::BTreeSet;

use milena_bug_switches::{Bug, is_on};
use milena_state_machine::Changes;
use prost::Message;

use crate::fence::Committer;
use crate::groups::records::offset_key;
use crate::groups::{Answer, Groups, StoredGroup};
use crate::offsets::sorted::SortedMap;
use crate::refusal::Refusal;
use crate::stored;
use crate::topic::TopicId;

/// One committed offset.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Committed {
    /// Next offset to read.
    pub offset: i64,
    /// Leader epoch as committed; -1 if the client sent none (KIP-320).
    pub leader_epoch: i32,
    /// Unchanged, as committed.
    pub metadata: String,
    /// Leader's clock when it was proposed, milliseconds since 1970.
    pub commit_time_ms: i64,
    /// When it expires, if the request named its own retention.
    pub expire_time_ms: Option<i64>,
    /// No client has committed it: the coordinator has stored where the group begins in the partition.
    pub is_start: bool,
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct TopicOffsets {
    pub name: String,
    pub partitions: SortedMap<i32, Committed>,
}

impl TopicOffsets {
    pub fn new(name: String) -> Self {
        Self { name, partitions: SortedMap::default() }
    }
}

impl Committed {
    /// An offset without leader epoch, metadata or a retention of its own.
    pub(crate) fn plain(offset: i64, commit_time_ms: i64) -> Self {
        let metadata = String::new();
        Self { offset, leader_epoch: -1, metadata, commit_time_ms, expire_time_ms: None, is_start: false }
    }

    pub(crate) fn to_stored(&self, topic: &str) -> stored::Offset {
        stored::Offset {
            topic: topic.to_owned(),
            offset: self.offset,
            leader_epoch: self.leader_epoch,
            metadata: self.metadata.clone(),
            commit_time_ms: self.commit_time_ms,
            expire_time_ms: self.expire_time_ms,
            is_start: self.is_start,
        }
    }

    pub(crate) fn from_stored(stored: stored::Offset) -> Self {
        Self {
            offset: stored.offset,
            leader_epoch: stored.leader_epoch,
            metadata: stored.metadata,
            commit_time_ms: stored.commit_time_ms,
            expire_time_ms: stored.expire_time_ms,
            is_start: stored.is_start,
        }
    }
}

impl Groups {
    /// The offset that tools see. Like the next two, it leaves out the starts of a group that has never committed.
    pub fn offset(&self, group: &str, topic_id: TopicId, partition: i32) -> Option<&Committed> {
        let entry = self.entries.get(group)?;
        entry.committed(topic_id, partition).filter(|it| !it.is_start || entry.has_commits())
    }

    /// All offsets of the group, topic by topic, partitions ascending; none for an unknown group.
    pub fn offsets<'a>(
        &'a self,
        group: &str,
    ) -> impl Iterator<Item = (TopicId, &'a str, i32, &'a Committed)> + use<'a> {
        let entry = self.entries.get(group).filter(|it| it.has_commits());
        entry.into_iter().flat_map(|entry| entry.offsets.iter()).flat_map(|(id, topic)| {
            topic.partitions.iter().map(|(partition, it)| (*id, topic.name.as_str(), *partition, it))
        })
    }

    /// All offsets of all groups, with the id and name of the topic, and the partition.
    pub fn all_offsets(&self) -> impl Iterator<Item = (&str, TopicId, &str, i32, &Committed)> {
        self.entries.iter().filter(|(_, it)| it.has_commits()).flat_map(|(group, entry)| {
            entry.offsets.iter().flat_map(move |(id, topic)| {
                let partitions = topic.partitions.iter();
                partitions.map(move |(partition, it)| (group, *id, topic.name.as_str(), *partition, it))
            })
        })
    }

    /// Topics that offsets belong to. A new leader compares them with the cluster's topics, and reports
    /// those that are gone as [`Event::TopicsDeleted`](crate::Event::TopicsDeleted): that event may have
    /// been lost with its predecessor.
    pub fn topic_ids(&self) -> BTreeSet<TopicId> {
        let mut ids = BTreeSet::new();
        self.entries.values().for_each(|entry| ids.extend(entry.topic_ids()));
        ids.extend(self.expired.topic_ids().chain(self.counted_topics()));
        ids
    }

    pub(crate) fn commit_batch(
        &mut self,
        batch: &stored::CommitBatch,
        changes: &mut Changes,
    ) -> Vec<Result<(), Refusal>> {
        batch.items.iter().map(|item| self.commit_item(batch.leader_time_ms, item, changes)).collect()
    }

    fn commit_item(
        &mut self,
        time_ms: i64,
        item: &stored::CommitItem,
        changes: &mut Changes,
    ) -> Result<(), Refusal> {
        if !self.entries.contains_key(&item.group) {
            if item.generation >= 0 {
                return Err(Refusal::GroupIdNotFound);
            }
            // A simple consumer's first commit makes the group, without a protocol type.
            let record = stored::Group { phase_time_ms: time_ms, ..stored::Group::default() };
            self.entries.get_or_create(&item.group).set(&item.group, record, changes);
        }
        let Some(entry) = self.entries.get_mut(&item.group) else {
            return Err(Refusal::GroupIdNotFound);
        };
        let committer = Committer {
            member_id: &item.member_id,
            instance_id: item.instance_id.as_deref(),
            generation: item.generation,
        };
        // The commit may have become invalid since it was proposed.
        if !is_on(Bug::FenceCommitOnlyWhenProposed) {
            entry
                .membership
                .check_commit(&committer, item.offsets.iter().map(stored::OffsetToCommit::named_place))?;
        }

        let expire_time_ms = item.retention_ms.map(|retention| time_ms.saturating_add(retention));
        // Stable, so that the last of two offsets for one partition still holds.
        let mut offsets = Vec::from_iter(&item.offsets);
        offsets.sort_by_key(|it| it.place());
        for it in offsets {
            let Some(topic_id) = TopicId::from_stored(&it.topic_id) else { continue };
            let (offset, leader_epoch) = entry.admit_position(&item.group, it, &committer, changes);
            let committed = Committed {
                offset,
                leader_epoch,
                metadata: it.metadata.clone(),
                commit_time_ms: time_ms,
                expire_time_ms,
                is_start: false,
            };
            entry.drop_pending(&item.group, topic_id, it.partition, changes);
            entry.put_offset(&item.group, topic_id, &it.topic, it.partition, committed, changes);
        }
        Ok(())
    }

    pub(crate) fn delete_offsets(
        &mut self,
        command: &stored::DeleteOffsets,
        changes: &mut Changes,
    ) -> Result<Vec<Result<(), Refusal>>, Refusal> {
        let entry = self.entries.get_mut(&command.group).ok_or(Refusal::GroupIdNotFound)?;
        let subscription = entry.membership.protected_topics()?;
        let (mut outcomes, mut deleted) = (Vec::with_capacity(command.partitions.len()), BTreeSet::new());
        for it in &command.partitions {
            let Some(topic_id) = TopicId::from_stored(&it.topic_id) else {
                outcomes.push(Ok(()));
                continue;
            };
            let name = entry.offsets.get(&topic_id).map(|topic| topic.name.as_str());
            if name.is_some_and(|name| subscription.includes(topic_id, name)) {
                outcomes.push(Err(Refusal::GroupSubscribedToTopic));
                continue;
            }
            entry.remove_offset(&command.group, topic_id, it.partition, changes);
            entry.drop_pending(&command.group, topic_id, it.partition, changes);
            deleted.insert((topic_id, it.partition));
            outcomes.push(Ok(()));
        }
        self.expired
            .change(&command.group, changes, |_, all| all.retain(|place, _| !deleted.contains(place)));
        Ok(outcomes)
    }

    pub(crate) fn delete_topics(&mut self, command: &stored::DeleteTopics, changes: &mut Changes) -> Answer {
        let ids = BTreeSet::from_iter(command.topic_ids.iter().filter_map(|id| TopicId::from_stored(id)));
        let mut removed = 0;
        let is_affected = |entry: &StoredGroup| entry.topic_ids().any(|id| ids.contains(&id));
        self.entries.change_all(is_affected, |group, entry| {
            for &topic_id in &ids {
                entry.drop_pending_of_topic(group, topic_id, changes);
                entry.drop_lost_if(group, changes, |id| id == topic_id);
                entry.set_share_topic(group, topic_id, None, changes);
                let Some(topic) = entry.offsets.remove(&topic_id) else { continue };
                for partition in topic.partitions.keys() {
                    changes.remove(offset_key(group, topic_id, *partition));
                    removed += 1;
                }
            }
        });
        for group in self.expired.with_topic(|id| ids.contains(&id)) {
            self.expired.change(&group, changes, |_, all| all.retain(|(id, _), _| !ids.contains(id)));
        }
        ids.iter().for_each(|id| self.set_partition_count(*id, None, changes));
        Answer::Removed { offsets: removed, groups: 0 }
    }

    pub fn offset_count(&self, group: &str) -> usize {
        self.entries.get(group).map_or(0, |it| it.offsets.values().map(|t| t.partitions.len()).sum())
    }
}

impl StoredGroup {
    /// The topics of its committed, pending and start offsets and of its lost positions, some of them more than once.
    pub(crate) fn topic_ids(&self) -> impl Iterator<Item = TopicId> {
        let (pending, lost) = (self.pending.keys().map(|it| it.0), self.lost.keys().map(|it| it.0));
        self.offsets.keys().copied().chain(pending).chain(lost).chain(self.share_topic_ids())
    }

    /// Makes this the committed offset.
    pub(crate) fn put_offset(
        &mut self,
        group: &str,
        topic_id: TopicId,
        topic: &str,
        partition: i32,
        committed: Committed,
        changes: &mut Changes,
    ) {
        let name = topic;
        let topic = self.offsets.get_or_insert_with(topic_id, || TopicOffsets::new(name.to_owned()));
        // The topic was restored under another name, and expiry compares that with subscriptions.
        if topic.name != name {
            name.clone_into(&mut topic.name);
            for (partition, it) in topic.partitions.iter() {
                changes.put(offset_key(group, topic_id, *partition), it.to_stored(name).encode_to_vec());
            }
        }
        let stored = committed.to_stored(&topic.name);
        changes.put(offset_key(group, topic_id, partition), stored.encode_to_vec());
        topic.partitions.insert(partition, committed);
    }

    /// Removes one offset, if it is there.
    pub(crate) fn remove_offset(
        &mut self,
        group: &str,
        topic_id: TopicId,
        partition: i32,
        changes: &mut Changes,
    ) {
        self.set_lost(group, (topic_id, partition), None, changes);
        let Some(topic) = self.offsets.get_mut(&topic_id) else { return };
        if topic.partitions.remove(&partition).is_none() {
            return;
        }
        if topic.partitions.is_empty() {
            self.offsets.remove(&topic_id);
        }
        changes.remove(offset_key(group, topic_id, partition));
    }
}

impl stored::OffsetToCommit {
    pub(crate) fn place(&self) -> (TopicId, i32) {
        (TopicId::from_stored(&self.topic_id).unwrap_or_default(), self.partition)
    }

    pub(crate) fn named_place(&self) -> (TopicId, &str, i32) {
        (self.place().0, &self.topic, self.partition)
    }
}
