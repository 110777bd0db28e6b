//! Logs that may have lost their ends, so that new records get the offsets of records that groups have read.
//!
//! A leader that may lack committed records is [recovering](Partition::recovering), and serves no client. The command
//! that ends its recovery also notes where its log ends. The group coordinator lowers the offsets beyond that end, and then
//! removes the note. So producers do not wait for the coordinator, and no crash forgets a loss.

use milena_records::{LeaderEpoch, Offset};
use milena_wire::Uuid;

use crate::decide::Decision;
use crate::decide::recovery::SKIPPED_EPOCHS;
use crate::election::PartitionChange;
use crate::mirror::MirrorState;
use crate::records::{NoteSet, PartitionSet};
use crate::{BrokerId, Image, Partition, Record, Topic};

/// A log that may have been longer before a leader epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LostEnd {
    /// Stored id of the topic.
    pub topic: Uuid,
    /// Number of the partition.
    pub index: i32,
    /// The first leader epoch after the loss.
    pub leader_epoch: LeaderEpoch,
    /// The log end offset at the start of that epoch.
    pub end: Offset,
}

impl Image {
    /// The losses that the group coordinator has not handled yet.
    pub fn lost_ends(&self) -> impl Iterator<Item = LostEnd> {
        self.lost_ends.values().copied()
    }

    /// That of one partition.
    pub fn lost_end(&self, topic: Uuid, index: i32) -> Option<&LostEnd> {
        self.lost_ends.get(&(topic, index))
    }
}

/// Adds to a decision about a fenced broker: it recovers those partitions that wait for it alone, and whose logs it `doubts`.
/// Such an election is not unclean, because no other replica has more.
pub fn recover_doubtful(
    image: &Image,
    id: BrokerId,
    doubts: impl Fn(&Topic, i32) -> bool,
    decision: &mut Decision<()>,
) {
    if image.broker(id).is_none() {
        return;
    }
    let image = decision.preview(image);
    let waits = |it: &Partition| it.leader.is_none() && it.elr == [id] && !it.recovering;
    for topic in image.stored_topics().filter(|it| !is_mirrored(&image, it.id)) {
        for (index, before) in topic.iter().filter(|(index, it)| waits(it) && doubts(topic, *index)) {
            let change = PartitionChange { recovering: true, ..PartitionChange::new(before, &|_| false) };
            let set = change.build().map(|partition| PartitionSet { topic: topic.id, index, partition });
            decision.records.extend(set.map(Record::from));
        }
    }
}

/// Raises the leader epochs in `records` past those that were used after a backup was made. Running clients ignore metadata
/// with a lower epoch than they have seen.
pub fn skip_epochs(image: &Image, records: &mut [Record]) {
    for record in records {
        if let Record::PartitionSet(PartitionSet { topic, partition, .. }) = record
            && !is_mirrored(image, *topic)
        {
            partition.leader_epoch.0 = partition.leader_epoch.0.saturating_add(SKIPPED_EPOCHS);
        }
    }
}

/// The notes that belong into the same command as `records`. `end_of` returns the log end of a partition's leader, if it
/// is in doubt. It counts for the partitions that have a leader and do not recover after the command.
pub fn note(image: &Image, records: &[Record], end_of: impl Fn(Uuid, i32) -> Option<Offset>) -> Vec<Record> {
    let note = |record: &Record| {
        let Record::PartitionSet(PartitionSet { topic, index, partition }) = record else { return None };
        let serves = partition.leader.is_some() && !partition.recovering && !is_mirrored(image, *topic);
        let end = end_of(*topic, *index).filter(|_| serves)?;
        // The coordinator may not have handled an earlier loss.
        let end = image.lost_end(*topic, *index).map_or(end, |earlier| earlier.end.min(end));
        Some(
            NoteSet::LostEnd(LostEnd {
                topic: *topic,
                index: *index,
                leader_epoch: partition.leader_epoch,
                end,
            })
            .into(),
        )
    };
    records.iter().filter_map(note).collect()
}

/// Removes the notes of handled losses, unless their logs have lost records again.
pub fn forget(image: &Image, handled: &[LostEnd]) -> Decision<()> {
    let unchanged = handled.iter().filter(|it| image.lost_end(it.topic, it.index) == Some(it));
    let records = unchanged.map(|it| NoteSet::LostEndHandled { topic: it.topic, index: it.index }.into());
    Decision { records: records.collect(), answer: () }
}

/// A mirror copies lost records again at the same offsets.
pub(super) fn is_mirrored(image: &Image, topic: Uuid) -> bool {
    image.mirrors().topic(topic).is_some_and(|it| it.state != MirrorState::Promoted)
}
