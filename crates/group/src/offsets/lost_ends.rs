//! Lowers offsets after a log has lost its end. New records get the offsets of the lost ones, and a group would skip them.
//!
//! Running consumers keep their positions. So the caller removes the members that read such a log, which makes them fetch
//! their offsets again. [`super::lost_positions`] handles the commits of the other consumers.

use std::collections::BTreeMap;

use milena_state_machine::Changes;

use crate::catalog::{Catalog, CatalogTopic};
use crate::classic::messages::{Leave, LeavingMember};
use crate::command::Command;
use crate::groups::kinds::Membership;
use crate::groups::{Answer, Groups, StoredGroup};
use crate::offsets::committed::Committed;
use crate::offsets::expiry::Subscription;
use crate::stored;
use crate::stored::command::Kind;
use crate::topic::TopicId;

/// Logs that may have lost their ends.
#[derive(Debug, Clone, Default)]
pub struct LostEnds(BTreeMap<TopicId, Vec<stored::LostEnd>>);

/// A committed, pending or start offset beyond the end of a log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LoweredOffset<'a> {
    pub topic: &'a str,
    pub partition: i32,
    /// The offset before.
    pub from: i64,
    /// The end of the log.
    pub to: i64,
}

impl LostEnds {
    /// Adds a partition whose log ended at `end` when `leader_epoch` began.
    pub fn add(&mut self, (id, topic): (TopicId, &str), partition: i32, leader_epoch: i32, end: i64) {
        let (topic_id, topic) = (id.to_stored(), topic.to_owned());
        self.0.entry(id).or_default().push(stored::LostEnd { topic_id, topic, partition, leader_epoch, end });
    }

    /// The command that lowers the offsets. It may be repeated.
    pub fn command(&self) -> Command {
        Command(Kind::LowerOffsets(stored::LowerOffsets {
            ends: self.0.values().flatten().cloned().collect(),
        }))
    }

    /// What the command would lower, by group.
    pub fn lowered<'a>(&'a self, groups: &'a Groups) -> Vec<(&'a str, Vec<LoweredOffset<'a>>)> {
        let of_group = |entry: &StoredGroup| {
            let lowered = self.concerning(entry).into_iter().filter_map(|(id, it, _)| {
                let from = entry.highest_offset(id, it.partition).filter(|offset| *offset > it.end)?;
                Some(LoweredOffset { topic: &it.topic, partition: it.partition, from, to: it.end })
            });
            Vec::from_iter(lowered)
        };
        groups.entries.iter().map(|(id, entry)| (id, of_group(entry))).filter(|it| !it.1.is_empty()).collect()
    }

    /// The requests that remove all members of the groups that read these logs, after the command.
    ///
    /// A removed member loses its position in a partition without an offset, and by default goes on at the latest one. So
    /// such a group keeps its members unless one of its offsets was lowered.
    pub fn removals(&self, groups: &Groups, catalog: &dyn Catalog) -> Vec<Leave> {
        let reading = groups.entries.iter().filter(|(_, entry)| {
            let read = self.concerning(entry).into_iter().filter(|it| it.2);
            let places = Vec::from_iter(read.map(|(id, it, _)| (id, it.partition)));
            let was_lowered = |place| entry.lost.get(place).is_some_and(|it| it.highest > it.end);
            let have_offsets = |subscription: Subscription| {
                let is_whole =
                    |it: &CatalogTopic<'_>| (0..it.partitions).all(|at| entry.committed(it.id, at).is_some());
                subscription.topics(catalog).iter().all(is_whole)
            };
            places.iter().any(was_lowered)
                || !places.is_empty() && entry.membership.protected_topics().is_ok_and(have_offsets)
        });
        reading.map(|(group, entry)| entry.removal(group)).collect()
    }

    /// The ends in which a group has an offset or members, and whether it has members there. The members of a share group
    /// have no positions.
    fn concerning(&self, entry: &StoredGroup) -> Vec<(TopicId, &stored::LostEnd, bool)> {
        let subscription = entry.membership.protected_topics().ok().filter(|_| !entry.membership.is_empty());
        let read = subscription
            .iter()
            .flat_map(|it| self.0.iter().filter(|(id, ends)| it.includes(**id, &ends[0].topic)));
        let own = entry.topic_ids().filter(|id| self.0.contains_key(id)).map(|id| (id, false));
        let mut topics = BTreeMap::from_iter(own);
        topics.extend(read.map(|(id, _)| (*id, true)));
        let mut found = Vec::new();
        for (id, is_read) in topics {
            let used =
                self.0[&id].iter().filter(|it| is_read || entry.highest_offset(id, it.partition).is_some());
            found.extend(used.map(|it| (id, it, is_read)));
        }
        found
    }
}

impl Groups {
    pub(crate) fn lower_offsets(
        &mut self,
        index: u64,
        command: &stored::LowerOffsets,
        changes: &mut Changes,
    ) -> Answer {
        let mut ends = LostEnds::default();
        for it in &command.ends {
            let Some(id) = TopicId::from_stored(&it.topic_id) else { continue };
            ends.0.entry(id).or_default().push(it.clone());
        }
        self.entries.change_all(
            |entry| !ends.concerning(entry).is_empty(),
            |group, entry| {
                for (id, lost, has_members) in ends.concerning(entry) {
                    if entry.share_group().is_some() {
                        entry.lower_start(group, id, lost, index, changes);
                    } else {
                        entry.note_lost(group, id, lost, (index, has_members), changes);
                        entry.lower(group, id, lost, changes);
                    }
                }
            },
        );
        for group in self.expired.with_topic(|id| ends.0.contains_key(&id)) {
            self.expired.change(&group, changes, |_, all| {
                for (id, lost) in ends.0.iter().flat_map(|(id, ends)| ends.iter().map(move |it| (*id, it))) {
                    if let Some(it) = all.get_mut(&(id, lost.partition)).filter(|it| it.offset > lost.end) {
                        (it.offset, it.leader_epoch) = (lost.end, -1);
                    }
                }
            });
        }
        Answer::Noted
    }
}

impl StoredGroup {
    /// Whether members have positions in a topic.
    pub(crate) fn reads(&self, id: TopicId, name: &str) -> bool {
        !self.membership.is_empty()
            && self.membership.protected_topics().is_ok_and(|it| it.includes(id, name))
    }

    /// The request that removes all members.
    pub(crate) fn removal(&self, group: &str) -> Leave {
        let ids: Vec<String> = match &self.membership {
            Membership::Classic(record) => record.members.iter().map(|it| it.member_id.clone()).collect(),
            other => {
                other.epoch_group().iter().flat_map(|it| it.members()).map(|it| it.0.to_string()).collect()
            }
        };
        let members = ids.into_iter().map(|member_id| LeavingMember { member_id, instance_id: None });
        Leave { group: group.to_owned(), members: members.collect() }
    }

    /// The highest of its committed, pending and chosen start offsets in a partition.
    pub(crate) fn highest_offset(&self, id: TopicId, partition: i32) -> Option<i64> {
        if let Some(group) = self.share_group() {
            let crate::StartFrom::Offset(offset) = group.topics.get(&id)?.start(partition)?.from else {
                return None;
            };
            return Some(offset);
        }
        let pending =
            self.pending.range(super::pending::of_partition(id, partition)).map(|it| &it.1.committed);
        self.committed(id, partition).into_iter().chain(pending).map(|it| it.offset).max()
    }

    pub(crate) fn committed(&self, id: TopicId, partition: i32) -> Option<&Committed> {
        self.offsets.get(&id)?.partitions.get(&partition)
    }

    /// The epoch of the last record that is left is unknown here. Without one, clients take the offset as it is.
    fn lower(&mut self, group: &str, id: TopicId, lost: &stored::LostEnd, changes: &mut Changes) {
        let lowered = |it: &Committed| {
            (it.offset > lost.end).then(|| Committed { offset: lost.end, leader_epoch: -1, ..it.clone() })
        };
        if let Some(committed) = self.committed(id, lost.partition).and_then(lowered) {
            self.put_offset(group, id, &lost.topic, lost.partition, committed, changes);
        }
        let pending = self.pending.range(super::pending::of_partition(id, lost.partition));
        for (key, mut pending) in Vec::from_iter(pending.map(|(key, it)| (*key, it.clone()))) {
            let Some(committed) = lowered(&pending.committed) else { continue };
            pending.committed = committed;
            self.put_pending(group, key, pending, changes);
        }
    }

    /// The partition's leader cuts the progress of a share group by leader epochs, but not a start that an operator has
    /// chosen. All progress since such a start is lost too, so the group begins anew at the end.
    fn lower_start(
        &mut self,
        group: &str,
        id: TopicId,
        lost: &stored::LostEnd,
        index: u64,
        changes: &mut Changes,
    ) {
        if self.highest_offset(id, lost.partition) > Some(lost.end)
            && let Some(mut topic) = self.share_group().and_then(|it| it.topics.get(&id)).cloned()
        {
            topic.choose(stored::ChosenStart {
                partition: lost.partition,
                offset: lost.end,
                state_epoch: index,
            });
            self.set_share_topic(group, id, Some(topic), changes);
        }
    }
}

#[cfg(test)]
#[path = "lost_ends_tests.rs"]
mod tests;
