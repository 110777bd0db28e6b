//! Follows the deletion of offsets. An application that was reset so would otherwise find its old offsets after a
//! failover, but not its old state.

use std::collections::BTreeSet;

use milena_group::OffsetKind;
use milena_metadata::mirror::Mirror;
use milena_reports::unlisted::UnlistedQuery;
use milena_wire::Uuid;
use milena_wire::offset_fetch::OffsetFetchResponsePartition;

use super::Supervisor;
use crate::error::MirrorError;
use crate::source::{Source, SourceGroups, Unlisted};

impl Supervisor<'_> {
    /// Adds the offset -1, which means none, for each copied offset that the source no longer has. A list of groups can
    /// be incomplete, so the group's coordinator must confirm that.
    pub(super) async fn add_deleted_offsets(
        &self,
        source: &Source,
        mirror: &Mirror,
        groups: &mut SourceGroups,
    ) -> Result<(), MirrorError> {
        let missing = self.missing_offsets(mirror, groups);
        let names: BTreeSet<String> = missing.iter().map(|it| it.0.clone()).collect();
        for name in names {
            let mut now = SourceGroups::default();
            source.add_group(name.clone(), &mut now).await?;
            if now.unsettled.is_some() || !now.refused.is_empty() {
                continue;
            }
            // It may have expired, also since the page was read.
            if let Some(Unlisted { page, .. }) = &mut groups.unlisted {
                let Some(expired) = source.unlisted_page(UnlistedQuery::Group(name.clone())).await? else {
                    continue;
                };
                page.groups.extend(expired.groups);
            }
            for (_, topic, index) in missing.iter().filter(|it| it.0 == name && !now.has(&name, &it.1, it.2))
            {
                let topics = &mut groups.groups.entry(name.clone()).or_default().topics;
                topics.entry(topic.clone()).or_default().push(OffsetFetchResponsePartition {
                    partition_index: *index,
                    committed_offset: -1,
                    committed_leader_epoch: -1,
                    metadata: None,
                    error_code: 0,
                });
            }
        }
        Ok(())
    }

    /// Group, topic and partition of the copied offsets that `theirs` lacks, in topics that the source shows.
    fn missing_offsets(&self, mirror: &Mirror, theirs: &SourceGroups) -> Vec<(String, String, i32)> {
        let (here, image) = (self.manager.groups(), self.manager.image());
        let missing = here.all_offsets().filter_map(|(group, id, _, index, it)| {
            let entry = image
                .mirrors()
                .topic(Uuid(id.0))
                .filter(|it| it.mirror == mirror.name && it.state.is_copying())?;
            let is_missing = it.offset >= 0
                && !theirs.has(group, &entry.name, index)
                && theirs.groups.get(group).is_none_or(|it| it.kind == OffsetKind::Committed)
                && image.topic_by_id(entry.id).is_some()
                && self.survey.layout.0.contains_key(&entry.name)
                && mirror.groups.matches(group)
                && self.takes_copies(&here, group, OffsetKind::Committed, id);
            is_missing.then(|| (group.to_owned(), entry.name.clone(), index))
        });
        missing.collect()
    }
}
