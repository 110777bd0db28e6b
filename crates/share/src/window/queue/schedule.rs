//! The delayed records of one share partition, in pages that are stored separately.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU64;
use std::ops::Range;

use milena_bug_switches::{Bug, is_on};

use crate::KeyHash;
use crate::message::Page;

/// Most records of a page. Each due record has its page written again.
const PAGE_RECORDS: usize = 128;
/// With this many pages waiting to be stored, no record enters or leaves. It keeps a write below a MiB.
const MAX_CHANGED_PAGES: usize = 256;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Delayed {
    pub offset: i64,
    /// Negative for a parked record, which waits only for its key. Its own time is then -1 minus this one.
    pub due_ms: i64,
    pub key: Option<KeyHash>,
    /// An earlier record of its key is delayed too, or was and is still unfinished, so it is not due whatever its time.
    /// It is not stored.
    pub is_behind: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Schedule {
    /// A page has the records from its base offset up to the next page, in ascending order. None is empty.
    pages: BTreeMap<i64, Vec<Delayed>>,
    /// The earliest time and the base offset of each page with a record that can become due.
    by_time: BTreeSet<(i64, i64)>,
    /// Only in an ordered group.
    by_key: Option<BTreeSet<(KeyHash, i64)>>,
    /// The pages that are not stored, each with the version of the window that changed it last.
    changed: BTreeMap<i64, u64>,
    len: usize,
    parked: usize,
}

impl Delayed {
    /// Keeps a time that is yet to come, because the group may switch delays on.
    pub fn parked(self, now_ms: i64) -> Self {
        Self { due_ms: if self.due_ms > now_ms { -1 - self.due_ms } else { -1 }, ..self }
    }

    pub fn unparked(self) -> Self {
        Self { due_ms: if self.is_parked() { -1 - self.due_ms } else { self.due_ms }, ..self }
    }

    pub fn is_parked(&self) -> bool {
        self.due_ms < 0
    }
}

impl Schedule {
    pub fn from_pages(pages: impl IntoIterator<Item = Page>) -> Self {
        let mut schedule = Self::default();
        pages.into_iter().for_each(|page| schedule.put(page.base_offset, decode(&page)));
        schedule.parked = schedule.pages.values().flatten().filter(|it| it.is_parked()).count();
        schedule
    }

    pub fn len(&self) -> usize {
        self.len
    }

    pub fn parked(&self) -> usize {
        self.parked
    }

    /// In ascending order.
    pub fn within(&self, offsets: Range<i64>) -> impl Iterator<Item = &Delayed> {
        let pages = self.pages.range(self.base_for(offsets.start)..offsets.end);
        pages.flat_map(|it| it.1).filter(move |it| offsets.contains(&it.offset))
    }

    /// The records that become due in this time, in no order.
    pub fn due_in(&self, times_ms: Range<i64>) -> impl Iterator<Item = &Delayed> {
        let pages = self.by_time.range(..(times_ms.end, i64::MIN)).flat_map(|it| &self.pages[&it.1]);
        pages.filter(move |it| times_ms.contains(&it.due_ms) && !it.is_behind)
    }

    /// Whether the last record before this one of its key is parked.
    pub fn follows_parked(&self, record: &Delayed) -> bool {
        let Some((keys, key)) = self.by_key.as_ref().zip(record.key) else { return false };
        keys.range((key, i64::MIN)..(key, record.offset)).next_back().is_some_and(|(_, offset)| {
            let page = &self.pages[&self.base_for(*offset)];
            page[page.partition_point(|it| it.offset < *offset)].is_parked()
        })
    }

    pub fn first_offset(&self) -> Option<i64> {
        Some(self.pages.first_key_value()?.1[0].offset)
    }

    /// Whether it has no records, also in the store.
    pub fn is_unused(&self) -> bool {
        self.pages.is_empty() && self.changed.is_empty()
    }

    pub fn may_change(&self) -> bool {
        self.changed.len() < MAX_CHANGED_PAGES
    }

    pub fn index_keys(&mut self, is_ordered: bool) {
        if is_ordered == self.by_key.is_some() {
            return;
        }
        let keys = self.pages.values().flatten().filter_map(|it| Some((it.key?, it.offset)));
        self.by_key = is_ordered.then(|| keys.collect());
        for base in self.pages.keys().copied().collect::<Vec<_>>() {
            let mut page = self.remove_page(base);
            page.iter_mut().for_each(|it| it.is_behind = self.has_predecessor(it));
            self.put(base, page);
        }
    }

    /// Keys and offsets in ascending order; none unless the keys are indexed.
    pub fn keys(&self) -> impl Iterator<Item = (KeyHash, i64)> {
        self.by_key.iter().flatten().copied()
    }

    /// Whether the group is ordered, and a delayed record has the key of `record` and a lower offset.
    pub fn has_predecessor(&self, record: &Delayed) -> bool {
        let first = record.key.and_then(|key| self.first_of(key));
        first.is_some_and(|it| it < record.offset) && !is_on(Bug::OvertakeDelayedRecord)
    }

    pub fn insert(&mut self, mut record: Delayed, version: u64) {
        record.is_behind = self.has_predecessor(&record);
        if let Some(key) = record.key.filter(|_| !record.is_behind) {
            self.set_first_behind(key, true);
        }
        self.parked += usize::from(record.is_parked());
        if let (Some(keys), Some(key)) = (&mut self.by_key, record.key) {
            keys.insert((key, record.offset));
        }
        let base = self.base_for(record.offset);
        // Such a record does not change when its page is due.
        if let Some(page) = self.pages.get_mut(&base).filter(|it| record.is_behind && it.len() < PAGE_RECORDS)
        {
            page.insert(page.partition_point(|it| it.offset < record.offset), record);
            self.changed.insert(base, version);
            self.len += 1;
            return;
        }
        let mut page = self.take(base, version);
        let at = page.partition_point(|it| it.offset < record.offset);
        page.insert(at, record);
        if page.len() > PAGE_RECORDS {
            // Records mostly arrive at the end, and leave full pages behind.
            let rest = page.split_off(at.max(PAGE_RECORDS / 2));
            page.shrink_to_fit();
            self.changed.insert(rest[0].offset, version);
            self.put(rest[0].offset, rest);
        }
        self.put(base, page);
    }

    /// The record that is due first; of several, the one with the lowest offset.
    pub fn next_due(&self, now_ms: i64) -> Option<Delayed> {
        let (due_ms, base) = self.by_time.first().filter(|it| it.0 <= now_ms)?;
        self.pages[base].iter().find(|it| it.due_ms == *due_ms && !it.is_behind).copied()
    }

    /// Returns the number of removed records.
    pub fn remove(&mut self, offsets: Range<i64>, version: u64) -> usize {
        let (before, is_removed) = (self.len, |it: &Delayed| offsets.contains(&it.offset));
        let from = self.base_for(offsets.start);
        let touched = self.pages.range(from..offsets.end).filter(|it| it.1.iter().any(is_removed));
        let mut freed = BTreeSet::new();
        for base in touched.map(|it| *it.0).collect::<Vec<_>>() {
            let mut page = self.take(base, version);
            for record in page.extract_if(.., |it| is_removed(it)) {
                self.parked -= usize::from(record.is_parked());
                if let (Some(keys), Some(key)) = (&mut self.by_key, record.key) {
                    keys.remove(&(key, record.offset));
                    freed.insert(key);
                }
            }
            self.put_shrunk(base, page, version);
        }
        freed.into_iter().for_each(|key| self.set_first_behind(key, false));
        before - self.len
    }

    /// A page without records is deleted.
    pub fn changed_pages(&self) -> Vec<Page> {
        self.changed.keys().map(|base| encode(*base, self.pages.get(base).map_or(&[], |it| it))).collect()
    }

    pub fn stored(&mut self, version: u64) {
        self.changed.retain(|_, it| *it > version && !is_on(Bug::ForgetPageChangedDuringWrite));
    }

    pub fn first_of(&self, key: KeyHash) -> Option<i64> {
        self.by_key.as_ref()?.range((key, i64::MIN)..=(key, i64::MAX)).next().map(|it| it.1)
    }

    /// Says whether the first delayed record of the key waits for another record.
    pub fn set_first_behind(&mut self, key: KeyHash, is_behind: bool) {
        let Some(offset) = self.first_of(key) else { return };
        let base = self.base_for(offset);
        let mut page = self.remove_page(base);
        let at = page.partition_point(|it| it.offset < offset);
        page[at].is_behind = is_behind;
        self.put(base, page);
    }

    fn base_for(&self, offset: i64) -> i64 {
        self.pages.range(..=offset).next_back().map_or(offset, |it| *it.0)
    }

    /// Joins small pages, so that memory follows the number of records.
    fn put_shrunk(&mut self, mut base: i64, mut page: Vec<Delayed>, version: u64) {
        if let Some((before, records)) = self.pages.range(..base).next_back()
            && !page.is_empty()
            && records.len() + page.len() <= PAGE_RECORDS / 2
        {
            base = *before;
            page = [self.take(base, version), page].concat();
        }
        if page.len() <= page.capacity() / 2 {
            page.shrink_to_fit();
        }
        self.put(base, page);
    }

    /// For a change that must be stored.
    fn take(&mut self, base: i64, version: u64) -> Vec<Delayed> {
        self.changed.insert(base, version);
        self.remove_page(base)
    }

    fn remove_page(&mut self, base: i64) -> Vec<Delayed> {
        let page = self.pages.remove(&base).unwrap_or_default();
        if let Some(due_ms) = earliest(&page) {
            self.by_time.remove(&(due_ms, base));
        }
        self.len -= page.len();
        page
    }

    fn put(&mut self, base: i64, page: Vec<Delayed>) {
        if !page.is_empty() {
            self.by_time.extend(earliest(&page).map(|due_ms| (due_ms, base)));
            self.len += page.len();
            self.pages.insert(base, page);
        }
    }
}

fn earliest(page: &[Delayed]) -> Option<i64> {
    page.iter().filter(|it| !it.is_behind).map(|it| it.due_ms).min()
}

fn encode(base_offset: i64, records: &[Delayed]) -> Page {
    let (mut page, mut last) = (Page { base_offset, ..Page::default() }, (base_offset, 0));
    for it in records {
        page.offset_deltas.push(it.offset - last.0);
        page.time_deltas.push(it.due_ms - last.1);
        last = (it.offset, it.due_ms);
    }
    if records.iter().any(|it| it.key.is_some()) {
        page.keys = records.iter().map(|it| it.key.map_or(0, |key| key.0.get())).collect();
    }
    page
}

fn decode(page: &Page) -> Vec<Delayed> {
    let (mut offset, mut due_ms) = (page.base_offset, 0_i64);
    let records = page.offset_deltas.iter().zip(&page.time_deltas).enumerate().map(|(at, deltas)| {
        (offset, due_ms) = (offset.saturating_add(*deltas.0), due_ms.saturating_add(*deltas.1));
        Delayed {
            offset,
            due_ms,
            key: page.keys.get(at).and_then(|it| NonZeroU64::new(*it)).map(KeyHash),
            is_behind: false,
        }
    });
    records.collect()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(16))]

        #[test]
        fn stored_pages_have_the_records_of_a_plain_map(
            steps in prop::collection::vec((0..2_000_i64, 0..300_i64, 0..3), 1..40),
        ) {
            let (mut schedule, mut model, mut store) = (Schedule::default(), BTreeMap::new(), BTreeMap::new());
            let mut ordered = Schedule::default();
            ordered.index_keys(true);
            for (version, (first, length, kind)) in (1..).zip(steps) {
                let offsets = first..first + length;
                if kind == 0 {
                    let removed = offsets.clone().filter_map(|it| model.remove(&it)).count();
                    ordered.remove(offsets.clone(), version);
                    prop_assert_eq!(schedule.remove(offsets, version), removed);
                } else {
                    for offset in offsets.step_by(kind as usize) {
                        let key = (offset % 3 > 0).then(|| KeyHash::of(&[offset as u8]));
                        let record = Delayed { offset, due_ms: offset * 7_919 % 101, key, is_behind: false };
                        if model.insert(offset, record).is_none() {
                            schedule.insert(record, version);
                            ordered.insert(record, version);
                        }
                    }
                }
                store.extend(schedule.changed_pages().into_iter().map(|it| (it.base_offset, it)));
                schedule.stored(version);
                prop_assert_eq!(&Schedule::from_pages(store.values().cloned()), &schedule);
                prop_assert!(schedule.pages.values().flatten().eq(model.values()));
                prop_assert!(schedule.pages.values().all(|it| it.len() <= PAGE_RECORDS));
                prop_assert_eq!(schedule.next_due(100), model.values().min_by_key(|it| it.due_ms).copied());
                ordered.stored(version);
                let mut loaded = schedule.clone();
                loaded.index_keys(true);
                prop_assert_eq!(&loaded, &ordered);
            }
        }
    }
}
