//! Changes of the ownership of a store. Below the level for them, these decisions change nothing.

use milena_wire::Uuid;

use super::Decision;
use crate::records::{TierOwnershipSet, TierStoreSet};
use crate::tier_ownership::{Claim, TierBroker};
use crate::{BrokerId, Image, Record, Topic};

/// Renews the claim, unless another broker has done so since it was `checked` against the store.
pub fn renew(image: &Image, checked: Option<Claim>, random: u64) -> Decision<()> {
    let next = Claim { sequence: checked.map_or(0, |it| it.sequence) + 1, random };
    decision((image.tiers().ownership().claim == checked).then_some(TierOwnershipSet::Claim(next)))
}

/// Changes what a broker has noted.
pub fn note(image: &Image, id: BrokerId, change: impl FnOnce(&mut TierBroker)) -> Decision<()> {
    let before = image.tiers().ownership().brokers.get(&id).cloned().unwrap_or_default();
    let mut next = before.clone();
    change(&mut next);
    decision((next != before).then(|| TierOwnershipSet::Broker(id, next.into())))
}

/// Notes other store ids whose objects the cluster uses.
pub fn inherit(image: &Image, ids: &[Uuid]) -> Decision<()> {
    let tiers = image.tiers();
    let new =
        ids.iter().filter(|id| tiers.store_id() != Some(**id) && !tiers.ownership().earlier.contains_key(id));
    decision(new.map(|id| TierOwnershipSet::Earlier(*id, Some(false))))
}

/// Sets whether an earlier store id is adopted; `None` forgets it.
pub fn set_earlier(id: Uuid, is_adopted: Option<bool>) -> Decision<()> {
    decision([TierOwnershipSet::Earlier(id, is_adopted)])
}

/// Whether all live brokers have lost the store. If only some have, their settings or mounts are wrong.
pub fn is_store_lost(image: &Image) -> bool {
    let (tiers, mut live) = (image.tiers(), image.brokers().filter(|it| !it.fenced).peekable());
    live.peek().is_some()
        && live.all(|it| {
            tiers.ownership().brokers.get(&it.id).is_some_and(|it| it.lost_store_id == tiers.store_id())
        })
}

/// Goes on with the store id `drawn` in place of `left`. Adoptions end, because the cluster that this one is a copy of
/// may need those objects.
pub fn leave(image: &Image, left: Uuid, drawn: Uuid) -> Decision<()> {
    let ownership = image.tiers().ownership();
    if image.tiers().store_id() != Some(left) {
        return Decision::unchanged(());
    }
    let earlier =
        ownership.earlier.keys().copied().chain([left]).map(|id| TierOwnershipSet::Earlier(id, Some(false)));
    // A broker that is down now must not take its directory for a copy later.
    let moved = ownership.brokers.iter().map(|(id, it)| {
        TierOwnershipSet::Broker(*id, TierBroker { location: Default::default(), ..it.clone() }.into())
    });
    decision(earlier.chain(moved).map(Record::from).chain([TierStoreSet(drawn).into()]))
}

/// Whether a replica may still have to copy records of a topic from the store.
pub(super) fn is_recalled(image: &Image, topic: &Topic) -> bool {
    let tiers = image.tiers();
    let recalls =
        |id| tiers.ownership().brokers.get(id).is_some_and(|it| it.recalled_topics.contains(&topic.id));
    topic.iter().any(|(index, partition)| {
        partition.replicas.iter().any(recalls)
            || tiers.pointer(topic.id, index).is_some_and(|it| Some(it.owner) != tiers.store_id())
    })
}

fn decision(records: impl IntoIterator<Item = impl Into<Record>>) -> Decision<()> {
    Decision { records: records.into_iter().map(Into::into).collect(), answer: () }
}
