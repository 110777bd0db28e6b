//! The voters of `coordination`.

use std::collections::BTreeSet;

use super::*;
use crate::DedicatedController;
use crate::decide::coordination::{Membership, Step, next};

fn set(list: &[i32]) -> BTreeSet<BrokerId> {
    BTreeSet::from_iter(ids(list))
}

fn vote(list: &[i32]) -> Step {
    Step::Vote(set(list))
}

fn with_controllers(lab: &Lab, count: i32) -> Image {
    let controller =
        |id| DedicatedController { id: BrokerId(id), directory: Uuid([9; 16]), peer_address: String::new() };
    lab.image().with(1_000, &Vec::from_iter((1..=count).map(controller).map(Record::ControllerRegistered)))
}

/// Controllers 1 to `controllers`, and brokers of which some are fenced.
fn image(controllers: i32, brokers: &[i32], fenced: &[i32]) -> Image {
    let mut lab = Lab::with_racks(&Vec::from_iter(brokers.iter().map(|id| (*id, None))));
    fenced.iter().for_each(|id| lab.fence(*id));
    with_controllers(&lab, controllers)
}

fn group(voters: &[i32], learners: &[i32]) -> Membership {
    Membership {
        voters: set(voters),
        learners: set(learners),
        ready: &set(voters) | &set(learners),
        controllers: set(&[1, 2, 3]),
        controller_racks: (1..=3).map(BrokerId).zip(["a", "b", "c"].map(str::to_owned)).collect(),
        is_followed: true,
    }
}

#[test]
fn brokers_replace_controllers_as_voters_and_lead() {
    let over = |list: &[i32]| Step::HandOver(set(list));
    for (image, me, voters, learners, want) in [
        // Nodes with both roles are not changed.
        (image(0, &[1, 2, 3, 4], &[]), 1, &[1, 2, 3][..], &[4][..], Step::Nothing),
        // Controllers wait for a broker that is a member and is not fenced.
        (image(3, &[], &[]), 1, &[1, 2, 3], &[], Step::Nothing),
        (image(3, &[4], &[]), 1, &[1, 2, 3], &[], Step::Nothing),
        (image(3, &[4], &[4]), 1, &[1, 2, 3], &[4], Step::Nothing),
        // The broker votes in addition to them, becomes leader, and replaces one of them.
        (image(3, &[4], &[]), 1, &[1, 2, 3], &[4], vote(&[1, 2, 3, 4])),
        (image(3, &[4], &[]), 1, &[1, 2, 3, 4], &[], over(&[4])),
        (image(3, &[4], &[]), 4, &[1, 2, 3, 4], &[], vote(&[1, 2, 4])),
        (image(3, &[4], &[]), 4, &[1, 2, 4], &[3], Step::Nothing),
        // The next brokers do the same.
        (image(3, &[4, 5], &[]), 4, &[1, 2, 4], &[3, 5], vote(&[1, 4, 5])),
        (image(3, &[4, 5, 6], &[]), 4, &[1, 4, 5], &[2, 3, 6], vote(&[4, 5, 6])),
        (image(3, &[4, 5, 6, 7], &[]), 4, &[4, 5, 6], &[1, 2, 3, 7], Step::Nothing),
        // A broker that is down keeps its vote; an unregistered one loses it.
        (image(3, &[4, 5, 6, 7], &[5]), 4, &[4, 5, 6], &[1, 2, 3, 7], Step::Nothing),
        (image(3, &[4, 6, 7], &[]), 4, &[4, 5, 6], &[1, 2, 3, 7], vote(&[4, 6, 7])),
        // An elected controller transfers the leadership to a live broker, if there is one.
        (image(3, &[4, 5], &[4]), 1, &[1, 4, 5], &[2, 3], over(&[5])),
        (image(3, &[4, 5], &[4, 5]), 1, &[1, 4, 5], &[2, 3], Step::Nothing),
        // Clusters with few nodes.
        (image(1, &[2], &[]), 1, &[1], &[2], vote(&[1, 2])),
        (image(1, &[2], &[]), 2, &[1, 2], &[], vote(&[2])),
        (image(1, &[2, 3], &[]), 2, &[2], &[1, 3], vote(&[1, 2, 3])),
    ] {
        assert_eq!(
            next(&image, BrokerId(me), &group(voters, learners)),
            want,
            "{me} {voters:?} {learners:?}"
        );
    }
}

#[test]
fn controller_that_was_removed_from_the_quorum_gets_no_vote() {
    let group = Membership { controllers: set(&[2, 3]), ..group(&[4, 5], &[1, 2, 3]) };
    assert_eq!(next(&image(3, &[4, 5], &[]), BrokerId(4), &group), vote(&[2, 4, 5]));
}

#[test]
fn votes_move_to_other_racks_while_all_voters_are_up() {
    type Change = fn(&mut Membership);
    let cases: [(&str, Change, Step); 8] = [
        ("a a b c", |_| (), vote(&[4, 6, 7])),
        ("a b c c", |_| (), Step::Nothing),
        ("a a b c", |it| it.is_followed = false, Step::Nothing),
        ("a a b c", |it| _ = it.ready.remove(&BrokerId(6)), Step::Nothing),
        // The third rack has only a controller.
        ("a a b b", |_| (), vote(&[3, 4, 6])),
        ("a a b b", |it| *it = group(&[3, 4, 6], &[1, 2, 5, 7]), Step::Nothing),
        ("a a a b", |it| it.controller_racks.clear(), Step::Nothing),
        ("a a a a", |_| (), Step::Nothing),
    ];
    for (at, (racks, change, want)) in cases.into_iter().enumerate() {
        let lab = Lab::with_racks(&Vec::from_iter((4..).zip(racks.split(' ').map(Some))));
        let mut group = group(&[4, 5, 6], &[1, 2, 3, 7]);
        change(&mut group);
        assert_eq!(next(&with_controllers(&lab, 3), BrokerId(4), &group), want, "case {at}");
    }
}
