//! Deadlines of members and groups, in one ordered list.
//!
//! A heartbeat only moves its member's deadline. The list changes when the listed time arrives: once per session
//! time-out, not once per heartbeat.

use std::collections::BTreeSet;
use std::sync::Arc;

/// A timer is later than this only if the broker was stalled.
const LATE_MS: u64 = 1_000;
/// The longest extension after a stall. Clients retry well within it.
const LONGEST_GRACE_MS: u64 = 30_000;

/// The owner of a deadline.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Timer {
    /// Session of a member, or of a member id that was given out and not yet used: group, member id.
    Member(Arc<str>, Arc<str>),
    /// Join or sync phase of a group.
    Group(Arc<str>),
    /// The next search for expired offsets.
    ExpiryScan,
    /// The next slice of the groups that lose the offsets of deleted topics.
    TopicSweep,
    /// The next slice of the groups that get offsets in added partitions.
    AddedPartitions,
    /// The next check of the subscribed topics.
    Topics,
    /// A deadline within this consumer group or share group.
    Epochs(Arc<str>, EpochTimer),
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum EpochTimer {
    /// The next target may be due.
    Group,
    Member(Arc<str>, MemberTimeout),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum MemberTimeout {
    Session,
    Rebalance,
}

/// One owner's deadline on the monotonic clock.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Deadline {
    at: Option<u64>,
    /// The time under which it is listed; never after the deadline.
    listed: Option<u64>,
}

#[derive(Debug, Default)]
pub(crate) struct Timers {
    list: BTreeSet<(u64, Timer)>,
}

impl Timers {
    /// Moves the deadline to `at`, earlier or later.
    pub fn set(&mut self, deadline: &mut Deadline, at: u64, timer: impl FnOnce() -> Timer) {
        deadline.at = Some(at);
        match deadline.listed {
            Some(listed) if listed <= at => {}
            listed => {
                let timer = timer();
                if let Some(listed) = listed {
                    self.list.remove(&(listed, timer.clone()));
                }
                self.list.insert((at, timer));
                deadline.listed = Some(at);
            }
        }
    }

    /// Removes the deadline of an owner that is dropped.
    pub fn forget(&mut self, deadline: Deadline, timer: Timer) {
        if let Some(listed) = deadline.listed {
            self.list.remove(&(listed, timer));
        }
    }

    /// Takes the earliest timer listed at or before `now`. Its owner passes its deadline to [`Timers::has_expired`].
    pub fn pop(&mut self, now: u64) -> Option<Timer> {
        if self.list.first()?.0 > now {
            return None;
        }
        self.list.pop_first().map(|(_, timer)| timer)
    }

    /// Call this after [`Timers::pop`]. Returns whether the deadline has arrived; one that was moved is listed again.
    ///
    /// A deadline that is noticed late means that this broker was stalled, by a stopped process or an overloaded
    /// machine. Heartbeats may be waiting to be read, so the deadline is extended by the missed time.
    pub fn has_expired(&mut self, deadline: &mut Deadline, now: u64, timer: impl FnOnce() -> Timer) -> bool {
        deadline.listed = None;
        let Some(at) = deadline.at else { return false };
        let late_ms = now.saturating_sub(at);
        if at <= now && late_ms <= LATE_MS {
            return true;
        }
        let at = if at > now { at } else { now.saturating_add(late_ms.min(LONGEST_GRACE_MS)) };
        self.set(deadline, at, timer);
        false
    }

    /// Earliest moment at which something may be due.
    pub fn next(&self) -> Option<u64> {
        self.list.first().map(|(at, _)| *at)
    }
}

impl Deadline {
    /// No deadline until the next [`Timers::set`].
    pub fn stop(&mut self) {
        self.at = None;
    }

    /// Whether there is a deadline.
    pub fn is_set(&self) -> bool {
        self.at.is_some()
    }

    /// Whether the deadline has come.
    pub fn is_due(&self, now: u64) -> bool {
        self.at.is_some_and(|at| at <= now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn timer(name: &str) -> Timer {
        Timer::Group(Arc::from(name))
    }

    #[test]
    fn a_later_deadline_waits_for_the_listed_moment_and_an_earlier_one_does_not() {
        let (mut timers, mut deadline) = (Timers::default(), Deadline::default());
        timers.set(&mut deadline, 100, || timer("g"));
        timers.set(&mut deadline, 200, || unreachable!("a heartbeat leaves the list alone"));
        assert_eq!(timers.next(), Some(100));
        assert_eq!(timers.pop(99), None);
        assert_eq!(timers.pop(100), Some(timer("g")));
        assert!(!timers.has_expired(&mut deadline, 100, || timer("g")));
        assert_eq!(timers.next(), Some(200));
        timers.set(&mut deadline, 150, || timer("g"));
        assert_eq!(timers.next(), Some(150));
        assert_eq!(timers.pop(150), Some(timer("g")));
        assert!(timers.has_expired(&mut deadline, 150, || timer("g")));
        assert_eq!(timers.next(), None);
    }

    #[test]
    fn a_stopped_or_forgotten_alarm_does_not_ring() {
        let (mut timers, mut deadline) = (Timers::default(), Deadline::default());
        timers.set(&mut deadline, 100, || timer("g"));
        deadline.stop();
        assert_eq!(timers.pop(100), Some(timer("g")));
        assert!(!timers.has_expired(&mut deadline, 100, || timer("g")));
        timers.set(&mut deadline, 300, || timer("g"));
        timers.forget(deadline, timer("g"));
        assert_eq!(timers.next(), None);
    }

    #[test]
    fn a_deadline_noticed_late_is_given_again_once() {
        for (now, again) in [(1_100, None), (1_101, Some(2_102)), (40_000, Some(70_000))] {
            let (mut timers, mut deadline) = (Timers::default(), Deadline::default());
            timers.set(&mut deadline, 100, || timer("g"));
            timers.pop(now);
            assert_eq!(timers.has_expired(&mut deadline, now, || timer("g")), again.is_none(), "now={now}");
            assert_eq!(timers.next(), again, "now={now}");
        }
    }
}
