//! `milena group reset-offsets --undo`

use std::collections::BTreeMap;

use milena_admin::failure::{Failure, Outcome};
use milena_admin::group_offsets::{self, Committed, OffsetKind};
use milena_admin::{TopicPartition, counted, time, undo};
use milena_client::Client;
use milena_reports::undo::KeptOffset;
use milena_tool_common::output::complain;

/// The offsets that a group had before some changes.
pub(super) struct Undo {
    is_share_group: bool,
    offsets: BTreeMap<TopicPartition, KeptOffset>,
}

impl Undo {
    /// Goes back before the latest `count` changes, and lists all that the cluster has kept. If `only` names
    /// partitions, changes of others do not count.
    pub async fn plan(
        client: &Client,
        group: &str,
        count: Option<usize>,
        only: &[TopicPartition],
    ) -> Outcome<Self> {
        let mut changes = undo::offset_changes(client, group).await?;
        if !only.is_empty() {
            changes.retain_mut(|change| {
                change.offsets.retain(|it| only.contains(&TopicPartition::new(&it.topic, it.partition)));
                change.left_out = 0;
                !change.offsets.is_empty()
            });
        }
        let count = count.unwrap_or_else(|| changes.iter().position(|it| !it.is_progress).unwrap_or(0) + 1);
        for (number, it) in (1..).zip(&changes) {
            let (when, partitions) =
                (time::rfc3339(it.time_ms), counted(it.offsets.len() + it.left_out, "partition"));
            let chosen = if number == count { " (chosen)" } else { "" };
            complain!("--undo={number} goes back before {when}: {}, {partitions}{chosen}", it.change);
        }
        let Some(undone @ [.., oldest]) = changes.get(..count) else {
            return Err(Failure::new(format!("group {group} has {} to undo", counted(changes.len(), "change")))
                .hint("resets and deletions are kept for milena.undo.ms, and commits of members not at all; --to @TIME goes by the records"));
        };
        let is_share_group = oldest.is_share_group;
        let undone = undone.iter().filter(|it| it.is_share_group == is_share_group);
        // Of several offsets of a partition the oldest comes last, and stays.
        let offsets = undone
            .clone()
            .flat_map(|it| &it.offsets)
            .map(|it| (TopicPartition::new(&it.topic, it.partition), it.clone()));
        let offsets = BTreeMap::from_iter(offsets);
        let why = "are of topics that are deleted, or that you may not describe";
        if offsets.is_empty() {
            return Err(Failure::new(format!("all these offsets {why}")).hint("restore the topics first"));
        }
        if undone.clone().any(|it| it.left_out > 0) {
            complain!("warning: some offsets are left out: they {why}");
        }
        Ok(Self { is_share_group, offsets })
    }

    /// The offset of each partition; -1 where the group had none.
    pub fn numbers(&self) -> BTreeMap<TopicPartition, i64> {
        self.offsets.iter().map(|(at, it)| (at.clone(), it.offset)).collect()
    }

    pub async fn write(self, client: &Client, group: &str) -> Outcome {
        if self.is_share_group {
            return Ok(OffsetKind::ShareStart.write(client, group, &self.numbers()).await?);
        }
        // One request, so that it can be undone as one. To clients an offset of -1 is none.
        let offsets = self.offsets.into_iter().map(|(at, it)| {
            (at, (Committed { offset: it.offset, leader_epoch: Some(it.leader_epoch) }, it.metadata))
        });
        Ok(group_offsets::commit_with_metadata(client, group, offsets.collect()).await?)
    }
}
