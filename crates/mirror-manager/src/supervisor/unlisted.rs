//! Copies what keeps a group's place without being in any list: expired offsets, and starts before the first commit. A round
//! reads one page of them, and a promotion all.

use std::collections::BTreeMap;

use milena_group::{OffsetKind, OffsetToCommit, TopicId};
use milena_levels::Level;
use milena_metadata::Image;
use milena_metadata::mirror::{Mirror, MirrorState};
use milena_wire::Uuid;

use super::Supervisor;
use super::offsets::Offsets;
use crate::error::MirrorError;
use crate::source::{Source, SourceGroups, Unlisted};

impl Supervisor<'_> {
    /// The next page, or with `is_final` all. Read it before the listed groups, so that one which commits meanwhile is in both.
    pub(super) async fn read_unlisted(
        &self,
        (source, mirror): (&Source, &Mirror),
        is_final: bool,
    ) -> Result<Option<Unlisted>, MirrorError> {
        if self.manager.image().level() < Level::DURABLE {
            return Ok(None);
        }
        source
            .unlisted(
                &mirror.groups,
                if is_final { (None, usize::MAX) } else { (self.unlisted_after.clone(), 1) },
            )
            .await
    }

    /// Notes which of the groups with copied offsets subscribe.
    pub(super) async fn note_subscribers(&self, groups: &SourceGroups) -> Result<(), MirrorError> {
        if self.manager.image().level() < Level::DURABLE {
            return Ok(());
        }
        let unlisted = groups.unlisted.iter().flat_map(|it| &it.page.groups).filter(|it| it.subscribes);
        let all = groups.subscribers.iter().chain(unlisted.map(|it| &it.id));
        let commands = self.manager.groups().subscriber_commands(all.map(String::as_str));
        for command in commands {
            self.manager.store(&command).await?;
        }
        Ok(())
    }

    /// The unlisted offsets that differ from those here, with -1 for the copies that the source no longer has.
    pub(super) fn changed_unlisted(
        &self,
        image: &Image,
        source: &SourceGroups,
        selects: fn(MirrorState) -> bool,
    ) -> Offsets {
        let Some(unlisted) = &source.unlisted else { return Offsets::new() };
        let (here, page, mut wanted) = (self.manager.groups(), &unlisted.page, BTreeMap::new());
        let is_in_page = |id: &&str| page.last.as_deref().is_none_or(|last| *id <= last);
        let known = here.unlisted_groups(unlisted.after.as_deref()).take_while(is_in_page);
        // The offset that replaces a copy may be among those that could not be read.
        for group in known.filter(|_| source.unsettled.is_none()) {
            for (kind, it) in here.unlisted_offsets(group) {
                wanted
                    .insert((group, it.topic_id, it.partition), (kind, OffsetToCommit { offset: -1, ..it }));
            }
        }
        for (group, it) in
            page.groups.iter().flat_map(|group| group.offsets.iter().map(|it| (&*group.id, it)))
        {
            let Some(topic) = image.topic(&it.topic).filter(|topic| topic.partition(it.partition).is_some())
            else {
                continue;
            };
            let offset = OffsetToCommit {
                topic_id: TopicId(topic.id.0),
                topic: it.topic.clone(),
                partition: it.partition,
                offset: it.offset,
                leader_epoch: it.leader_epoch,
                metadata: it.metadata.clone(),
            };
            let kind = if it.is_start { OffsetKind::Start } else { OffsetKind::Expired };
            wanted.insert((group, offset.topic_id, offset.partition), (kind, offset));
        }
        let is_followed = |id: TopicId| {
            image.mirrors().topic(Uuid(id.0)).is_some_and(|it| {
                it.mirror == self.running.name
                    && selects(it.state)
                    && self.survey.layout.0.contains_key(&it.name)
            })
        };
        let changed = wanted.into_iter().filter(|((group, id, _), (kind, it))| {
            is_followed(*id) && !here.has_copy(group, *kind, it) && here.takes_copy(group, *kind, *id)
        });
        changed.map(|((group, ..), (kind, it))| (group.to_owned(), kind, it)).collect()
    }
}
