//! A fetch acquires records: the leader reads batches from the log and offers them to the window, one after the other.

use std::ops::Range;
use std::sync::Arc;

use milena_bug_switches::{Bug, is_on};

use super::{Limits, Lock, State, Window};
use crate::label::{Label, MAX_LABELS};

/// The maximum number of offsets by which the last batch may exceed the limit of the window. It keeps the stored form below a MiB.
const MAX_OVERRUN: i64 = 100_000;

/// A batch of the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Batch {
    /// From its base offset up to its last one.
    pub offsets: Range<i64>,
    /// False for a transaction marker, a batch without records, or aborted records that the group does not read.
    pub is_deliverable: bool,
}

/// Neighbouring offsets that a fetch has acquired.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Acquired {
    /// The offsets. A compacted batch lacks records at some.
    pub offsets: Range<i64>,
    /// 1 for the first delivery.
    pub delivery_count: i16,
}

/// What one fetch has acquired of one partition so far. Its offsets ascend, so that no batch is sent twice.
#[derive(Debug, Clone)]
pub struct Acquisition {
    member: Arc<str>,
    /// The limit of records is exact; otherwise a fetch takes all that is available of its last batch.
    is_strict: bool,
    acquired: Vec<Acquired>,
    /// The end of the last batch with acquired records.
    sent_until: i64,
    /// Whether the fetch has records that must be delivered alone, or has left such records for the next fetch.
    is_complete: bool,
    /// What is left of the member's portion in an ordered group, from its first record on.
    portion: Option<i64>,
    lock_version: Option<u64>,
}

impl Acquisition {
    /// Nothing is acquired yet.
    pub fn new(member: Arc<str>, is_strict: bool) -> Self {
        Self {
            member,
            is_strict,
            acquired: Vec::new(),
            sent_until: i64::MIN,
            is_complete: false,
            portion: None,
            lock_version: None,
        }
    }

    pub fn member(&self) -> &Arc<str> {
        &self.member
    }

    /// In ascending order.
    pub fn acquired(&self) -> &[Acquired] {
        &self.acquired
    }

    /// The version of the window that must be stored before the member gets the records.
    pub fn lock_version(&self) -> Option<u64> {
        self.lock_version.filter(|_| !is_on(Bug::DeliverBeforeLockStored))
    }

    fn push(&mut self, offsets: Range<i64>, delivery_count: i16) {
        match self.acquired.last_mut() {
            Some(last) if (last.offsets.end, last.delivery_count) == (offsets.start, delivery_count) => {
                last.offsets.end = offsets.end
            }
            _ => self.acquired.push(Acquired { offsets, delivery_count }),
        }
    }
}

impl Window {
    /// The offset from which to read the log for this fetch; `None` if the window has nothing for it.
    pub fn next_offset(&self, fetch: &Acquisition, limits: &Limits) -> Option<i64> {
        self.next_offset_from(i64::MIN, fetch, limits)
    }

    /// As [`Self::next_offset`], for a fetch that passes over the offsets below `from`.
    pub fn next_offset_from(&self, from: i64, fetch: &Acquisition, limits: &Limits) -> Option<i64> {
        if fetch.is_complete || self.has_unknown_locks() {
            return None;
        }
        let from = from.max(fetch.sent_until);
        let mut runs = self.within(from..self.admitted().unwrap_or(self.end()));
        let too_often = self.postponed_from(from, fetch, limits);
        let available =
            runs.find(|(_, state)| matches!(state, State::Available(ended) if *ended < too_often));
        let new = (self.admitted().is_none() && self.capacity(limits) > 0 && from <= self.end())
            .then(|| self.end());
        available.map(|(offsets, _)| offsets.start).or(new)
    }

    /// Acquires what is available of a batch, about `wanted` offsets at most, and returns their number.
    ///
    /// `batch` is the first one that a read from `read_from` finds, so the offsets between them have no records.
    pub fn acquire(
        &mut self,
        fetch: &mut Acquisition,
        (read_from, batch): (i64, &Batch),
        wanted: i64,
        limits: &Limits,
        now_ms: u64,
    ) -> i64 {
        if fetch.is_complete || read_from > self.end() || self.has_unknown_locks() {
            return 0;
        }
        let admitted = self.admitted().unwrap_or(i64::MAX);
        let empty_until = if batch.is_deliverable { batch.offsets.start } else { batch.offsets.end };
        self.skip(read_from..empty_until.min(admitted));
        if !batch.is_deliverable {
            return 0;
        }
        if let capacity @ 1.. = self.capacity(limits)
            && self.admitted().is_none()
        {
            let capacity = if fetch.is_strict { capacity } else { capacity + MAX_OVERRUN };
            self.extend_to(batch.offsets.end.min(self.end().saturating_add(capacity)));
        }
        self.set_lock_time(now_ms);
        let lock = Lock {
            member: Arc::clone(&fetch.member),
            until_ms: now_ms + limits.lock_ms,
            is_inherited: false,
        };
        let mut available = self.available(batch.offsets.start..batch.offsets.end.min(admitted));
        let too_often = self.postponed_from(read_from, fetch, limits);
        available.retain(|it| it.1 < too_often);
        if fetch.acquired.is_empty() && !available.is_empty() {
            fetch.portion = self.take_portion(&fetch.member).map(|it| it.min(wanted));
            self.count_fetch(available[0].1 >= separate_from(limits));
        }
        let (mut count, most) = (0, fetch.portion.unwrap_or(if fetch.is_strict { wanted } else { i64::MAX }));
        for (offsets, ended) in available {
            let mut length = (offsets.end - offsets.start).min(most - count);
            if let Some(piece) = piece(ended, batch, limits) {
                fetch.is_complete = true;
                length = if fetch.acquired.is_empty() { length.min(piece) } else { 0 };
            }
            if length > 0 {
                let offsets = offsets.start..offsets.start + length;
                self.update(offsets.clone(), |state| *state = State::Acquired(ended, lock.clone()));
                fetch.push(offsets, ended.saturating_add(1));
                fetch.sent_until = batch.offsets.end;
                fetch.lock_version = self.stores_locks().then_some(self.version);
                count += length;
            }
            if fetch.is_complete {
                break;
            }
        }
        if let Some(portion) = &mut fetch.portion {
            *portion -= count;
            fetch.is_complete |= *portion == 0;
        }
        count
    }

    /// Finishes those of the offsets that could be delivered and are not among the `labels` of their batch. Each frees the
    /// next of its key.
    pub fn skip_unlabelled(&mut self, offsets: Range<i64>, labels: &[Label]) {
        let known_until = labels.get(MAX_LABELS).map_or(i64::MAX, |it| it.offset);
        let end = offsets.end.min(known_until).min(self.admitted().unwrap_or(self.end()));
        let is_missing = |at: &i64| labels.binary_search_by_key(at, |it| it.offset).is_err();
        let unfinished = self.within(offsets.start..end).filter(|it| *it.1 != State::Finished);
        for offset in Vec::from_iter(unfinished.flat_map(|it| it.0).filter(is_missing)) {
            self.skip(offset..offset + 1);
        }
    }

    /// Finishes offsets that have nothing to deliver. Those that a member holds wait for its acknowledgement.
    pub(super) fn skip(&mut self, offsets: Range<i64>) {
        self.extend_to(offsets.end);
        self.update(offsets, |state| {
            if matches!(state, State::Available(_)) {
                *state = State::Finished;
            }
        });
    }

    /// The number of new records that fit. Where records wait on purpose, finished ones behind them take no room.
    pub fn capacity(&self, limits: &Limits) -> i64 {
        limits.window - (self.end() - self.start) + if self.has_queue() { self.finished } else { 0 }
    }

    /// The number of failed deliveries from which a record is left for a later fetch. It would get a fetch for itself,
    /// so a key that always fails would take two of five fetches from the other keys.
    fn postponed_from(&self, from: i64, fetch: &Acquisition, limits: &Limits) -> i16 {
        let is_ordinary =
            |state: &State| matches!(state, State::Available(it) if *it < separate_from(limits));
        let has_others = || self.within(from..self.admitted().unwrap_or(from)).any(|it| is_ordinary(it.1));
        match self.owes_ordinary_fetches() && (!fetch.acquired.is_empty() || has_others()) {
            true => separate_from(limits),
            false => i16::MAX,
        }
    }

    /// Those of the offsets that a fetch could acquire now.
    pub fn deliverable(&self, offsets: Range<i64>) -> Vec<Range<i64>> {
        let end = offsets.end.min(self.admitted().unwrap_or(i64::MAX));
        self.available(offsets.start..end).into_iter().map(|it| it.0).collect()
    }

    fn available(&self, offsets: Range<i64>) -> Vec<(Range<i64>, i16)> {
        let available = self.within(offsets).filter_map(|(offsets, state)| match state {
            State::Available(ended) => Some((offsets, *ended)),
            _ => None,
        });
        available.collect()
    }
}

/// The maximum number of a batch's records that are delivered together after this many failed deliveries; `None` if
/// there is no limit.
///
/// From half the delivery limit on, the records are delivered separately, in pieces that halve with each delivery. The
/// last delivery is record by record. So a record that crashes its consumer does not use up the deliveries of its
/// neighbours.
fn piece(failed: i16, batch: &Batch, limits: &Limits) -> Option<i64> {
    let threshold = separate_from(limits);
    match failed {
        _ if failed < threshold => None,
        _ if failed >= limits.deliveries - 1 => Some(1),
        _ => Some(((batch.offsets.end - batch.offsets.start) >> (failed - threshold + 1).min(62)).max(1)),
    }
}

fn separate_from(limits: &Limits) -> i16 {
    ((limits.deliveries + 1) / 2).max(2)
}
