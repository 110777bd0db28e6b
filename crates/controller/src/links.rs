//! Decides about brokers whose heartbeats arrive although other connections do not work, and about a controller that
//! hears fewer brokers than another voter does. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use milena_cluster::liveness::node;
use milena_metadata::{BrokerId, Image};
use milena_peer::liveness::{PeerHealth, PeerState};

use crate::fencing::{Action, FenceReason};

/// How long followers must have missed a broker, after their own time-out.
const UNREACHED: Duration = Duration::from_secs(2);
/// How long a broker's metadata log may stand still behind the controller's, after the time that a disk may take.
const FROZEN: Duration = Duration::from_secs(5);
/// How long the controller alone must have missed brokers. The other voters take four seconds to notice a silence.
const DEAF: Duration = Duration::from_secs(6);
/// It hands over to a voter that misses at least this many fewer. A single broker is fenced instead.
const MANY: usize = 2;

type Health = BTreeMap<BrokerId, PeerHealth>;

/// Since when each of some conditions holds.
#[derive(Debug)]
struct Lasting<K>(BTreeMap<K, Duration>);

impl<K: Ord + Copy> Lasting<K> {
    /// Those of the conditions that hold `now` which have held for `least`.
    fn of(&mut self, holding: impl Iterator<Item = K>, least: Duration, now: Duration) -> Vec<K> {
        self.0 = holding.map(|key| (key, self.0.get(&key).copied().unwrap_or(now))).collect();
        self.0.iter().filter(|(_, since)| now.saturating_sub(**since) >= least).map(|(key, _)| *key).collect()
    }
}

/// State of a controller's term.
#[derive(Debug)]
pub(crate) struct Links {
    disk_stall_limit: Duration,
    unreached: Lasting<BrokerId>,
    /// With the end of the broker's metadata log.
    frozen: Lasting<(BrokerId, u64)>,
    better_voters: Lasting<BrokerId>,
}

impl Links {
    pub(crate) fn new(disk_stall_limit: Duration) -> Self {
        Self {
            disk_stall_limit,
            unreached: Lasting(BTreeMap::new()),
            frozen: Lasting(BTreeMap::new()),
            better_voters: Lasting(BTreeMap::new()),
        }
    }

    /// Corrects the `actions` that follow from heartbeats. `log_end` is that of a broker's metadata log, if it is known.
    pub(crate) fn correct(
        &mut self,
        actions: &mut Vec<Action>,
        image: &Image,
        health: &Health,
        log_end: impl Fn(BrokerId) -> Option<u64>,
        now: Duration,
    ) {
        let unreached = unreached(image, health);
        let lasting = self.unreached.of(unreached.iter().copied(), UNREACHED, now);
        actions.retain(|it| !matches!(it, Action::Unfence(id, _) if lasting.contains(id)));
        let has_disk = |id: &BrokerId| {
            health.get(id).is_some_and(|it| !it.saying.disk_full && it.saying.disk_still_ms == 0)
        };
        let ends =
            image.live_brokers().map(|it| it.id).filter(has_disk).filter_map(|id| Some((id, log_end(id)?)));
        let frozen =
            self.frozen.of(ends.filter(|(_, end)| *end < image.index()), self.disk_stall_limit + FROZEN, now);
        let unreached = lasting
            .into_iter()
            .filter(|id| image.is_active(*id))
            .map(|id| Action::Fence(id, FenceReason::Unreached));
        // One at a time: the reports of a fenced broker no longer count, so one side of a cut remains.
        if actions.is_empty() {
            actions.extend(
                unreached
                    .chain(frozen.into_iter().map(|(id, _)| Action::Fence(id, FenceReason::NoMetadata)))
                    .take(1),
            );
        }
    }

    /// The voters to which this controller should hand over.
    pub(crate) fn better_voters(
        &mut self,
        others: impl Iterator<Item = BrokerId>,
        health: &Health,
        now: Duration,
    ) -> Vec<BrokerId> {
        let missed = health.values().filter(|it| it.state.is_dead()).count();
        // A heartbeat has room for 64 reports.
        let is_better = |id: &BrokerId| {
            health
                .get(id)
                .is_some_and(|it| it.state == PeerState::Alive && it.sightings.len() + MANY <= missed.min(64))
        };
        self.better_voters.of(others.filter(is_better), DEAF, now)
    }
}

/// The running brokers that a majority of the replicas of one of their partitions cannot reach.
fn unreached(image: &Image, health: &Health) -> BTreeSet<BrokerId> {
    let alive = || health.iter().filter(|(_, it)| it.state == PeerState::Alive);
    let reporters: Vec<_> =
        alive().filter(|(id, it)| !it.sightings.is_empty() && image.is_active(**id)).collect();
    let is_unreached = |id: &BrokerId| {
        let missing: Vec<_> = reporters
            .iter()
            .filter(|(_, it)| it.sightings.contains_key(&node(*id)))
            .map(|(id, _)| **id)
            .collect();
        let mut partitions =
            image.topics().flat_map(|topic| &topic.partitions).filter(|it| it.replicas.contains(id));
        missing.len() > 1
            && partitions.any(|it| {
                2 * missing.iter().filter(|id| it.replicas.contains(id)).count() > it.replicas.len()
            })
    };
    alive().map(|(id, _)| *id).filter(is_unreached).collect()
}

#[cfg(test)]
mod tests {
    use milena_peer::liveness::{Cause, DeathReport};

    use super::*;

    #[test]
    fn controller_hands_over_only_if_it_alone_misses_many_for_long() {
        for (missed, missed_by_voter, seconds, hands_over) in
            [(2, 0, 6, true), (2, 0, 5, false), (1, 0, 60, false), (3, 3, 60, false)]
        {
            let (voter, others) = (BrokerId(2), |count| (4..).map(BrokerId).take(count));
            let dead = PeerHealth { state: PeerState::Dead(Cause::Refused), ..PeerHealth::default() };
            let mut health: Health = others(missed).map(|id| (id, dead.clone())).collect();
            let report = |id| (node(id), DeathReport { incarnation: None, sign: None, ends: Vec::new() });
            let sightings = others(missed_by_voter).map(report).collect();
            health.insert(voter, PeerHealth { state: PeerState::Alive, sightings, ..PeerHealth::default() });
            let mut links = Links::new(Duration::ZERO);
            let [_, better] = [0, seconds]
                .map(|at| links.better_voters([voter].into_iter(), &health, Duration::from_secs(at)));
            assert_eq!(better == [voter], hands_over, "{missed} and {missed_by_voter} for {seconds} s");
        }
    }
}
