//! From a partition of an internal topic to the commands that bring its content into the group `coordination`.

use std::collections::{BTreeMap, BTreeSet};

use milena_group::{Committed, ImportCommand, ImportedPartition};
use milena_kraft::groups::{self, Group, Groups, OffsetKey};
use milena_kraft::shares::{ShareKey, SharePartition};
use milena_kraft::transactions::{Status, Transaction};
use milena_metadata::Image;
use milena_txn::{ImportedTransaction, Partitions, ProducerIdAndEpoch, State, TransactionVersion};

/// Approximate size of one command.
const COMMAND_BYTES: usize = 512 << 10;

/// What one partition of an internal topic holds.
#[derive(Debug, Clone, PartialEq)]
pub enum InternalState {
    /// Of `__consumer_offsets`.
    Groups(Groups),
    /// Of `__transaction_state`.
    Transactions(BTreeMap<String, Transaction>),
    /// Of `__share_group_state`.
    Shares(BTreeMap<ShareKey, SharePartition>),
}

/// The commands for `state`, to be applied in this order. `image` has the imported topics; what refers to others is
/// dropped, as Kafka does when a topic is deleted.
pub fn commands(state: &InternalState, image: &Image, now_ms: i64) -> Vec<ImportCommand> {
    let mut command = ImportCommand::default();
    match state {
        InternalState::Groups(found) => add_groups(&mut command, found, image, now_ms),
        InternalState::Transactions(found) => {
            for (id, transaction) in found.iter().filter(|(_, it)| it.status != Status::Dead) {
                let (key, value) = translate(transaction, image, now_ms).into_pair(id);
                command.add_pair(key, value);
            }
        }
        InternalState::Shares(found) => {
            for (key, it) in found {
                if it.start_offset >= 0 && image.partition(key.topic_id, key.partition).is_some() {
                    let start = (milena_group::TopicId(key.topic_id.0), key.partition, it.start_offset);
                    command.add_share_group(&key.group, vec![start], now_ms);
                }
            }
        }
    }
    command.split(COMMAND_BYTES)
}

fn add_groups(command: &mut ImportCommand, found: &Groups, image: &Image, now_ms: i64) {
    let pending = found.pending.iter().flat_map(|(id, it)| {
        it.offsets.iter().map(move |(key, committed)| (key, committed, (*id, it.producer_epoch)))
    });
    let mut pending: Vec<_> = pending.collect();
    pending.sort_by_key(|(key, committed, _)| (*key, committed.record_offset));
    let with_offsets = found.offsets.keys().chain(pending.iter().map(|(key, ..)| *key)).map(|key| &key.group);
    for name in found.groups.keys().chain(with_offsets).collect::<BTreeSet<_>>() {
        // The members are gone, which ends a generation.
        match found.groups.get(name) {
            Some(Group::Classic { protocol_type, generation, members, .. }) => {
                let protocol_type = Some(protocol_type.as_str()).filter(|it| !it.is_empty());
                let generation = generation.saturating_add(i32::from(*members > 0));
                command.add_classic_group(name, protocol_type, generation, now_ms);
            }
            Some(Group::Consumer { epoch }) => {
                command.add_consumer_group(name, epoch.saturating_add(1), now_ms)
            }
            Some(Group::Share { .. }) => command.add_share_group(name, Vec::new(), now_ms),
            Some(Group::Streams { .. }) => {
                command.add_classic_group(name, Some(milena_group::CONSUMER_PROTOCOL_TYPE), 0, now_ms);
            }
            None => command.add_classic_group(name, None, 0, now_ms),
        }
    }
    // Offsets of a share group would make a classic group of it.
    let takes_offsets = |key: &OffsetKey| !matches!(found.groups.get(&key.group), Some(Group::Share { .. }));
    for (key, committed) in found.offsets.iter().filter(|(key, _)| takes_offsets(key)) {
        if let Some((of, committed)) = offset(key, committed, image) {
            command.add_offset(&key.group, of, &committed);
        }
    }
    for of_partition in pending.chunk_by(|one, other| one.0 == other.0) {
        for (rank, (key, committed, producer)) in (0..).zip(of_partition) {
            if let Some((of, committed)) = offset(key, committed, image).filter(|_| takes_offsets(key)) {
                command.add_pending_offset(&key.group, of, &committed, *producer, rank);
            }
        }
    }
}

fn offset<'a>(
    key: &'a OffsetKey,
    it: &groups::Committed,
    image: &Image,
) -> Option<(ImportedPartition<'a>, Committed)> {
    let topic = image.topic(&key.topic).filter(|topic| it.topic_id.is_none_or(|id| id == topic.id))?;
    let topic_id = milena_group::TopicId(topic.id.0);
    let committed = Committed {
        offset: it.offset,
        leader_epoch: it.leader_epoch,
        metadata: it.metadata.clone(),
        commit_time_ms: it.commit_time_ms,
        // The largest time marks the copies of a mirror.
        expire_time_ms: it.expire_time_ms.map(|time| time.min(i64::MAX - 1)),
        is_start: false,
    };
    Some((ImportedPartition { topic_id, topic: &key.topic, partition: key.partition }, committed))
}

fn translate(it: &Transaction, image: &Image, now_ms: i64) -> ImportedTransaction {
    let state = match it.status {
        Status::Empty | Status::Dead => State::Empty,
        Status::Ongoing | Status::PrepareEpochFence => State::Ongoing,
        Status::PrepareCommit => State::PrepareCommit,
        Status::PrepareAbort => State::PrepareAbort,
        Status::CompleteCommit => State::CompleteCommit,
        Status::CompleteAbort => State::CompleteAbort,
    };
    // Partitions of `__consumer_offsets` drop out here. The last command of the import adds their groups.
    let mut partitions = Partitions::default();
    for (name, indexes) in it.partitions.iter().filter(|_| state == State::Ongoing || state.is_prepared()) {
        let Some(topic) = image.topic(name) else { continue };
        for index in indexes.iter().filter(|index| topic.partition(**index).is_some()) {
            partitions.insert(milena_txn::TopicId(topic.id.0), name, *index);
        }
    }
    let known = |number: i64| Some(number).filter(|it| *it >= 0);
    ImportedTransaction {
        producer: ProducerIdAndEpoch { producer_id: it.producer_id, epoch: it.producer_epoch },
        previous_producer_id: known(it.previous_producer_id),
        next_producer_id: known(it.next_producer_id),
        state,
        version: if it.client_version >= 2 { TransactionVersion::V2 } else { TransactionVersion::V0 },
        partitions,
        timeout_ms: it.timeout_ms,
        start_time_ms: known(it.start_time_ms).or((state == State::Ongoing).then_some(now_ms)),
        update_time_ms: it.update_time_ms,
    }
}
