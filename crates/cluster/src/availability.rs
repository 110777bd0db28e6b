//! Decides whether a broker serves its clients, lets them wait, or sends them to other brokers. Pure. All rules and time
//! limits are here; the callers pass facts and act.
//!
//! A broker that was paused or isolated, or whose disk hangs, may have been replaced. It must not return responses that
//! contradict its successors, and its clients must not stay with it. On the other hand, a quorum that only answers late
//! must not drive clients away.

use milena_host::Instant;
use std::time::Duration;

/// How long producers wait after the leader lease has expired before they get an error. On a busy machine heartbeats
/// are late now and then. A needless error makes a producer retry, which may duplicate or reorder records unless it is
/// idempotent.
pub const LEASE_GRACE: Duration = Duration::from_secs(1);
/// Longest time that a group member's request waits for a quorum. It is shorter than the client's `request.timeout.ms`
/// and its session.
const MAX_QUORUM_WAIT: Duration = Duration::from_secs(3);
/// How long an isolated broker refuses connections: long enough for clients to try the other brokers.
const CLOSED_TIME: Duration = Duration::from_secs(1);
/// How long clients that have returned, and new ones, may then stay.
const OPEN_TIME: Duration = Duration::from_secs(5);

/// What happens to a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Clients {
    /// It is answered.
    Served,
    /// It waits, because a confirmation may arrive at any moment.
    Held,
    /// The client must find another broker.
    SentAway,
}

/// Decides a request to the leader of a partition that has waited for `waited`. A broker that the metadata shows as fenced
/// gets no new lease soon.
pub fn of_partition_leader(has_lease: bool, is_fenced: bool, waited: Duration) -> Clients {
    decide(has_lease, !is_fenced && waited < LEASE_GRACE)
}

/// Decides a member's request to the group coordinator that has waited for `waited`. `is_confirmed` if this broker knows
/// whether it is the coordinator.
pub fn of_coordinator(is_confirmed: bool, waited: Duration) -> Clients {
    decide(is_confirmed, waited < MAX_QUORUM_WAIT)
}

fn decide(is_confirmed: bool, may_wait: bool) -> Clients {
    match (is_confirmed, may_wait) {
        (true, _) => Clients::Served,
        (false, true) => Clients::Held,
        (false, false) => Clients::SentAway,
    }
}

/// What a broker knows about its own health.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BrokerHealth {
    /// Its leader lease is valid.
    pub has_lease: bool,
    /// A disk has completed no operation for `milena.disk.stall.timeout.ms`.
    pub disk_stalled: bool,
    /// Other brokers take over because of a shorter stall. This one may not have learnt that, and keeps its lease.
    pub has_given_way: bool,
    /// The cluster has other brokers, but this one has no contact to any.
    pub cut_off: bool,
}

/// Decides whether a broker closes the connections of all clients.
#[derive(Debug, Default)]
pub struct ConnectionAvailability {
    /// Since when the broker is unhealthy and has no lease.
    since: Option<Instant>,
}

impl ConnectionAvailability {
    /// Whether connections are closed and refused at `now`: as long as a disk stalls, and at intervals while the broker is
    /// isolated. The other brokers may be down instead, and then clients must be able to return.
    pub fn is_closed(&mut self, health: BrokerHealth, now: Instant) -> bool {
        let BrokerHealth { has_lease, disk_stalled, has_given_way, cut_off } = health;
        self.since = (!has_lease && (disk_stalled || cut_off)).then(|| self.since.unwrap_or(now));
        let in_cycle = |since: Instant| (now - since).as_millis() % (CLOSED_TIME + OPEN_TIME).as_millis();
        has_given_way
            || self.since.is_some_and(|since| disk_stalled || in_cycle(since) < CLOSED_TIME.as_millis())
    }
}

#[cfg(test)]
mod tests {
    use super::Clients::{Held, SentAway, Served};
    use super::*;

    #[test]
    fn request_waits_for_a_confirmation_until_its_limit() {
        let ms = Duration::from_millis;
        for (has_lease, is_fenced, waited, want) in [
            (true, true, ms(9_000), Served),
            (false, false, ms(999), Held),
            (false, false, ms(1_000), SentAway),
            (false, true, ms(0), SentAway),
        ] {
            assert_eq!(of_partition_leader(has_lease, is_fenced, waited), want, "{is_fenced} {waited:?}");
        }
        for (is_confirmed, waited, want) in
            [(true, ms(9_000), Served), (false, ms(2_999), Held), (false, ms(3_000), SentAway)]
        {
            assert_eq!(of_coordinator(is_confirmed, waited), want, "{waited:?}");
        }
    }

    #[test]
    fn broker_without_a_lease_closes_connections_while_its_disk_stalls_and_at_intervals_while_it_is_isolated()
    {
        let start = Instant::now();
        let at = |second| start + Duration::from_secs(second);
        let health = |has_lease, disk_stalled, cut_off| BrokerHealth {
            has_lease,
            disk_stalled,
            has_given_way: false,
            cut_off,
        };
        for (health, want) in [
            (health(false, false, true), vec![0, 6, 12]),
            (health(false, true, false), (0..13).collect()),
            (BrokerHealth { has_given_way: true, ..health(true, false, false) }, (0..13).collect()),
            (health(true, true, true), vec![]),
            (health(false, false, false), vec![]),
        ] {
            let mut connections = ConnectionAvailability::default();
            let closed: Vec<_> =
                (0..13).filter(|second| connections.is_closed(health, at(*second))).collect();
            assert_eq!(closed, want, "{health:?}");
        }
        // Each isolation begins with a closed second.
        let mut connections = ConnectionAvailability::default();
        let closed = [(0, false), (2, true), (3, false)]
            .map(|(second, has_lease)| connections.is_closed(health(has_lease, false, true), at(second)));
        assert_eq!(closed, [true, false, true]);
    }
}
