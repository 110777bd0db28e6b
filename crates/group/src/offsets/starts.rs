//! Starts: offsets that the coordinator stores where a group has none, so that a rebalance or a restart skips nothing.
//!
//! Until its first commit, only the members of a group get them. Tools, lag and expiry take it for a group without offsets.

use std::collections::BTreeMap;

use milena_state_machine::Changes;

use crate::command::Command;
use crate::groups::{Answer, Groups, StoredGroup};
use crate::offsets::committed::Committed;
use crate::offsets::expiry::Subscription;
use crate::offsets::messages::OffsetToCommit;
use crate::stored;
use crate::stored::command::Kind;
use crate::topic::TopicId;

impl Command {
    /// Stores where members began, by group. A partition that has an offset by then keeps it.
    pub fn store_starts(time_ms: i64, starts: impl IntoIterator<Item = (String, OffsetToCommit)>) -> Self {
        let item = |(group, it): (String, OffsetToCommit)| stored::CommitItem {
            group,
            offsets: vec![it.into()],
            ..Default::default()
        };
        let items = starts.into_iter().map(item).collect();
        Self(Kind::StoreStarts(stored::CommitBatch { leader_time_ms: time_ms, items }))
    }

    /// Removes the starts of a group, unless it has a commit by then.
    pub fn drop_starts(group: String) -> Self {
        Self(Kind::DropStarts(stored::DropStarts { group }))
    }
}

impl Groups {
    /// The offset or start that members of the group get; `None` also if it has no members.
    pub fn offset_of_members(&self, group: &str, id: TopicId, partition: i32) -> Option<&Committed> {
        self.entries.get(group).filter(|it| !it.membership.is_empty())?.committed(id, partition)
    }

    /// Where the group would go on: at its offset, its start, or its expired offset.
    pub fn position(&self, group: &str, id: TopicId, partition: i32) -> Option<i64> {
        let stored = self.entries.get(group).and_then(|it| it.committed(id, partition));
        stored.map(|it| it.offset).or_else(|| self.expired.offset(group, id, partition))
    }

    /// The generation or group epoch, if a consumer with this client id and address is a member.
    pub fn generation_of(&self, group: &str, client: (&str, &str)) -> Option<i32> {
        let members = self.membership(group).filter(|it| it.had_consumers())?;
        members.clients().any(|it| it == client).then(|| members.generation())
    }

    /// Whether the group has a commit in a topic.
    pub fn has_committed_in(&self, group: &str, id: TopicId) -> bool {
        let topic = self.entries.get(group).and_then(|it| it.offsets.get(&id));
        topic.is_some_and(|it| it.partitions.values().any(|it| !it.is_start))
    }

    pub(crate) fn store_starts(&mut self, batch: &stored::CommitBatch, changes: &mut Changes) -> Answer {
        for item in &batch.items {
            let Some(entry) = self.entries.get_mut(&item.group) else { continue };
            for it in &item.offsets {
                entry.put_start(&item.group, it.named_place(), (it.offset, batch.leader_time_ms), changes);
            }
        }
        Answer::Noted
    }

    pub(crate) fn drop_starts(&mut self, group: &str, changes: &mut Changes) -> Answer {
        if let Some(entry) = self.entries.get_mut(group).filter(|it| !it.has_commits()) {
            for (id, partition, _) in entry.all_starts().into_iter().rev() {
                entry.remove_offset(group, id, partition, changes);
            }
        }
        Answer::Noted
    }
}

impl StoredGroup {
    /// Whether any of its offsets is no start.
    pub(crate) fn has_commits(&self) -> bool {
        self.offsets.values().any(|topic| topic.partitions.values().any(|it| !it.is_start))
    }

    /// The topics that its members are known to read.
    pub(crate) fn known_subscription(&self) -> Subscription {
        let known = self.membership.protected_topics().ok().filter(|it| *it != Subscription::Unknown);
        known.unwrap_or_else(Subscription::none)
    }

    /// Stores a start with its time, unless the partition has an offset.
    pub(crate) fn put_start(
        &mut self,
        group: &str,
        (id, topic, partition): (TopicId, &str, i32),
        (offset, time_ms): (i64, i64),
        changes: &mut Changes,
    ) {
        if self.membership.had_consumers() && self.committed(id, partition).is_none() {
            let start = Committed { is_start: true, ..Committed::plain(offset, time_ms) };
            self.put_offset(group, id, topic, partition, start, changes);
        }
    }

    fn all_starts(&self) -> Vec<(TopicId, i32, i64)> {
        let topics = self.offsets.iter();
        topics.flat_map(|(id, it)| it.partitions.iter().map(|(at, it)| (*id, *at, it.offset))).collect()
    }
}

/// Finds the groups that get records and never commit. Their next rebalance would repeat all records since their starts.
#[derive(Debug, Default)]
pub struct NonCommitters {
    /// The generation of each group in which records waited at the last look.
    suspects: BTreeMap<String, i32>,
}

impl NonCommitters {
    /// The time between two looks. A default consumer that works on one poll for longer is removed, which changes the
    /// generation.
    pub const INTERVAL_MS: u64 = 6 * 60_000;

    /// The partitions whose ends the next look needs.
    pub fn partitions(groups: &Groups) -> crate::PartitionSet {
        Self::candidates(groups).flat_map(|(_, it)| it.all_starts()).map(|(id, at, _)| (id, at)).collect()
    }

    /// The groups that had records behind their starts at this look and the last, in one generation.
    pub fn look(&mut self, groups: &Groups, ends: &BTreeMap<(TopicId, i32), i64>) -> Vec<String> {
        let has_records = |it: &StoredGroup| {
            it.all_starts()
                .into_iter()
                .any(|(id, at, start)| ends.get(&(id, at)).is_some_and(|end| *end > start))
        };
        let now = Self::candidates(groups).filter(|(_, it)| has_records(it));
        let now = now.map(|(group, it)| (group.to_owned(), it.membership.generation())).collect();
        let before = std::mem::replace(&mut self.suspects, now);
        before.into_iter().filter(|(group, it)| self.suspects.get(group) == Some(it)).map(|it| it.0).collect()
    }

    fn candidates(groups: &Groups) -> impl Iterator<Item = (&str, &StoredGroup)> {
        groups
            .entries
            .iter()
            .filter(|(_, it)| !it.membership.is_empty() && !it.has_commits() && it.pending.is_empty())
    }
}
