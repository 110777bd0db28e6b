//! The topic `__share_group_state`: where each share group stands in each partition.

use std::collections::BTreeMap;

use bytes::Bytes;
use milena_records::BatchHeader;
use milena_wire::Uuid;

use crate::batch::{for_each_record, required};
use crate::codec::{Reader, Writer, messages};
use crate::{Entry, Error, Fault};

pub const TOPIC: &str = "__share_group_state";

// Types of records: the number with which a key begins.
const SNAPSHOT: i16 = 0;
const UPDATE: i16 = 1;
/// The states of records that are never delivered again: acknowledged and archived.
const DONE: [i8; 2] = [2, 4];

/// A share group in one partition.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ShareKey {
    pub group: String,
    pub topic_id: Uuid,
    pub partition: i32,
}

impl ShareKey {
    /// The text whose hash chooses the partition of the topic.
    pub fn coordinator_key(&self) -> String {
        format!("{}:{}:{}", self.group, self.topic_id, self.partition)
    }
}

/// Where a share group stands.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SharePartition {
    /// Grows when an operator sets the start offset.
    pub state_epoch: i32,
    /// All records before it are done; -1 if the group has not begun.
    pub start_offset: i64,
    /// Stored ranges of records that reach the start offset or lie behind it. They may overlap. Not written.
    pub ranges: usize,
}

impl SharePartition {
    /// The record that sets this start offset. `None` if the group id has 32 KiB or more.
    pub fn to_entry(&self, key: &ShareKey, now_ms: i64) -> Option<Entry> {
        let ShareKey { group, topic_id, partition } = key.clone();
        let value = Snapshot {
            state_epoch: self.state_epoch,
            start_offset: self.start_offset,
            create_time_ms: now_ms,
            write_time_ms: now_ms,
            delivery_complete_count: 0,
            ..Default::default()
        };
        let key = Writer::numbered(SNAPSHOT, false, &Key { group, topic_id, partition })?;
        Some(Entry { key: Some(key), value: Writer::numbered(0, true, &value)? })
    }
}

/// Reads one partition of the topic.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SharesFold(BTreeMap<ShareKey, Snapshot>);

impl SharesFold {
    /// Takes the next whole batch.
    ///
    /// # Errors
    /// If the batch is damaged or has an unknown record. The fold is of no use afterwards.
    pub fn apply(&mut self, header: &BatchHeader, batch: &Bytes) -> Result<(), Error> {
        for_each_record(header, batch, |record| {
            let mut key = Reader::new(required(record.key, "key")?);
            let kind: i16 = key.get()?;
            if !matches!(kind, SNAPSHOT | UPDATE) || header.is_control() {
                return Err(Fault::UnknownRecord { family: TOPIC, key: kind.into() });
            }
            let Key { group, topic_id, partition } = key.whole("the key of a share partition")?;
            let key = ShareKey { group, topic_id, partition };
            match (kind, record.value) {
                (SNAPSHOT, Some(value)) => {
                    drop(self.0.insert(key, Reader::value(value, "ShareSnapshotValue", 0, 0)?))
                }
                (SNAPSHOT, None) => drop(self.0.remove(&key)),
                (_, Some(value)) => self.update(key, Reader::value(value, "ShareUpdateValue", 0, 0)?),
                (_, None) => {}
            }
            Ok(())
        })
    }

    /// The content of the partition.
    pub fn finish(self) -> BTreeMap<ShareKey, SharePartition> {
        let partition = |Snapshot { state_epoch, start_offset, ranges, .. }| {
            let start_offset = first_undone(start_offset, &ranges);
            let ranges = ranges.iter().filter(|range| range.last >= start_offset).count();
            SharePartition { state_epoch, start_offset, ranges }
        };
        self.0.into_iter().map(|(key, snapshot)| (key, partition(snapshot))).collect()
    }

    fn update(&mut self, key: ShareKey, update: Update) {
        let state = self.0.entry(key).or_default();
        if update.start_offset != -1 {
            state.start_offset = update.start_offset;
        }
        state.ranges.extend(update.ranges);
        state.ranges.retain(|range| range.last >= state.start_offset);
    }
}

/// Kafka stores an acknowledgement together with the start offset from before it.
fn first_undone(stored_start: i64, ranges: &[Range]) -> i64 {
    let mut done: Vec<_> = ranges.iter().filter(|range| DONE.contains(&range.delivery_state)).collect();
    done.sort_by_key(|range| range.first);
    done.iter().fold(stored_start, |start, range| match (range.first..=range.last).contains(&start) {
        true => range.last.saturating_add(1),
        false => start,
    })
}

messages! {
    struct Key { group: String, topic_id: Uuid, partition: i32 }
    struct Snapshot {
        snapshot_epoch: i32,
        state_epoch: i32,
        leader_epoch: i32,
        start_offset: i64 = -1,
        create_time_ms: i64,
        write_time_ms: i64,
        ranges: Vec<Range>,
    } + tagged {
        0 => delivery_complete_count: i32 = -1,
    }
    struct Update { snapshot_epoch: i32, leader_epoch: i32, start_offset: i64, ranges: Vec<Range> }
    struct Range { first: i64, last: i64, delivery_state: i8, delivery_count: i16 }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn start_moves_over_records_that_are_done_up_to_the_first_that_is_not() {
        for (stored, ranges, want) in [
            (30, &[(30, 34, 2)][..], 35),
            (30, &[(35, 36, 4), (28, 34, 2)], 37),
            (30, &[(30, 31, 2), (32, 32, 0), (33, 40, 2)], 32),
            (30, &[(31, 34, 2)], 30),
            (-1, &[(0, 4, 2)], -1),
        ] {
            let range =
                |&(first, last, delivery_state)| Range { first, last, delivery_state, delivery_count: 1 };
            assert_eq!(
                first_undone(stored, &ranges.iter().map(range).collect::<Vec<_>>()),
                want,
                "{ranges:?}"
            );
        }
    }
}
