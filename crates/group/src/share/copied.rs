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

/// What an offset of another cluster means to its group.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum OffsetKind {
    /// The group has committed it.
    #[default]
    Committed,
    /// It is the start offset of a share group, which has no leader epoch and no metadata.
    ShareStart,
    /// It has expired, and comes back if the group does.
    Expired,
    /// The group has never committed, and a member has begun there.
    Start,
}

impl Groups {
    /// The topics in which some group has an offset or a start offset.
    pub fn read_topics(&self) -> BTreeSet<TopicId> {
        let mut ids = BTreeSet::new();
        self.entries
            .values()
            .for_each(|it| ids.extend(it.offsets.keys().copied().chain(it.share_topic_ids())));
        ids
    }

    /// Whether a group would take such offsets of a topic, because it is not used here.
    pub fn takes_copy(&self, group: &str, kind: OffsetKind, topic: TopicId) -> bool {
        match kind {
            OffsetKind::ShareStart => self.takes_share_starts(group, topic),
            OffsetKind::Committed => self.takes_copies(group, topic),
            OffsetKind::Expired | OffsetKind::Start => self.takes_copies_if_empty(group, topic),
        }
    }

    /// Whether a group has this offset or start offset.
    pub fn has_copy(&self, group: &str, kind: OffsetKind, it: &OffsetToCommit) -> bool {
        match kind {
            OffsetKind::ShareStart => self
                .share_start(group, it.topic_id, it.partition)
                .is_some_and(|start| start.from == StartFrom::Offset(it.offset)),
            OffsetKind::Expired | OffsetKind::Start => self.has_unlisted_copy(group, it),
            OffsetKind::Committed => self.offset(group, it.topic_id, it.partition).is_some_and(|stored| {
                (stored.offset, stored.leader_epoch, &stored.metadata)
                    == (it.offset, it.leader_epoch, &it.metadata)
            }),
        }
    }

    /// The commands that store offsets of another cluster, except for groups that are used here.
    pub fn copy_commands(
        &self,
        time_ms: i64,
        offsets: Vec<(String, OffsetKind, OffsetToCommit)>,
    ) -> Vec<Command> {
        let (mut offsets, mut commands) = (offsets.into_iter().peekable(), Vec::new());
        while offsets.peek().is_some() {
            let [mut committed, mut expired, mut starts] = [const { BTreeMap::<_, Vec<_>>::new() }; 3];
            let (mut shares, mut bytes) = (BTreeMap::<_, Vec<_>>::new(), 0);
            while let Some((group, kind, it)) = offsets.next_if(|_| bytes < COMMAND_BYTES) {
                bytes += group.len() + it.topic.len() + it.metadata.len() + 48;
                match kind {
                    OffsetKind::Committed => committed.entry(group).or_default().push(it),
                    OffsetKind::Expired => expired.entry(group).or_default().push(it),
                    OffsetKind::Start => starts.entry(group).or_default().push(it),
                    OffsetKind::ShareStart if self.takes_share_starts(&group, it.topic_id) => {
                        shares.entry(group).or_default().push((it.topic_id, it.partition, it.offset));
                    }
                    OffsetKind::ShareStart => {}
                }
            }
            let kinds: [fn(_) -> _; _] = [Kind::CopyOffsets, Kind::CopyExpired, Kind::CopyStarts];
            let copies = kinds.into_iter().zip([committed, expired, starts]).filter(|it| !it.1.is_empty());
            commands.extend(copies.map(|(kind, groups)| Command::copy(kind, time_ms, groups)));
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
