//! The facts about a group by which metrics count and choose groups.

use crate::groups::{Groups, StoredGroup};
use crate::{Committed, GroupState, GroupType, TopicId};

/// One group of [`Groups::views`]. Reading it needs no search.
#[derive(Debug, Clone, Copy)]
pub struct GroupView<'a> {
    id: &'a str,
    entry: &'a StoredGroup,
}

impl Groups {
    /// All groups, in the order of their ids.
    pub fn views(&self) -> impl Iterator<Item = GroupView<'_>> {
        self.entries.iter().map(|(id, entry)| GroupView { id, entry })
    }

    /// One group, if it exists.
    pub fn view<'a>(&'a self, id: &'a str) -> Option<GroupView<'a>> {
        self.entries.get(id).map(|entry| GroupView { id, entry })
    }
}

impl<'a> GroupView<'a> {
    pub fn id(self) -> &'a str {
        self.id
    }

    pub fn group_type(self) -> GroupType {
        self.entry.membership.group_type()
    }

    /// A group that waits for members to join is in its earlier state here.
    pub fn state(self) -> GroupState {
        self.entry.membership.state()
    }

    /// The number of its members.
    pub fn members(self) -> usize {
        self.entry.membership.len()
    }

    /// As [`Self::offsets`], and the starts of a group without commits.
    pub fn positions(self) -> impl Iterator<Item = (TopicId, i32, &'a Committed)> {
        let topics = self.entry.offsets.iter();
        topics.flat_map(|(id, topic)| topic.partitions.iter().map(|(partition, it)| (*id, *partition, it)))
    }

    /// Whether it has committed any of its offsets.
    pub fn has_commits(self) -> bool {
        self.entry.has_commits()
    }

    /// The client id and address of each member.
    pub fn clients(self) -> Vec<(&'a str, &'a str)> {
        self.entry.membership.clients().collect()
    }

    /// When its members last changed, or when it was created if it never had any. Milliseconds since 1970.
    pub fn members_changed_ms(self) -> i64 {
        self.entry.membership.time_ms()
    }

    /// Its offsets, topic by topic, partitions ascending.
    pub fn offsets(self) -> impl Iterator<Item = (TopicId, i32, &'a Committed)> {
        self.positions().take(if self.has_commits() { usize::MAX } else { 0 })
    }
}
