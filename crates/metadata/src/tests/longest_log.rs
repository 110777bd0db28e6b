//! Elections after a loss of power everywhere.

use milena_levels::Level;
use milena_records::{LeaderEpoch, Offset};

use super::*;
use crate::decide::longest_log::{LogEnd, elect};
use crate::decide::upgrade;

/// Those that may lead, when brokers come back with these last epochs and log ends. Broker 1 was the leader.
fn elected(flush_messages: &str, back: &[(i32, i32, i64)], has_waited: bool) -> Vec<i32> {
    let mut lab = Lab::of(3)
        .configured(&[("min.insync.replicas", "2"), ("log.flush.interval.messages", flush_messages)]);
    lab.commit(Decision { records: vec![upgrade::finalized(Level::NEWEST)], answer: () });
    lab.assign("t", &[&[1, 2, 3]]);
    lab.commit(brokers::fence(lab.image(), &lab.config, &ids(&[1, 2, 3])).unwrap());
    let epochs: Vec<_> = back.iter().map(|(id, ..)| lab.start(*id, None)).collect();
    let Partition { leader, leader_epoch, .. } = lab.partition("t", 0);
    assert_eq!(leader, None);
    let end = |(&(id, epoch, end), broker_epoch)| {
        (BrokerId(id), LogEnd { broker_epoch, leader_epoch, end: (LeaderEpoch(epoch), Offset(end)) })
    };
    let (ends, topic) = (back.iter().zip(epochs).map(end).collect(), lab.image().topic("t").unwrap());
    (1..=3)
        .filter(|id| elect(lab.image(), &lab.config, (topic, 0), BrokerId(*id), &ends, has_waited).is_some())
        .collect()
}

#[test]
fn longest_log_of_the_latest_epoch_leads() {
    assert_eq!(elected("1000", &[(1, 0, 5), (2, 0, 7), (3, 0, 9)], false), [3]);
    assert_eq!(elected("1000", &[(1, 0, 9), (2, 1, 7), (3, 0, 9)], false), [2]);
    assert_eq!(elected("1000", &[(1, 0, 5), (2, -1, 8), (3, 0, 7)], false), [2]);
    assert_eq!(elected("1000", &[(1, 0, 5), (2, -1, 8), (3, 0, 9)], false), [3]);
    assert_eq!(elected("1000", &[(1, 0, 9), (2, 0, 9), (3, 0, 9)], false), [1]);
}

#[test]
fn two_of_three_go_on_at_once_only_if_every_record_was_flushed() {
    let two = [(2, 0, 7), (3, 0, 9)];
    assert_eq!(elected("1", &two, false), [3]);
    assert_eq!(elected("1000", &two, false), [0; 0]);
    assert_eq!(elected("1000", &two, true), [3]);
    assert_eq!(elected("1000", &two[1..], true), [0; 0]);
}

#[cfg(feature = "bugs")]
#[test]
fn last_leader_is_elected_if_the_lengths_are_ignored() {
    let elect = || elected("1000", &[(1, 0, 5), (2, 0, 7), (3, 0, 9)], false);
    assert_eq!(milena_bugs::with(Some(milena_bugs::Bug::ElectShorterLog), elect), [1]);
}
