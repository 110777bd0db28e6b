//! Start offsets that a mirror or a restore gives to share groups. They travel among the offsets of other groups.

use std::collections::{BTreeMap, BTreeSet};

use crate::command::Command;
use crate::groups::Groups;
use crate::offsets::messages::OffsetToCommit;
use crate::share::group::StartFrom;
use crate::share::messages::ChangeShareOffsets;
use crate::stored::command::Kind;
use crate::topic::TopicId;

/// About this many bytes of offsets are stored with one command.
const COMMAND_BYTES: usize = 256 << 10;

impl OffsetToCommit {
    /// In place of the leader epoch, it marks the start offset of a share group.
    pub const SHARE_START: i32 = i32::MIN;
}

impl Groups {
    /// The topics in which some group has an offset or a start offset.
    pub fn read_topics(&self) -> BTreeSet<TopicId> {
        self.entries.values().flat_map(|it| it.offsets.keys().copied().chain(it.share_topic_ids())).collect()
    }

    /// Whether a group would take this offset or start offset, because it is not used here.
    pub fn takes_copy(&self, group: &str, it: &OffsetToCommit) -> bool {
        match it.leader_epoch {
            OffsetToCommit::SHARE_START => self.takes_share_starts(group, it.topic_id),
            _ => self.takes_copies(group, it.topic_id),
        }
    }

    /// Whether a group has this offset or start offset.
    pub fn has_copy(&self, group: &str, it: &OffsetToCommit) -> bool {
        match it.leader_epoch {
            OffsetToCommit::SHARE_START => self
                .share_start(group, it.topic_id, it.partition)
                .is_some_and(|start| start.from == StartFrom::Offset(it.offset)),
            epoch => self.offset(group, it.topic_id, it.partition).is_some_and(|stored| {
                (stored.offset, stored.leader_epoch, &stored.metadata) == (it.offset, epoch, &it.metadata)
            }),
        }
    }

    /// The commands that store offsets of another cluster, except for groups that are used here.
    pub fn copy_commands(&self, time_ms: i64, offsets: Vec<(String, OffsetToCommit)>) -> Vec<Command> {
        let (mut offsets, mut commands) = (offsets.into_iter().peekable(), Vec::new());
        while offsets.peek().is_some() {
            let (mut groups, mut shares, mut bytes) =
                (BTreeMap::<_, Vec<_>>::new(), BTreeMap::<_, Vec<_>>::new(), 0);
            while let Some((group, it)) = offsets.next_if(|_| bytes < COMMAND_BYTES) {
                bytes += group.len() + it.topic.len() + it.metadata.len() + 48;
                if it.leader_epoch != OffsetToCommit::SHARE_START {
                    groups.entry(group).or_default().push(it);
                } else if self.takes_share_starts(&group, it.topic_id) {
                    shares.entry(group).or_default().push((it.topic_id, it.partition, it.offset));
                }
            }
            commands.extend((!groups.is_empty()).then(|| Command::copy_offsets(time_ms, groups)));
            commands.extend(shares.into_iter().map(|(group, altered)| {
                Command(Kind::ChangeShareOffsets(
                    ChangeShareOffsets { group, creates_group: true, altered, deleted: Vec::new() }
                        .into_stored(time_ms),
                ))
            }));
        }
        commands
    }
}
