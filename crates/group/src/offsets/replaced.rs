//! Keeps positions in a replaced topic out of the restored topic that has taken its name.
//!
//! The caller removes the members, which makes most of them fetch their offsets again. A commit does not say which topic it
//! means, so its offset and the past of its connection decide.

use milena_state_machine::Changes;

use crate::classic::messages::Leave;
use crate::command::Command;
use crate::groups::{Answer, Groups, StoredGroup};
use crate::offsets::committed::Committed;
use crate::offsets::messages::OffsetToCommit;
use crate::stored;
use crate::stored::command::Kind;
use crate::topic::TopicId;

impl Command {
    /// Marks the groups that use one of the two topics. It may be repeated.
    ///
    /// `bounds` has the start of each restored log and the end of the replaced one, or -1 twice if they are unknown.
    pub fn replace_topic(
        (id, name): (TopicId, &str),
        replaced: TopicId,
        bounds: impl Iterator<Item = (i64, i64)>,
        leader_time_ms: i64,
    ) -> Self {
        let (topic_id, topic, replaced_id) = (id.to_stored(), name.to_owned(), replaced.to_stored());
        let (starts, ends) = bounds.unzip();
        Self(Kind::ReplaceTopic(stored::ReplaceTopic {
            topic_id,
            topic,
            replaced_id,
            starts,
            ends,
            leader_time_ms,
        }))
    }
}

/// What a connection shows about its client, in log indexes; see [`Groups::latest_loss`].
#[derive(Debug, Clone, Copy, Default)]
pub struct CommitSource {
    pub is_member: bool,
    /// It has used the group since this restore, and so before any later one.
    pub since: u64,
    /// It needs no fetch of offsets for the restores up to this one.
    pub trusted_to: u64,
}

#[derive(Debug, PartialEq)]
enum CommitDecision {
    Accept,
    /// The commit succeeds, but the group stays where it is.
    Ignore,
    Refuse,
}

impl stored::ReplacedPositions {
    fn judge(&self, source: CommitSource, has_fetched: bool, offset: i64, committed: i64) -> CommitDecision {
        let (is_old, is_informed) =
            (source.since < self.index, has_fetched || source.trusted_to >= self.index);
        let (skips, is_within) = (offset > committed, (self.first..=self.last).contains(&offset));
        let is_refused = match (source.is_member, is_informed) {
            // A member that has joined again may still finish its work on records of the replaced topic.
            (true, true) if is_old && skips && is_within => return CommitDecision::Ignore,
            (true, true) => false,
            // It has kept its position. Without a rebalance, a fetch of offsets need not change that.
            (true, false) | (false, true) => is_old,
            // A tool, or a consumer that was not connected at the restore and has committed in the replaced topic.
            (false, false) => is_old || (is_within && self.first > 0),
        };
        // Tools keep notes under negative offsets.
        if is_refused && offset >= 0 { CommitDecision::Refuse } else { CommitDecision::Accept }
    }
}

impl Groups {
    /// The requests that remove all members of the groups that read one of the two topics.
    pub fn readers(&self, (id, name): (TopicId, &str), replaced: TopicId) -> Vec<Leave> {
        let reading = self.entries.iter().filter(|(_, it)| it.reads(id, name) || it.reads(replaced, name));
        reading.map(|(group, entry)| entry.removal(group)).collect()
    }

    /// The log index of the restore that has marked this partition of the group.
    pub fn restore_of(&self, group: &str, id: TopicId, partition: i32) -> Option<u64> {
        Some(self.entries.get(group)?.lost.get(&(id, partition))?.replaced?.index)
    }

    /// Replaces the offsets that must not move the group by its present ones. `has_fetched` tells whether the client has
    /// fetched the offset of a partition since a restore.
    ///
    /// # Errors
    /// The first offset that may be a position in a replaced topic, and for which the commit must fail.
    pub fn check_replaced(
        &self,
        group: &str,
        offsets: &mut [OffsetToCommit],
        source: CommitSource,
        has_fetched: impl Fn((u64, i32)) -> bool,
    ) -> Result<(), OffsetToCommit> {
        let Some(entry) = self.entries.get(group).filter(|it| !it.lost.is_empty()) else { return Ok(()) };
        // A transaction may name only the group, although its consumer is a member.
        let source = CommitSource { is_member: source.is_member || !entry.membership.is_empty(), ..source };
        for it in offsets {
            let Some(mark) = entry.lost.get(&(it.topic_id, it.partition)).and_then(|it| it.replaced) else {
                continue;
            };
            let present = entry
                .committed(it.topic_id, it.partition)
                .map_or((-1, -1), |it| (it.offset, it.leader_epoch));
            match mark.judge(source, has_fetched((mark.index, it.partition)), it.offset, present.0) {
                CommitDecision::Accept => {}
                CommitDecision::Ignore => (it.offset, it.leader_epoch) = present,
                CommitDecision::Refuse => return Err(it.clone()),
            }
        }
        Ok(())
    }

    pub(crate) fn replace_topic(
        &mut self,
        index: u64,
        command: &stored::ReplaceTopic,
        changes: &mut Changes,
    ) -> Answer {
        let ids = TopicId::from_stored(&command.topic_id).zip(TopicId::from_stored(&command.replaced_id));
        let Some((id, replaced)) = ids else { return Answer::Noted };
        let has_offsets = |entry: &StoredGroup| entry.topic_ids().any(|it| it == id || it == replaced);
        let uses = |entry: &StoredGroup| {
            let reads = || entry.reads(id, &command.topic) || entry.reads(replaced, &command.topic);
            has_offsets(entry) || reads()
        };
        self.entries.change_all(uses, |group, entry| {
            if entry.share_group().is_some() {
                return entry.start_share_topic(group, (id, replaced), &command.starts, index, changes);
            }
            let topics = [id, replaced].into_iter().filter_map(|it| entry.offsets.get(&it));
            let commits = topics.flat_map(|it| it.partitions.values()).any(|it| it.offset >= 0);
            let is_start = !entry.has_commits();
            for ((&start, &end), partition) in command.starts.iter().zip(&command.ends).zip(0..) {
                let committed = entry.highest_offset(replaced, partition);
                let (first, last) = (committed.unwrap_or(0), end.max(committed.unwrap_or(-1)));
                let mark = stored::ReplacedPositions { index, first, last, has_commit: false };
                let lost = entry.lost.get(&(id, partition)).copied().unwrap_or_default();
                let lost = stored::LostPositions { replaced: Some(mark), ..lost };
                entry.set_lost(group, (id, partition), Some(lost), changes);
                // Without an offset the group would go on at the end, and skip what it has not read of the replaced topic.
                if commits && start >= 0 && entry.committed(id, partition).is_none() {
                    let committed = Committed { is_start, ..Committed::plain(start, command.leader_time_ms) };
                    entry.put_offset(group, id, &command.topic, partition, committed, changes);
                }
            }
        });
        Answer::Noted
    }
}

impl StoredGroup {
    /// A share group that has read only the replaced topic would begin at the end of the restored one.
    fn start_share_topic(
        &mut self,
        group: &str,
        (id, replaced): (TopicId, TopicId),
        starts: &[i64],
        index: u64,
        changes: &mut Changes,
    ) {
        let topic_of = |id| self.share_group()?.topics.get(&id).cloned();
        let (Some(later), known) = (topic_of(replaced), topic_of(id)) else { return };
        // A member may have subscribed to the restored topic a moment ago.
        if known.as_ref().is_some_and(|it| it.state_epoch < later.state_epoch)
            || starts.iter().any(|it| *it < 0)
        {
            return;
        }
        let mut topic = known.unwrap_or_default();
        for (&offset, partition) in starts.iter().zip(0..) {
            topic.choose(stored::ChosenStart { partition, offset, state_epoch: index });
        }
        self.set_share_topic(group, id, Some(topic), changes);
    }
}
