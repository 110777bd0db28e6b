//! Spreads the leaderships of a lost broker over the others, if it has a rack.
//!
//! Kafka elects the first in-sync replica in the list. Lists tend to name the racks in one order, so that rule gives all
//! leaderships of a lost zone to one other zone.

use std::collections::BTreeMap;

use crate::election::PartitionChange;
use crate::{BrokerId, Image};

/// Chooses the new leaders of one decision.
#[derive(Default)]
pub(super) struct Successors {
    /// The leaderships of each broker, including those chosen so far. Counted at the first choice.
    led: Option<BTreeMap<BrokerId, usize>>,
}

impl Successors {
    /// The in-sync replica that takes over if `change` removes the leader; `None` leaves the choice to the election.
    pub(super) fn choose(&mut self, image: &Image, change: &PartitionChange<'_>) -> Option<BrokerId> {
        let rack = |id: BrokerId| image.broker(id).and_then(|it| it.rack.as_deref());
        let leaving = change.before.leader.filter(|id| !change.isr.contains(id))?;
        // The same change may complete a reassignment, and remove the chosen replica.
        let lost_rack = rack(leaving).filter(|_| !change.before.is_reassigning())?;
        let led = self.led.get_or_insert_with(|| {
            let mut led = BTreeMap::new();
            for leader in image.topics().flat_map(|topic| topic.iter()).filter_map(|(_, it)| it.leader) {
                *led.entry(leader).or_default() += 1;
            }
            led
        });
        let may_lead =
            |id: &BrokerId| change.isr.contains(id) && (change.is_active)(*id) && !change.lost.contains(id);
        // A broker in the same rack may be lost too. The preferred leader would take the partition back anyway.
        let rank = |id: &BrokerId| {
            (rack(*id) == Some(lost_rack), change.replicas.first() != Some(id), led.get(id).copied())
        };
        let successor = change.replicas.iter().copied().filter(may_lead).min_by_key(rank)?;
        *led.entry(successor).or_default() += 1;
        Some(successor)
    }
}
