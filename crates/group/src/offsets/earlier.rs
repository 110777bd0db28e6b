//! The offsets that groups had before a reset or a deletion. An undo is an ordinary commit of them.

use milena_state_machine::Changes;

use crate::groups::{Answer, Groups};
use crate::offsets::kept::Limits;
use crate::offsets::messages::OffsetToCommit;
use crate::stored::{self, OffsetChange};
use crate::topic::TopicId;

const LIMITS: Limits = Limits { changes_per_partition: 32, changes: 10_000, offsets: 500_000 };

/// The offsets of a group before one change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EarlierOffsets {
    pub group: String,
    /// The time of the change, in milliseconds since 1970.
    pub time_ms: i64,
    /// When they are forgotten.
    pub expires_ms: i64,
    /// What has replaced them.
    pub change: OffsetChange,
    /// Whether they are the start offsets of a share group.
    pub is_share_group: bool,
    /// With offset -1 for a partition that had none.
    pub offsets: Vec<OffsetToCommit>,
}

impl OffsetChange {
    /// For operators.
    pub fn words(self) -> &'static str {
        match self {
            Self::Reset => "offsets reset",
            Self::MovedOn => "offsets moved on",
            Self::OffsetsDeleted => "offsets deleted",
            Self::GroupDeleted => "group deleted",
        }
    }
}

impl EarlierOffsets {
    /// Committed offsets are read when the command is applied, so it is no larger than the request.
    pub(crate) fn into_command(self) -> stored::EarlierOffsets {
        let Self { group, time_ms, expires_ms, change, is_share_group, mut offsets } = self;
        offsets.retain(|_| is_share_group || change != OffsetChange::GroupDeleted);
        let offsets = offsets
            .into_iter()
            .map(|it| OffsetToCommit { topic: String::new(), metadata: String::new(), ..it }.into());
        stored::EarlierOffsets {
            group,
            time_ms,
            expires_ms,
            change: change.into(),
            is_share_group,
            offsets: offsets.collect(),
        }
    }
}

impl Groups {
    /// The kept changes of a group, the latest first. They name topics only by id.
    pub fn earlier_offsets(&self, group: &str) -> impl Iterator<Item = EarlierOffsets> {
        let offset = |it: &stored::OffsetToCommit| OffsetToCommit {
            topic_id: it.place().0,
            topic: String::new(),
            partition: it.partition,
            offset: it.offset,
            leader_epoch: it.leader_epoch,
            metadata: it.metadata.clone(),
        };
        self.earlier.of_group(group).map(move |(_, it)| EarlierOffsets {
            group: it.group.clone(),
            time_ms: it.time_ms,
            expires_ms: it.expires_ms,
            change: it.change(),
            is_share_group: it.is_share_group,
            offsets: it.offsets.iter().map(offset).collect(),
        })
    }

    /// How many changes are kept, of all groups.
    pub fn earlier_count(&self) -> usize {
        self.earlier.len()
    }

    /// The commit that leaves a partition as it is now.
    pub fn present_offset(
        &self,
        group: &str,
        topic_id: TopicId,
        topic: &str,
        partition: i32,
    ) -> OffsetToCommit {
        let (offset, leader_epoch, metadata) = self
            .offset(group, topic_id, partition)
            .map_or((-1, -1, String::new()), |it| (it.offset, it.leader_epoch, it.metadata.clone()));
        OffsetToCommit { topic_id, topic: topic.to_owned(), partition, offset, leader_epoch, metadata }
    }

    /// Keeps nothing of what the group will refuse to change.
    pub(crate) fn keep_offsets(
        &mut self,
        index: u64,
        command: &stored::EarlierOffsets,
        changes: &mut Changes,
    ) -> Answer {
        let (group, change) = (&command.group, command.change());
        let Some(entry) = self.entries.get(group) else { return Answer::Noted };
        let subscription =
            entry.membership.protected_topics().ok().filter(|_| change == OffsetChange::OffsetsDeleted);
        let may_change = |id: TopicId| {
            let is_unread = subscription
                .as_ref()
                .zip(entry.offsets.get(&id))
                .is_some_and(|(read, it)| !read.includes(id, &it.name));
            entry.membership.is_empty() || is_unread
        };
        let present = |(id, partition)| self.present_offset(group, id, "", partition).into();
        let mut offsets: Vec<stored::OffsetToCommit> = match change {
            _ if command.is_share_group => command.offsets.clone(),
            OffsetChange::GroupDeleted => self.offsets(group).map(|it| present((it.0, it.2))).collect(),
            OffsetChange::Reset | OffsetChange::OffsetsDeleted | OffsetChange::MovedOn => {
                command.offsets.iter().map(|it| present(it.place())).collect()
            }
        };
        offsets.retain(|it| may_change(it.place().0));
        if !offsets.is_empty() {
            self.earlier.put(index, stored::EarlierOffsets { offsets, ..command.clone() }, changes);
            self.earlier.limit(group, LIMITS, changes);
        }
        Answer::Noted
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::Command;
    use crate::stored::command::Kind;

    #[test]
    fn latest_changes_of_a_group_survive_its_deletion_and_a_restore_until_they_expire() {
        let (mut groups, mut pairs, mut index) = (Groups::default(), BTreeMap::new(), 0);
        let mut apply = |kind| {
            let mut changes = Changes::default();
            index += 1;
            groups.apply(index, &Command::decode(&*Command(kind).encode()).unwrap(), &mut changes);
            pairs.extend(changes.take());
            let stored = pairs.clone().into_iter().filter_map(|(key, value)| Some((key, value?)));
            assert_eq!(Groups::restore(stored).unwrap(), groups);
            Vec::from_iter(groups.earlier_offsets("g").map(|it| it.offsets[0].offset))
        };
        let at = |offset| OffsetToCommit {
            offset,
            ..Groups::default().present_offset("g", TopicId([1; 16]), "t", 0)
        };
        let keep = |change, expires_ms| {
            let (group, offsets) = ("g".to_owned(), vec![at(0)]);
            Kind::KeepOffsets(
                EarlierOffsets { group, time_ms: 0, expires_ms, change, is_share_group: false, offsets }
                    .into_command(),
            )
        };
        for offset in 0..40 {
            apply(keep(OffsetChange::Reset, 10));
            let item = stored::CommitItem {
                group: "g".into(),
                generation: -1,
                offsets: vec![at(offset).into()],
                ..Default::default()
            };
            apply(Kind::CommitBatch(stored::CommitBatch { leader_time_ms: 0, items: vec![item] }));
        }
        apply(keep(OffsetChange::GroupDeleted, 20));
        assert_eq!(
            apply(Kind::DeleteGroup(stored::DeleteGroup { group: "g".into() })),
            Vec::from_iter((8..40).rev())
        );
        let expire = |now_ms| Kind::ExpireOffsets(stored::ExpireOffsets { now_ms, ..Default::default() });
        assert_eq!([9, 10, 20].map(|now_ms| apply(expire(now_ms)).len()), [32, 1, 0]);
    }
}
