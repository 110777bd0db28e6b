//! When nothing may move.

use milena_balance::{Obstacle, Wait, forecast};
use milena_metadata::BrokerId;
use milena_metadata::decide::brokers;
use milena_metadata::decide::moves::MoveStep;
use milena_metadata::decide::reassign::{self, Reassignment};
use milena_metadata::decide::topics::NewTopic;

use crate::cluster::{GB, MINUTE, SimulatedCluster};
use crate::comparison::{Scenario, compare};

/// A cluster with even traffic.
fn healthy(brokers: i32, racks: i32) -> SimulatedCluster {
    let mut cluster = SimulatedCluster::new(brokers, racks, 1);
    cluster.create(NewTopic {
        name: "orders".into(),
        partitions: 60,
        replication_factor: -1,
        ..Default::default()
    });
    cluster.loads.values_mut().for_each(|load| (load.bytes, load.rate) = (2.0 * GB, 1e5));
    cluster
}

fn reassign(cluster: &mut SimulatedCluster, index: i32, replicas: Option<[i32; 3]>) {
    let wanted =
        Reassignment { name: "orders".into(), index, replicas: replicas.map(|it| it.map(BrokerId).to_vec()) };
    assert_eq!(cluster.commit(reassign::alter(&cluster.image, &cluster.config, &[wanted], false)), [Ok(())]);
}

#[test]
fn healthy_cluster_is_left_alone_where_a_greedy_rule_oscillates() {
    let [ours, greedy, _] = compare(&mut healthy(4, 1), Scenario::Noise).scores;
    assert_eq!((ours.bytes_moved, ours.leaders_moved), (0.0, 0));
    assert!(greedy.bytes_moved > 0.0 && greedy.returns > 0, "{greedy:?}");
}

#[test]
fn rolling_restarts_and_a_flapping_broker_move_nothing() {
    let mut cluster = healthy(4, 1);
    for (id, minutes_down) in (1..=4).cycle().take(12).map(|id| (id, 2)).chain([(2, 14); 4]) {
        cluster.stop(id);
        cluster.run(minutes_down);
        cluster.start(id);
        cluster.run(3);
    }
    cluster.run(40);
    assert_eq!(cluster.made, []);
}

#[test]
fn peak_of_traffic_moves_nothing_and_one_dominant_partition_stays() {
    let mut cluster = healthy(4, 1);
    let (hot, _) = cluster.partitions().next().unwrap();
    for (rate, minutes) in [(4e6, 10), (1e5, 40)] {
        cluster.loads.get_mut(&hot).unwrap().rate = rate;
        cluster.run(minutes);
    }
    assert_eq!(cluster.made, []);
    cluster.loads.get_mut(&hot).unwrap().rate = 4e6;
    cluster.run(45);
    let first = cluster.made.clone();
    assert!(!first.is_empty() && first.iter().all(|(_, it)| it.index != hot.1 && it.bytes == 0));
    cluster.run(180);
    assert_eq!(cluster.made, first);
}

#[test]
fn new_broker_waits_for_the_end_of_an_incident() {
    let check = |begin: fn(&mut SimulatedCluster), wait: Wait| {
        let mut cluster = healthy(3, 1);
        cluster.start(4);
        begin(&mut cluster);
        cluster.run(11);
        assert_eq!((&cluster.made[..], &cluster.last_plan.waiting[0]), (&[][..], &wait));
        cluster.lagging.clear();
        cluster.set_disk(2, 4000.0 * GB);
        cluster.start(2);
        cluster.run(4);
        assert_ne!(cluster.made, [], "after {wait}");
    };
    check(|it| it.stop(2), Wait::Down { broker: BrokerId(2), left_ms: 5 * MINUTE });
    check(|it| drop(it.machines.remove(&BrokerId(2))), Wait::NoSample(BrokerId(2)));
    check(|it| it.set_disk(2, 0.0), Wait::NoSample(BrokerId(2)));
    let lag = |it: &mut SimulatedCluster| {
        it.lagging.insert(BrokerId(2));
        it.start(2);
    };
    check(lag, Wait::Unhealthy("orders-0".into()));
    let slow_reassignment = |it: &mut SimulatedCluster| {
        it.lagging.insert(BrokerId(4));
        reassign(it, 7, Some([4, 1, 2]));
    };
    check(slow_reassignment, Wait::Reassignment("orders-7".into()));
}

#[test]
fn lost_rack_is_not_copied_but_partitions_at_risk_are() {
    let mut cluster = healthy(6, 3);
    reassign(&mut cluster, 7, Some([1, 4, 2]));
    cluster.run(10);
    cluster.stop(1);
    cluster.stop(4);
    cluster.run(60);
    assert_eq!(cluster.made.iter().map(|(_, it)| it.index).collect::<Vec<_>>(), [7, 7]);
    assert!(cluster.last_plan.waiting.contains(&Wait::Outage { down: 2, brokers: 6 }));
}

#[test]
fn manual_assignments_move_only_for_a_drain_or_with_permission() {
    let mut cluster = healthy(3, 1);
    (0..60).for_each(|index| reassign(&mut cluster, index, Some([1, 2, 3])));
    let assignments = (0..8).map(|index| (index, vec![BrokerId(1)])).collect();
    cluster.create(NewTopic {
        name: "placed".into(),
        partitions: -1,
        replication_factor: -1,
        assignments,
        configs: vec![],
    });
    cluster.set_disk(1, cluster.bytes_on(1) / 0.9);
    cluster.start(4);
    cluster.run(45);
    assert_eq!(cluster.made, []);
    let mut permitted = cluster.clone();
    permitted.set("manual.assignments", "move");
    permitted.run(1);
    assert_ne!(permitted.made, []);
    cluster.set("drain.brokers", "1");
    cluster.settle();
    assert_eq!(cluster.bytes_on(1), 0.0);
}

#[test]
fn move_that_a_client_has_cancelled_or_redirected_is_not_repeated() {
    let mut cluster = healthy(3, 1);
    cluster.start(4);
    cluster.run(3);
    let taken: Vec<i32> = cluster.made.drain(..).map(|(_, it)| it.index).collect();
    reassign(&mut cluster, taken[0], None);
    reassign(&mut cluster, taken[1], Some([3, 2, 1]));
    cluster.settle();
    assert!(cluster.made.len() > 40 && cluster.made.iter().all(|(_, it)| !taken.contains(&it.index)));
}

#[test]
fn outdated_plan_changes_nothing() {
    let mut cluster = healthy(4, 1);
    cluster.run(1);
    let planned_on = cluster.image.clone();
    let plan = forecast(&planned_on, &cluster.history, &cluster.policy(), &[BrokerId(1)]);
    reassign(&mut cluster, plan.moves[0].index, Some([1, 2, 3]));
    assert_eq!(plan.decide(&planned_on, &cluster.image).answer.unwrap(), plan.moves[1..]);
    cluster.stop(2);
    assert_eq!(plan.decide(&planned_on, &cluster.image).records, []);
}

#[test]
fn pause_shows_the_plan_and_ends_by_itself() {
    let mut cluster = healthy(3, 1);
    cluster.set("paused.until.ms", &(10 * MINUTE).to_string());
    cluster.start(4);
    cluster.run(9);
    assert_eq!(cluster.made, []);
    let shown = forecast(&cluster.image, &cluster.history, &cluster.policy(), &[]).moves;
    cluster.settle();
    assert_eq!(cluster.steps(MoveStep::Replica), shown.iter().collect::<Vec<_>>());
    assert_eq!(shown.len(), 45);
}

#[test]
fn cancelled_moves_leave_the_replicas_in_their_old_order() {
    for (name, value) in [("drain.brokers", ""), ("enable", "false")] {
        let mut cluster = healthy(4, 1);
        cluster.loads.values_mut().for_each(|load| load.bytes = 20.0 * GB);
        let replicas = |cluster: &SimulatedCluster| {
            cluster.partitions().map(|(_, it)| it.replicas.clone()).collect::<Vec<_>>()
        };
        let before = replicas(&cluster);
        cluster.set("drain.brokers", "1");
        cluster.run(1);
        assert_ne!(replicas(&cluster), before);
        cluster.set(name, value);
        cluster.run(2);
        assert_eq!(replicas(&cluster), before, "{name}");
    }
}

#[test]
fn partition_is_not_copied_if_that_would_stop_its_producers() {
    let mut cluster = SimulatedCluster::new(1, 1, 1);
    let configs = vec![("min.insync.replicas".into(), Some("2".into()))];
    cluster.create(NewTopic {
        name: "single".into(),
        partitions: 4,
        replication_factor: 1,
        assignments: vec![],
        configs,
    });
    cluster.start(2);
    cluster.settle();
    cluster.set("drain.brokers", "1");
    cluster.settle();
    assert_eq!(cluster.made, []);
    assert_eq!(cluster.last_plan.stuck[&(BrokerId(1), Obstacle::MinimumAboveReplicas)].len(), 4);
}

fn create_on(cluster: &mut SimulatedCluster, name: &str, replicas: &[i32]) {
    let assignments = vec![(0, replicas.iter().copied().map(BrokerId).collect())];
    cluster.create(NewTopic {
        name: name.into(),
        partitions: -1,
        replication_factor: -1,
        assignments,
        configs: vec![],
    });
}

#[test]
fn move_that_has_lost_its_leader_is_an_obstacle() {
    let mut cluster = SimulatedCluster::new(2, 1, 1);
    create_on(&mut cluster, "single", &[1]);
    cluster.set("drain.brokers", "1");
    cluster.run(1);
    assert_eq!((cluster.made.len(), cluster.last_plan.stuck.len()), (1, 0));
    cluster.stop(1);
    cluster.run(1);
    assert_eq!(cluster.last_plan.stuck[&(BrokerId(1), Obstacle::NoLeader)], ["single-0"]);
}

#[test]
fn drain_waits_for_no_unregistered_broker() {
    let mut cluster = SimulatedCluster::new(4, 1, 1);
    create_on(&mut cluster, "moved", &[1, 2]);
    create_on(&mut cluster, "other", &[3, 4]);
    cluster.commit(brokers::unregister(&cluster.image, &cluster.config, BrokerId(4)).unwrap());
    cluster.set("drain.brokers", "1");
    cluster.run(1);
    assert_eq!(Vec::from_iter(cluster.made.iter().map(|it| it.1.to)), [BrokerId(3)]);
}
