//! Offsets that a mirror copies from its source. They never replace what a group has done in this cluster, and they do
//! not expire while their topic is mirrored.

use std::collections::BTreeSet;

use milena_state_machine::Changes;

use crate::command::Command;
use crate::groups::kinds::Membership;
use crate::groups::{Answer, Groups, StoredGroup};
use crate::offsets::committed::Committed;
use crate::offsets::messages::OffsetToCommit;
use crate::stored;
use crate::stored::command::Kind;
use crate::topic::TopicId;

/// The expiry time of a copied offset.
pub(super) const NEVER: Option<i64> = Some(i64::MAX);

impl Command {
    /// Stores offsets of a source, by group. Those of a group that is [used here](Groups::takes_copies) are dropped.
    pub fn copy_offsets(
        time_ms: i64,
        groups: impl IntoIterator<Item = (String, Vec<OffsetToCommit>)>,
    ) -> Self {
        Self::copy(Kind::CopyOffsets, time_ms, groups)
    }

    pub(crate) fn copy(
        kind: fn(stored::CommitBatch) -> Kind,
        time_ms: i64,
        groups: impl IntoIterator<Item = (String, Vec<OffsetToCommit>)>,
    ) -> Self {
        let offset = |OffsetToCommit { topic_id, topic, partition, offset, leader_epoch, metadata }| {
            stored::OffsetToCommit {
                topic_id: topic_id.to_stored(),
                topic,
                partition,
                offset,
                leader_epoch,
                metadata,
            }
        };
        let items = groups.into_iter().map(|(group, offsets)| stored::CommitItem {
            group,
            offsets: offsets.into_iter().map(offset).collect(),
            ..Default::default()
        });
        Self(kind(stored::CommitBatch { leader_time_ms: time_ms, items: items.collect() }))
    }

    /// Extends [`Self::copy_offsets`] to the groups of [`Groups::takes_copies_if_empty`].
    #[must_use]
    pub fn to_empty_groups(self) -> Self {
        match self.0 {
            Kind::CopyOffsets(batch) => Self(Kind::CopyOffsetsToEmpty(batch)),
            other => Self(other),
        }
    }

    /// Makes ordinary offsets of the copied ones of promoted topics. Their retention begins at `time_ms`.
    pub fn release_copies(time_ms: i64, topics: &[TopicId]) -> Self {
        let topic_ids = topics.iter().map(|id| id.to_stored()).collect();
        Self(Kind::ReleaseCopies(stored::ReleaseCopies { time_ms, topic_ids }))
    }
}

impl Groups {
    /// Whether a group still takes the source's offsets of a topic: it has never had a member here, and has committed
    /// nothing for that topic. Otherwise it has moved, and the source would set it back.
    pub fn takes_copies(&self, group: &str, topic: TopicId) -> bool {
        self.entries.get(group).is_none_or(|it| it.membership.revision() == 0)
            && self.takes_copies_if_empty(group, topic)
    }

    /// As [`Self::takes_copies`], but members that have left do not count. A site that becomes a standby has such groups.
    pub fn takes_copies_if_empty(&self, group: &str, topic: TopicId) -> bool {
        self.entries.get(group).is_none_or(|entry| {
            let mut offsets = entry.offsets.get(&topic).into_iter().flat_map(|it| it.partitions.values());
            let is_share = matches!(entry.membership, Membership::Share(_));
            (entry.membership.revision() == 0 || (entry.membership.is_empty() && !is_share))
                && offsets.all(|it| it.expire_time_ms == NEVER || it.is_start)
                && entry.pending.keys().all(|(id, ..)| *id != topic)
        })
    }

    /// The topics of which some group has a copied offset.
    pub fn topics_with_copies(&self) -> BTreeSet<TopicId> {
        let topics = self.entries.values().flat_map(|it| it.offsets.iter());
        let copied = topics.filter(|(_, it)| it.partitions.values().any(|it| it.expire_time_ms == NEVER));
        copied.map(|(id, _)| *id).chain(self.expired.copied_topics()).collect()
    }

    pub(crate) fn copy_offsets(
        &mut self,
        batch: &stored::CommitBatch,
        takes: fn(&Self, &str, TopicId) -> bool,
        changes: &mut Changes,
    ) -> Answer {
        for stored::CommitItem { group, offsets, .. } in &batch.items {
            let topics: BTreeSet<TopicId> = offsets.iter().map(|it| it.place().0).collect();
            let taken: BTreeSet<_> = topics.into_iter().filter(|id| takes(self, group, *id)).collect();
            for it in offsets.iter().filter(|it| taken.contains(&it.place().0)) {
                if !self.entries.contains_key(group) {
                    let record = stored::Group { phase_time_ms: batch.leader_time_ms, ..Default::default() };
                    self.entries.get_or_create(group).set(group, record, changes);
                }
                let committed = Committed {
                    offset: it.offset,
                    leader_epoch: it.leader_epoch,
                    metadata: it.metadata.clone(),
                    commit_time_ms: batch.leader_time_ms,
                    expire_time_ms: NEVER,
                    is_start: false,
                };
                if let Some(entry) = self.entries.get_mut(group) {
                    entry.put_offset(group, it.place().0, &it.topic, it.partition, committed, changes);
                }
            }
        }
        Answer::Noted
    }

    pub(crate) fn release_copies(
        &mut self,
        command: &stored::ReleaseCopies,
        changes: &mut Changes,
    ) -> Answer {
        let ids: BTreeSet<TopicId> =
            command.topic_ids.iter().filter_map(|id| TopicId::from_stored(id)).collect();
        self.expired.release_copies(&ids, changes);
        let is_affected = |entry: &StoredGroup| entry.offsets.keys().any(|id| ids.contains(id));
        self.entries.change_all(is_affected, |group, entry| {
            let topics = entry.offsets.iter().filter(|(id, _)| ids.contains(id));
            let topics: Vec<_> = topics.map(|(id, topic)| (*id, topic.clone())).collect();
            for (id, topic) in topics {
                for (partition, it) in topic.partitions.iter().filter(|(_, it)| it.expire_time_ms == NEVER) {
                    let released =
                        Committed { commit_time_ms: command.time_ms, expire_time_ms: None, ..it.clone() };
                    entry.put_offset(group, id, &topic.name, *partition, released, changes);
                }
            }
        });
        Answer::Noted
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TOPIC: TopicId = TopicId([7; 16]);
    const DAY_MS: i64 = 86_400_000;

    fn apply(groups: &mut Groups, command: &Command) -> Option<i64> {
        groups.apply(1, &Command::decode(&*command.encode()).unwrap(), &mut Changes::ignored());
        groups.offset("g", TOPIC, 0).map(|it| it.offset)
    }

    fn copy(offset: i64) -> Command {
        let (topic, metadata) = ("t".to_owned(), String::new());
        let offset =
            OffsetToCommit { topic_id: TOPIC, topic, partition: 0, offset, leader_epoch: 5, metadata };
        Command::copy_offsets(0, [("g".to_owned(), vec![offset])])
    }

    fn expire(now_ms: i64) -> Command {
        let groups = vec![stored::GroupAtRevision { group: "g".into(), revision: 0 }];
        Command(Kind::ExpireOffsets(stored::ExpireOffsets {
            now_ms,
            retention_ms: DAY_MS,
            groups,
            keeps_offsets: false,
        }))
    }

    #[test]
    fn copies_follow_the_source_back_until_the_group_commits_here() {
        let mut groups = Groups::default();
        assert_eq!([9, 4].map(|offset| apply(&mut groups, &copy(offset))), [Some(9), Some(4)]);
        let Kind::CopyOffsets(mut batch) = copy(20).0 else { unreachable!() };
        batch.items[0].generation = -1;
        apply(&mut groups, &Command(Kind::CommitBatch(batch)));
        assert_eq!(apply(&mut groups, &copy(5)), Some(20));
    }

    #[test]
    fn group_that_has_had_members_here_takes_no_copies() {
        let mut groups = Groups::default();
        apply(&mut groups, &copy(9));
        apply(
            &mut groups,
            &Command(Kind::EmptyGroup(stored::EmptyGroup { group: "g".into(), ..Default::default() })),
        );
        assert_eq!(apply(&mut groups, &copy(12)), Some(9));
    }

    #[test]
    fn copies_expire_only_a_whole_retention_after_their_release() {
        let mut groups = Groups::default();
        apply(&mut groups, &copy(9));
        assert_eq!(apply(&mut groups, &expire(30 * DAY_MS)), Some(9));
        apply(&mut groups, &Command::release_copies(30 * DAY_MS, &[TOPIC]));
        assert_eq!([30, 31].map(|day| apply(&mut groups, &expire(day * DAY_MS))), [Some(9), None]);
    }
}
