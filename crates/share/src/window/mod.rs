//! The records of one partition that one share group is working on: which member holds each, and how often each was
//! delivered.
//!
//! Offsets below the window are finished or delayed, and those above it were never delivered.

mod acquire;
mod progress;
mod queue;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::mem::discriminant;
use std::ops::Range;
use std::sync::Arc;

use milena_bug_switches::{Bug, is_on};

pub use acquire::{Acquired, Acquisition, Batch};
use queue::{Backoff, Queue};
pub use queue::{BlockingKey, Full, Notices, QueueRules, Waiting};

use crate::{AcknowledgeType, Acknowledgement, Refusal};

/// The settings of a group that its windows follow.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    /// `share.delivery.count.limit`.
    pub deliveries: i16,
    /// `share.partition.max.record.locks`: no new batch enters a window of this many offsets.
    pub window: i64,
    /// `share.record.lock.duration.ms`.
    pub lock_ms: u64,
    /// `share.renew.acknowledge.enable`.
    pub may_renew: bool,
    /// Whether records that are given up go to a dead letter queue (KIP-1191).
    pub has_dead_letter_queue: bool,
}

/// Why a record is not delivered again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cause {
    /// A member has rejected it.
    Rejected,
    /// It has reached the limit of deliveries.
    Exhausted,
}

/// Neighbouring records that wait for the dead letter queue.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GivenUp {
    pub offsets: Range<i64>,
    /// How often each was delivered.
    pub deliveries: i16,
    /// Why they were given up.
    pub cause: Cause,
}

/// Numbers of unfinished offsets in a window.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct InFlight {
    /// Members hold them.
    pub acquired: i64,
    /// They wait for another delivery.
    pub released: i64,
    /// They wait for the dead letter queue.
    pub dead_letters: i64,
}

/// The state of each offset from the start offset up to the last one that was read for the group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Window {
    start: i64,
    /// By first offset, without holes. The first is not finished, and neighbours differ.
    runs: BTreeMap<i64, Run>,
    /// The number of finished offsets in `runs`.
    finished: i64,
    version: u64,
    queue: Option<Box<Queue>>,
}

/// Neighbouring offsets in one state.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Run {
    end: i64,
    state: State,
}

/// The state of a run. Its number counts the deliveries that have ended.
#[derive(Debug, Clone, PartialEq, Eq)]
enum State {
    Available(i16),
    /// An earlier record with the same key is unfinished.
    Blocked(i16),
    /// Available from this time on, in milliseconds since 1970.
    Paused(i16, i64),
    Acquired(i16, Lock),
    GivenUp(i16, Cause),
    Finished,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Lock {
    member: Arc<str>,
    /// On the monotonic clock.
    until_ms: u64,
    /// An earlier leader gave it. The member may never have got the record, so its expiry counts no delivery.
    is_inherited: bool,
}

impl Window {
    /// An empty window.
    pub fn new(start: i64) -> Self {
        Self { start, runs: BTreeMap::new(), finished: 0, version: 0, queue: None }
    }

    /// The first offset that is not finished.
    pub fn start(&self) -> i64 {
        self.first_delayed().map_or(self.start, |it| it.min(self.start))
    }

    /// The first offset that is neither finished nor delayed; `None` if the window is empty.
    pub fn first_due(&self) -> Option<i64> {
        (!self.runs.is_empty()).then_some(self.start)
    }

    /// The offset after the window.
    pub fn end(&self) -> i64 {
        self.runs.last_key_value().map_or(self.start, |(_, run)| run.end)
    }

    /// Rises with each change that must be stored. Only an ordered group stores its locks.
    pub fn version(&self) -> u64 {
        self.version
    }

    /// Applies a member's acknowledgements, all or none. Offsets below the start offset are ignored.
    ///
    /// # Errors
    /// If the member does not hold one of the offsets, or may not renew.
    pub fn acknowledge(
        &mut self,
        member: &str,
        acknowledgements: &[Acknowledgement],
        limits: &Limits,
        now_ms: u64,
    ) -> Result<(), Refusal> {
        for it in acknowledgements {
            if it.ack_type == AcknowledgeType::Renew && !limits.may_renew {
                return Err(Refusal::RenewalDisabled);
            }
            self.check_held(member, &it.offsets)?;
        }
        self.set_lock_time(now_ms);
        let backoff = self.backoff();
        for Acknowledgement { offsets, ack_type } in acknowledgements {
            self.update(offsets.clone(), |state| match (ack_type, &*state) {
                (AcknowledgeType::Gap | AcknowledgeType::Accept, _) => *state = State::Finished,
                (AcknowledgeType::Release, _) => state.release(limits, &backoff),
                (AcknowledgeType::Reject, State::Acquired(ended, _)) => {
                    *state = State::given_up(ended.saturating_add(1), Cause::Rejected, limits)
                }
                (AcknowledgeType::Renew, State::Acquired(ended, lock)) => {
                    *state =
                        State::Acquired(*ended, Lock { until_ms: now_ms + limits.lock_ms, ..lock.clone() })
                }
                _ => {}
            });
        }
        Ok(())
    }

    /// When the first lock expires; `None` if no member holds a record.
    pub fn next_expiry(&self) -> Option<u64> {
        self.runs.values().filter_map(|run| Some(run.state.lock()?.until_ms)).min()
    }

    /// Releases the records whose locks have expired, and returns their number.
    pub fn expire(&mut self, limits: &Limits, now_ms: u64) -> i64 {
        self.age_locks(now_ms);
        self.release(self.locked(|lock| lock.until_ms <= now_ms), limits, |_| true)
    }

    /// Releases the records of a member whose session has ended, and returns their number.
    pub fn release_all_of(&mut self, member: &str, limits: &Limits) -> i64 {
        let held = self.end_session(member);
        self.release_held(member, held, limits)
    }

    /// Finishes all offsets below the new log start, even those that a member holds.
    pub fn discard_below(&mut self, log_start: i64) {
        self.note_deletion(log_start);
        self.extend_to(log_start);
        self.update(self.start..log_start, |state| *state = State::Finished);
    }

    /// The records that wait for the dead letter queue, in ascending order.
    pub fn given_up(&self) -> impl Iterator<Item = GivenUp> {
        self.runs.iter().filter_map(|(first, run)| match run.state {
            State::GivenUp(deliveries, cause) => {
                Some(GivenUp { offsets: *first..run.end, deliveries, cause })
            }
            _ => None,
        })
    }

    /// Finishes the records among these offsets that were given up and are now in the dead letter queue.
    pub fn dead_lettered(&mut self, offsets: Range<i64>) {
        self.update(offsets, |state| {
            if matches!(state, State::GivenUp(..)) {
                *state = State::Finished;
            }
        });
    }

    /// Numbers of unfinished offsets.
    pub fn in_flight(&self) -> InFlight {
        let mut numbers = InFlight::default();
        for (first, run) in &self.runs {
            match run.state {
                State::Acquired(..) => numbers.acquired += run.end - first,
                State::Available(1..) | State::Blocked(1..) | State::Paused(..) => {
                    numbers.released += run.end - first
                }
                State::GivenUp(..) => numbers.dead_letters += run.end - first,
                State::Available(_) | State::Blocked(_) | State::Finished => {}
            }
        }
        numbers
    }

    /// The number of unfinished offsets in a log that holds `offsets`.
    pub fn lag(&self, offsets: Range<i64>) -> i64 {
        let offsets = offsets.start.max(self.start)..offsets.end;
        let finished = self.within(offsets.clone()).filter(|(_, state)| **state == State::Finished);
        (offsets.end - offsets.start).max(0) - finished.map(|(it, _)| it.end - it.start).sum::<i64>()
            + self.delayed()
    }

    /// The number of offsets in such a state.
    fn count(&self, is_counted: impl Fn(&State) -> bool) -> i64 {
        self.runs.iter().filter(|it| is_counted(&it.1.state)).map(|(first, run)| run.end - first).sum()
    }

    fn check_held(&self, member: &str, offsets: &Range<i64>) -> Result<(), Refusal> {
        if offsets.end > self.end() {
            return Err(match self.runs.is_empty() {
                true => Refusal::NotHeld(offsets.start.max(self.start)),
                false => Refusal::Malformed("the acknowledged offsets were never delivered"),
            });
        }
        // Between the first delayed record and the runs.
        if offsets.start.max(self.start()) < offsets.end.min(self.start) {
            return Err(Refusal::NotHeld(offsets.start.max(self.start())));
        }
        let is_held = |state: &State| {
            state.lock().is_some_and(|it| *it.member == *member || is_on(Bug::AckRecordOfOtherMember))
        };
        match self.within(offsets.clone()).find(|(_, state)| !is_held(state)) {
            Some((offsets, _)) => Err(Refusal::NotHeld(offsets.start)),
            None => Ok(()),
        }
    }

    fn locked(&self, is_meant: impl Fn(&Lock) -> bool) -> Vec<Range<i64>> {
        let runs = self.runs.iter().filter(|(_, run)| run.state.lock().is_some_and(&is_meant));
        runs.map(|(first, run)| *first..run.end).collect()
    }

    fn release(&mut self, offsets: Vec<Range<i64>>, limits: &Limits, is_over: impl Fn(&Lock) -> bool) -> i64 {
        let runs = offsets.into_iter().flat_map(|it| self.within(it));
        let over = Vec::from_iter(runs.filter(|it| it.1.lock().is_some_and(&is_over)).map(|it| it.0));
        let (count, backoff) = (over.iter().map(|it| it.end - it.start).sum(), self.backoff());
        for offsets in over {
            self.update(offsets, |state| match *state {
                State::Acquired(ended, Lock { is_inherited: true, .. }) => *state = State::Available(ended),
                _ => state.release(limits, &backoff),
            });
        }
        count
    }

    /// The runs that overlap `offsets`, cut to them.
    fn within(&self, offsets: Range<i64>) -> impl Iterator<Item = (Range<i64>, &State)> {
        let from = self.runs.range(..=offsets.start).next_back().map_or(offsets.start, |(first, _)| *first);
        let runs = self.runs.range(from..).take_while(move |(first, _)| **first < offsets.end);
        let cut =
            runs.map(move |(first, run)| (offsets.start.max(*first)..offsets.end.min(run.end), &run.state));
        cut.filter(|(offsets, _)| !offsets.is_empty())
    }

    /// Adds offsets that were never delivered.
    fn extend_to(&mut self, end: i64) {
        let first = self.end();
        if first < end {
            self.runs.insert(first, Run { end, state: State::Available(0) });
            self.join(first);
        }
    }

    /// The only way in which offsets change their state.
    fn update(&mut self, offsets: Range<i64>, mut change: impl FnMut(&mut State)) {
        let (start, end) = (offsets.start.max(self.start), offsets.end.min(self.end()));
        if start >= end {
            return;
        }
        self.split(start);
        self.split(end);
        let (mut firsts, mut changed) = (Vec::new(), Vec::new());
        let stores_locks = self.stores_locks();
        let stored = |state: &State| (state.stored(), state.stored_lock(stores_locks));
        for (first, run) in self.runs.range_mut(start..end) {
            let (before, kind) = (stored(&run.state), discriminant(&run.state));
            self.finished -= run.finished(*first);
            change(&mut run.state);
            self.version += u64::from(stored(&run.state) != before);
            self.finished += run.finished(*first);
            firsts.push(*first);
            if self.queue.is_some() && discriminant(&run.state) != kind {
                changed.push((*first..run.end, run.state.clone()));
            }
        }
        firsts.into_iter().chain([end]).for_each(|first| self.join(first));
        if let Some(first) = self.runs.first_entry().filter(|it| it.get().state == State::Finished) {
            self.finished -= first.get().finished(self.start);
            self.start = first.remove().end;
        }
        changed.into_iter().for_each(|(offsets, state)| self.follow_change(offsets, &state));
    }

    /// Makes a run begin at `at`.
    fn split(&mut self, at: i64) {
        if let Some((_, run)) = self.runs.range_mut(..at).next_back().filter(|(_, run)| at < run.end) {
            let tail = run.clone();
            run.end = at;
            self.runs.insert(at, tail);
        }
    }

    /// Joins the run that begins at `first` to the one before, if they are in one state.
    fn join(&mut self, first: i64) {
        let mut runs = self.runs.range_mut(..=first).rev();
        if let (Some((at, run)), Some((_, before))) = (runs.next(), runs.next())
            && (*at, &run.state) == (first, &before.state)
        {
            before.end = run.end;
            self.runs.remove(&first);
        }
    }
}

impl Run {
    fn finished(&self, first: i64) -> i64 {
        if matches!(self.state, State::Finished) { self.end - first } else { 0 }
    }
}

impl State {
    fn given_up(deliveries: i16, cause: Cause, limits: &Limits) -> Self {
        if limits.has_dead_letter_queue { Self::GivenUp(deliveries, cause) } else { Self::Finished }
    }

    fn lock(&self) -> Option<&Lock> {
        let Self::Acquired(_, lock) = self else { return None };
        Some(lock)
    }

    /// Ends a delivery without success.
    fn release(&mut self, limits: &Limits, backoff: &Backoff) {
        let Self::Acquired(ended, _) = *self else { return };
        *self = match ended.saturating_add(1) {
            ended if ended < limits.deliveries || is_on(Bug::IgnoreDeliveryLimit) => backoff.after(ended),
            ended => Self::given_up(ended, Cause::Exhausted, limits),
        };
    }
}
