//! Chooses where groups go on. Partitions are uploaded at different times, so the newest offsets may count input as done
//! whose output is lost. The offsets come from the newest backup of which all partitions have been uploaded.

use std::collections::{BTreeMap, BTreeSet};

use std::sync::Arc;

use milena_transfer::Kind;
use milena_wire::Uuid;

use super::Survey;
use crate::backup::{Backup, GroupOffset, topic_id};
use crate::{Store, TierError};

/// Where a group goes on in a partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Position {
    pub group: String,
    /// Whether it is a share group.
    pub is_share: bool,
    /// Whether it has had members that subscribe.
    pub subscribes: bool,
    pub is_expired: bool,
    /// Whether it has never committed.
    pub is_start: bool,
    /// Id and name of the topic.
    pub topic: (Uuid, String),
    pub partition: i32,
    /// The next offset to read.
    pub offset: i64,
    /// What the group has committed with it.
    pub metadata: String,
}

impl Survey {
    pub(super) async fn place_groups(
        &mut self,
        store: &dyn Store,
        takes_latest: bool,
    ) -> Result<(), TierError> {
        let newest = self.restore.backup.clone();
        let settled = if takes_latest { Some(newest.clone()) } else { self.settled(store).await? };
        let (earlier, mut notes) = (settled.as_ref().map(by_place).unwrap_or_default(), BTreeSet::new());
        let (mut starts, earlier_starts) =
            (log_starts(&newest), settled.as_ref().map(log_starts).unwrap_or_default());
        for (place @ (group, is_share, id, partition), last) in by_place(&newest) {
            if self.restore.old.topic_by_id(id).is_none() {
                continue;
            }
            let (topic, restored) = (self.name(id).to_owned(), self.offsets(id, partition));
            let taken = earlier.get(&place).map(|it| if it.offset < last.offset { *it } else { last });
            let wanted = taken
                .map_or(0, |it| it.offset)
                .max(earlier_starts.get(&(id, partition)).copied().unwrap_or(0));
            let offset = wanted.max(restored.start).min(last.offset).min(restored.end);
            if settled.is_some() && wanted < offset {
                notes.insert(format!("input of group {group} that was deleted, and whose output may be missing: offsets {wanted} to {} of {topic}-{partition}", offset - 1));
            }
            if offset < last.offset.min(restored.end) {
                starts.entry((id, partition)).and_modify(|it| *it = offset.min(*it));
                notes.insert(format!("the latest progress of group {group} in {topic}; it repeats records whose output may be missing"));
            } else if offset < last.offset {
                notes
                    .insert(format!("records of {topic} that group {group} had read; it goes on at the end"));
            }
            let metadata = taken.map(|it| it.metadata.clone()).unwrap_or_default();
            self.positions.push(Position {
                group: group.clone(),
                is_share,
                subscribes: last.subscribes,
                is_expired: last.is_expired,
                is_start: last.is_start,
                topic: (id, topic),
                partition,
                offset,
                metadata,
            });
        }
        // Deleted records come back only for the groups that repeat them.
        for (place, stored) in &mut self.restore.partitions {
            let pointer = Arc::make_mut(&mut stored.pointer);
            pointer.start.0 = starts.get(place).copied().unwrap_or(0).clamp(pointer.start.0, pointer.end.0);
        }
        if !self.positions.is_empty()
            && settled.as_ref().is_some_and(|it| it.0.details.is_none() || !self.has_output_of(it))
        {
            notes.insert(
                "output of jobs, whose offsets may be newer than the records; move these groups back"
                    .to_owned(),
            );
        }
        self.left_out.extend(notes.into_iter().map(|it| (Kind::Offsets, it)));
        self.offsets_ms = settled.map(|it| it.time_ms());
        Ok(())
    }

    async fn settled(&self, store: &dyn Store) -> Result<Option<Backup>, TierError> {
        let (mut found, mut earlier) = (Some(self.restore.backup.clone()), self.earlier.iter());
        while !found.as_ref().is_some_and(|it| self.has_output_of(it)) {
            let Some(key) = earlier.next() else { return Ok(None) };
            found = Backup::read(store, key).await?;
        }
        Ok(found)
    }

    fn has_output_of(&self, backup: &Backup) -> bool {
        backup.is_within(|topic, index| {
            self.restore.old.tiers().folder_of(topic).map(|_| self.offsets(topic, index).end)
        })
    }
}

fn log_starts(backup: &Backup) -> BTreeMap<(Uuid, i32), i64> {
    backup
        .0
        .details
        .iter()
        .flat_map(|it| &it.ends)
        .map(|it| ((topic_id(&it.topic), it.partition), it.start))
        .collect()
}

/// By group, whether that is a share group, topic and partition.
fn by_place(backup: &Backup) -> BTreeMap<(&String, bool, Uuid, i32), &GroupOffset> {
    let shares = backup.0.details.iter().flat_map(|it| &it.share_starts).map(|it| (true, it));
    let all = backup.0.offsets.iter().map(|it| (false, it)).chain(shares);
    all.map(|(is_share, it)| ((&it.group, is_share, topic_id(&it.topic), it.partition), it)).collect()
}
