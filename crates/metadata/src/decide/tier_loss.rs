//! Gives up the first records of a partition after the store has lost them.

use std::sync::Arc;

use milena_records::{LeaderEpoch, Offset};
use milena_wire::Uuid;

use super::tiers::EXPIRED;
use super::{Decision, in_epoch};
use crate::election::{Election, PartitionChange};
use crate::records::{PartitionSet, TierFolderSet, TierPointerSet};
use crate::tier::{DeletedTier, TierFolder, TierPointer};
use crate::{BrokerId, Image, Topic};

/// The leader epoch rises by so much when records are given up. That tells a mirror a loss from a deletion, however long
/// it was away: it cannot fetch the new log start offset without the new epoch.
const SKIPPED_EPOCHS: i32 = 1_000_000;

/// The reason with which a mirrored topic fails then. It is stored, and tells this failure from others.
pub const GIVEN_UP: &str = "the source has lost its oldest records with its bucket; this may be their only copy, so save \
                            them with `milena topic copy`";

/// Whether a mirror's source has given up records since the copy got its leader epoch.
pub fn has_given_up(source: LeaderEpoch, copy: LeaderEpoch) -> bool {
    source.0.saturating_sub(copy.0) > SKIPPED_EPOCHS / 2
}

/// The topic whose replicas continue the records of a folder; it may be hidden.
pub fn topic_of<'a>(image: &'a Image, folder: &TierFolder) -> Option<&'a Topic> {
    let is_hidden = image.deletion(folder.topic).is_some_and(|it| it.folder == Some(folder.id));
    let topic = image.stored_topic(folder.topic).filter(|_| folder.deleted.is_none() || is_hidden)?;
    Some(topic)
}

/// Lets a partition begin at `start`. Only a leader uploads, so the broker that has the records from there on becomes
/// the preferred one. Answers false if it cannot lead.
///
/// This is no DeleteRecords: it also holds for protected, compacted, mirrored and deleted topics.
pub fn begin_at(
    image: &Image,
    folder: Uuid,
    index: i32,
    start: i64,
    broker: Option<BrokerId>,
) -> Decision<bool> {
    let tiers = image.tiers();
    let Some((folder, pointer)) = tiers.folders.get(&folder).zip(tiers.pointers.get(&(folder, index))) else {
        return Decision::unchanged(true);
    };
    let (topic, start) = (topic_of(image, folder), Offset(start).clamp(pointer.start, pointer.end));
    let mut records = Vec::new();
    if let Some(before) = topic.and_then(|it| it.partition(index)).filter(|it| it.leader != broker) {
        let is_active = |id| image.is_active(id);
        let mut change = PartitionChange::new(before, &is_active);
        change.replicas.sort_by_key(|it| Some(*it) != broker);
        change.election = Election::Preferred;
        let Some(partition) = change.build().filter(|it| it.leader == broker) else {
            return Decision::unchanged(false);
        };
        records.push(PartitionSet { topic: folder.topic, index, partition }.into());
    }
    // The epochs of a copy must stay near those of its own source, which still has the records.
    if topic.is_some_and(|it| start > pointer.start && image.mirrors().unpromoted(it.id).is_none())
        && let Some(it) =
            topic_of(&image.with(image.index(), &records), folder).and_then(|it| it.partition(index))
    {
        let skipped = LeaderEpoch(it.leader_epoch.0.saturating_add(SKIPPED_EPOCHS));
        records.push(in_epoch(folder.topic, index, it, skipped));
    }
    records.push(TierPointerSet(Arc::new(TierPointer { start, ..TierPointer::clone(pointer) })).into());
    let is_empty = |it: &Arc<TierPointer>| it.end <= if it.index == index { start } else { it.start };
    if let Some(deleted) = &folder.deleted
        && topic.is_none()
        && tiers.pointers_in(folder.id).all(is_empty)
    {
        let deleted = Some(DeletedTier { since_ms: EXPIRED, ..deleted.clone() });
        records.push(TierFolderSet(TierFolder { deleted, ..**folder }).into());
    }
    Decision { records, answer: true }
}
