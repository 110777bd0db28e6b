//! Spreads the leaderships of a lost broker over the others, if it has a rack.
//!
//! Kafka elects the first in-sync replica in the list. Lists tend to name the racks in one order, so that rule gives all
//! leaderships of a lost zone to one other zone.

use std::collections::BTreeMap;

use milena_wire::Uuid;

use crate::election::PartitionChange;
use crate::{BrokerId, Image, Topic};

type Leaderships = BTreeMap<BrokerId, usize>;

/// Chooses the new leaders of one decision.
#[derive(Default)]
pub(super) struct Successors {
    /// The leaderships of each broker, including those chosen so far. Counted at the first choice.
    led: Option<Leaderships>,
    /// As `led`, for each topic. These come first, because an idle topic does not make up for a busy one.
    by_topic: BTreeMap<Uuid, Leaderships>,
}

impl Successors {
    /// The in-sync replica that takes over if `change` removes the leader; `None` leaves the choice to the election.
    pub(super) fn choose(
        &mut self,
        image: &Image,
        topic: &Topic,
        change: &PartitionChange<'_>,
    ) -> Option<BrokerId> {
        let rack = |id: BrokerId| image.broker(id).and_then(|it| it.rack.as_deref());
        let leaving = change.before.leader.filter(|id| !change.isr.contains(id))?;
        // The same change may complete a reassignment, and remove the chosen replica.
        let lost_rack = rack(leaving).filter(|_| !change.before.is_reassigning())?;
        let led = self.led.get_or_insert_with(|| count(image.topics()));
        let in_topic = self.by_topic.entry(topic.id).or_insert_with(|| count([topic]));
        let may_lead =
            |id: &BrokerId| change.isr.contains(id) && (change.is_active)(*id) && !change.lost.contains(id);
        // A broker in the same rack may be lost too. The preferred leader would take the partition back anyway.
        let rank = |id: &BrokerId| {
            (
                rack(*id) == Some(lost_rack),
                change.replicas.first() != Some(id),
                in_topic.get(id).copied(),
                led.get(id).copied(),
            )
        };
        let successor = change.replicas.iter().copied().filter(may_lead).min_by_key(rank)?;
        *led.entry(successor).or_default() += 1;
        *in_topic.entry(successor).or_default() += 1;
        Some(successor)
    }
}

/// A partition counts for its preferred leader if that is in sync, because it will soon return there.
fn count<'a>(topics: impl IntoIterator<Item = &'a Topic>) -> Leaderships {
    let mut led = Leaderships::new();
    for (_, it) in topics.into_iter().flat_map(Topic::iter) {
        if let Some(leader) = it.replicas.first().copied().filter(|id| it.isr.contains(id)).or(it.leader) {
            *led.entry(leader).or_default() += 1;
        }
    }
    led
}
