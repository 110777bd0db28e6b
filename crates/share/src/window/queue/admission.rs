//! How records enter the window of a group with order or delays: new ones from the log, due ones from the schedule.

use std::ops::Range;

use milena_bug_switches::{Bug, is_on};

use super::schedule::Delayed;
use crate::Label;
use crate::window::{Limits, Run, State, Window};

impl Window {
    /// The offset from which the leader must read labels; `None` while the window needs none.
    pub fn next_unlabelled(&self) -> Option<i64> {
        let queue = self.queue.as_ref().filter(|it| it.rules.needs_labels() && it.admitted >= it.labelled)?;
        let unfinished = self.within(queue.labelled..self.end()).find(|it| *it.1 != State::Finished);
        Some(unfinished.map_or(self.end().max(queue.labelled), |it| it.0.start))
    }

    /// Takes the labels of all deliverable records at `offsets`, which were read from [`Self::next_unlabelled`].
    pub fn label(&mut self, offsets: Range<i64>, labels: Vec<Label>) {
        if self.next_unlabelled() == Some(offsets.start) {
            let queue = self.queue_mut();
            (queue.labels, queue.admitted, queue.labelled) = (labels.into(), offsets.start, offsets.end);
        }
    }

    /// Ends the pauses that are over, and admits due and new records as far as the window has room.
    pub fn advance(&mut self, limits: &Limits) {
        if self.queue.is_some() {
            self.end_pauses();
            self.admit_due(limits);
            self.admit_new(limits);
        }
    }

    /// The offsets of up to `most` records that become due within this time, the earliest first.
    pub fn due_within(&self, time_ms: i64, most: usize) -> Vec<i64> {
        let due = self.queue.iter().flat_map(|it| it.schedule.due_in(it.now_ms..it.now_ms + time_ms));
        let mut due = Vec::from_iter(due.take(most).map(|it| (it.due_ms, it.offset)));
        due.sort_unstable();
        due.into_iter().map(|it| it.1).collect()
    }

    /// Those of the offsets that may be delivered within this time, in ascending order, and in how many milliseconds
    /// the last of them is due.
    pub fn needed_within(&self, time_ms: i64, offsets: Range<i64>) -> (Vec<Range<i64>>, u64) {
        let unfinished = self.within(offsets.clone()).filter(|it| *it.1 != State::Finished).map(|it| it.0);
        let unread = Some(self.end().max(offsets.start)..offsets.end).filter(|it| !it.is_empty());
        let (mut needed, mut last_ms) = (Vec::from_iter(unfinished.chain(unread)), 0);
        if let Some(queue) = &self.queue {
            for it in queue.schedule.within(offsets).filter(|it| it.due_ms - time_ms <= queue.due_until_ms())
            {
                needed.push(it.offset..it.offset + 1);
                last_ms = last_ms.max(it.due_ms.saturating_sub(queue.due_until_ms()));
            }
        }
        needed.sort_unstable_by_key(|it| it.start);
        needed.dedup_by(|next, before| (before.end == next.start).then(|| before.end = next.end).is_some());
        (needed, last_ms as u64)
    }

    /// Due records have as much room again, so that a backlog does not make them late.
    fn admit_due(&mut self, limits: &Limits) {
        while self.capacity(limits) > -limits.window
            && let Some(queue) = self.queue.as_mut().filter(|it| it.schedule.may_change())
            && let Some(record) = queue.schedule.next_due(queue.due_until_ms()).map(Delayed::unparked)
        {
            let offsets = record.offset..record.offset + 1;
            self.version += 1;
            queue.schedule.remove(offsets.clone(), self.version);
            // It was parked before the group switched delays on.
            if record.due_ms > queue.due_until_ms() {
                queue.schedule.insert(record, self.version);
                continue;
            }
            // The records of a key leave one by one, or they would take the room of other keys.
            if let Some(key) = record.key {
                queue.schedule.set_first_behind(key, true);
            }
            if record.offset < self.start {
                self.runs.insert(record.offset, Run { end: self.start, state: State::Finished });
                self.finished += self.start - record.offset;
                self.start = record.offset;
            }
            self.update(offsets, |state| *state = State::Available(0));
            self.hold_key(&record);
        }
    }

    fn admit_new(&mut self, limits: &Limits) {
        while let Some(queue) = self.queue.as_ref().filter(|it| it.admitted < it.labelled) {
            let (from, next) = (queue.admitted, queue.labels.front().copied());
            let until = next.map_or(queue.labelled, |it| it.offset);
            // Compaction may have removed a record that a member got from an earlier leader. Any key could be its key.
            let is_ordered = queue.rules.is_ordered && !is_on(Bug::PassLockedRecordWithoutKey);
            let is_locked = |it: &(_, &State)| is_ordered && matches!(it.1, State::Acquired(..));
            let locked = self.within(from..until).find(is_locked).map(|it: (Range<i64>, _)| it.0.start);
            self.skip(from..locked.unwrap_or(until));
            self.queue_mut().admitted = locked.unwrap_or(until);
            if locked.is_some() {
                return;
            }
            if !next.is_some_and(|it| self.admit(it, limits)) {
                if next.is_some() && until >= self.end() && self.capacity(limits) <= 0 && self.park(limits) {
                    continue;
                }
                return;
            }
            let queue = self.queue_mut();
            queue.labels.pop_front();
            queue.admitted = until + 1;
            queue.offers += 1;
        }
    }

    /// Returns false if there is no room for the record.
    fn admit(&mut self, Label { offset, key, deliver_at_ms }: Label, limits: &Limits) -> bool {
        let (is_new, has_room) = (offset >= self.end(), self.capacity(limits) > 0);
        let is_undelivered = match self.state_at(offset) {
            _ if is_new => true,
            None | Some(State::Finished) => return true,
            Some(state) => matches!(state, State::Available(0) | State::Blocked(0)),
        };
        let (mut record, version) = (
            Delayed { offset, key, due_ms: deliver_at_ms.unwrap_or(0).max(0), is_behind: false },
            self.version + 1,
        );
        let queue = self.queue_mut();
        if record.due_ms <= queue.due_until_ms() && queue.schedule.follows_parked(&record) {
            record = record.parked(queue.now_ms);
        }
        let is_full = if record.is_parked() { queue.room_to_park() == 0 } else { queue.is_schedule_full() };
        match is_undelivered && queue.must_delay(&record) {
            true if !queue.schedule.may_change() || (is_new && is_full) => return false,
            true => {
                queue.schedule.insert(record, version);
                self.extend_to(offset + 1);
                self.update(offset..offset + 1, |state| *state = State::Finished);
            }
            false if is_new && !has_room => return false,
            false if !is_new && is_on(Bug::ForgetKeysAtFailover) => {}
            false => {
                self.extend_to(offset + 1);
                self.hold_key(&record);
            }
        }
        let queue = self.queue_mut();
        if is_new && deliver_at_ms.is_none() && queue.rules.reads_times {
            queue.notices.unreadable += 1;
            queue.notices.last_unreadable = offset;
        }
        true
    }

    fn hold_key(&mut self, record: &Delayed) {
        let queue = self.queue_mut();
        if let Some(key) = record.key.filter(|_| queue.rules.is_ordered) {
            queue.keys.insert(record.offset, key, record.due_ms);
            self.block(record.offset..record.offset + 1);
        }
    }
}
