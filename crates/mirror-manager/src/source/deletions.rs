//! Tells the deletion of a topic from a broker that is behind, and from a source that has lost its disks.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::join_all;
use milena_client::Target;
use milena_metadata::Image;
use milena_metadata::mirror::{Mirror, MirrorState, MirroredTopic};
use milena_wire::{ApiKey, ErrorCode, Uuid};
use tokio::time::Instant;

use super::{Layout, Source, Survey};
use crate::error::MirrorError;

/// For how long a topic must be unknown before it counts as deleted, unless all brokers confirm that.
const DELETED_AFTER: Duration = Duration::from_secs(2);

/// What is remembered from one survey to the next.
#[derive(Default)]
pub(super) struct Deletions {
    /// Since when the source does not know a topic.
    unknown: BTreeMap<String, Instant>,
    /// When the source last had all topics that are copied.
    whole_at: Option<Instant>,
}

impl Deletions {
    /// Adds the deleted topics to `survey`. Fails while it cannot be told whether a topic is gone.
    pub(super) async fn find(
        &mut self,
        source: &Source,
        image: &Image,
        mirror: &Mirror,
        survey: &mut Survey,
    ) -> Result<(), MirrorError> {
        let entries = image.mirrors().topics_of(&mirror.name).filter(|it| it.state != MirrorState::Promoted);
        let mut entries: Vec<&MirroredTopic> = entries.map(|it| &**it).collect();
        self.find_unknown(source, &entries, survey).await?;
        entries.retain(|it| it.state.is_copying());
        let (gone, others): (Vec<_>, Vec<_>) = entries.into_iter().partition(|it| {
            self.unknown.contains_key(&it.name)
                || survey.layout.0.get(&it.name).is_some_and(|theirs| it.is_replaced_by(theirs.topic_id))
        });
        if gone.is_empty() {
            self.whole_at = Some(Instant::now());
            return Ok(());
        }
        let all_agree = confirm(source, &gone).await?;
        // A broker that has just started can answer before it has read all its metadata.
        let may_have_restarted =
            Some(source.client.connected_at(Target::Any, ApiKey::Metadata).await?) > self.whole_at;
        // A source that starts on empty disks can have its former cluster id, but no topic.
        survey.may_have_lost_all = may_have_restarted
            && !others.iter().any(|it| it.source_id != Uuid::ZERO && has(&survey.layout, it));
        for it in gone.iter().filter(|it| self.unknown.contains_key(&it.name)) {
            if all_agree && !may_have_restarted && it.source_id != Uuid::ZERO {
                survey.topics.deleted.insert(it.name.clone());
            } else if may_have_restarted && !survey.topics.deleted.contains(&it.name) {
                return Err(MirrorError::Unavailable(format!("the source has no topic {}", it.name)));
            }
        }
        Ok(())
    }

    /// A list of all topics leaves out those that the mirror may not describe, so missing ones are asked for by name.
    async fn find_unknown(
        &mut self,
        source: &Source,
        entries: &[&MirroredTopic],
        survey: &mut Survey,
    ) -> Result<(), MirrorError> {
        let names = entries.iter().map(|it| &it.name);
        let missing: BTreeSet<String> =
            names.filter(|name| !survey.layout.0.contains_key(*name)).cloned().collect();
        let before = std::mem::take(&mut self.unknown);
        if missing.is_empty() {
            return Ok(());
        }
        for (name, topic) in source.layout_at(Target::Any, Some(&missing), false).await?.0 {
            if topic.error_code == ErrorCode::UnknownTopicOrPartition.code() {
                let since = before.get(&name).copied().unwrap_or_else(Instant::now);
                survey.topics.deleted.extend((since.elapsed() >= DELETED_AFTER).then(|| name.clone()));
                self.unknown.insert(name, since);
            } else if let Err(why) = super::check(|| format!("topic {name}"), topic.error_code) {
                survey.left_out.push(why.to_string());
            } else {
                // It was created between the two questions.
                survey.layout.0.insert(name, topic);
            }
        }
        Ok(())
    }
}

/// Returns whether all brokers have answered. Fails if one of them still has a topic.
async fn confirm(source: &Source, gone: &[&MirroredTopic]) -> Result<bool, MirrorError> {
    let names: BTreeSet<String> = gone.iter().map(|it| it.name.clone()).collect();
    let metadata = source.client.metadata();
    let asked: Vec<_> = metadata
        .brokers
        .keys()
        .map(|it| source.layout_at(Target::Broker(*it), Some(&names), false))
        .collect();
    let answers = join_all(asked).await;
    match gone.iter().find(|it| answers.iter().flatten().any(|layout| has(layout, it))) {
        Some(it) => {
            Err(MirrorError::Unavailable(format!("only some brokers of the source have topic {}", it.name)))
        }
        None => Ok(!answers.is_empty() && answers.iter().all(Result::is_ok)),
    }
}

fn has(layout: &Layout, entry: &MirroredTopic) -> bool {
    layout.0.get(&entry.name).is_some_and(|it| it.error_code == 0 && !entry.is_replaced_by(it.topic_id))
}
