//! A fetch acquires records: the leader reads batches from the log and offers them to the window, one after the other.

use std::ops::Range;
use std::sync::Arc;

use super::{Limits, Lock, State, Window};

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
        }
    }

    /// The member that fetches.
    pub fn member(&self) -> &Arc<str> {
        &self.member
    }

    /// In ascending order.
    pub fn acquired(&self) -> &[Acquired] {
        &self.acquired
    }

    /// Whether the fetch takes nothing more of this partition.
    pub fn is_complete(&self) -> bool {
        self.is_complete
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

    /// The same for a fetch that passes over the offsets below `from`.
    pub fn next_offset_from(&self, from: i64, fetch: &Acquisition, limits: &Limits) -> Option<i64> {
        if fetch.is_complete {
            return None;
        }
        let from = from.max(fetch.sent_until);
        let mut runs = self.within(from..self.admitted().unwrap_or(self.end()));
        let available = runs.find(|(_, state)| matches!(state, State::Available(_)));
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
        if fetch.is_complete || read_from > self.end() {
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
        let lock = Lock { member: Arc::clone(&fetch.member), until_ms: now_ms + limits.lock_ms };
        let available = self.available(batch.offsets.start..batch.offsets.end.min(admitted));
        if fetch.acquired.is_empty() && !available.is_empty() {
            fetch.portion = self.take_portion(&fetch.member).map(|it| it.min(wanted));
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
    let threshold = ((limits.deliveries + 1) / 2).max(2);
    match failed {
        _ if failed < threshold => None,
        _ if failed >= limits.deliveries - 1 => Some(1),
        _ => Some(((batch.offsets.end - batch.offsets.start) >> (failed - threshold + 1).min(62)).max(1)),
    }
}
