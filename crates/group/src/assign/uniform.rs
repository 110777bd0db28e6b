//! `uniform`: members keep what they have, free partitions go to the least loaded subscriber, and then the most loaded
//! members give partitions away until no subscriber of a partition has two fewer than its owner.
//!
//! With equal subscriptions the loads differ by at most one, and no such target needs fewer moves.

use std::collections::{BTreeMap, BTreeSet};

use super::{SubscribedTopics, Subscriber, subscriptions_by_topic};
use crate::topic::{PartitionSet, TopicId};

pub(super) fn assign(subscriptions: &[SubscribedTopics], members: &[Subscriber<'_>]) -> Vec<PartitionSet> {
    let topics = subscriptions_by_topic(subscriptions);
    let mut loads = Loads {
        members,
        topics: &topics,
        targets: Vec::new(),
        ranks: vec![BTreeSet::new(); subscriptions.len()],
    };
    let mut taken = PartitionSet::new();
    for (at, member) in members.iter().enumerate() {
        let subscribed = &subscriptions[member.subscription];
        let exists =
            |(topic, index): &(TopicId, i32)| subscribed.get(topic).is_some_and(|count| index < count);
        let kept: PartitionSet =
            member.target.iter().copied().filter(|it| exists(it) && taken.insert(*it)).collect();
        loads.ranks[member.subscription].insert((kept.len(), at));
        loads.targets.push(kept);
    }
    // Topics with few subscribers have the least choice.
    let mut order: Vec<_> = topics.iter().collect();
    order.sort_by_cached_key(|(_, (_, including))| {
        including.iter().map(|at| loads.ranks[*at].len()).sum::<usize>()
    });
    for (topic, (partitions, _)) in order {
        for free in (0..*partitions).map(|index| (*topic, index)).filter(|it| !taken.contains(it)) {
            if let Some((_, member)) = loads.least_loaded(*topic) {
                loads.change(member, |target| target.insert(free));
            }
        }
    }
    // Each move lowers the sum of the squared loads, so this ends.
    while loads.even_out() {}
    loads.targets
}

struct Loads<'a> {
    members: &'a [Subscriber<'a>],
    topics: &'a BTreeMap<TopicId, (i32, Vec<usize>)>,
    targets: Vec<PartitionSet>,
    /// For each subscription, the load and index of its members.
    ranks: Vec<BTreeSet<(usize, usize)>>,
}

impl Loads<'_> {
    /// Load and index of the subscriber with the fewest partitions.
    fn least_loaded(&self, topic: TopicId) -> Option<(usize, usize)> {
        self.topics[&topic].1.iter().filter_map(|at| self.ranks[*at].first()).min().copied()
    }

    fn change(&mut self, member: usize, change: impl FnOnce(&mut PartitionSet) -> bool) {
        let (ranks, target) = (&mut self.ranks[self.members[member].subscription], &mut self.targets[member]);
        ranks.remove(&(target.len(), member));
        change(target);
        ranks.insert((target.len(), member));
    }

    /// Offers each partition once, always from the member with the highest load. Returns whether a partition has moved.
    fn even_out(&mut self) -> bool {
        let by_index = |target: &PartitionSet| {
            // The highest indexes of all topics go first, so that each topic is spread.
            let mut offers: Vec<_> = target.iter().copied().collect();
            offers.sort_by_key(|(_, index)| *index);
            offers
        };
        let mut offers: Vec<_> = self.targets.iter().map(by_index).collect();
        let mut givers: BTreeSet<_> = self.ranks.iter().flatten().copied().collect();
        let mut has_moved = false;
        while let Some((_, giver)) = givers.pop_last() {
            let Some(partition) = offers[giver].pop() else { continue };
            if let Some((load, taker)) = self.least_loaded(partition.0)
                && load + 1 < self.targets[giver].len()
            {
                self.change(giver, |target| target.remove(&partition));
                self.change(taker, |target| target.insert(partition));
                has_moved = true;
            }
            givers.insert((self.targets[giver].len(), giver));
        }
        has_moved
    }
}
