//! Watches the source after a promotion or a failover for records that are only there.

use std::collections::BTreeSet;

use milena_metadata::Image;
use milena_metadata::decide::mirrors::promotion::{SourceEnds, note_ends, remark};
use milena_metadata::mirror::{Mirror, MirrorState, MirroredTopic};
use milena_reports::words::listed;
use tracing::debug;

use super::Supervisor;
use crate::error::MirrorError;
use crate::source::{Bound, Layout};

/// The beginning of a promoted topic's reason once such records are found.
pub const LATE_RECORDS: &str = "records have reached the source after the promotion, and are not here";

impl Supervisor<'_> {
    /// A source that does not answer is no fault: it may have been switched off.
    pub(super) async fn find_late_records(&mut self, mirror: &Mirror) {
        if let Err(error) = self.try_to_find_late_records(mirror).await {
            debug!(mirror = mirror.name, %error, "the source of promoted topics is not watched");
        }
    }

    async fn try_to_find_late_records(&mut self, mirror: &Mirror) -> Result<(), MirrorError> {
        self.note_ends_of_failover(mirror).await?;
        let image = self.manager.image();
        let promoted: Vec<_> = image
            .mirrored_topics(&mirror.name)
            .map(|(entry, _)| entry)
            .filter(|it| it.state == MirrorState::Promoted)
            .collect();
        if promoted.is_empty() {
            self.source.take_if(|_| mirror.state == MirrorState::Promoted);
            return Ok(());
        }
        let source = self.connect(mirror).await?;
        let layout = source.layout(None).await?;
        let known: BTreeSet<_> = image.mirrors().topics_of(&mirror.name).map(|it| &it.name).collect();
        self.late_topics = layout
            .0
            .iter()
            .filter(|(name, it)| {
                !it.is_internal
                    && mirror.copies_topic(name)
                    && !known.contains(name)
                    && image.topic(name).is_none()
            })
            .map(|(name, _)| format!("topic {name}: only the source has it"))
            .collect();
        let watched: Vec<_> = promoted
            .into_iter()
            .filter_map(|entry| Some((entry, copied_ends(&image, entry, &layout)?)))
            .collect();
        let places: Vec<_> = watched
            .iter()
            .flat_map(|(entry, ends)| ends.iter().map(|(index, _)| (entry.name.clone(), *index)))
            .collect();
        let now = source.offsets(&layout, &places, Bound::HighWatermark).await?;
        let remarks = watched.iter().filter_map(|(entry, ends)| {
            let late = ends.iter().filter_map(|(index, first)| {
                let end = now[&(entry.name.clone(), *index)];
                (end > *first)
                    .then(|| format!("{} in partition {index} (offsets {first} to {})", end - first, end - 1))
            });
            match listed(late) {
                Some(late) => Some((entry.id, format!("{LATE_RECORDS}: {late}"))),
                None => entry.reason.starts_with(LATE_RECORDS).then(|| (entry.id, String::new())),
            }
        });
        let remarks: Vec<_> = remarks.collect();
        self.manager.change(|image| remark(image, &remarks)).await
    }

    /// The leaders forget these ends when retention passes them.
    async fn note_ends_of_failover(&self, mirror: &Mirror) -> Result<(), MirrorError> {
        let image = self.manager.image();
        let is_missing = |topic, index| {
            let notes = image.mirrors().partition(topic, index);
            notes.first_own_epoch.is_some() && notes.source_end.is_none()
        };
        if !image
            .mirrored_topics(&mirror.name)
            .any(|(_, topic)| topic.iter().any(|(index, _)| is_missing(topic.id, index)))
        {
            return Ok(());
        }
        let progress = self.manager.gather(&image, &mirror.name).await.partitions;
        let ends: SourceEnds = progress
            .values()
            .filter_map(|it| Some(((image.topic(&it.topic)?.id, it.index), it.own_start?)))
            .collect();
        self.manager.change(|image| note_ends(image, &ends)).await
    }
}

/// How far each partition of the source was copied; `None` if that cannot be told now. The list is empty if the source
/// has replaced the topic, as a failback does.
fn copied_ends(image: &Image, entry: &MirroredTopic, layout: &Layout) -> Option<Vec<(i32, i64)>> {
    let theirs = layout.0.get(&entry.name).filter(|it| it.error_code == 0)?;
    let indexes = (0..theirs.partitions.len() as i32).filter(|_| theirs.topic_id == entry.source_id);
    let ends = indexes.map(|index| {
        layout.leader(&entry.name, index).ok()?;
        let notes = image.mirrors().partition(entry.id, index);
        Some((index, if notes.first_own_epoch.is_some() { notes.source_end? } else { 0 }))
    });
    ends.collect()
}
