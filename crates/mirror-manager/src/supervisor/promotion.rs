//! Carries out the tasks of a [`Promotion`].

use std::collections::BTreeSet;

use milena_metadata::Image;
use milena_metadata::decide::Decision;
use milena_metadata::decide::mirrors::commands::Changed;
use milena_metadata::decide::mirrors::promotion::{SourceEnds, abandon, finish, promoting};
use milena_metadata::mirror::{Mirror, MirrorState};
use milena_mirror::{CopyState, Ends, Next, Promotion, Report, Task};
use milena_reports::words::listed;
use milena_server_common::clock;
use tokio::time::Instant;

use super::Supervisor;
use super::used_groups::differing;
use crate::error::MirrorError;
use crate::source::{Bound, Source, SourceGroups};

/// The source's groups in the last step, and when they were read.
type LastGroups = Option<(SourceGroups, Instant)>;

impl Supervisor<'_> {
    pub(super) async fn promote(&mut self, mirror: &Mirror) -> Result<(), MirrorError> {
        let image = self.manager.image();
        let states = promoting(&image, &mirror.name).map(|(entry, _)| entry.state).chain([mirror.state]);
        let terms = states.filter_map(|state| match state {
            MirrorState::Promoting { deadline_ms, quiet_ms, .. } => Some((deadline_ms, quiet_ms)),
            _ => None,
        });
        let Some((deadline_ms, quiet_ms)) = terms.reduce(|a, b| (a.0.max(b.0), a.1.max(b.1))) else {
            return Ok(());
        };
        let (mut promotion, mut groups, mut result) =
            (self.promotion.take().unwrap_or_default(), None, Ok(()));
        let mut next = promotion.attempt(quiet_ms, clock::unix_ms() > deadline_ms, clock::monotonic_ms());
        while let Next::Do(task) = next {
            let report =
                self.carry_out(task, mirror, promotion.ends(), &mut groups).await.unwrap_or_else(|error| {
                    let report = match &error {
                        MirrorError::Unavailable(why) => Report::Failed(why.clone()),
                        MirrorError::Refused(why) => Report::Impossible(why.clone()),
                    };
                    result = Err(error);
                    report
                });
            next = promotion.advance(report, clock::monotonic_ms());
        }
        if let Next::GiveUp(why) = &next {
            let reason = format!("the promotion was given up: {why}");
            self.decide(|image| abandon(image, &mirror.name, &reason, clock::unix_ms())).await?;
        }
        self.promotion = (next == Next::Wait).then_some(promotion);
        self.observe(|it| {
            let waiting = self.promotion.as_ref();
            it.supervision.promotion_waits_for = waiting.and_then(Promotion::obstacle).map(str::to_owned);
            it.supervision.awaits_deletions = waiting.is_some_and(Promotion::awaits_deletions);
        });
        result
    }

    async fn carry_out(
        &mut self,
        task: Task,
        mirror: &Mirror,
        ends: &Ends,
        last_groups: &mut LastGroups,
    ) -> Result<Report, MirrorError> {
        let source = self.connect(mirror).await?;
        Ok(match task {
            Task::Survey => {
                self.followed.copy_schemas(self.manager, &source, None).await;
                self.sync_topics(&source, mirror).await?;
                Report::Ends(self.ends(&source, Bound::HighWatermark).await?)
            }
            Task::CheckGroups => self
                .hindrance(mirror, &source.groups(&mirror.groups).await?)
                .map_or(Report::Done, Report::Impossible),
            Task::ReadEnds | Task::ConfirmEnds => {
                Report::Ends(self.ends(&source, Bound::HighWatermark).await?)
            }
            Task::ReadStableEnds => Report::Ends(self.ends(&source, Bound::LastStable).await?),
            Task::ReadCopies => {
                let progress = self.manager.gather(&self.manager.image(), &mirror.name).await.partitions;
                let copies = progress.into_iter().filter(|(_, it)| it.is_current).map(|(place, it)| {
                    let (high_watermark, last_stable_offset) = (it.high_watermark, it.last_stable_offset);
                    (place, CopyState { high_watermark, last_stable_offset, keeps_deleted: it.keeps_deleted })
                });
                Report::Copies(copies.collect())
            }
            Task::CopyLastState => self.copy_last_state(&source, mirror, ends, last_groups).await?,
            Task::StoreOffsets => {
                let (groups, read_at) = last_groups.as_ref().expect("an earlier task has read them");
                self.drop_round();
                self.store_offsets(self.changed_offsets(&self.manager.image(), groups, is_promoting)).await?;
                self.note_subscribers(groups).await?;
                self.observe(|it| it.offsets_read_at = Some(*read_at));
                Report::Done
            }
            Task::Finish => {
                let (groups, _) = last_groups.as_ref().expect("an earlier task has read them");
                self.finish(mirror, ends, groups).await?
            }
        })
    }

    async fn copy_last_state(
        &mut self,
        source: &Source,
        mirror: &Mirror,
        ends: &Ends,
        last_groups: &mut LastGroups,
    ) -> Result<Report, MirrorError> {
        let read_at = Instant::now();
        let topics: BTreeSet<String> = ends.keys().map(|(topic, _)| topic.clone()).collect();
        let unlisted = self.read_unlisted((source, mirror), true).await?;
        let mut groups = source.final_groups(&mirror.groups, &self.copied_groups(&topics)).await?;
        if let Some(group) = &groups.unsettled {
            return Ok(Report::Early(format!("the offsets of group {group} cannot be read at the source")));
        }
        groups.unlisted = unlisted;
        self.followed.copy_schemas(self.manager, source, None).await;
        self.followed
            .copy_settings(self.manager, &self.manager.image(), (source, mirror, &groups), false)
            .await?;
        // A retention that is out of date would delete records right after the promotion.
        self.catalog.forget_settings();
        if let Some(names) = listed(self.sync_topics(source, mirror).await?) {
            return Ok(Report::Early(format!("the source has just deleted {names}")));
        }
        if let Some(why) = self.hindrance(mirror, &groups) {
            return Ok(Report::Impossible(why));
        }
        if self.survey.lacks_coordinator {
            return Ok(Report::Early("some groups have no coordinator at the source".to_owned()));
        }
        if let Err(why) = source.confirm_leaders(&self.survey.layout, &topics).await {
            // A new client may ask another broker.
            self.source = None;
            return Err(why);
        }
        self.add_deleted_offsets(source, mirror, &mut groups).await?;
        *last_groups = Some((groups, read_at));
        Ok(Report::Done)
    }

    async fn finish(
        &self,
        mirror: &Mirror,
        ends: &Ends,
        groups: &SourceGroups,
    ) -> Result<Report, MirrorError> {
        let image = self.manager.image();
        let active = groups
            .groups
            .iter()
            .filter(|(_, it)| it.has_members && self.offsets_of(&image, it, is_promoting).next().is_some());
        let active = listed(active.map(|(group, _)| group.clone())).map(|names| {
            format!("groups still had members at the source, whose later commits are not copied: {names}")
        });
        let used = listed(differing(&self.find_used_groups(&image, groups, is_promoting))).map(|names| {
            format!("groups that were used here go on at their offsets here, not at the source's: {names}")
        });
        let reason = active
            .into_iter()
            .chain(used)
            .chain(self.not_copied(&image, mirror, groups))
            .collect::<Vec<_>>()
            .join("; ");
        let by_id =
            |((topic, index), end): (&(String, i32), &i64)| Some(((image.topic(topic)?.id, *index), *end));
        let ends: SourceEnds = ends.iter().filter_map(by_id).collect();
        let promoted =
            self.decide(|image| finish(image, &mirror.name, &ends, &reason, clock::unix_ms())).await?;
        Ok(if promoted.len() == promoting(&image, &mirror.name).count() {
            Report::Done
        } else {
            Report::Outdated
        })
    }

    /// Why waiting is of no use.
    fn hindrance(&self, mirror: &Mirror, groups: &SourceGroups) -> Option<String> {
        let image = self.manager.image();
        let stays = |state: MirrorState| !is_promoting(state) && state != MirrorState::Promoted;
        let is_whole = matches!(mirror.state, MirrorState::Promoting { .. });
        if let Some((entry, _)) =
            image.mirrored_topics(&mirror.name).find(|(entry, _)| is_whole && stays(entry.state))
        {
            return Some(format!("topic {} is {}", entry.name, entry.state.name()));
        }
        let lossy = promoting(&image, &mirror.name).filter(|(entry, topic)| {
            topic.iter().any(|(index, _)| !image.mirrors().partition(entry.id, index).lost.is_empty())
        });
        if let Some(names) = listed(lossy.map(|(entry, _)| entry.name.clone())) {
            return Some(format!("the source has deleted records of {names} before they were copied"));
        }
        let mut states = promoting(&image, &mirror.name).map(|(entry, _)| entry.state).chain([mirror.state]);
        if states.any(|it| matches!(it, MirrorState::Promoting { accepts_loss: false, .. }))
            && let Some(what) = self.not_copied(&image, mirror, groups)
        {
            return Some(format!("{what}; --accept-loss promotes it all the same"));
        }
        let crossing = groups.groups.iter().filter_map(|(group, offsets)| {
            let (moving, staying) = (
                self.offsets_of(&image, offsets, is_promoting).next()?,
                self.offsets_of(&image, offsets, stays).next()?,
            );
            Some(format!("{group} ({} and {})", moving.topic, staying.topic))
        });
        listed(crossing).map(|names| {
            format!("groups also read topics that would stay mirrored: {names}; promote these together")
        })
    }

    /// A sentence about what the operator has selected and the promotion would leave behind.
    fn not_copied(&self, image: &Image, mirror: &Mirror, groups: &SourceGroups) -> Option<String> {
        let moving: BTreeSet<&String> =
            promoting(image, &mirror.name).map(|(entry, _)| &entry.name).collect();
        let topics =
            self.refused.iter().filter(|(name, _)| is_promoting(mirror.state) || moving.contains(name));
        let unread =
            self.survey.topics.topics.iter().filter(|it| it.overrides.is_none() && moving.contains(&it.name));
        let used =
            self.find_used_groups(image, groups, is_promoting).into_iter().filter(|(_, it)| it.lacks_offset);
        let names = (topics.map(|(name, _)| format!("topic {name}")))
            .chain(unread.map(|it| format!("the current settings of {}", it.name)))
            .chain(used.map(|(name, _)| format!("offsets of group {name} (stop and delete it here)")))
            .chain(self.followed.schemas_error.iter().map(|why| format!("schemas: {why}")))
            .chain(groups.refused.iter().map(|name| format!("group {name}")));
        listed(names).map(|names| format!("the copy lacks {names}"))
    }

    /// An offset of each partition that is being promoted.
    async fn ends(&self, source: &Source, bound: Bound) -> Result<Ends, MirrorError> {
        let image = self.manager.image();
        let topics = promoting(&image, &self.running.name);
        let places: Vec<_> = topics
            .flat_map(|(entry, topic)| topic.iter().map(|(index, _)| (entry.name.clone(), index)))
            .collect();
        source.offsets(&self.survey.layout, &places, bound).await
    }

    /// A decision about a mirror that was deleted meanwhile changes nothing.
    async fn decide(&self, decide: impl Fn(&Image) -> Changed) -> Result<Vec<String>, MirrorError> {
        self.manager.change(|image| decide(image).unwrap_or_else(|_| Decision::unchanged(Vec::new()))).await
    }
}

fn is_promoting(state: MirrorState) -> bool {
    matches!(state, MirrorState::Promoting { .. })
}
