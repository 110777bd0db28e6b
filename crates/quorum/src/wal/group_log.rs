//! One group's part of the log: its vote, its positions, and the location of each entry.

use super::record::{Kind, RawEntry};
use bytes::Bytes;
use std::collections::VecDeque;

/// Term and index of an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Position {
    pub term: u64,
    pub index: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct StoredVote {
    pub term: u64,
    pub node: u64,
    pub committed: bool,
}

/// The location of an entry, and its payload while that is in memory.
#[derive(Clone, Debug)]
pub(crate) struct Slot {
    pub term: u64,
    pub segment: u32,
    pub position: u32,
    pub payload_len: u32,
    pub kind: Kind,
    pub payload: Option<Bytes>,
}

/// The live entries of a group: contiguous from `first`.
#[derive(Debug, Default)]
pub(crate) struct GroupLog {
    pub vote: Option<StoredVote>,
    pub committed: Option<Position>,
    /// The commit index that is in the file; a newer one is written along with the next entries.
    pub committed_recorded: Option<Position>,
    pub purged: Option<Position>,
    first: u64,
    slots: VecDeque<Slot>,
    /// Slots at the front whose payload is no longer in memory.
    evicted: usize,
    cached_bytes: usize,
}

impl GroupLog {
    /// Position of the last entry, or up to which the log was purged.
    pub(crate) fn last(&self) -> Option<Position> {
        match self.slots.back() {
            Some(slot) => Some(Position { term: slot.term, index: self.end() - 1 }),
            None => self.purged,
        }
    }

    /// Index after the last entry.
    pub(crate) fn end(&self) -> u64 {
        self.first + self.slots.len() as u64
    }

    /// Index of the first live entry, or of the next one if there is none.
    pub(crate) fn first(&self) -> u64 {
        self.first
    }

    /// Number of live entries.
    pub(crate) fn len(&self) -> usize {
        self.slots.len()
    }

    /// The slot of an entry.
    pub(crate) fn slot(&self, index: u64) -> Option<&Slot> {
        self.slots.get(usize::try_from(index.checked_sub(self.first)?).ok()?)
    }

    /// The newest position that is in this log and committed. While a snapshot is being installed, the commit index and
    /// `applied` may name entries that are not.
    pub(crate) fn committed_within(&self, applied: Option<Position>) -> Option<Position> {
        let is_here = |at: &Position| self.slot(at.index).is_some_and(|slot| slot.term == at.term);
        self.committed.filter(is_here).max(applied.filter(is_here)).max(self.purged)
    }

    /// Oldest segment that still holds a live entry.
    pub(crate) fn oldest_segment(&self) -> Option<u32> {
        self.slots.front().map(|slot| slot.segment)
    }

    /// Checks that the entries continue the log without a gap and that no term decreases. `Err` describes the
    /// violation.
    pub(crate) fn check_next(&self, entries: &[RawEntry]) -> Result<(), String> {
        let mut next = Position { term: self.last().map_or(0, |last| last.term), index: self.end() };
        // An empty log may begin anywhere, as openraft's storage tests require.
        if let (None, Some(first)) = (self.last(), entries.first()) {
            next.index = first.index;
        }
        for entry in entries {
            if entry.index != next.index {
                return Err(format!("entry {} where entry {} is next", entry.index, next.index));
            }
            if entry.term < next.term {
                return Err(format!(
                    "entry {} of term {} follows term {}",
                    entry.index, entry.term, next.term
                ));
            }
            next = Position { term: entry.term, index: entry.index + 1 };
        }
        Ok(())
    }

    /// Adds the next entry. `Err` says why it cannot be the next one. The first entry may have any index: during
    /// recovery, the record of the purged position may follow it.
    pub(crate) fn push(&mut self, index: u64, slot: Slot) -> Result<(), String> {
        if self.slots.is_empty() {
            self.first = index;
        } else if index != self.end() {
            return Err(format!("entry {index} follows entry {}", self.end() - 1));
        }
        if let Some(last) = self.slots.back()
            && slot.term < last.term
        {
            return Err(format!("entry {index} of term {} follows term {}", slot.term, last.term));
        }
        match &slot.payload {
            Some(payload) => self.cached_bytes += payload.len(),
            None if self.evicted == self.slots.len() => self.evicted += 1,
            None => return Err(format!("entry {index} has no payload behind one that has")),
        }
        self.slots.push_back(slot);
        Ok(())
    }

    /// Removes the entries above `last`; all of them if it is `None`.
    pub(crate) fn truncate_after(&mut self, last: Option<u64>) {
        let end = last.map_or(0, |last| last + 1);
        let keep = usize::try_from(end.saturating_sub(self.first)).unwrap_or(usize::MAX);
        while self.slots.len() > keep {
            let slot = self.slots.pop_back().expect("longer than what is kept");
            self.cached_bytes -= slot.payload.map_or(0, |payload| payload.len());
        }
        self.evicted = self.evicted.min(self.slots.len());
        // During recovery the log may have begun after this index, as older segments are gone.
        if self.slots.is_empty()
            && let Some(purged) = self.purged
        {
            self.first = purged.index + 1;
        }
    }

    /// Removes the entries up to and including `upto`.
    pub(crate) fn purge(&mut self, upto: Position) {
        while self.first <= upto.index
            && let Some(slot) = self.slots.pop_front()
        {
            self.first += 1;
            self.evicted = self.evicted.saturating_sub(1);
            self.cached_bytes -= slot.payload.map_or(0, |payload| payload.len());
        }
        if self.slots.is_empty() {
            self.first = upto.index + 1;
        }
        self.purged = self.purged.max(Some(upto));
    }

    /// Drops payloads from memory, oldest first, until at most `limit` bytes are left or an entry above `written` is
    /// reached, which is not yet in the file.
    pub(crate) fn evict(&mut self, limit: usize, written: (u32, u64)) {
        while self.cached_bytes > limit
            && let Some(slot) = self.slots.get_mut(self.evicted)
            && (slot.segment, u64::from(slot.position)) < written
        {
            self.cached_bytes -= slot.payload.take().map_or(0, |payload| payload.len());
            self.evicted += 1;
        }
    }
}
