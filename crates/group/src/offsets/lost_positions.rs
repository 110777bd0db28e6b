//! Ignores commits of positions among the records that a log has lost.
//!
//! A consumer without a member id cannot be fenced, and commits like a tool. Its position shows by a leader epoch from before
//! the loss, or by being the very offset that was lowered. Some clients always send epoch 0, so no rule holds a group back
//! once it has passed the highest lost position.

use milena_state_machine::Changes;
use prost::Message;

use crate::fence::Committer;
use crate::groups::records::lost_key;
use crate::groups::{Groups, StoredGroup};
use crate::offsets::messages::CommitOffsets;
use crate::refusal::Refusal;
use crate::stored;
use crate::topic::TopicId;

impl stored::LostPositions {
    /// Whether a commit names a lost position. `is_informed`: the client has fetched its offsets since the loss.
    fn includes(&self, offset: i64, leader_epoch: i32, is_informed: bool) -> bool {
        if offset <= self.end || leader_epoch >= self.leader_epoch {
            return false;
        }
        match (leader_epoch >= 0, is_informed) {
            (true, false) => offset <= self.highest || !self.has_ignored,
            (true, true) | (false, false) => offset == self.highest,
            (false, true) => false,
        }
    }
}

impl Groups {
    /// Log index of the latest loss or restore after which consumers of the group may still have lost positions; 0 if there is none.
    pub fn latest_loss(&self, group: &str) -> u64 {
        let index = |it: &stored::LostPositions| it.index.max(it.replaced.map_or(0, |it| it.index));
        self.entries.get(group).and_then(|it| it.lost.values().map(index).max()).unwrap_or(0)
    }

    /// Adds what the connection shows about a commit without a member. The client knows the losses up to the log index
    /// `informed_to`. Its offsets get the new leader epoch, where they would otherwise be taken for lost positions.
    ///
    /// # Errors
    /// If the client `was_member` and has not fetched its offsets since its removal. Some clients commit their positions
    /// then, and the empty group would accept them.
    pub fn check_positions(
        &self,
        commit: &mut CommitOffsets,
        informed_to: u64,
        was_member: bool,
    ) -> Result<(), Refusal> {
        let Some(entry) = self.entries.get(&commit.group) else { return Ok(()) };
        for it in &mut commit.offsets {
            let Some(lost) = entry.lost.get(&(it.topic_id, it.partition)) else { continue };
            let includes = |is_informed| lost.includes(it.offset, it.leader_epoch, is_informed);
            if lost.index > informed_to {
                if was_member && lost.had_members && it.offset > lost.end {
                    return Err(Refusal::UnknownMemberId);
                }
            } else if includes(false) && !includes(true) {
                it.leader_epoch = lost.leader_epoch;
            }
        }
        Ok(())
    }
}

impl StoredGroup {
    /// The offset and leader epoch to store for a commit. Members were removed after the loss, so they are informed.
    pub(crate) fn admit_position(
        &mut self,
        group: &str,
        commit: &stored::OffsetToCommit,
        committer: &Committer<'_>,
        changes: &mut Changes,
    ) -> (i64, i32) {
        let (place, position) = (commit.place(), (commit.offset, commit.leader_epoch));
        let Some(&lost) = self.lost.get(&place) else { return position };
        if !lost.includes(commit.offset, commit.leader_epoch, committer.generation >= 0) {
            let replaced = lost.replaced.map(|it| stored::ReplacedPositions { has_commit: true, ..it });
            let rest = if commit.offset > lost.highest { Default::default() } else { lost };
            let rest =
                Some(stored::LostPositions { replaced, ..rest }).filter(|it| *it != Default::default());
            self.set_lost(group, place, rest, changes);
            return position;
        }
        let highest = lost.highest.max(commit.offset);
        self.set_lost(
            group,
            place,
            Some(stored::LostPositions { highest, has_ignored: true, ..lost }),
            changes,
        );
        let moved_on = self.committed(place.0, place.1).filter(|it| it.offset > lost.end);
        moved_on.map_or((lost.end, -1), |it| (it.offset, it.leader_epoch))
    }

    /// Call this before the offsets are lowered. Positions of an earlier loss stay lost while the group has not passed it.
    pub(crate) fn note_lost(
        &mut self,
        group: &str,
        id: TopicId,
        lost: &stored::LostEnd,
        (index, had_members): (u64, bool),
        changes: &mut Changes,
    ) {
        let (place, offset) = ((id, lost.partition), self.highest_offset(id, lost.partition).unwrap_or(-1));
        let (leader_epoch, end) = (lost.leader_epoch, lost.end);
        let highest = offset.max(end);
        let mut new =
            stored::LostPositions { leader_epoch, end, highest, index, had_members, ..Default::default() };
        if let Some(earlier) = self.lost.get(&place) {
            (new.had_members, new.replaced) = (had_members || earlier.had_members, earlier.replaced);
            if earlier.leader_epoch == leader_epoch && earlier.index > 0 {
                new.index = earlier.index;
            }
            if offset <= earlier.end && earlier.highest > earlier.end {
                (new.end, new.highest) = (end.min(earlier.end), earlier.highest);
            }
        }
        self.set_lost(group, place, Some(new), changes);
    }

    pub(crate) fn set_lost(
        &mut self,
        group: &str,
        place: (TopicId, i32),
        lost: Option<stored::LostPositions>,
        changes: &mut Changes,
    ) {
        let before = match lost {
            Some(lost) => self.lost.insert(place, lost),
            None => self.lost.remove(&place),
        };
        if before != lost {
            changes.set(lost_key(group, place.0, place.1), || lost.map(|it| it.encode_to_vec().into()));
        }
    }

    pub(crate) fn drop_lost_if(
        &mut self,
        group: &str,
        changes: &mut Changes,
        goes: impl Fn(TopicId) -> bool,
    ) {
        for place in Vec::from_iter(self.lost.keys().copied().filter(|it| goes(it.0))) {
            self.set_lost(group, place, None, changes);
        }
    }
}
