//! Makes the topics here like those of the source.

use std::collections::BTreeSet;
use std::sync::Arc;

use milena_metadata::Image;
use milena_metadata::decide::Decision;
use milena_metadata::decide::mirrors::removal::{follow_deletions, follow_restore};
use milena_metadata::decide::mirrors::source::{LeftOut, SourceTopics, follow_topics};
use milena_metadata::mirror::Mirror;
use milena_reports::readiness::NEEDED;
use milena_reports::words::listed;
use milena_server_common::clock;
use tracing::info;

use super::Supervisor;
use crate::MirrorManager;
use crate::error::MirrorError;
use crate::source::Source;

impl Supervisor<'_> {
    /// Returns the names of the copies that it has deleted. Offsets that were read earlier may not fit their successors.
    pub(super) async fn sync_topics(
        &mut self,
        source: &Source,
        mirror: &Mirror,
    ) -> Result<BTreeSet<String>, MirrorError> {
        self.survey = self.catalog.survey(self.manager, source, mirror).await?;
        let deleted = self.follow_deletions().await?;
        self.refused = self.manager.follow_topics(&mirror.name, &self.survey.topics).await?;
        let refused = self.refused.iter().map(|(topic, why)| format!("topic {topic}: {why}{NEEDED}"));
        let left_out = refused
            .chain(self.survey.left_out.iter().chain(&self.acls_left_out).cloned())
            .chain(self.followed.report())
            .collect();
        self.observe(|it| it.supervision.left_out = left_out);
        Ok(deleted)
    }

    /// Follows their undo too.
    async fn follow_deletions(&mut self) -> Result<BTreeSet<String>, MirrorError> {
        let (before, name, survey) = (self.manager.image(), &self.running.name, &self.survey);
        let config = Arc::clone(&self.manager.cluster.settings.broker());
        let decide = |image: &Image| {
            let Some(mirror) = image.mirrors().get(name) else { return Decision::unchanged(()) };
            let deletions = follow_deletions(image, &config, mirror, &survey.topics, clock::unix_ms());
            match deletions.records.is_empty() || survey.may_have_lost_all {
                true => {
                    follow_restore(image, mirror, &survey.topics, clock::unix_ms(), &mut milena_random::word)
                }
                false => deletions,
            }
        };
        if decide(&before).records.is_empty() {
            return Ok(BTreeSet::new());
        }
        let changed = self.manager.change_all(decide).await;
        let now = self.manager.image();
        let only_in = |one: &Image, other: &Image| -> BTreeSet<String> {
            let topics = one.mirrored_topics(name).filter(|(it, _)| other.topic_by_id(it.id).is_none());
            topics.map(|(it, _)| it.name.clone()).collect()
        };
        let (deleted, restored) = (only_in(&before, &now), only_in(&now, &before));
        if let Some(topics) = listed(&deleted) {
            info!(mirror = name, topics, event = "mirror", "copies are deleted, as at the source");
        }
        if changed.is_err() || !restored.is_empty() {
            // Its point lacks the restored topics.
            self.drop_round();
        }
        changed.map(|()| deleted)
    }
}

impl MirrorManager {
    /// Creates and changes topics until they are like the source's. Returns those that are left out.
    pub(crate) async fn follow_topics(
        &self,
        name: &str,
        source: &SourceTopics,
    ) -> Result<LeftOut, MirrorError> {
        loop {
            let decide = |image: &Image| {
                let Some(mirror) = image.mirrors().get(name) else {
                    return Decision::unchanged(Some(LeftOut::new()));
                };
                let config = Arc::clone(&self.cluster.settings.broker());
                let Decision { records, answer } = follow_topics(
                    image,
                    &config,
                    (mirror, source),
                    clock::unix_ms(),
                    &mut milena_random::word,
                );
                Decision { answer: records.is_empty().then_some(answer), records }
            };
            if let Some(left_out) = self.change(decide).await? {
                return Ok(left_out);
            }
        }
    }
}
