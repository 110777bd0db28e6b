//! Decides which nodes may stop, so that several stops at once cost no quorum and no partition's minimum. Pure.
//!
//! Nothing is stored. A node whose stop is granted says so in its heartbeats, from which a later controller learns it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use milena_metadata::{BrokerId, Image, Partition};
use milena_peer::liveness::{PeerHealth, PeerState, Wants};
use milena_peer::message::StopResponse;
use milena_quorum::GroupId;
use milena_reports::words::some_of;

/// How long a request counts: the longest session. By then the node has asked again, has announced its stop, or is dead.
const REQUEST_TIME: Duration = Duration::from_secs(3);
/// How long a node that has called counts as starting. DNS may give out its old address for 30 s.
const START_TIME: Duration = Duration::from_secs(35);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    Starting,
    Waiting,
    Granted,
}

/// The nodes that start or stop.
#[derive(Debug, Default)]
pub struct Stops {
    /// Each stage has the time at which it expires.
    stages: BTreeMap<BrokerId, (Stage, Duration)>,
    lagging: BTreeMap<GroupId, Vec<BrokerId>>,
}

impl Stops {
    /// Notes that a new process of a node has called, at time `now` of a monotonic clock.
    pub fn starting(&mut self, id: BrokerId, now: Duration) {
        self.stages.insert(id, (Stage::Starting, now + START_TIME));
    }

    /// Notes the voters that cannot store the next entry of a group.
    pub fn lagging(&mut self, group: GroupId, voters: Vec<BrokerId>) {
        self.lagging.insert(group, voters);
    }

    /// Decides the request of node `id`. `voters` has all Raft groups, and `health` all nodes.
    pub fn request(
        &mut self,
        id: BrokerId,
        image: &Image,
        voters: &[(GroupId, BTreeSet<BrokerId>)],
        health: &BTreeMap<BrokerId, PeerHealth>,
        now: Duration,
    ) -> StopResponse {
        self.stages.retain(|_, (_, expiry)| *expiry > now);
        let stage = |other| self.stages.get(&other).map(|(stage, _)| *stage);
        let lives = |other| health.get(&other).is_some_and(|it| it.state == PeerState::Alive);
        let runs = |other| lives(other) && health[&other].saying.wants != Wants::Shutdown;
        let stays = |other| {
            let serves = image.is_active(other) || image.controller(other).is_some();
            other != id && serves && runs(other) && stage(other) != Some(Stage::Granted)
        };

        let mut needed_by = Vec::new();
        for (group, voters) in voters.iter().filter(|(_, voters)| voters.contains(&id)) {
            let lags = |other| self.lagging.get(group).is_some_and(|it| it.contains(other));
            let (left, all) = (voters.iter().filter(|it| stays(**it) && !lags(it)).count(), voters.len());
            // Two voters wait for a third, if there is a node that could be one.
            if 2 * left <= all && all > 1 && health.len() > 2 {
                needed_by
                    .push(format!("the Raft group {group}, in which {left} of {all} voters would be left"));
            }
        }
        let mut partitions = Vec::new();
        for topic in image.topics() {
            let needing = topic.iter().filter(|(_, it)| it.isr.contains(&id) && has_too_few(it, stays));
            partitions.extend(needing.map(|(index, _)| format!("{}-{index}", topic.name)));
        }
        if !partitions.is_empty() {
            needed_by.push(some_of(&partitions));
        }

        // A node that is stopping goes on: it cannot return before it has ended.
        let goes_on = |other| match stage(other) {
            Some(Stage::Starting) => true,
            Some(Stage::Waiting) => false,
            Some(Stage::Granted) | None => lives(other),
        };
        // A whole cluster is stopped with its brokers first, and its dedicated controllers afterwards.
        let counts = |other| other != id && (image.broker(id).is_none() || image.controller(other).is_none());
        let all_wait = !health.keys().any(|other| counts(*other) && goes_on(*other));
        let stage = if needed_by.is_empty() { Stage::Granted } else { Stage::Waiting };
        self.stages.insert(id, (stage, now + REQUEST_TIME));
        StopResponse { needed_by, all_wait }
    }
}

/// Whether too few in-sync replicas stay. A partition whose minimum is all its replicas may lose one: no wait would help.
pub fn has_too_few(partition: &Partition, stays: impl Fn(BrokerId) -> bool) -> bool {
    let needed = partition.effective_min_isr().max(1).min(partition.replicas.len().saturating_sub(1));
    partition.isr.iter().filter(|id| stays(**id)).count() < needed
}

#[cfg(test)]
mod tests {
    use milena_metadata::records::{PartitionSet, TopicCreated};
    use milena_metadata::{Broker, Record};
    use milena_peer::liveness::Cause;
    use milena_server_common::testing::registered;
    use milena_wire::Uuid;

    use super::*;

    /// Six brokers, of which 1 to 3 vote, and 3 to 5 have a partition that needs two.
    struct Cluster {
        stops: Stops,
        image: Image,
        health: BTreeMap<BrokerId, PeerHealth>,
        now: Duration,
    }

    impl Cluster {
        fn new() -> Self {
            let (topic, replicas) = (Uuid([9; 16]), [3, 4, 5].map(BrokerId).to_vec());
            let partition = Partition::new(replicas.clone(), replicas, 2);
            let mut records: Vec<_> = (1..=6)
                .map(|id| Record::BrokerRegistered(Broker { fenced: false, ..registered(id) }))
                .collect();
            records.push(Record::TopicCreated(TopicCreated { id: topic, name: "t".to_owned() }));
            records.push(Record::PartitionSet(PartitionSet { topic, index: 0, partition }));
            let alive = PeerHealth { state: PeerState::Alive, ..PeerHealth::default() };
            let health = (1..=6).map(|id| (BrokerId(id), alive.clone())).collect();
            Self {
                stops: Stops::default(),
                image: Image::default().with(1, &records),
                health,
                now: Duration::ZERO,
            }
        }

        fn request(&mut self, id: i32) -> StopResponse {
            let voters = [(GroupId::CLUSTER, [1, 2, 3].map(BrokerId).into())];
            self.stops.request(BrokerId(id), &self.image, &voters, &self.health, self.now)
        }

        fn peer(&mut self, id: i32) -> &mut PeerHealth {
            self.health.get_mut(&BrokerId(id)).unwrap()
        }
    }

    #[test]
    fn second_stop_waits_exactly_if_both_share_a_quorum_or_a_partition() {
        for (first, second) in (1..=6).flat_map(|a| (1..=6).map(move |b| (a, b))).filter(|(a, b)| a != b) {
            let share = [1..=3, 3..=5].iter().any(|it| it.contains(&first) && it.contains(&second));
            let mut cluster = Cluster::new();
            assert!(cluster.request(first).needed_by.is_empty());
            assert_eq!(cluster.request(second).needed_by.is_empty(), !share, "{first} {second}");

            let mut after_election = Cluster::new();
            after_election.peer(first).saying.wants = Wants::Shutdown;
            assert_eq!(after_election.request(second).needed_by.is_empty(), !share, "{first} {second}");
        }
    }

    #[test]
    fn voter_that_lags_does_not_stay_but_may_stop() {
        for (group, asking, is_granted) in
            [(GroupId::CLUSTER, 1, false), (GroupId::CLUSTER, 2, true), (GroupId::SHARE, 1, true)]
        {
            let mut cluster = Cluster::new();
            cluster.stops.lagging(group, vec![BrokerId(2)]);
            assert_eq!(cluster.request(asking).needed_by.is_empty(), is_granted, "{group} {asking}");
        }
    }

    #[test]
    fn grant_that_is_not_used_expires() {
        let mut cluster = Cluster::new();
        cluster.request(4);
        assert_eq!(cluster.request(5).needed_by, ["t-0"]);
        cluster.now = REQUEST_TIME;
        assert!(cluster.request(5).needed_by.is_empty());
    }

    #[test]
    fn wait_for_a_return_begins_when_the_stopping_node_has_ended() {
        let mut cluster = Cluster::new();
        assert!(cluster.request(3).needed_by.is_empty());
        cluster.peer(3).saying.wants = Wants::Shutdown;
        cluster.peer(6).state = PeerState::Dead(Cause::Refused);
        for now in [Duration::ZERO, 2 * REQUEST_TIME] {
            cluster.now = now;
            assert_eq!([1, 2, 4, 5].map(|id| cluster.request(id).all_wait), [false; 4]);
        }
        cluster.peer(3).state = PeerState::Dead(Cause::Refused);
        assert!(cluster.request(1).all_wait);
    }

    #[test]
    fn all_wait_until_a_node_returns() {
        let mut cluster = Cluster::new();
        cluster.peer(3).state = PeerState::Dead(Cause::Refused);
        assert_eq!(
            [1, 2, 4, 5, 6].map(|id| cluster.request(id).all_wait),
            [false, false, false, false, true]
        );
        assert!(!cluster.request(1).all_wait, "node 6 has a grant");
        cluster.peer(6).state = PeerState::Dead(Cause::Refused);
        assert!(cluster.request(1).all_wait);
        cluster.stops.starting(BrokerId(3), cluster.now);
        assert!(!cluster.request(1).all_wait);
    }
}
