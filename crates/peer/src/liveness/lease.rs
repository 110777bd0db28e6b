//! The leader lease of a broker: without it a broker must not acknowledge records, for example after a pause.
//!
//! A controller with a quorum promises a broker not to fence it for silence before a certain time. The broker checks
//! its clock before each acknowledgement. No timer is involved, because timers of a paused process are paused too.

use super::boottime;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// How long this broker may act as the leader of its partitions.
#[derive(Debug)]
pub struct Lease {
    /// End of the lease, in nanoseconds of [`boottime`].
    ends: AtomicU64,
}

impl Lease {
    /// A lease that never ends, for a broker without others that could take over.
    pub fn always() -> Lease {
        Lease { ends: AtomicU64::new(u64::MAX) }
    }

    /// A lease that is not valid before it is set.
    pub fn none() -> Lease {
        Lease { ends: AtomicU64::new(0) }
    }

    /// Whether the lease is valid now: one atomic load and one clock reading, without a system call.
    pub fn holds(&self) -> bool {
        let ends = self.ends.load(Ordering::Acquire);
        ends == u64::MAX || nanos(boottime()) < ends
    }

    /// Remaining time; zero if the lease has ended, `None` if it never ends.
    pub fn remaining(&self) -> Option<Duration> {
        let ends = self.ends.load(Ordering::Acquire);
        (ends != u64::MAX).then(|| Duration::from_nanos(ends.saturating_sub(nanos(boottime()))))
    }

    /// Lets the lease last until `ends` of [`boottime`], unless it never ends.
    pub fn set(&self, ends: Duration) {
        let changed = |before: u64| (before != u64::MAX).then_some(nanos(ends));
        // An error means that the lease never ends.
        let _ = self.ends.try_update(Ordering::AcqRel, Ordering::Acquire, changed);
    }

    /// Ends the lease now, unless it never ends: this broker has learnt that it is fenced.
    pub fn end(&self) {
        self.set(Duration::ZERO);
    }
}

fn nanos(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX - 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn holds_until_its_end_and_not_after() {
        let lease = Lease::none();
        assert!(!lease.holds());
        lease.set(boottime() + Duration::from_secs(60));
        assert!(lease.holds());
        assert!(lease.remaining().unwrap() > Duration::from_secs(59));
        lease.end();
        assert!(!lease.holds());
        lease.set(boottime().saturating_sub(Duration::from_nanos(1)));
        assert!(!lease.holds());
    }

    #[test]
    fn lease_of_a_broker_alone_never_ends() {
        let lease = Lease::always();
        lease.end();
        assert!(lease.holds());
        assert_eq!(lease.remaining(), None);
    }
}
