//! The coordinator's periodic search for expired offsets.

use milena_bug_switches::{Bug, is_on};

use crate::classic::live::{ClassicState, LiveClassicGroup};
use crate::classic::requests::ClassicGroups;
use crate::coordinator::step::{ProposalOwner, Step, TermState};
use crate::coordinator::timers::{Deadline, Timer};
use crate::epochs::requests::EpochGroups;
use crate::event::Now;
use crate::groups::Groups;
use crate::stored;
use crate::stored::command::Kind;

/// Groups that are checked in one step. The next ones follow in a later step, so that clients are served in between.
pub(super) const GROUPS_PER_SLICE: usize = 1_000;

/// A slice waits until the commands of the one before are applied, and looks at this interval. Commits would otherwise
/// queue behind all slices.
pub(super) const SLICE_WAIT_MS: u64 = 5;

/// Offsets that are checked in one step. A step checks at least one group.
const OFFSETS_PER_SLICE: usize = 20_000;

/// A wall clock that is this far ahead of all known times may be wrong. Expiry then pauses for the same time, so that
/// an operator can correct the clock before offsets are deleted.
const MAX_CLOCK_JUMP_MS: u64 = 24 * 60 * 60 * 1_000;

/// The state of the search, which checks a slice of the groups in each step.
#[derive(Debug, Default)]
pub(crate) struct ExpiryScan {
    deadline: Deadline,
    /// Last group id of the slice before; `None` at the start of a round.
    after: Option<String>,
    /// When the next round was set.
    since: Now,
    is_clock_suspect: bool,
}

impl ExpiryScan {
    /// Schedules the first round of a term. Another broker's clock may have written the commit times, so this one is
    /// compared with them. After a day without any change a correct clock is suspected too.
    pub fn begin(&mut self, now: Now, groups: &Groups, term: &mut TermState) {
        let newest_by_a_right_clock = now.unix_ms.saturating_sub(MAX_CLOCK_JUMP_MS as i64);
        let is_suspect = groups.group_count() > 0 && !groups.has_changed_since(newest_by_a_right_clock);
        self.schedule(now, is_suspect, term);
    }

    /// Whether expiry is suspended, because the wall clock may be wrong.
    pub fn is_clock_suspect(&self) -> bool {
        self.is_clock_suspect
    }

    /// Whether the wall clock was set forward since the round was set.
    fn has_jumped(&self, now: Now) -> bool {
        let passed = now.monotonic_ms.saturating_sub(self.since.monotonic_ms);
        let shown = now.unix_ms.saturating_sub(self.since.unix_ms);
        shown > passed.saturating_add(MAX_CLOCK_JUMP_MS) as i64
    }

    fn schedule(&mut self, now: Now, is_clock_suspect: bool, term: &mut TermState) {
        let interval = term.settings.offsets_retention_check_interval_ms.max(1);
        let pause = if is_clock_suspect { interval.max(MAX_CLOCK_JUMP_MS) } else { interval };
        (self.since, self.is_clock_suspect) = (now, is_clock_suspect);
        term.timers.set(&mut self.deadline, now.monotonic_ms.saturating_add(pause), || Timer::ExpiryScan);
    }

    /// Checks the next slice of the groups.
    pub fn on_timer(&mut self, step: &mut Step<'_>, live: &mut ClassicGroups, epochs: &mut EpochGroups) {
        let now = step.now.monotonic_ms;
        if !step.term.timers.has_expired(&mut self.deadline, now, || Timer::ExpiryScan) {
            return;
        }
        if self.has_jumped(step.now) {
            return self.schedule(step.now, true, step.term);
        }
        if self.after.is_some() && step.term.is_housekeeping() {
            let again = now.saturating_add(SLICE_WAIT_MS);
            return step.term.timers.set(&mut self.deadline, again, || Timer::ExpiryScan);
        }
        let (now_ms, retention_ms) = (step.now.unix_ms, step.term.settings.offsets_retention_ms);
        let state = step.groups;
        let (mut seen, mut offsets, mut last, mut more) = (0, 0, None, false);
        let mut groups = Vec::new();
        for (id, _) in state.entries.after(self.after.as_deref()) {
            if seen == GROUPS_PER_SLICE || offsets >= OFFSETS_PER_SLICE {
                more = true;
                break;
            }
            seen += 1;
            offsets += state.offset_count(id);
            last = Some(id);
            // A consumer group that is changing has another revision by the time that this is applied.
            let is_at_rest = epochs.load(step, live, id)
                || live.find(step, id).is_none_or(|it| is_at_rest(it))
                || is_on(Bug::ExpireOffsetsInUse);
            if is_at_rest && state.has_expired(id, now_ms, retention_ms, &*step.term.catalog) {
                let revision = state.revision(id);
                groups.push(stored::GroupAtRevision { group: id.to_owned(), revision });
            }
        }
        if more {
            self.after = last.map(str::to_owned);
            step.term.timers.set(&mut self.deadline, now.saturating_add(1), || Timer::ExpiryScan);
        } else {
            self.after = None;
            self.schedule(step.now, false, step.term);
        }
        if !groups.is_empty() || (!more && state.earlier.expired(now_ms).next().is_some()) {
            let keeps_offsets = step.term.catalog.keeps_positions();
            let expire = stored::ExpireOffsets { now_ms, retention_ms, groups, keeps_offsets };
            step.propose(ProposalOwner::Housekeeping, Kind::ExpireOffsets(expire));
        }
    }
}

/// Whether the group is stable and has no proposal in flight.
fn is_at_rest(group: &LiveClassicGroup) -> bool {
    group.state == ClassicState::Stable && group.in_flight.is_none()
}
