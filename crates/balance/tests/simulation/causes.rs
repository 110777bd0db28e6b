//! Each cause is answered, with few bytes and at a bounded rate.

use std::collections::BTreeSet;

use milena_balance::{History, Obstacle, Wait};
use milena_metadata::decide::broker_lists::BrokerList;
use milena_metadata::decide::brokers;
use milena_metadata::decide::moves::MoveStep;
use milena_metadata::{BrokerId, MoveCause};

use crate::cluster::{GB, SimulatedCluster};
use crate::comparison::{Comparison, Scenario, compare};
use crate::rivals::{Assignment, Measure};

fn fewest_racks(cluster: &SimulatedCluster) -> usize {
    let rack = |id: &BrokerId| cluster.image.broker(*id).unwrap().rack.clone();
    cluster
        .partitions()
        .map(|(_, it)| it.replicas.iter().map(rack).collect::<BTreeSet<_>>().len())
        .min()
        .unwrap()
}

#[test]
fn new_brokers_take_their_share_and_little_more_is_copied() {
    for (seed, (brokers, racks, added)) in (1..).zip([(3, 1, 1), (3, 3, 3), (6, 3, 3), (5, 1, 2)]) {
        let mut cluster = SimulatedCluster::new(brokers, racks, seed).with_partitions(200);
        let Comparison { scores: [ours, greedy, _], bytes_needed, minutes } =
            compare(&mut cluster, Scenario::Growth(added));
        assert!(ours.distances.iter().all(|it| *it < 1.15), "seed={seed} {:?}", ours.distances);
        assert!(ours.distances[0] < greedy.distances[0], "seed={seed}");
        assert!(
            ours.bytes_moved < 1.2 * bytes_needed && minutes < 120,
            "seed={seed} {} {minutes}",
            ours.bytes_moved
        );
        assert_eq!((ours.returns, fewest_racks(&cluster)), (0, racks as usize), "seed={seed}");
        assert_eq!(BrokerList::Fill.read(&cluster.image), BTreeSet::new(), "seed={seed}");
    }
}

#[test]
fn all_brokers_are_evened_out_on_request() {
    let mut cluster = SimulatedCluster::new(8, 1, 1).with_partitions(200);
    let grown: Vec<_> =
        cluster.partitions().filter(|(_, it)| it.replicas.contains(&BrokerId(1))).map(|(id, _)| id).collect();
    grown.iter().for_each(|id| cluster.loads.get_mut(id).unwrap().bytes *= 4.0);
    let distance = |cluster: &SimulatedCluster| Assignment::of(cluster, None).distance(Measure::Bytes);
    cluster.settle();
    assert!(distance(&cluster) > 1.5 && cluster.made.is_empty());
    cluster.set("fill.brokers", "1,2,3,4,5,6,7,8");
    cluster.settle();
    assert!(distance(&cluster) < 1.15, "{}", distance(&cluster));
    assert_eq!(BrokerList::Fill.read(&cluster.image), BTreeSet::new());
}

#[test]
fn disk_full_of_other_files_takes_replicas_only_if_all_disks_are_so() {
    for (crowded, is_filled) in [(1..=4, true), (4..=4, false)] {
        let mut cluster = SimulatedCluster::new(3, 1, 1).with_partitions(20);
        cluster.start(4);
        crowded.for_each(|id| cluster.machines.get_mut(&BrokerId(id)).unwrap().free_bytes /= 10);
        cluster.settle();
        assert_eq!(cluster.bytes_on(4) > 0.0, is_filled);
        assert_eq!(cluster.last_plan.waiting.contains(&Wait::TooFullToFill(BrokerId(4))), !is_filled);
    }
}

#[test]
fn new_controllers_complete_the_moves_of_earlier_ones() {
    let mut cluster = SimulatedCluster::new(3, 1, 1).with_partitions(200);
    cluster.start(4);
    for _ in 0..5 {
        cluster.run(4);
        assert!(cluster.partitions().any(|(_, it)| it.is_reassigning()));
        cluster.history = History::default();
    }
    cluster.settle();
    assert!(cluster.steps(MoveStep::Replica).iter().all(|it| it.to == BrokerId(4)));
    assert_eq!(cluster.steps(MoveStep::Cancel).len(), 0);
    assert!(Assignment::of(&cluster, None).distance(Measure::Bytes) < 1.1);
}

#[test]
fn lost_broker_is_replaced_and_only_its_bytes_are_copied() {
    let mut cluster = SimulatedCluster::new(8, 4, 1).with_partitions(200);
    let Comparison { scores: [ours, ..], bytes_needed, .. } = compare(&mut cluster, Scenario::Loss);
    assert!(cluster.partitions().all(|(_, it)| it.isr.len() == 3 && it.replicas.len() == 3));
    assert!((ours.bytes_moved / bytes_needed - 1.0).abs() < 1e-6);
    assert_eq!(fewest_racks(&cluster), 3);
    cluster.commit(brokers::unregister(&cluster.image, &cluster.config, BrokerId(1)).unwrap());
    assert_eq!(BrokerList::Fill.read(&cluster.image), BTreeSet::new());
}

#[test]
fn dead_broker_that_returns_keeps_its_replicas_and_restores_the_racks() {
    // Broker 3 is alone in its rack.
    let mut cluster = SimulatedCluster::new(5, 3, 1).with_partitions(60);
    cluster.loads.values_mut().for_each(|load| load.bytes = 5.0 * GB);
    cluster.stop(3);
    cluster.run(25);
    assert_eq!(fewest_racks(&cluster), 2);
    cluster.start(3);
    cluster.settle();
    assert_ne!(cluster.steps(MoveStep::Cancel).len(), 0);
    assert!(cluster.steps(MoveStep::Replica).iter().any(|it| it.cause == MoveCause::Rack));
    assert_eq!(fewest_racks(&cluster), 3);
}

#[test]
fn racks_that_are_set_later_separate_replicas_with_the_fewest_moves() {
    let mut cluster = SimulatedCluster::new(6, 1, 1).with_partitions(200);
    cluster.racks = 3;
    let missing = |replicas: &[BrokerId]| 3 - BTreeSet::from_iter(replicas.iter().map(|id| id.0 % 3)).len();
    let needed: usize = cluster.partitions().map(|(_, it)| missing(&it.replicas)).sum();
    assert!(needed > 50, "{needed}");
    for id in 1..=6 {
        cluster.start(id);
        cluster.run(1);
    }
    cluster.settle();
    let causes = Vec::from_iter(cluster.steps(MoveStep::Replica).iter().map(|it| it.cause));
    assert_eq!((fewest_racks(&cluster), causes), (3, vec![MoveCause::Rack; needed]));
}

#[test]
fn full_disk_is_relieved_to_the_aim_and_no_further() {
    let mut cluster = SimulatedCluster::new(6, 1, 1).with_partitions(200);
    let Comparison { scores: [ours, ..], bytes_needed, .. } = compare(&mut cluster, Scenario::FullDisk);
    assert!(ours.highest_disk_use < 0.75, "{ours:?}");
    assert!((1.0..1.1).contains(&(ours.bytes_moved / bytes_needed)), "{ours:?}");
}

#[test]
fn disk_that_fills_up_is_named_while_its_relief_waits() {
    let mut cluster = SimulatedCluster::new(6, 1, 1).with_partitions(100);
    cluster.set_disk(2, cluster.bytes_on(2) / 0.88);
    cluster.run(1);
    assert_eq!(cluster.last_plan.waiting, [Wait::DiskFills { broker: BrokerId(2), left_ms: 120_000 }]);
    assert_eq!(cluster.made, []);
}

#[test]
fn broker_that_is_fenced_for_a_full_disk_is_relieved_at_once_and_a_stopped_one_is_not() {
    for runs in [true, false] {
        let mut cluster = SimulatedCluster::new(6, 1, 1).with_partitions(100);
        cluster.run(1);
        let disk = cluster.bytes_on(2);
        cluster.set_disk(2, disk);
        cluster.stop(2);
        cluster.full.extend(runs.then_some(BrokerId(2)));
        cluster.run(1);
        assert_eq!(!cluster.made.is_empty(), runs);
        cluster.run(10);
        let used = cluster.bytes_on(2) / disk;
        assert!(if runs { (0.6..0.75).contains(&used) } else { used == 1.0 }, "{used}");
        assert!(cluster.made.iter().all(|(_, it)| (it.cause, it.from) == (MoveCause::Disk, BrokerId(2))));
    }
}

#[test]
fn drain_fills_no_disk_and_new_topics_avoid_the_broker() {
    let mut cluster = SimulatedCluster::new(6, 1, 1).with_partitions(100);
    cluster.set_disk(2, cluster.bytes_on(2) / 0.78);
    cluster.set("drain.brokers", "1");
    cluster.settle();
    assert!(cluster.highest_disk_use < 0.79);
    assert_eq!(cluster.with_partitions(150).bytes_on(1), 0.0);
}

#[test]
fn drain_that_cannot_end_names_the_obstacle() {
    for (brokers, obstacle) in [(3, Obstacle::NoBroker), (4, Obstacle::NoSpace)] {
        let mut cluster = SimulatedCluster::new(brokers, 1, 1).with_partitions(20);
        (1..=brokers).for_each(|id| cluster.set_disk(id, cluster.bytes_on(id) / 0.86));
        cluster.set("drain.brokers", "1");
        cluster.settle();
        assert_eq!(cluster.last_plan.stuck.keys().collect::<Vec<_>>(), [&(BrokerId(1), obstacle)]);
        assert!(cluster.last_plan.waiting.contains(&Wait::NoRelief(BrokerId(2))));
        assert_eq!(cluster.made, []);
    }
}

#[test]
fn leaderships_follow_traffic_and_preferred_elections_leave_them_there() {
    let mut cluster = SimulatedCluster::new(4, 1, 1).with_partitions(200);
    let [ours, ..] = compare(&mut cluster, Scenario::HotLeaders).scores;
    assert!(ours.distances[2] < 1.1 && ours.leaders_moved > 0, "{ours:?}");
    assert_eq!((ours.bytes_moved, ours.returns, cluster.preferred_elections), (0.0, 0, 0));
    assert!(cluster.partitions().all(|(_, it)| it.has_preferred_leader() && it.moving.is_none()));
}

#[test]
fn copies_take_half_of_the_spare_bandwidth_and_less_when_producers_suffer() {
    let mut cluster = SimulatedCluster::new(3, 1, 1).with_partitions(40);
    cluster.loads.values_mut().for_each(|load| (load.bytes, load.rate) = (1000.0 * GB, 1e6));
    (1..=4).for_each(|id| cluster.set_disk(id, 1e5 * GB));
    cluster.set("bandwidth.bytes", "100000000");
    cluster.start(4);
    cluster.run(15);
    assert_eq!(cluster.last_plan.running.len(), 2);
    // The new records of the two partitions come on top.
    let rate = |cluster: &SimulatedCluster| cluster.history.copy_rate(BrokerId(4)) - 2_000_000;
    assert_eq!(rate(&cluster), 49_000_000);
    cluster.machines.get_mut(&BrokerId(4)).unwrap().produce_p99_us = 50_000;
    cluster.run(1);
    assert_eq!(rate(&cluster), 24_500_000);
    cluster.run(10);
    assert_eq!(rate(&cluster), 2_000_000);
}

/// `BALANCE_SEEDS` asks for more runs.
#[test]
fn any_sequence_of_events_ends_in_a_whole_cluster_at_rest() {
    for seed in 0..std::env::var("BALANCE_SEEDS").map_or(20, |it| it.parse().unwrap()) {
        println!("seed={seed}");
        let mut cluster = SimulatedCluster::new(5, 1 + seed as i32 % 3, seed).with_partitions(30);
        cluster.loads.values_mut().for_each(|load| load.bytes *= 5.0);
        for _ in 0..20 {
            let id = 1 + cluster.below(8) as i32;
            match cluster.below(8) {
                0..=2 if cluster.image.is_active(BrokerId(id)) => cluster.stop(id),
                3 => cluster.set("drain.brokers", &id.to_string()),
                4 => cluster.history = History::default(),
                _ => cluster.start(id),
            }
            let minutes = cluster.spread(25.0) as i64;
            cluster.run(minutes);
        }
        (1..=8).for_each(|id| cluster.start(id));
        cluster.settle();
        assert!(
            cluster
                .partitions()
                .all(|(_, it)| it.isr.len() == 3 && it.replicas.len() == 3 && it.moving.is_none())
        );
        let drained = BrokerList::Drain.read(&cluster.image);
        assert!(drained.iter().all(|id| cluster.bytes_on(id.0) == 0.0));
        assert!(BrokerList::Fill.read(&cluster.image).is_subset(&drained));
    }
}
