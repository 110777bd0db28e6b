//! A share group as a value: its members, and where it starts in each partition.
//!
//! The progress since the start is not here. The partition leaders keep it in the Raft group `share`, under the state epoch
//! of the start. So one entry of this log deletes a group or moves its offsets, and makes all earlier progress void.

use std::collections::BTreeMap;

use milena_bug_switches::{Bug, is_on};

use crate::epochs::group::{EpochGroup, FIRST_EPOCH};
use crate::stored;
use crate::topic::TopicId;

/// The name of the only assignor of share groups.
pub const SHARE_ASSIGNOR: &str = "simple";

#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct ShareGroup {
    pub members: EpochGroup,
    pub topics: BTreeMap<TopicId, stored::ShareTopic>,
}

/// Where a share group starts in a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ShareStart {
    /// Log index of the entry that chose it.
    pub state_epoch: u64,
    pub from: StartFrom,
}

/// How the leader of a partition finds a group's start offset.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StartFrom {
    /// By `share.auto.offset.reset`.
    Setting,
    /// At the log start: the partition was added after the group got its start, and `latest` would skip its first records.
    Beginning,
    /// An operator has chosen it.
    Offset(i64),
}

impl stored::ShareTopic {
    pub(crate) fn start(&self, partition: i32) -> Option<ShareStart> {
        if let Ok(at) = self.position(partition) {
            let stored::ChosenStart { state_epoch, offset, .. } = self.chosen[at];
            return Some(ShareStart { state_epoch, from: StartFrom::Offset(offset) });
        }
        let is_added = partition >= self.first_partitions && !is_on(Bug::StartAddedPartitionAtLatest);
        let from = if is_added { StartFrom::Beginning } else { StartFrom::Setting };
        (self.state_epoch > 0).then_some(ShareStart { state_epoch: self.state_epoch, from })
    }

    /// The partitions that are known to be older than the group's first start. Copied offsets come without their count.
    pub(crate) fn known_partitions(&self) -> Option<i32> {
        Some(self.first_partitions).filter(|it| *it > 0).or(self.chosen.last().map(|it| it.partition + 1))
    }

    pub(crate) fn choose(&mut self, start: stored::ChosenStart) {
        match self.position(start.partition) {
            Ok(at) => self.chosen[at] = start,
            Err(at) => self.chosen.insert(at, start),
        }
    }

    fn position(&self, partition: i32) -> Result<usize, usize> {
        self.chosen.binary_search_by_key(&partition, |it| it.partition)
    }
}

/// The header of a share group before its first member.
pub(crate) fn first_header() -> stored::ConsumerGroupHeader {
    let epoch = FIRST_EPOCH;
    stored::ConsumerGroupHeader {
        group_epoch: epoch,
        assignment_epoch: epoch,
        is_share_group: true,
        ..Default::default()
    }
}
