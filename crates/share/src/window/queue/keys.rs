//! Order by key: which record of the window is the first of its key.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;

use crate::KeyHash;

/// Most keys that [`Keys::blocking`] names.
const MAX_NAMED: usize = 10;

/// A key whose first unfinished record holds later ones back.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BlockingKey {
    /// The offset of that record.
    pub offset: i64,
    /// The records behind it that the leader has read.
    pub waiting: i64,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Keys {
    /// The unfinished records, with their times.
    by_offset: BTreeMap<i64, (KeyHash, i64)>,
    /// Those of `by_offset`, and those of `unstored`.
    by_key: BTreeSet<(KeyHash, i64)>,
    /// Finished records, each with the version of the window that must be stored before its key is free.
    unstored: VecDeque<(u64, KeyHash, i64)>,
}

impl Keys {
    pub fn insert(&mut self, offset: i64, key: KeyHash, due_ms: i64) {
        self.by_offset.insert(offset, (key, due_ms));
        self.by_key.insert((key, offset));
    }

    /// For a record that is not the first of its key. Returns its time.
    pub fn remove(&mut self, offset: i64, key: KeyHash) -> i64 {
        self.by_key.remove(&(key, offset));
        self.by_offset.remove(&offset).map_or(0, |it| it.1)
    }

    /// In ascending order.
    pub fn records(&self) -> Vec<(KeyHash, i64)> {
        self.by_key.iter().copied().collect()
    }

    /// Those of the offsets whose record is not the first of its key.
    pub fn blocked(&self, offsets: Range<i64>) -> Vec<i64> {
        let blocked = self.by_offset.range(offsets).filter(|(at, (key, _))| self.first(*key) != Some(**at));
        blocked.map(|it| *it.0).collect()
    }

    pub fn finished(&mut self, offsets: Range<i64>, version: u64) {
        while let Some((&offset, &(key, _))) = self.by_offset.range(offsets.clone()).next() {
            self.by_offset.remove(&offset);
            self.unstored.push_back((version, key, offset));
        }
    }

    /// Returns the keys that have become free, each with the offset of its next record in the window.
    pub fn stored(&mut self, version: u64) -> Vec<(KeyHash, Option<i64>)> {
        let mut next = Vec::new();
        while let Some(&(_, key, offset)) = self.unstored.front().filter(|it| it.0 <= version) {
            self.unstored.pop_front();
            // A record that left for the schedule may be back already.
            if !self.by_offset.contains_key(&offset) {
                self.by_key.remove(&(key, offset));
            }
            next.push((key, self.first(key)));
        }
        next
    }

    /// The keys with the most waiting records. `delayed` is in ascending order.
    pub fn blocking(&self, delayed: impl Iterator<Item = (KeyHash, i64)>) -> Vec<BlockingKey> {
        let (mut here, mut delayed) = (self.by_key.iter().copied().peekable(), delayed.peekable());
        let merged = std::iter::from_fn(|| {
            here.next_if(|it| delayed.peek().is_none_or(|other| it < other)).or_else(|| delayed.next())
        });
        let (mut merged, mut most) = (merged.peekable(), BTreeSet::new());
        while let Some((key, offset)) = merged.next() {
            let waiting = std::iter::from_fn(|| merged.next_if(|it| it.0 == key)).count() as i64;
            if waiting > 0 && most.insert((Reverse(waiting), offset)) && most.len() > MAX_NAMED {
                most.pop_last();
            }
        }
        most.into_iter().map(|(Reverse(waiting), offset)| BlockingKey { offset, waiting }).collect()
    }

    pub fn first(&self, key: KeyHash) -> Option<i64> {
        self.by_key.range((key, i64::MIN)..=(key, i64::MAX)).next().map(|it| it.1)
    }
}
