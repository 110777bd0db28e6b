//! What a window has in addition when its group wants order by key, pauses or delays.
//!
//! A delayed record is in the schedule, and counts as finished in the runs of the window.
//! `docs/internals/decisions/0026-order-and-delays.md` has the reasons.

mod admission;
mod keys;
mod locks;
mod parking;
mod portions;
mod schedule;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;

use milena_bug_switches::{Bug, is_on};

use super::{Limits, State, Window};
use crate::message::Page;
use crate::{KeyHash, Label};
pub use keys::BlockingKey;
use keys::Keys;
use locks::Locking;
use portions::Fetcher;
use schedule::{Delayed, Schedule};

/// The settings of a group for order, pauses and delays. The default has none of them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct QueueRules {
    /// `milena.share.order` is `key`.
    pub is_ordered: bool,
    /// `milena.share.deliver.at.enable`.
    pub reads_times: bool,
    /// `milena.share.partition.max.delayed.records`.
    pub max_delayed: usize,
    /// `milena.share.redelivery.backoff.ms`.
    pub pause_ms: i64,
    /// `milena.share.redelivery.backoff.max.ms`.
    pub max_pause_ms: i64,
}

/// Numbers of records that may not be delivered yet.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Waiting {
    /// They wait for an earlier record of their key.
    pub blocked: i64,
    /// They were released, and wait for the end of their pause.
    pub paused: i64,
    /// They wait for their time, or for that of an earlier record of their key.
    pub delayed: i64,
}

/// What an operator should learn of.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Notices {
    /// Records whose time could not be read.
    pub unreadable: u64,
    /// The offset of the last of them.
    pub last_unreadable: i64,
    /// Records that left the log while they waited.
    pub deleted: u64,
    /// Offsets that left the log before the leader had read their times.
    pub deleted_unread: u64,
}

/// Why a partition admits no new records although members could take some.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Full {
    /// Records that wait for their keys or pauses fill the window.
    Window,
    /// The schedule has reached its limit.
    Schedule,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Queue {
    rules: QueueRules,
    /// Milliseconds since 1970.
    now_ms: i64,
    /// The keys and times of all unfinished records below this offset are known. Only they are delivered.
    admitted: i64,
    /// The labels from `admitted` up to `labelled`.
    labels: VecDeque<Label>,
    labelled: i64,
    keys: Keys,
    schedule: Schedule,
    /// No pause ends earlier.
    next_resume_ms: i64,
    fetchers: BTreeMap<Arc<str>, Fetcher>,
    /// Fetches until a record that has failed often is delivered ahead of others.
    owed_fetches: u8,
    /// When a search last found nothing to park.
    searched_ms: Option<i64>,
    locking: Locking,
    offers: u64,
    notices: Notices,
}

/// By how much the clocks of two leaders may differ without ending a pause.
const CLOCK_SLACK_MS: i64 = 10_000;
/// The limit of parked records is this part of that of delayed ones. Any backlog with few keys would fill all that they may.
const PARKED_PARTS: usize = 4;

/// Gives the state of a record that is released now.
#[derive(Clone, Copy, Default)]
pub(super) struct Backoff {
    rules: QueueRules,
    now_ms: i64,
}

impl QueueRules {
    /// Whether the leader must read the records before it delivers them.
    pub fn needs_labels(&self) -> bool {
        self.is_ordered || self.reads_times
    }

    /// Whether the group wants any of the three.
    pub fn is_any_set(&self) -> bool {
        self.needs_labels() || self.pause_ms > 0
    }
}

impl Backoff {
    pub fn after(&self, deliveries: i16) -> State {
        let QueueRules { pause_ms: first @ 1.., max_pause_ms, .. } = self.rules else {
            return State::Available(deliveries);
        };
        let pause_ms = first.saturating_mul(1 << (deliveries - 1).clamp(0, 62)).min(max_pause_ms).max(first);
        // The clock is rounded down.
        State::Paused(deliveries, self.now_ms.saturating_add(pause_ms).saturating_add(1))
    }
}

impl Queue {
    /// A group that stops reading times gets all its delayed records.
    fn due_until_ms(&self) -> i64 {
        if self.rules.reads_times { self.now_ms } else { i64::MAX }
    }

    fn must_delay(&self, record: &Delayed) -> bool {
        record.due_ms > self.due_until_ms() || self.schedule.has_predecessor(record)
    }

    fn is_schedule_full(&self) -> bool {
        self.schedule.len() - self.schedule.parked() >= self.rules.max_delayed
    }

    fn room_to_park(&self) -> usize {
        self.rules.max_delayed.div_ceil(PARKED_PARTS).saturating_sub(self.schedule.parked())
    }

    /// The first record of a key in the schedule stays there while the window has an earlier one.
    fn follow_key(&mut self, key: KeyHash) {
        if let Some(offset) = self.schedule.first_of(key) {
            self.schedule.set_first_behind(key, self.keys.first(key).is_some_and(|it| it < offset));
        }
    }
}

impl Window {
    /// Follows the group's settings. A leader calls it before the first fetch, and [`Self::set_time`] after it.
    pub fn set_rules(&mut self, rules: QueueRules) {
        if self.queue.is_none() && !rules.is_any_set() {
            return;
        }
        let queue = self.queue_mut();
        let before = std::mem::replace(&mut queue.rules, rules);
        queue.schedule.index_keys(rules.is_ordered);
        if (before.is_ordered, before.reads_times) != (rules.is_ordered, rules.reads_times) {
            (queue.labels, queue.admitted, queue.labelled) = (VecDeque::new(), 0, 0);
            queue.offers += 1;
        }
        if before.is_ordered && !rules.is_ordered {
            queue.keys = Keys::default();
            self.unblock(self.start..self.end());
        }
        if rules.pause_ms == 0 {
            self.resume(i64::MAX, i64::MAX);
        }
        self.queue
            .take_if(|it| !rules.is_any_set() && it.schedule.is_unused() && it.notices == Notices::default());
    }

    /// Whether the window keeps order, pauses or delays.
    pub fn has_queue(&self) -> bool {
        self.queue.is_some()
    }

    /// Sets the time for the next changes, in milliseconds since 1970. A window without rules does not ask for it.
    pub fn set_time(&mut self, now_ms: impl FnOnce() -> i64) {
        if let Some(queue) = &mut self.queue {
            queue.now_ms = now_ms();
        }
    }

    /// Changes when records may have become available without a change of [`Self::version`].
    pub fn offers(&self) -> u64 {
        self.queue.as_ref().map_or(0, |it| it.offers)
    }

    /// Numbers of records that may not be delivered yet.
    pub fn waiting(&self) -> Waiting {
        let parked = self.queue.as_ref().map_or(0, |it| it.schedule.parked() as i64);
        Waiting {
            blocked: self.count(|it| matches!(it, State::Blocked(_))) + parked,
            paused: self.count(|it| matches!(it, State::Paused(..))),
            delayed: self.delayed() - parked,
        }
    }

    /// The keys that hold back the most records.
    pub fn blocking_keys(&self) -> Vec<BlockingKey> {
        self.queue.as_ref().map_or_else(Vec::new, |it| it.keys.blocking(it.schedule.keys()))
    }

    /// Why new records wait; `None` if they do not, or if only the members are slow.
    pub fn full(&self, limits: &Limits) -> Option<Full> {
        let queue = self.queue.as_ref().filter(|it| !it.labels.is_empty() || !it.rules.needs_labels())?;
        if self.capacity(limits) > 0 {
            let is_full = (queue.rules.reads_times && queue.is_schedule_full())
                || (queue.rules.is_ordered && queue.room_to_park() == 0);
            return is_full.then_some(Full::Schedule);
        }
        let waiting = self.count(|it| matches!(it, State::Blocked(_) | State::Paused(..)));
        (self.count(|it| matches!(it, State::Available(_))) == 0 && waiting > limits.window / 2)
            .then_some(Full::Window)
    }

    /// What has happened since the last call.
    pub fn take_notices(&mut self) -> Notices {
        self.queue.as_mut().map(|it| std::mem::take(&mut it.notices)).unwrap_or_default()
    }

    pub(crate) fn load_schedule(&mut self, pages: impl IntoIterator<Item = Page>) {
        let schedule = Schedule::from_pages(pages);
        if schedule.len() > 0 || self.waiting().paused > 0 {
            self.queue_mut().schedule = schedule;
        }
    }

    pub(crate) fn changed_pages(&self) -> Vec<Page> {
        self.queue.as_ref().map_or_else(Vec::new, |it| it.schedule.changed_pages())
    }

    /// This version of the window is stored.
    pub(crate) fn stored(&mut self, version: u64) {
        if let Some(queue) = &mut self.queue {
            queue.schedule.stored(version);
            self.free_keys(version);
        }
    }

    pub(super) fn delayed(&self) -> i64 {
        self.queue.as_ref().map_or(0, |it| it.schedule.len() as i64)
    }

    pub(super) fn first_delayed(&self) -> Option<i64> {
        self.queue.as_ref()?.schedule.first_offset()
    }

    /// The offset below which records may be delivered; `None` if fetches extend the window themselves.
    pub(super) fn admitted(&self) -> Option<i64> {
        self.queue.as_ref().filter(|it| it.rules.needs_labels()).map(|it| it.admitted)
    }

    pub(super) fn backoff(&self) -> Backoff {
        self.queue.as_ref().map(|it| Backoff { rules: it.rules, now_ms: it.now_ms }).unwrap_or_default()
    }

    /// Returns the number of delayed records at these offsets.
    pub(super) fn remove_delayed(&mut self, offsets: Range<i64>) -> usize {
        let removed = self.queue.as_mut().map_or(0, |it| it.schedule.remove(offsets, self.version + 1));
        self.version += u64::from(removed > 0);
        removed
    }

    /// The records below `log_start` have left the log, and are about to be finished.
    pub(super) fn note_deletion(&mut self, log_start: i64) {
        if self.queue.is_none() || log_start <= self.start() {
            return;
        }
        let waits = |it: &State| matches!(it, State::Available(_) | State::Blocked(_) | State::Paused(..));
        let waiting = self.within(self.start..log_start).filter(|it| waits(it.1));
        let waiting: i64 = waiting.map(|(it, _)| it.end - it.start).sum();
        let (delayed, unread) = (self.remove_delayed(i64::MIN..log_start), (log_start - self.end()).max(0));
        let queue = self.queue_mut();
        queue.notices.deleted += waiting as u64 + delayed as u64;
        queue.notices.deleted_unread += if queue.rules.reads_times { unread as u64 } else { 0 };
    }

    /// The offsets have got a new state.
    pub(super) fn follow_change(&mut self, offsets: Range<i64>, state: &State) {
        let Some(queue) = &mut self.queue else { return };
        match *state {
            State::Finished => queue.keys.finished(offsets, self.version),
            State::GivenUp(..) if is_on(Bug::FreeKeyBeforeDeadLetter) => {
                queue.keys.finished(offsets, self.version)
            }
            State::Paused(_, until_ms) => queue.next_resume_ms = queue.next_resume_ms.min(until_ms),
            State::Available(_) => {
                queue.offers += 1;
                self.block(offsets);
            }
            State::Acquired(..) | State::Blocked(_) | State::GivenUp(..) => {}
        }
        if is_on(Bug::FreeKeyBeforeStored) {
            self.free_keys(self.version);
        }
    }

    fn free_keys(&mut self, version: u64) {
        for (key, next) in self.queue_mut().keys.stored(version) {
            self.queue_mut().follow_key(key);
            if let Some(offset) = next {
                self.unblock(offset..offset + 1);
            }
        }
    }

    /// Blocks the available records among these offsets that are not the first of their keys.
    fn block(&mut self, offsets: Range<i64>) {
        for offset in self.queue_mut().keys.blocked(offsets) {
            self.update(offset..offset + 1, |state| {
                if let State::Available(ended) = *state {
                    *state = State::Blocked(ended);
                }
            });
        }
    }

    fn unblock(&mut self, offsets: Range<i64>) {
        self.update(offsets, |state| {
            if let State::Blocked(ended) = *state {
                *state = State::Available(ended);
            }
        });
    }

    fn end_pauses(&mut self) {
        let Queue { next_resume_ms, now_ms, rules, .. } = *self.queue_mut();
        // No pause is that long, so the clock was ahead when it began.
        let latest_ms =
            now_ms.saturating_add(rules.max_pause_ms.max(rules.pause_ms)).saturating_add(CLOCK_SLACK_MS);
        if next_resume_ms <= now_ms || (latest_ms..i64::MAX).contains(&next_resume_ms) {
            self.resume(now_ms, latest_ms);
        }
    }

    fn resume(&mut self, now_ms: i64, latest_ms: i64) {
        let (mut next_ms, mut over) = (i64::MAX, Vec::new());
        for (first, run) in &self.runs {
            match run.state {
                State::Paused(ended, until_ms) if until_ms <= now_ms || until_ms >= latest_ms => {
                    over.push((*first..run.end, ended))
                }
                State::Paused(_, until_ms) => next_ms = next_ms.min(until_ms),
                _ => {}
            }
        }
        self.queue_mut().next_resume_ms = next_ms;
        for (offsets, ended) in over {
            self.update(offsets, |state| *state = State::Available(ended));
        }
    }

    fn queue_mut(&mut self) -> &mut Queue {
        self.queue.get_or_insert_default()
    }
}
