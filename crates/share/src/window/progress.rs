//! The stored form of a window. A held record is stored as available, without its present delivery.

use milena_bug_switches::{Bug, is_on};

use super::{Cause, Run, State, Window};
use crate::message::{Progress, Range, RecordState};

impl Window {
    /// The window as it is stored.
    pub fn progress(&self) -> Progress {
        let (mut ranges, mut end) = (Vec::<Range>::new(), self.start);
        for (first, run) in
            self.runs.iter().filter(|(_, run)| run.state.stored() != (RecordState::Available, 0, 0))
        {
            let (state, deliveries, paused_until_ms) = run.state.stored();
            let (distance, length) = ((first - end) as u64, (run.end - first) as u64);
            let range = Range {
                distance,
                length,
                state: state.into(),
                deliveries: deliveries as u32,
                paused_until_ms,
            };
            match ranges.last_mut() {
                Some(last) if range == (Range { distance: 0, length, ..*last }) => last.length += length,
                _ => ranges.push(range),
            }
            end = run.end;
        }
        let (start_offset, delayed) = (self.start(), self.delayed() as u64);
        Progress {
            start_offset,
            ranges,
            delayed,
            window_distance: (self.start - start_offset) as u64,
            locks: self.stored_locks(),
        }
    }

    /// The window that was stored, without its delayed records.
    pub fn from_progress(progress: &Progress) -> Self {
        let mut window = Self::new(progress.start_offset.saturating_add_unsigned(progress.window_distance));
        for range in &progress.ranges {
            let before = window.end();
            let first = before.saturating_add_unsigned(range.distance);
            let end = first.saturating_add_unsigned(range.length);
            window.extend_to(end);
            let first = if is_on(Bug::MergeGapIntoNextRange) { before } else { first };
            window.update(first..end, |state| *state = State::from_stored(range));
        }
        progress.locks.iter().for_each(|it| window.load_locks(it));
        Self { version: 0, ..window }
    }

    /// Forgets the offsets from `end` on: the log has lost their records, and other records will get these offsets.
    pub fn truncate(&mut self, end: i64) {
        if end < self.end() {
            self.split(end);
            self.runs.retain(|_, run: &mut Run| run.end <= end);
            self.start = self.start.min(end);
            self.finished = self.count(|it| *it == State::Finished);
            self.version += 1;
            self.remove_delayed(end..i64::MAX);
        }
    }
}

impl Progress {
    /// The progress of a group that begins at this offset.
    pub fn at(start_offset: i64) -> Self {
        Self { start_offset, ..Self::default() }
    }

    /// The offset from which the log must keep its records for a group with delays. Those that the group has not read
    /// may be delayed too, and those that are due may wait for a member.
    pub fn kept_from(&self) -> i64 {
        self.start_offset + if is_on(Bug::ExpireDelayedRecords) { self.window_distance as i64 } else { 0 }
    }

    /// The number of unfinished offsets in a log that holds `offsets`.
    pub fn lag(&self, offsets: std::ops::Range<i64>) -> i64 {
        let lag = Window::from_progress(self).lag(offsets.clone()).saturating_add_unsigned(self.delayed);
        lag.min((offsets.end - offsets.start).max(0))
    }
}

impl State {
    /// The state, the deliveries, and the end of the pause.
    pub(super) fn stored(&self) -> (RecordState, i16, i64) {
        match *self {
            Self::Available(ended) | Self::Blocked(ended) | Self::Acquired(ended, _) => {
                (RecordState::Available, ended, 0)
            }
            Self::Paused(ended, until_ms) => (RecordState::Available, ended, until_ms),
            Self::GivenUp(ended, Cause::Rejected) => (RecordState::Rejected, ended, 0),
            Self::GivenUp(ended, Cause::Exhausted) => (RecordState::Exhausted, ended, 0),
            Self::Finished => (RecordState::Finished, 0, 0),
        }
    }

    fn from_stored(range: &Range) -> Self {
        let ended = i16::try_from(range.deliveries).unwrap_or(i16::MAX);
        match range.state() {
            RecordState::Available if range.paused_until_ms > 0 && !is_on(Bug::ForgetPauseAtFailover) => {
                Self::Paused(ended, range.paused_until_ms)
            }
            RecordState::Available => Self::Available(ended),
            RecordState::Finished => Self::Finished,
            RecordState::Rejected => Self::GivenUp(ended, Cause::Rejected),
            RecordState::Exhausted => Self::GivenUp(ended, Cause::Exhausted),
        }
    }
}
