//! Data directories that fail while a broker runs, or are missing when it restarts (KIP-112, KIP-858).
//!
//! A replica that is lost is marked in its partition's record: see [`Partition::is_lost`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use milena_config::BrokerConfig;
use milena_records::LeaderEpoch;
use milena_wire::Uuid;

use super::Decision;
use super::brokers::{Registration, changes, check_epoch};
use crate::election::PartitionChange;
use crate::records::PartitionSet;
use crate::{BrokerEpoch, BrokerId, Image, Partition, PartitionEpoch, Record, Refusal};

/// Removes the replicas in a failed directory from their ISRs and elects other leaders, in one step. The replicas also
/// leave the ELR, because a device error may have lost the last writes. They return after a restart, when the broker
/// has checked what is on disk.
pub fn lose(
    image: &Image,
    config: &BrokerConfig,
    id: BrokerId,
    epoch: BrokerEpoch,
    replicas: &BTreeSet<(Uuid, i32)>,
) -> Result<Decision<()>, Refusal> {
    check_epoch(image, id, epoch)?;
    let is_active = |other: BrokerId| image.is_active(other);
    let concerned = |topic, index, partition: &Partition| {
        partition.replicas.contains(&id) && !partition.is_lost(id) && replicas.contains(&(topic, index))
    };
    let records = changes(image, config, concerned, |change| take_out(change, id), &is_active);
    Ok(Decision { records, answer: () })
}

/// Handles logs that a broker found damaged before it was unfenced. Those replicas are no longer eligible to lead, and
/// the broker copies them again once another replica leads. A partition's only copy is left for an operator to restore.
pub fn found_damaged(
    image: &Image,
    config: &BrokerConfig,
    id: BrokerId,
    epoch: BrokerEpoch,
    damaged: &BTreeSet<(Uuid, i32)>,
) -> Result<Decision<()>, Refusal> {
    check_epoch(image, id, epoch)?;
    let is_active = |other: BrokerId| other != id && image.is_active(other);
    let concerned = |topic, index, partition: &Partition| {
        partition.replicas.len() > 1 && partition.replicas.contains(&id) && damaged.contains(&(topic, index))
    };
    let change = |change: &mut PartitionChange<'_>| match change.before.leader {
        Some(leader) if leader != id => change.unclean_shutdown = Some(id),
        _ => take_out(change, id),
    };
    Ok(Decision { records: changes(image, config, concerned, change, &is_active), answer: () })
}

/// Handles corrupt batches that a broker found in these logs. If enough other replicas are in sync, the broker leaves
/// the ISR and copies the log again. Otherwise a leader stays in the ISR and only hands over leadership: the new leader
/// may have those batches for a replica that is catching up. It does so only once, because the other copy may be
/// corrupt too; `true` means that it has already tried. The rest of the log stays readable.
pub fn found_corrupt(
    image: &Image,
    config: &BrokerConfig,
    id: BrokerId,
    epoch: BrokerEpoch,
    corrupt: &BTreeMap<(Uuid, i32), bool>,
) -> Result<Decision<()>, Refusal> {
    check_epoch(image, id, epoch)?;
    let is_active = |other: BrokerId| other != id && image.is_active(other);
    let is_enough = |partition: &Partition| {
        let others = partition.isr.iter().filter(|member| is_active(**member)).count();
        others >= partition.effective_min_isr().max(1)
    };
    let concerned = |topic, index, partition: &Partition| {
        partition.leader == Some(id)
            && corrupt.get(&(topic, index)).is_some_and(|has_tried| !has_tried || is_enough(partition))
            && partition.isr.iter().any(|member| is_active(*member))
    };
    let change = |change: &mut PartitionChange<'_>| {
        if is_enough(change.before) {
            step_out(change, id);
        }
    };
    let mut records = changes(image, config, concerned, change, &is_active);
    for &(topic, index) in corrupt.keys() {
        let follows = |it: &&Arc<Partition>| {
            it.leader.is_some_and(|leader| leader != id)
                && (is_enough(it) || !(it.isr.contains(&id) || it.elr.contains(&id)))
        };
        let Some(before) = image.stored_partition(topic, index).filter(follows) else { continue };
        records.push(remove_follower((topic, index, before), id, &is_active));
    }
    Ok(Decision { records, answer: () })
}

/// Elects other leaders for a broker whose disk has stalled, and takes it out of its ISRs. It is not fenced. It stays in an
/// ISR whose `sound` replicas are fewer than `min.insync.replicas`, or no majority: such pauses are too usual to leave
/// one copy. Even there another replica leads, from which a third one can catch up.
pub fn stalled(
    image: &Image,
    config: &BrokerConfig,
    id: BrokerId,
    sound: impl Fn(BrokerId) -> bool,
) -> Decision<()> {
    let is_active = |other: BrokerId| other != id && image.is_active(other) && sound(other);
    let leaves = |partition: &Partition| {
        let others = || partition.isr.iter().filter(|member| is_active(**member)).count();
        partition.isr.contains(&id)
            && !partition.recovering
            && others() >= partition.effective_min_isr().max(partition.replicas.len() / 2 + 1)
    };
    let hands_over = |_, _, partition: &Partition| {
        partition.leader == Some(id) && !partition.recovering && partition.isr.iter().any(|it| is_active(*it))
    };
    let change = |change: &mut PartitionChange<'_>| {
        if leaves(change.before) {
            step_out(change, id);
        }
    };
    let mut records = changes(image, config, hands_over, change, &is_active);
    let is_alive = |other| image.is_active(other);
    for topic in image.stored_topics() {
        let followed =
            topic.iter().filter(|(_, it)| it.leader.is_some_and(|leader| leader != id) && leaves(it));
        records.extend(followed.map(|(index, it)| remove_follower((topic.id, index, it), id, &is_alive)));
    }
    Decision { records, answer: () }
}

fn remove_follower(
    (topic, index, before): (Uuid, i32, &Partition),
    id: BrokerId,
    is_active: &dyn Fn(BrokerId) -> bool,
) -> Record {
    let mut change = PartitionChange::new(before, is_active);
    step_out(&mut change, id);
    // The new epoch makes the leader forget how far the follower had fetched.
    let partition = Partition {
        leader_epoch: LeaderEpoch(before.leader_epoch.0 + 1),
        partition_epoch: PartitionEpoch(before.partition_epoch.0 + 1),
        ..change.build().unwrap_or_else(|| before.clone())
    };
    Record::PartitionSet(PartitionSet { topic, index, partition })
}

/// The records that follow the registration `decided` for the broker's lost replicas. The broker either has a replica
/// again, or recreates it empty if another broker leads. Until then an absent replica stays marked as lost: a leader
/// with an empty log would make the followers truncate theirs.
pub(super) fn register(
    image: &Image,
    config: &BrokerConfig,
    request: &Registration,
    decided: &Decision<()>,
) -> Vec<Record> {
    let id = request.id;
    if request.absent.is_empty() && !image.all_partitions().any(|(_, _, it)| it.is_lost(id)) {
        return Vec::new();
    }
    let image = &decided.preview(image);
    let is_lost = |topic: Uuid, index: i32, partition: &Partition| {
        partition.leader.is_none()
            && partition.replicas.contains(&id)
            && request.absent.contains(&(topic, index))
    };
    let is_active = |other: BrokerId| other != id && image.is_active(other);
    let concerned =
        |topic, index, partition: &Partition| partition.is_lost(id) != is_lost(topic, index, partition);
    let change = |change: &mut PartitionChange<'_>| match change.before.is_lost(id) {
        true => change.lost.retain(|it| *it != id),
        false => take_out(change, id),
    };
    changes(image, config, concerned, change, &is_active)
}

fn take_out(change: &mut PartitionChange<'_>, id: BrokerId) {
    change.lost.push(id);
    step_out(change, id);
}

fn step_out(change: &mut PartitionChange<'_>, id: BrokerId) {
    change.isr.retain(|member| *member != id);
    change.unclean_shutdown = Some(id);
}
