//! Offsets of open transactions: committed, not visible, until the transaction is decided.
//!
//! Of several offsets for one partition, the one that is last in the log counts, whichever transaction ends first. So
//! when an offset becomes visible, older pending offsets are dropped, however their transactions end.

use std::ops::RangeInclusive;

use milena_state_machine::Changes;
use prost::Message;

use crate::fence::Committer;
use crate::groups::records::pending_key;
use crate::groups::{Groups, StoredGroup};
use crate::offsets::committed::Committed;
use crate::refusal::Refusal;
use crate::stored;
use crate::topic::TopicId;

/// What the offset will be if the transaction commits.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct PendingOffset {
    topic: String,
    pub(crate) committed: Committed,
    producer_epoch: i32,
    pub(crate) index: u64,
}

impl PendingOffset {
    pub fn producer_epoch(&self) -> i16 {
        self.producer_epoch as i16
    }

    fn to_stored(&self) -> stored::PendingOffset {
        stored::PendingOffset {
            offset: Some(self.committed.to_stored(&self.topic)),
            producer_epoch: self.producer_epoch,
            index: self.index,
        }
    }

    pub fn from_stored(stored: stored::PendingOffset) -> Self {
        let offset = stored.offset.unwrap_or_default();
        Self {
            topic: offset.topic.clone(),
            committed: Committed::from_stored(offset),
            producer_epoch: stored.producer_epoch,
            index: stored.index,
        }
    }
}

impl Groups {
    pub(crate) fn commit_pending(
        &mut self,
        index: u64,
        command: &stored::TxnCommitOffsets,
        changes: &mut Changes,
    ) -> Result<(), Refusal> {
        let group = &command.group;
        if !self.entries.contains_key(group) {
            if command.generation >= 0 {
                return Err(Refusal::GroupIdNotFound);
            }
            let phase_time_ms = command.leader_time_ms;
            let record = stored::Group { phase_time_ms, ..stored::Group::default() };
            self.entries.get_or_create(group).set(group, record, changes);
        }
        let entry = self.entries.get_mut(group).ok_or(Refusal::GroupIdNotFound)?;
        let committer = Committer {
            member_id: &command.member_id,
            instance_id: command.instance_id.as_deref(),
            generation: command.generation,
        };
        entry
            .membership
            .check_txn_commit(&committer, command.offsets.iter().map(stored::OffsetToCommit::named_place))?;
        for it in &command.offsets {
            let Some(topic_id) = TopicId::from_stored(&it.topic_id) else { continue };
            let (offset, leader_epoch) = entry.admit_position(group, it, &committer, changes);
            let pending = PendingOffset {
                topic: it.topic.clone(),
                committed: Committed {
                    offset,
                    leader_epoch,
                    metadata: it.metadata.clone(),
                    commit_time_ms: command.leader_time_ms,
                    expire_time_ms: None,
                    is_start: false,
                },
                producer_epoch: command.producer_epoch,
                index,
            };
            entry.put_pending(group, (topic_id, it.partition, command.producer_id), pending, changes);
        }
        Ok(())
    }

    /// Ends this producer's transaction, within the entry that is being applied. Its offsets in these groups become
    /// visible or are dropped. Offsets from another epoch of the producer are always dropped.
    pub fn settle<'a>(
        &mut self,
        groups: impl IntoIterator<Item = &'a str>,
        producer_id: i64,
        producer_epoch: i16,
        commit: bool,
        changes: &mut Changes,
    ) {
        for group in groups {
            if let Some(entry) = self.entries.get_mut(group) {
                entry.settle(group, producer_id, producer_epoch.into(), commit, changes);
            }
        }
    }

    /// Whether a transaction may still change the offset of this partition: UNSTABLE_OFFSET_COMMIT (88) for readers
    /// that require a stable one.
    pub fn has_pending(&self, group: &str, topic_id: TopicId, partition: i32) -> bool {
        self.entries.get(group).is_some_and(|entry| entry.has_pending(topic_id, partition))
    }

    /// Topic id, partition and producer id of every pending offset of the group.
    pub fn pending<'a>(&'a self, group: &str) -> impl Iterator<Item = (TopicId, i32, i64)> + use<'a> {
        self.entries.get(group).into_iter().flat_map(|entry| entry.pending.keys().copied())
    }
}

impl StoredGroup {
    /// Makes this the pending offset of a topic, partition and producer id.
    pub(crate) fn put_pending(
        &mut self,
        group: &str,
        at: (TopicId, i32, i64),
        pending: PendingOffset,
        changes: &mut Changes,
    ) {
        let (topic_id, partition, producer_id) = at;
        changes
            .put(pending_key(group, topic_id, partition, producer_id), pending.to_stored().encode_to_vec());
        self.pending.insert(at, pending);
    }

    pub(crate) fn has_pending(&self, topic_id: TopicId, partition: i32) -> bool {
        self.pending.range(of_partition(topic_id, partition)).next().is_some()
    }

    /// Drops what open transactions committed for the partition.
    pub(crate) fn drop_pending(
        &mut self,
        group: &str,
        topic_id: TopicId,
        partition: i32,
        changes: &mut Changes,
    ) {
        self.drop_older_pending(group, topic_id, partition, u64::MAX, changes);
    }

    pub(crate) fn drop_pending_of_topic(&mut self, group: &str, topic_id: TopicId, changes: &mut Changes) {
        self.drop_pending_if(group, changes, |(id, ..), _| *id == topic_id);
    }

    pub(crate) fn drop_all_pending(&mut self, group: &str, changes: &mut Changes) {
        self.drop_pending_if(group, changes, |_, _| true);
    }

    fn settle(
        &mut self,
        group: &str,
        producer_id: i64,
        producer_epoch: i32,
        commit: bool,
        changes: &mut Changes,
    ) {
        let mut visible = Vec::new();
        self.drop_pending_if(group, changes, |(topic_id, partition, of), pending| {
            if *of != producer_id {
                return false;
            }
            if commit && pending.producer_epoch == producer_epoch {
                visible.push((*topic_id, *partition, pending.clone()));
            }
            true
        });
        for (topic_id, partition, PendingOffset { topic, committed, index, .. }) in visible {
            self.drop_older_pending(group, topic_id, partition, index, changes);
            self.put_offset(group, topic_id, &topic, partition, committed, changes);
        }
    }

    fn drop_older_pending(
        &mut self,
        group: &str,
        topic_id: TopicId,
        partition: i32,
        index: u64,
        changes: &mut Changes,
    ) {
        let all = self.pending.range(of_partition(topic_id, partition));
        let older: Vec<_> = all.filter(|(_, it)| it.index < index).map(|(key, _)| *key).collect();
        for key in older {
            self.pending.remove(&key);
            changes.remove(pending_key(group, topic_id, partition, key.2));
        }
    }

    fn drop_pending_if(
        &mut self,
        group: &str,
        changes: &mut Changes,
        mut goes: impl FnMut(&(TopicId, i32, i64), &PendingOffset) -> bool,
    ) {
        self.pending.retain(|key, pending| {
            let goes = goes(key, pending);
            if goes {
                let (topic_id, partition, producer_id) = *key;
                changes.remove(pending_key(group, topic_id, partition, producer_id));
            }
            !goes
        });
    }
}

pub(crate) fn of_partition(topic_id: TopicId, partition: i32) -> RangeInclusive<(TopicId, i32, i64)> {
    (topic_id, partition, i64::MIN)..=(topic_id, partition, i64::MAX)
}
