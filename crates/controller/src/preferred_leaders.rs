//! Decides which leaderships return to the preferred replica (`auto.leader.rebalance.enable`). Pure.
//!
//! Apache Kafka checks every 300 s. Here a restarted broker is back within a second, so the check runs every 10 s. A
//! preferred replica must have been in sync at two consecutive checks, so that leaderships do not follow a broker that
//! restarts repeatedly.

use std::collections::{BTreeMap, BTreeSet};

use milena_metadata::{BrokerId, Image};
use milena_wire::Uuid;

/// Most leaderships moved at one check: after each move, clients must refresh their metadata.
const MAX_MOVES: usize = 200;

/// Remembers which preferred replicas could have led at the last check.
#[derive(Debug, Default)]
pub(crate) struct PreferredLeaders {
    ready: BTreeSet<(Uuid, i32)>,
}

impl PreferredLeaders {
    /// The partitions whose leadership returns to the preferred replica, by topic. Only brokers count that lack more
    /// than `percentage` of their preferred leaderships (`leader.imbalance.per.broker.percentage`).
    pub(crate) fn check(&mut self, image: &Image, percentage: i32) -> Vec<(String, Vec<i32>)> {
        let mut share: BTreeMap<BrokerId, (usize, usize)> = BTreeMap::new();
        let mut ready = BTreeSet::new();
        let misaddressed =
            BTreeSet::from_iter(image.brokers().map(|it| it.id).filter(|id| image.shares_address(*id)));
        for (topic, (index, partition)) in
            image.topics().flat_map(|topic| topic.iter().map(move |it| (topic, it)))
        {
            let Some(preferred) = partition.replicas.first().copied() else { continue };
            let (lacking, all) = share.entry(preferred).or_default();
            *all += 1;
            if partition.has_preferred_leader() {
                continue;
            }
            *lacking += 1;
            if image.is_active(preferred)
                && partition.isr.contains(&preferred)
                && !partition.is_reassigning()
                && partition.leader.is_none_or(|leader| image.keeps_listeners(leader, preferred))
                && !misaddressed.contains(&preferred)
            {
                ready.insert((topic.id, index));
            }
        }
        let is_uneven = |id: &BrokerId| {
            share.get(id).is_some_and(|(lacking, all)| lacking * 100 > all * percentage.max(0) as usize)
        };
        let mut moves: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
        let twice = ready.iter().filter(|it| self.ready.contains(it));
        let uneven = twice.filter_map(|(id, index)| {
            let topic = image.topic_by_id(*id)?;
            let preferred = topic.partition(*index)?.replicas.first()?;
            is_uneven(preferred).then_some((&*topic.name, *index))
        });
        for (topic, index) in uneven.take(MAX_MOVES) {
            moves.entry(topic).or_default().push(index);
        }
        let moves = moves.into_iter().map(|(topic, indexes)| (topic.to_owned(), indexes)).collect();
        self.ready = ready;
        moves
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use milena_metadata::records::{PartitionSet, TopicCreated};
    use milena_metadata::{Broker, Partition, Record};
    use milena_server_common::testing;

    /// Ten partitions with broker 1 as the preferred replica; `led_by_other` of them are led by broker 2, and broker 1
    /// is in all ISRs.
    fn image(led_by_other: i32, fenced: bool) -> Image {
        let mut image = Image::default();
        let topic = Uuid([9; 16]);
        for id in [1, 2] {
            let broker = Broker { fenced: fenced && id == 1, ..testing::registered(id) };
            image = image.with(1, &[Record::BrokerRegistered(broker)]);
        }
        image = image.with(2, &[Record::TopicCreated(TopicCreated { id: topic, name: "orders".to_owned() })]);
        for index in 0..10 {
            let both = vec![BrokerId(1), BrokerId(2)];
            let mut partition = Partition::new(both.clone(), both, 1);
            if index < led_by_other {
                partition.leader = Some(BrokerId(2));
            }
            image = image.with(3, &[Record::PartitionSet(PartitionSet { topic, index, partition })]);
        }
        image
    }

    #[test]
    fn leaderships_return_at_the_second_check_if_enough_are_elsewhere() {
        for (led_by_other, fenced, want) in [
            (3, false, vec![("orders".to_owned(), vec![0, 1, 2])]),
            // One of ten is exactly ten percent, not more.
            (1, false, vec![]),
            (3, true, vec![]),
        ] {
            let mut balance = PreferredLeaders::default();
            let image = image(led_by_other, fenced);
            assert_eq!(balance.check(&image, 10), vec![], "at once");
            assert_eq!(balance.check(&image, 10), want, "{led_by_other} {fenced}");
        }
    }

    #[test]
    fn broker_that_was_fenced_between_two_checks_waits_again() {
        let mut balance = PreferredLeaders::default();
        assert_eq!(balance.check(&image(3, false), 10), vec![]);
        assert_eq!(balance.check(&image(3, true), 10), vec![]);
        assert_eq!(balance.check(&image(3, false), 10), vec![]);
        assert_eq!(balance.check(&image(3, false), 10).len(), 1);
    }
}
