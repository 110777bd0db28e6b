//! Decides whether a peer answers so punctually that every second heartbeat can be left out. Heartbeats are most of the
//! CPU time of an idle cluster; a busy machine or a network that loses packets gets all of them.

use std::time::Duration;

/// Punctual answers in a row from which on heartbeats are left out.
const PUNCTUAL_ANSWERS: u32 = 40;

#[derive(Debug, Default)]
pub(crate) struct Punctuality {
    in_a_row: u32,
    /// When the oldest heartbeat without an answer was sent.
    asked: Option<Duration>,
    has_skipped: bool,
}

impl Punctuality {
    /// Whether to leave out the heartbeat that is due now.
    pub(crate) fn skips(&mut self, now: Duration) -> bool {
        if self.asked.is_some() {
            self.in_a_row = 0;
        }
        self.has_skipped = self.is_punctual() && !self.has_skipped;
        if !self.has_skipped {
            self.asked.get_or_insert(now);
        }
        self.has_skipped
    }

    pub(crate) fn answered(&mut self, beat: Duration, now: Duration) {
        if let Some(asked) = self.asked.take() {
            self.in_a_row = if now <= asked + beat / 2 { self.in_a_row.saturating_add(1) } else { 0 };
        }
    }

    pub(crate) fn is_punctual(&self) -> bool {
        self.in_a_row >= PUNCTUAL_ANSWERS
    }
}
