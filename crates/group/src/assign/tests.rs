use proptest::collection::vec;
use proptest::prelude::*;

use super::*;

/// The topics whose bit is set in `mask`.
fn subscription(sizes: &[i32], mask: u8) -> SubscribedTopics {
    (0..)
        .zip(sizes)
        .filter(|(at, _)| mask >> at & 1 == 1)
        .map(|(at, size)| (TopicId([at; 16]), *size))
        .collect()
}

fn partitions(topics: &SubscribedTopics) -> impl Iterator<Item = (TopicId, i32)> {
    topics.iter().flat_map(|(topic, count)| (0..*count).map(|index| (*topic, index)))
}

/// Member `n` has subscription `n`.
fn assign(
    assignor: Assignor,
    subscriptions: &[SubscribedTopics],
    before: &[PartitionSet],
) -> Vec<PartitionSet> {
    let before: Vec<Vec<_>> = before.iter().map(|it| it.iter().copied().collect()).collect();
    let member = |(subscription, target)| Subscriber { instance_id: None, subscription, target };
    assignor
        .assign(subscriptions, &before.iter().map(Vec::as_slice).enumerate().map(member).collect::<Vec<_>>())
}

/// A former target in which partitions have these owners; those beyond `members` have left.
fn former(sizes: &[i32], owners: &[usize], members: usize) -> Vec<PartitionSet> {
    let all = subscription(sizes, u8::MAX);
    let of = |member| partitions(&all).zip(owners).filter(|it| *it.1 == member).map(|it| it.0).collect();
    (0..members).map(of).collect()
}

proptest! {
    #[test]
    fn each_partition_goes_to_one_subscriber_and_stays_there(
        sizes in vec(1..12, 1..5), masks in vec(0..16_u8, 1..8), owners in vec(0..8_usize, 48),
    ) {
        let subscriptions: Vec<_> = masks.iter().map(|mask| subscription(&sizes, *mask)).collect();
        let wanted: PartitionSet = subscriptions.iter().flat_map(partitions).collect();
        for assignor in [Assignor::Uniform, Assignor::Range] {
            let targets = assign(assignor, &subscriptions, &former(&sizes, &owners, masks.len()));
            let mut given: Vec<_> = targets.iter().flatten().copied().collect();
            given.sort();
            prop_assert!(given.iter().eq(&wanted));
            for (target, topics) in targets.iter().zip(&subscriptions) {
                prop_assert!(target.iter().all(|it| topics.contains_key(&it.0)));
                let mut richer = targets.iter().filter(|other| other.len() > target.len() + 1).flatten();
                prop_assert!(assignor == Assignor::Range || richer.all(|it| !topics.contains_key(&it.0)));
            }
            prop_assert_eq!(assign(assignor, &subscriptions, &targets), targets);
        }
    }

    #[test]
    fn simple_shares_partitions_evenly_and_keeps_its_result(
        sizes in vec(1..7, 1..3), members in 1..30_usize, owners in vec(0..12_usize, 48),
    ) {
        let topics = subscription(&sizes, u8::MAX);
        let assign = |before: &[PartitionSet]| {
            let before: Vec<Vec<_>> = before.iter().map(|it| it.iter().copied().collect()).collect();
            let member = |target| Subscriber { instance_id: None, subscription: 0, target };
            simple::assign(std::slice::from_ref(&topics), &before.iter().map(Vec::as_slice).map(member).collect::<Vec<_>>())
        };
        let targets = assign(&former(&sizes, &owners, members));
        for fewer in [&targets[..], &assign(&targets[members / 3..])] {
            let sharing = fewer.len().div_ceil(partitions(&topics).count());
            for partition in partitions(&topics) {
                prop_assert_eq!(fewer.iter().filter(|it| it.contains(&partition)).count(), sharing);
            }
            let loads = fewer.iter().map(PartitionSet::len);
            let (least, most) = (loads.clone().min().unwrap(), loads.max().unwrap());
            prop_assert!(least >= 1 && most <= least + 1, "{least} to {most}");
        }
        prop_assert_eq!(assign(&targets), targets);
    }

    #[test]
    fn simple_gives_each_member_a_part_of_each_of_its_topics(sizes in vec(1..7, 1..5), masks in vec(0..16_u8, 2..8)) {
        let subscriptions: Vec<_> = masks.iter().map(|mask| subscription(&sizes, *mask)).collect();
        let members = (0..masks.len()).map(|subscription| Subscriber { instance_id: None, subscription, target: &[] });
        let targets = simple::assign(&subscriptions, &members.collect::<Vec<_>>());
        for (target, topics) in targets.iter().zip(&subscriptions) {
            prop_assert!(crate::by_topic(target.iter().copied()).iter().map(|it| &it.0).eq(topics.keys()));
        }
        let given: PartitionSet = targets.into_iter().flatten().collect();
        prop_assert_eq!(given, subscriptions.iter().flat_map(partitions).collect::<PartitionSet>());
    }

    #[test]
    fn uniform_moves_no_more_than_balance_needs(
        sizes in vec(1..12, 1..5), members in 1..9_usize, owners in vec(0..5_usize, 48),
    ) {
        let before = former(&sizes, &owners, members);
        let after = assign(Assignor::Uniform, &vec![subscription(&sizes, u8::MAX); members], &before);
        let moved: usize = before.iter().zip(&after).map(|(old, new)| old.difference(new).count()).sum();
        let total = sizes.iter().sum::<i32>() as usize;
        let mut loads: Vec<_> = before.iter().map(PartitionSet::len).collect();
        loads.sort();
        let quota = |rank| total / members + usize::from(rank < total % members);
        let needed: usize = loads.iter().rev().enumerate().map(|(rank, load)| load.saturating_sub(quota(rank))).sum();
        prop_assert_eq!(moved, needed);
    }
}

#[test]
fn range_splits_topics_alike_with_static_members_first() {
    let members = [None, Some("b"), Some("a")].map(|instance_id| Subscriber {
        instance_id,
        subscription: 0,
        target: &[],
    });
    let targets = Assignor::Range.assign(&[subscription(&[5, 5], 3)], &members);
    let indexes: Vec<Vec<i32>> = targets.iter().map(|it| it.iter().map(|it| it.1).collect()).collect();
    assert_eq!(indexes, [vec![4, 4], vec![2, 3, 2, 3], vec![0, 1, 0, 1]]);
}
