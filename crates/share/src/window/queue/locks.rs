//! The locks of an ordered group outlast their leader, or a slow member would finish a record after the next of its key.
//!
//! A lock is stored before its member learns of it, with the time that is left. A new leader counts that time from its
//! take-over, so no wall clock has a part.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use milena_bug_switches::{Bug, is_on};

use crate::message::{HeldRange, Locks};
use crate::window::{Acquisition, Limits, Lock, State, Window};

/// Locks are written again at this interval. A new leader waits too long by at most this and the time of the change.
const REWRITE_MS: u64 = 500;

/// Times are on the monotonic clock.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Locking {
    is_stored: bool,
    pub now_ms: u64,
    rewritten_ms: u64,
    /// Until then members may hold records of which this leader does not know.
    unknown_until_ms: Option<u64>,
}

impl Window {
    /// A leader calls it after [`Self::set_rules`]. Without it, the stored state is that of releases up to 0.9.0, which a
    /// later leader must still take over.
    pub fn allow_stored_locks(&mut self, is_allowed: bool) {
        let Some(queue) = &mut self.queue else { return };
        let is_stored = is_allowed && queue.rules.is_ordered;
        self.version += u64::from(std::mem::replace(&mut queue.locking.is_stored, is_stored) != is_stored);
    }

    /// Whether locks and their renewals must be stored before a member learns of them.
    pub fn stores_locks(&self) -> bool {
        self.queue.as_ref().is_some_and(|it| it.locking.is_stored)
    }

    /// Begins to count the time of the stored locks. A new leader calls it once, after [`Self::set_rules`].
    pub fn inherit_locks(&mut self, now_ms: u64) {
        self.set_lock_time(now_ms);
        for run in self.runs.values_mut() {
            if let State::Acquired(_, lock) = &mut run.state {
                lock.until_ms = lock.until_ms.saturating_add(now_ms);
            }
        }
    }

    /// An earlier leader may have delivered the records below `end` without storing their locks. If one is unfinished,
    /// an ordered group gets nothing for the duration of a lock.
    pub fn await_unknown_locks(&mut self, end: i64, limits: &Limits) {
        if self.start() < end
            && let Some(queue) = self.queue.as_mut().filter(|it| it.rules.is_ordered)
            && !is_on(Bug::IgnoreUnknownLocks)
        {
            queue.locking.unknown_until_ms = Some(queue.locking.now_ms + limits.lock_ms);
        }
    }

    /// Whether that wait goes on.
    pub fn has_unknown_locks(&self) -> bool {
        self.queue.as_ref().is_some_and(|it| it.locking.unknown_until_ms.is_some())
    }

    /// Returns what a member has got from this leader, for [`Self::release_held`]. The end of its session here says
    /// nothing about the records that it got in another one.
    pub fn end_session(&mut self, member: &str) -> Vec<Range<i64>> {
        self.forget_fetcher(member);
        self.locked(|lock| *lock.member == *member && !lock.is_inherited)
    }

    /// Releases those of the offsets that the member still holds, and returns their number.
    pub fn release_held(&mut self, member: &str, offsets: Vec<Range<i64>>, limits: &Limits) -> i64 {
        self.release(offsets, limits, |lock| *lock.member == *member)
    }

    /// Takes back records that will not reach their member. It does not count as a delivery.
    pub fn take_back(&mut self, fetch: &Acquisition) {
        self.change_locks(fetch, |ended, _| State::Available(ended));
    }

    /// Gives the member the whole duration of its locks, after their write has taken a part of it.
    pub fn restart_locks(&mut self, fetch: &Acquisition, limits: &Limits, now_ms: u64) {
        self.set_lock_time(now_ms);
        let until_ms = now_ms + limits.lock_ms;
        self.change_locks(fetch, |ended, lock| State::Acquired(ended, Lock { until_ms, ..lock.clone() }));
    }

    pub(in crate::window) fn set_lock_time(&mut self, now_ms: u64) {
        if let Some(queue) = &mut self.queue {
            queue.locking.now_ms = now_ms;
        }
    }

    pub(in crate::window) fn age_locks(&mut self, now_ms: u64) {
        let has_locks = self.stores_locks() && self.next_expiry().is_some();
        let Some(locking) = self.queue.as_mut().map(|it| &mut it.locking) else { return };
        locking.now_ms = now_ms;
        let is_old =
            has_locks && now_ms >= locking.rewritten_ms + REWRITE_MS && !is_on(Bug::KeepStoredLocksLong);
        if locking.unknown_until_ms.take_if(|it| *it <= now_ms).is_some() || is_old {
            locking.rewritten_ms = now_ms;
            self.version += 1;
        }
    }

    pub(in crate::window) fn stored_locks(&self) -> Option<Locks> {
        let now_ms =
            self.queue.as_ref().filter(|_| self.stores_locks() && !self.has_unknown_locks())?.locking.now_ms;
        let (mut locks, mut indexes, mut end) = (Locks::default(), BTreeMap::new(), self.start);
        for (first, run) in &self.runs {
            let Some(lock) = run.state.lock() else { continue };
            let member = *indexes.entry(&lock.member).or_insert_with(|| {
                locks.members.push(lock.member.to_string());
                locks.members.len() as u32 - 1
            });
            let (distance, length) = ((first - end) as u64, (run.end - first) as u64);
            locks.ranges.push(HeldRange {
                distance,
                length,
                member,
                remaining_ms: lock.until_ms.saturating_sub(now_ms),
            });
            end = run.end;
        }
        Some(locks)
    }

    /// Their times count from 0 until [`Self::inherit_locks`].
    pub(in crate::window) fn load_locks(&mut self, locks: &Locks) {
        let (members, mut end) =
            (Vec::from_iter(locks.members.iter().map(|it| Arc::<str>::from(&**it))), self.start);
        for range in locks.ranges.iter().filter(|_| !is_on(Bug::ForgetLocksAtFailover)) {
            let first = end.saturating_add_unsigned(range.distance);
            end = first.saturating_add_unsigned(range.length);
            let member = members.get(range.member as usize).cloned().unwrap_or_default();
            let lock = Lock { member, until_ms: range.remaining_ms, is_inherited: true };
            self.extend_to(end);
            self.update(first..end, |state| {
                if let State::Available(ended) = *state {
                    *state = State::Acquired(ended, lock.clone());
                }
            });
        }
    }

    fn change_locks(&mut self, fetch: &Acquisition, change: impl Fn(i16, &Lock) -> State) {
        for it in fetch.acquired() {
            self.update(it.offsets.clone(), |state| match &*state {
                State::Acquired(ended, lock) if lock.member == *fetch.member() => {
                    *state = change(*ended, lock)
                }
                _ => {}
            });
        }
    }
}

impl State {
    /// The end of its lock, if a change of that must be written.
    pub(in crate::window) fn stored_lock(&self, stores_locks: bool) -> Option<u64> {
        let lock = self.lock().filter(|it| stores_locks || it.is_inherited)?;
        Some(if is_on(Bug::RenewLockWithoutWrite) { 0 } else { lock.until_ms })
    }
}
