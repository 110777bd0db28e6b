//! Compares this node's wall clock with those in the heartbeats of its peers.
//!
//! A clock is given as its *origin*: the time that it would have shown at zero of this node's monotonic clock. That
//! number stays the same while a clock runs, so the last heartbeat of a peer that has died still counts.

use std::collections::{BTreeMap, BTreeSet};

use milena_bug_switches::{Bug, is_on};
use milena_state_machine::NodeId;

/// Clocks that are closer than this agree.
pub const CLOCK_TOLERANCE_MS: i64 = 5_000;

/// The clock that a node goes by.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AgreedClock {
    /// For timestamps and deadlines.
    pub origin_ms: i64,
    /// Without a majority: the clock that is furthest behind. Deletion goes by it.
    pub earliest_ms: Option<i64>,
}

impl AgreedClock {
    /// The time, given this node's two clocks. It is the node's own unless that is wrong, from the moment of a jump on.
    pub fn time_ms(&self, wall_ms: i64, monotonic_ms: i64) -> i64 {
        let agreed_ms = self.origin_ms + monotonic_ms;
        if agree(wall_ms, agreed_ms) || is_on(Bug::TrustOwnClock) { wall_ms } else { agreed_ms }
    }
}

/// The clocks of the peers.
#[derive(Debug, Default)]
pub struct Clocks {
    origins: BTreeMap<NodeId, i64>,
    /// The peers that know a majority for their clocks. They may remember nodes that this one has never heard.
    confirmed: BTreeSet<NodeId>,
    /// This node's origin at the last decision, and that decision.
    decided: Option<(i64, AgreedClock)>,
}

impl Clocks {
    /// Notes the origins of a peer's clock and of this node's.
    pub fn heard(&mut self, from: NodeId, origin_ms: i64, own_ms: i64) {
        let is_same = |known: i64, now: i64| known.abs_diff(now) < CLOCK_TOLERANCE_MS as u64 / 10;
        if self
            .origins
            .get(&from)
            .zip(self.decided)
            .is_none_or(|(known, (own, _))| !is_same(*known, origin_ms) || !is_same(own, own_ms))
        {
            self.origins.insert(from, origin_ms);
            self.decide(own_ms);
        }
    }

    /// Notes whether a peer knows a majority for the clock that is [`heard`](Self::heard) next.
    pub fn confirm(&mut self, from: NodeId, is_confirmed: bool) {
        let is_new = if is_confirmed { self.confirmed.insert(from) } else { self.confirmed.remove(&from) };
        if is_new {
            self.origins.remove(&from);
        }
    }

    /// Forgets the nodes that have left the cluster.
    pub fn keep(&mut self, members: &BTreeSet<NodeId>) {
        self.origins.retain(|node, _| members.contains(node));
        self.decided.take_if(|_| self.origins.is_empty());
        self.decided.into_iter().for_each(|(own_ms, _)| self.decide(own_ms));
    }

    /// `None` while no other clock is known.
    pub fn agreed(&self) -> Option<AgreedClock> {
        self.decided.map(|(_, agreed)| agreed)
    }

    fn decide(&mut self, own_ms: i64) {
        let all: Vec<i64> = [own_ms].into_iter().chain(self.origins.values().copied()).collect();
        let has_majority =
            |origin: &i64| 2 * all.iter().filter(|other| agree(**other, *origin)).count() > all.len();
        let majority = all.iter().copied().find(has_majority);
        // Otherwise a clock that has not jumped.
        let steady = || {
            all.iter().copied().find(|it| self.agreed().is_some_and(|before| agree(*it, before.origin_ms)))
        };
        let confirmed = self.confirmed.iter().find_map(|it| self.origins.get(it).copied());
        let origin_ms = majority.or(confirmed).or_else(steady).unwrap_or(own_ms);
        self.decided = Some((
            own_ms,
            AgreedClock { origin_ms, earliest_ms: all.iter().copied().min().filter(|_| majority.is_none()) },
        ));
    }
}

fn agree(one: i64, other: i64) -> bool {
    one.abs_diff(other) <= CLOCK_TOLERANCE_MS as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_goes_by_the_majority_and_without_one_by_the_clock_that_has_not_jumped() {
        const HOUR: i64 = 3_600_000;
        let mut clocks = Clocks::default();
        for (from, origin_ms, own_ms, want) in [
            (2, 900, 0, (0, None)),
            (2, 900, HOUR, (900, Some(900))),
            (2, -HOUR, 0, (0, Some(-HOUR))),
            (3, 40, 0, (0, None)),
            (2, 20, HOUR, (20, None)),
            (3, HOUR + 7, HOUR, (HOUR, None)),
        ] {
            clocks.heard(NodeId(from), origin_ms, own_ms);
            assert_eq!(
                clocks.agreed().map(|it| (it.origin_ms, it.earliest_ms)),
                Some(want),
                "{from} {origin_ms} {own_ms}"
            );
        }
        clocks.keep(&BTreeSet::new());
        assert_eq!(clocks.agreed(), None);

        // After a restart with a wrong clock, while the third node is down.
        for (is_confirmed, want) in [(false, -HOUR), (true, 0)] {
            clocks.confirm(NodeId(2), is_confirmed);
            clocks.heard(NodeId(2), 0, -HOUR);
            assert_eq!(clocks.agreed().map(|it| it.origin_ms), Some(want));
        }
    }
}
