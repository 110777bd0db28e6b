//! `range`: each subscriber of a topic gets a run of its partitions.
//!
//! Topics with equal subscribers and sizes are split alike, which joins of co-partitioned topics rely on. Static members
//! come first, in the order of their instance ids, so that a new member id moves nothing.

use super::{SubscribedTopics, Subscriber, subscriptions_by_topic};
use crate::topic::PartitionSet;

pub(super) fn assign(subscriptions: &[SubscribedTopics], members: &[Subscriber<'_>]) -> Vec<PartitionSet> {
    let mut order: Vec<usize> = (0..members.len()).collect();
    order.sort_by_key(|at| (members[*at].instance_id.is_none(), members[*at].instance_id));
    let mut targets = vec![PartitionSet::new(); members.len()];
    for (topic, (partitions, including)) in subscriptions_by_topic(subscriptions) {
        let subscribes = |at: &&usize| including.binary_search(&members[**at].subscription).is_ok();
        let subscribers: Vec<usize> =
            order.iter().filter(subscribes).take(partitions as usize).copied().collect();
        let (count, mut next) = (subscribers.len() as i32, 0);
        for (rank, member) in (0..).zip(subscribers) {
            let end = next + partitions / count + i32::from(rank < partitions % count);
            targets[member].extend((next..end).map(|index| (topic, index)));
            next = end;
        }
    }
    targets
}
