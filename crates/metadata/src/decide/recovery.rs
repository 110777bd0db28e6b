//! The metadata of a cluster that goes on without its latest changes: after the loss of most voters, or a restore.

use std::collections::BTreeSet;

use milena_records::LeaderEpoch;
use milena_wire::Uuid;

use super::Decision;
use super::brokers::{PRODUCER_ID_BLOCK, allocate_producer_ids};
use crate::deletion::Deletion;
use crate::records::{
    BrokerUnregistered, ControllerUnregistered, PartitionSet, ProducerIdsAllocated, ProducerIdsMoved,
    TopicHidden,
};
use crate::{
    Broker, BrokerEpoch, BrokerId, DedicatedController, Image, Partition, PartitionEpoch, Record, Refusal,
};

/// The lost voters may have gone on without this node, so epochs and ids skip more than they can have used.
pub(super) const SKIPPED_EPOCHS: i32 = 10_000;
const SKIPPED_PRODUCER_IDS: i64 = 1 << 40;

/// What a recovery costs. Partitions are named as `topic-index`.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Losses {
    /// Partitions that have no replica left.
    pub without_replica: Vec<String>,
    /// Partitions whose remaining replicas were not in sync.
    pub behind: Vec<String>,
    /// Topic, index and former replicas of the partitions that go on with fewer.
    pub shrunk: Vec<(String, i32, Vec<BrokerId>)>,
}

/// Removes the `lost` nodes. The node `me` gets a new `directory` id and the other brokers lose theirs, so that no node
/// of the former history is let in.
pub fn recover(image: &Image, me: BrokerId, directory: Uuid, lost: &BTreeSet<BrokerId>) -> Decision<Losses> {
    let mut records =
        vec![Record::from(ProducerIdsAllocated { next: image.next_producer_id() + SKIPPED_PRODUCER_IDS })];
    records.extend(image.brokers().map(|it| {
        let log_dirs = [directory]
            .into_iter()
            .chain(it.log_dirs.iter().copied().skip(1))
            .filter(|_| it.id == me)
            .collect();
        match lost.contains(&it.id) {
            true => Record::from(BrokerUnregistered { id: it.id }),
            false => Broker { fenced: true, log_dirs, ..(**it).clone() }.into(),
        }
    }));
    records.extend(image.controllers().map(|it| match it.id == me {
        true => {
            Record::from(DedicatedController { id: me, directory, peer_address: it.peer_address.clone() })
        }
        false => ControllerUnregistered { id: it.id }.into(),
    }));
    let mut losses = Losses::default();
    for (topic, (index, before)) in
        image.stored_topics().flat_map(|topic| topic.iter().map(move |it| (topic, it)))
    {
        let remains =
            |id: &BrokerId| !lost.contains(id) && image.broker(*id).is_some() && !before.is_lost(*id);
        let was_in_sync = |id: &BrokerId| {
            [&before.isr, &before.elr, &before.last_known_elr].iter().any(|it| it.contains(id))
        };
        let mut replicas: Vec<_> = before.replicas.iter().copied().filter(remains).collect();
        if replicas.is_empty() {
            losses.without_replica.push(format!("{}-{index}", topic.name));
            replicas.clone_from(&before.replicas);
        } else if replicas != before.target() {
            losses.shrunk.push((topic.name.to_string(), index, before.target()));
        }
        let mut last_known_elr: Vec<_> = replicas.iter().copied().filter(was_in_sync).collect();
        if last_known_elr.is_empty() {
            losses.behind.push(format!("{}-{index}", topic.name));
            last_known_elr.clone_from(&replicas);
        }
        let directories =
            before.replicas.iter().zip(&before.directories).filter(|(id, _)| replicas.contains(id));
        let partition = Partition {
            last_known_elr,
            directories: directories.map(|(_, it)| *it).collect(),
            leader_epoch: LeaderEpoch(before.leader_epoch.0 + SKIPPED_EPOCHS),
            partition_epoch: PartitionEpoch(before.partition_epoch.0 + SKIPPED_EPOCHS),
            assigned_manually: before.assigned_manually,
            ..Partition::new(replicas, Vec::new(), before.min_insync_replicas)
        };
        records.push(PartitionSet { topic: topic.id, index, partition }.into());
    }
    let shrunk = BTreeSet::from_iter(losses.shrunk.iter().map(|(topic, ..)| topic.as_str()));
    for (deletion, _) in image.deletions().into_iter().filter(|(_, topic)| shrunk.contains(&*topic.name)) {
        records.push(TopicHidden(Deletion { has_lost_replicas: true, ..deletion.clone() }).into());
    }
    Decision { records, answer: losses }
}

/// Like [`allocate_producer_ids`], but skips the ids that the metadata may have forgotten in a restore.
///
/// The fixed part of the distance passes the ids that were counted on from here. The `random` part avoids those that a
/// forgotten skip from here has reached. Ids stay below 2^53, which every language can hold, for 500,000 skips.
pub fn allocate_distant_producer_ids(
    image: &Image,
    id: BrokerId,
    epoch: BrokerEpoch,
    random: u32,
) -> Result<Decision<i64>, Refusal> {
    let from = allocate_producer_ids(image, id, epoch)?.answer;
    let first = from + (1 << 32) + i64::from(random);
    let mut records = vec![ProducerIdsAllocated { next: first + PRODUCER_ID_BLOCK }.into()];
    // Otherwise a later mirror would count the skipped ids as given out, and forget the source's producers with them.
    if image.mirrors.shared_ids_below.is_none() {
        records.push(ProducerIdsMoved { from }.into());
    }
    Ok(Decision { records, answer: first })
}
