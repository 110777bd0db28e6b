//! What an export to Apache Kafka reads beyond the committed offsets.

use crate::groups::Groups;
use crate::{Committed, GroupType, TopicId};

impl Groups {
    /// Id, type, protocol type, and generation or group epoch of every group.
    pub fn generations(&self) -> impl Iterator<Item = (&str, GroupType, &str, i32)> {
        self.memberships().map(|(group, it)| (group, it.group_type(), it.protocol_type(), it.generation()))
    }

    /// The offsets of open transactions, oldest first: group, topic id, partition, producer id and epoch, offset.
    pub fn all_pending(&self) -> impl Iterator<Item = (&str, TopicId, i32, (i64, i16), &Committed)> {
        let of_groups =
            self.entries.iter().flat_map(|(group, it)| it.pending.iter().map(move |it| (group, it)));
        let mut all: Vec<_> = of_groups.collect();
        all.sort_by_key(|(_, (_, pending))| pending.index);
        all.into_iter().map(|(group, (&(topic, partition, producer), pending))| {
            (group, topic, partition, (producer, pending.producer_epoch()), &pending.committed)
        })
    }
}
