//! The stored form of a window. It has no locks: a held record is stored as available, without its present delivery.

use milena_bugs::{Bug, is_on};

use super::{Cause, Run, State, Window};
use crate::message::{Progress, Range, RecordState};

impl Window {
    /// The window as it is stored.
    pub fn progress(&self) -> Progress {
        let (mut ranges, mut end) = (Vec::<Range>::new(), self.start);
        for (first, run) in
            self.runs.iter().filter(|(_, run)| run.state.stored() != (RecordState::Available, 0))
        {
            let (state, deliveries) = run.state.stored();
            let (distance, length) = ((first - end) as u64, (run.end - first) as u64);
            let range = Range { distance, length, state: state.into(), deliveries: deliveries as u32 };
            match ranges.last_mut() {
                Some(last)
                    if (0, last.state, last.deliveries) == (distance, range.state, range.deliveries) =>
                {
                    last.length += length
                }
                _ => ranges.push(range),
            }
            end = run.end;
        }
        Progress { start_offset: self.start, ranges }
    }

    /// The window that was stored.
    pub fn from_progress(progress: &Progress) -> Self {
        let mut window = Self::new(progress.start_offset);
        for range in &progress.ranges {
            let before = window.end();
            let first = before.saturating_add_unsigned(range.distance);
            let end = first.saturating_add_unsigned(range.length);
            window.extend_to(end);
            let first = if is_on(Bug::MergeGapIntoNextRange) { before } else { first };
            window.update(first..end, |state| *state = State::from_stored(range));
        }
        Self { version: 0, ..window }
    }

    /// Forgets the offsets from `end` on: the log has lost their records, and other records will get these offsets.
    pub fn truncate(&mut self, end: i64) {
        if end < self.end() {
            self.split(end);
            self.runs.retain(|_, run: &mut Run| run.end <= end);
            self.start = self.start.min(end);
            self.version += 1;
        }
    }
}

impl State {
    pub(super) fn stored(&self) -> (RecordState, i16) {
        match *self {
            Self::Available(ended) | Self::Acquired(ended, _) => (RecordState::Available, ended),
            Self::GivenUp(ended, Cause::Rejected) => (RecordState::Rejected, ended),
            Self::GivenUp(ended, Cause::Exhausted) => (RecordState::Exhausted, ended),
            Self::Finished => (RecordState::Finished, 0),
        }
    }

    fn from_stored(range: &Range) -> Self {
        let ended = i16::try_from(range.deliveries).unwrap_or(i16::MAX);
        match range.state() {
            RecordState::Available => Self::Available(ended),
            RecordState::Finished => Self::Finished,
            RecordState::Rejected => Self::GivenUp(ended, Cause::Rejected),
            RecordState::Exhausted => Self::GivenUp(ended, Cause::Exhausted),
        }
    }
}
