//! What OffsetFetch for all partitions does not show of a group, but another cluster needs: its expired offsets, its starts
//! before the first commit, and whether it subscribes. The other cluster keeps such offsets among its expired ones.

use std::collections::BTreeSet;

use milena_state_machine::Changes;

use crate::CONSUMER_PROTOCOL_TYPE;
use crate::command::Command;
use crate::groups::{Answer, Groups};
use crate::offsets::expired::unpacked;
use crate::offsets::messages::OffsetToCommit;
use crate::share::copied::OffsetKind;
use crate::stored::command::Kind;
use crate::stored::{self, ExpiredOffsets};
use crate::topic::TopicId;

/// Most groups in one command.
const GROUPS_AT_ONCE: usize = 500;

impl Groups {
    /// The groups after `after` that may have unlisted offsets, in their order.
    pub fn unlisted_groups<'a>(&'a self, after: Option<&str>) -> impl Iterator<Item = &'a str> + use<'a> {
        let begun = self.entries.after(after).filter(|(_, it)| !it.offsets.is_empty() && !it.has_commits());
        let (mut begun, mut expired) =
            (begun.map(|it| it.0).peekable(), self.expired.after(after).peekable());
        std::iter::from_fn(move || {
            let next = *begun.peek().into_iter().chain(expired.peek()).min()?;
            expired.next_if_eq(&next).or(begun.next_if_eq(&next))
        })
    }

    /// The positions of a group that [`Self::offsets`] leaves out.
    pub fn unlisted_offsets(&self, group: &str) -> Vec<(OffsetKind, OffsetToCommit)> {
        let (entry, mut found) = (self.entries.get(group), Vec::new());
        for (id, topic) in entry.filter(|it| !it.has_commits()).into_iter().flat_map(|it| it.offsets.iter()) {
            let start = |(partition, offset)| unpacked((*id, &topic.name, partition), offset, -1, "");
            found
                .extend(topic.partitions.iter().map(|(at, it)| (OffsetKind::Start, start((*at, it.offset)))));
        }
        if let Some(kept) = self.expired.get(group) {
            let kind = if kept.has_commits { OffsetKind::Expired } else { OffsetKind::Start };
            let is_absent = |it: &OffsetToCommit| {
                entry.is_none_or(|all| all.committed(it.topic_id, it.partition).is_none())
            };
            found.extend(kept.unpack().into_values().filter(is_absent).map(|it| (kind, it)));
        }
        found
    }

    /// Whether the group has had members that subscribe. Others only assign their partitions.
    pub fn subscribes(&self, group: &str) -> bool {
        self.membership(group).is_some_and(|it| it.had_consumers())
            || self.expired.get(group).is_some_and(|it| it.had_members)
    }

    /// The commands that note this for those of `groups` that lack it here. Without it, a group would get no offsets in
    /// partitions that are added before its members come.
    pub fn subscriber_commands<'a>(&self, groups: impl IntoIterator<Item = &'a str>) -> Vec<Command> {
        let lacks = |group: &&str| {
            self.record(group).is_some_and(|it| it.protocol_type.is_none())
                || self.expired.get(group).is_some_and(|it| !it.had_members)
        };
        let groups = Vec::from_iter(groups.into_iter().filter(lacks).map(str::to_owned));
        let command =
            |some: &[String]| Kind::NoteSubscribers(stored::NoteSubscribers { groups: some.to_vec() });
        groups.chunks(GROUPS_AT_ONCE).map(command).map(Command).collect()
    }

    /// Whether the copy of an unlisted offset would change nothing.
    pub(crate) fn has_unlisted_copy(&self, group: &str, it: &OffsetToCommit) -> bool {
        let is_kept = self.expired.has_own(group)
            || self.expired.offset(group, it.topic_id, it.partition) == (it.offset >= 0).then_some(it.offset);
        is_kept && (it.offset < 0 || !self.has_negative(group, it.topic_id, it.partition))
    }

    /// A group that has expired here keeps its own offsets.
    pub(crate) fn copy_unlisted(
        &mut self,
        index: u64,
        (batch, has_commits): (&stored::CommitBatch, bool),
        changes: &mut Changes,
    ) -> Answer {
        for stored::CommitItem { group, offsets, .. } in &batch.items {
            let kept = self.expired.get(group).cloned().unwrap_or_default();
            let (mut all, mut has_added) = (kept.unpack(), false);
            let topics = BTreeSet::from_iter(offsets.iter().map(|it| it.place().0));
            let taken =
                BTreeSet::from_iter(topics.into_iter().filter(|id| self.takes_copies_if_empty(group, *id)));
            for it in offsets.iter().filter(|it| taken.contains(&it.place().0)) {
                let place @ (id, partition) = it.place();
                if it.offset < 0 {
                    all.remove(&place);
                    continue;
                }
                all.insert(place, unpacked(it.named_place(), it.offset, it.leader_epoch, &it.metadata));
                has_added = true;
                // A mirror has stored that when the offset left the source's lists.
                if self.has_negative(group, id, partition)
                    && let Some(entry) = self.entries.get_mut(group)
                {
                    entry.remove_offset(group, id, partition, changes);
                }
            }
            if !self.expired.has_own(group) {
                let has_commits = kept.has_commits || (has_commits && has_added);
                self.expired.set(
                    group,
                    ExpiredOffsets { index, is_copy: true, has_commits, ..kept }.with(all),
                    changes,
                );
            }
        }
        // The source has kept to the limits, and the next expiry does so here.
        Answer::Noted
    }

    pub(crate) fn note_subscribers(&mut self, groups: &[String], changes: &mut Changes) -> Answer {
        for group in groups {
            let record = self.record(group).filter(|it| it.protocol_type.is_none()).cloned();
            if let Some((record, entry)) = record.zip(self.entries.get_mut(group)) {
                let protocol_type = Some(CONSUMER_PROTOCOL_TYPE.to_owned());
                entry.set(group, stored::Group { protocol_type, ..record }, changes);
            }
            let kept = self.expired.get(group).map(|it| ExpiredOffsets { had_members: true, ..it.clone() });
            self.expired.set(group, kept, changes);
        }
        Answer::Noted
    }

    fn has_negative(&self, group: &str, id: TopicId, partition: i32) -> bool {
        self.offset(group, id, partition).is_some_and(|it| it.offset < 0)
    }
}
