//! A broker loses a data directory and lives on (KIP-858).

use std::collections::BTreeSet;

use super::*;
use crate::decide::directories;
use crate::decide::elect::{self, ElectionType};
use crate::decide::isr::{self, NewIsr};

/// Fails the directory of broker 1 that holds these partitions.
fn lose(lab: &mut Lab, partitions: &[(Uuid, i32)]) {
    let lost = partitions.iter().copied().collect();
    let decision = directories::lose(lab.image(), &lab.config, BrokerId(1), lab.epoch(1), &lost).unwrap();
    let index = lab.index;
    lab.commit(decision);
    assert_eq!(lab.index, index + 2, "one command");
}

/// Broker 1 starts again after an unclean stop, without these partitions.
fn restart(lab: &mut Lab, absent: &[(Uuid, i32)]) {
    let absent = absent.iter().copied().collect();
    lab.register(Registration { absent, predecessor_is_gone: true, ..registration(1, None) }).unwrap();
    lab.unfence(1);
}

/// Topics `0`, `1` and so on, of one partition each.
fn place(lab: &mut Lab, min_isr: &str, replicas: &[&[i32]]) -> Vec<(Uuid, i32)> {
    let configs = vec![("min.insync.replicas".into(), Some(min_isr.into()))];
    let new = |(at, replicas): (usize, &&[i32])| NewTopic {
        configs: configs.clone(),
        ..assigned(&at.to_string(), &[replicas])
    };
    let answer = lab.create(&replicas.iter().enumerate().map(new).collect::<Vec<_>>()).unwrap();
    answer.into_iter().map(|(_, created)| (created.unwrap().id, 0)).collect()
}

fn lost(lab: &Lab, topics: usize) -> Vec<bool> {
    (0..topics).map(|at| lab.partition(&at.to_string(), 0).is_lost(BrokerId(1))).collect()
}

fn leaders(lab: &Lab, topics: usize) -> Vec<Option<i32>> {
    (0..topics).map(|at| lab.shape(&at.to_string(), 0).3).collect()
}

#[test]
fn one_command_takes_the_replicas_of_a_failed_directory_out_and_leaves_the_others() {
    let mut lab = Lab::of(3);
    let all = place(&mut lab, "2", &[&[1, 2, 3], &[2, 1], &[1, 3, 2], &[1]]);
    let untouched = lab.partition("2", 0);
    lose(&mut lab, &[all[0], all[1], all[3], (all[0].0, 99)]);
    assert_eq!(lab.shape("0", 0), (vec![1, 2, 3], vec![2, 3], vec![], Some(2)));
    // The ISR is below its minimum, but broker 1 is not eligible: its last writes may be lost.
    assert_eq!(lab.shape("1", 0), (vec![2, 1], vec![2], vec![], Some(2)));
    assert_eq!(lab.partition("2", 0), untouched, "its directory is another");
    assert_eq!(lab.shape("3", 0), (vec![1], vec![], vec![], None));
    assert_eq!(lost(&lab, 4), [true, true, false, true]);
    assert!(lab.image().is_active(BrokerId(1)), "the broker lives on");
    let ask = |epoch| {
        let again = BTreeSet::from([all[0]]);
        directories::lose(lab.image(), &lab.config, BrokerId(1), epoch, &again).map(|it| it.records)
    };
    assert_eq!(ask(lab.epoch(1)), Ok(vec![]), "once is enough");
    assert!(matches!(ask(BrokerEpoch(0)), Err(Refusal::StaleBrokerEpoch { .. })));
}

#[test]
fn lost_replica_neither_leads_nor_joins_although_its_broker_lives() {
    let mut lab = Lab::of(2).configured(&[("unclean.leader.election.enable", "true")]);
    let all = place(&mut lab, "1", &[&[1, 2]]);
    lose(&mut lab, &all);
    let now = lab.partition("0", 0);
    let request = NewIsr {
        topic: all[0].0,
        index: 0,
        leader_epoch: now.leader_epoch,
        partition_epoch: now.partition_epoch,
        isr: vec![(BrokerId(2), lab.epoch(2)), (BrokerId(1), lab.epoch(1))],
        recovering: false,
        flushed: false,
    };
    let asked = isr::alter(lab.image(), &lab.config, BrokerId(2), lab.epoch(2), &[request]).unwrap();
    assert_eq!(asked.answer[0].2, Err(Refusal::IneligibleReplica(BrokerId(1))));
    assert_eq!(asked.records, []);
    let preferred = elect::elect(lab.image(), ElectionType::Preferred, None);
    assert_eq!(preferred.answer[0].1, [(0, Err(Refusal::PreferredLeaderNotAvailable))]);
    lab.fence(2);
    assert_eq!(leaders(&lab, 1), [None], "not even uncleanly");
    // Fencing and unfencing is not a restart, so the directory stays failed.
    lab.fence(1);
    lab.unfence(1);
    assert_eq!((leaders(&lab, 1), lost(&lab, 1)), (vec![None], vec![true]));
}

#[test]
fn next_process_has_its_lost_replicas_again_or_begins_them_anew_where_others_lead() {
    let mut lab = Lab::of(2);
    let all = place(&mut lab, "1", &[&[1, 2], &[1], &[1]]);
    lose(&mut lab, &all);
    restart(&mut lab, &[all[0], all[2]]);
    assert_eq!(lost(&lab, 3), [false, false, true], "the last had what nobody else has");
    // The replica that was found again leads, because it was the last leader.
    assert_eq!(leaders(&lab, 3), [Some(2), Some(1), None]);
    // The directory is back.
    restart(&mut lab, &[]);
    assert_eq!(lab.shape("2", 0), (vec![1], vec![1], vec![], Some(1)));
}

/// A single broker leads the logs that it still has, even damaged ones, because no other copy exists. It does not lead
/// missing logs.
#[test]
fn single_broker_does_not_lead_what_is_gone() {
    let mut lab = Lab::of(1);
    let all = place(&mut lab, "1", &[&[1], &[1]]);
    let kept = Kept { epoch: Some(lab.epoch(1)), ..Kept::default() };
    let absent = BTreeSet::from([all[1]]);
    lab.register(Registration { kept, absent, ..registration(1, None) }).unwrap();
    lab.unfence(1);
    assert_eq!(lab.shape("0", 0), (vec![1], vec![1], vec![], Some(1)));
    assert_eq!(lab.shape("1", 0), (vec![1], vec![], vec![], None));
}

/// An operator who asks for an unclean election by name accepts that the records are gone.
#[test]
fn unclean_election_takes_a_lost_replica_when_there_is_no_other() {
    let mut lab = Lab::of(3);
    let all = place(&mut lab, "1", &[&[1], &[1, 2]]);
    lab.fence(2);
    lab.unfence(2);
    lose(&mut lab, &all);
    assert_eq!(leaders(&lab, 2), [None, None]);
    let decision = elect::elect(lab.image(), ElectionType::Unclean, None);
    lab.commit(decision);
    assert_eq!(
        leaders(&lab, 2),
        [None, Some(2)],
        "of all partitions those that may come back are left alone"
    );
    let named = [("0".to_owned(), vec![0])];
    let decision = elect::elect(lab.image(), ElectionType::Unclean, Some(&named));
    lab.commit(decision);
    assert_eq!((leaders(&lab, 2), lost(&lab, 2)), (vec![Some(1), Some(2)], vec![false, false]));
}

/// All brokers lose power, and the last leader's disk does not come back. If it led with an empty log, the followers
/// would truncate all their records.
#[test]
fn after_a_power_cut_of_all_an_empty_replica_does_not_lead() {
    for order in [[1, 2, 3], [1, 3, 2], [2, 1, 3], [2, 3, 1], [3, 1, 2], [3, 2, 1]] {
        let mut lab = Lab::of(3);
        let all = place(&mut lab, "2", &[&[1, 2, 3]]);
        let before: Vec<_> = lab.image().brokers().map(|broker| (broker.id, broker.incarnation)).collect();
        for id in order {
            let absent = all.iter().copied().filter(|_| id == 1).collect();
            let gone = before.clone();
            let found = Registration { absent, gone, predecessor_is_gone: true, ..registration(id, None) };
            lab.register(found).unwrap();
            lab.unfence(id);
            assert_ne!(leaders(&lab, 1), [Some(1)], "{order:?}");
        }
        let partition = &lab.image().topics().next().unwrap().partitions[0];
        let mut candidates = crate::decide::longest_log::candidates(lab.image(), partition);
        candidates.sort();
        assert_eq!(candidates, ids(&[2, 3]), "{order:?}");
    }
}

/// The others fell behind before the only disk that had everything was gone.
#[test]
fn replica_that_alone_had_everything_does_not_begin_anew_before_somebody_decides_so() {
    for unclean in ["false", "true"] {
        let mut lab = Lab::of(2).configured(&[("unclean.leader.election.enable", unclean)]);
        let all = place(&mut lab, "1", &[&[1, 2]]);
        lab.fence(2);
        lab.fence(1);
        restart(&mut lab, &all);
        assert_eq!((leaders(&lab, 1), lost(&lab, 1)), (vec![None], vec![true]));
        lab.unfence(2);
        let leads = (unclean == "true").then_some(2);
        assert_eq!((leaders(&lab, 1), lost(&lab, 1)), (vec![leads], vec![leads.is_none()]));
    }
}

/// A partition that waited for an unreadable log would never get a leader.
#[test]
fn damaged_log_is_not_eligible_and_is_copied_anew_once_another_leads() {
    for others_are_down in [false, true] {
        let mut lab = Lab::of(3);
        let all = place(&mut lab, "3", &[&[1, 2, 3], &[1]]);
        lab.fence(1);
        assert_eq!(lab.shape("0", 0).2, [1]);
        if others_are_down {
            lab.fence(2);
            lab.fence(3);
        }
        let kept = Kept { epoch: Some(lab.epoch(1)), ..Kept::default() };
        lab.register(Registration { kept, ..registration(1, None) }).unwrap();
        let damaged = all.iter().copied().collect();
        let decision =
            directories::found_damaged(lab.image(), &lab.config, BrokerId(1), lab.epoch(1), &damaged);
        lab.commit(decision.unwrap());
        lab.unfence(1);
        let leads = (!others_are_down).then_some(2);
        assert_eq!((leaders(&lab, 2), lost(&lab, 2)), (vec![leads, Some(1)], vec![others_are_down, false]));
        assert!(!lab.shape("0", 0).2.contains(&1));
        lab.unfence(2);
        assert_eq!((leaders(&lab, 1), lost(&lab, 1)), (vec![Some(2)], vec![false]));
    }
}

/// Serving the only copy with a gap is better than not serving it.
#[test]
fn leader_with_rotten_batches_leaves_them_to_others_if_enough_are_in_sync() {
    let mut lab = Lab::of(3);
    let all = place(&mut lab, "2", &[&[1, 2, 3], &[2, 1, 3], &[1, 2], &[1]]);
    let ask = |lab: &Lab, from: usize, has_tried| {
        let corrupt = all[from..].iter().map(|place| (*place, has_tried)).collect();
        directories::found_corrupt(lab.image(), &lab.config, BrokerId(1), lab.epoch(1), &corrupt).unwrap()
    };
    let decision = ask(&lab, 0, true);
    lab.commit(decision);
    assert_eq!(lab.shape("1", 0), (vec![2, 1, 3], vec![2, 3], vec![], Some(2)), "a follower leaves too");
    assert_eq!(lab.shape("0", 0), (vec![1, 2, 3], vec![2, 3], vec![], Some(2)));
    assert_eq!((leaders(&lab, 4), lost(&lab, 4)), (vec![Some(2), Some(2), Some(1), Some(1)], vec![false; 4]));
    // The other in-sync replica may have those batches, and a follower may need them.
    let decision = ask(&lab, 2, false);
    lab.commit(decision);
    assert_eq!(lab.shape("2", 0), (vec![1, 2], vec![1, 2], vec![], Some(2)));
    assert_eq!(ask(&lab, 2, false).records, [], "what nobody else has stays");
}

#[test]
fn broker_with_a_stalled_disk_leaves_the_isrs_that_keep_their_minimum_and_a_majority() {
    let mut lab = Lab::of(4);
    let placed: [&[i32]; 5] = [&[1, 2, 3], &[2, 1, 3], &[1, 2], &[1], &[1, 4, 2]];
    for (name, replicas) in placed.iter().enumerate() {
        lab.assign(&name.to_string(), &[replicas]);
    }
    let epoch_of_follower = lab.partition("1", 0).leader_epoch;
    // The disk of broker 4 does not work either.
    let ask = |lab: &Lab| directories::stalled(lab.image(), &lab.config, BrokerId(1), |id| id != BrokerId(4));
    let state = |lab: &Lab, name: &str| (lab.shape(name, 0).1, lab.shape(name, 0).3.unwrap());
    lab.commit(ask(&lab));
    let want = [(vec![2, 3], 2), (vec![2, 3], 2), (vec![1, 2], 2), (vec![1], 1), (vec![1, 4, 2], 2)];
    assert_eq!(["0", "1", "2", "3", "4"].map(|name| state(&lab, name)), want);
    assert!(lab.partition("1", 0).leader_epoch > epoch_of_follower);
    assert!(lab.image().is_active(BrokerId(1)));
    assert_eq!(ask(&lab).records, []);

    let mut strict = Lab::of(3).configured(&[("min.insync.replicas", "3")]);
    strict.assign("t", &[&[1, 2, 3]]);
    strict.commit(ask(&strict));
    assert_eq!(state(&strict, "t").0, [1, 2, 3]);
}
