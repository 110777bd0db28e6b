//! Keeps the consistent point in the metadata in step with the stored offsets. A mirror without transactions has none.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use milena_metadata::Image;
use milena_metadata::decide::mirrors::point;
use milena_metadata::mirror::{ConsistentPoint, MirrorFault, MirrorState};
use tokio::time::Instant;

use super::Supervisor;
use crate::error::MirrorError;
use crate::source::{Source, SourcePoint};

/// For how long newer offsets are passed over, because the stored ones have a point and they have none.
const PATIENCE: Duration = Duration::from_secs(15);
/// The pause after a source has refused the search.
const REFUSAL_PAUSE: Duration = Duration::from_secs(30);

/// The times of the search.
#[derive(Default)]
pub(super) struct PointSearch {
    failing_since: Option<Instant>,
    refused_at: Option<Instant>,
}

impl Supervisor<'_> {
    /// Searches for a point of `places`, which are all partitions that are copied.
    pub(super) async fn find_point(
        &mut self,
        source: &Source,
        image: &Image,
        places: &[(String, i32)],
    ) -> Option<SourcePoint> {
        let mirror = image.mirrors().get(&self.running.name)?;
        self.search.failing_since.get_or_insert_with(Instant::now);
        if self.search.refused_at.is_some_and(|at| at.elapsed() < REFUSAL_PAUSE) {
            return None;
        }
        let progress = self.manager.gather(image, &mirror.name).await.partitions;
        let transactional: BTreeSet<_> =
            progress.iter().filter(|(_, it)| it.has_transactions).map(|(place, _)| place.clone()).collect();
        let mut outlived = BTreeMap::new();
        let stopped = image.mirrored_topics(&mirror.name).find(|(entry, topic)| {
            if entry.state.is_copying() || entry.state == MirrorState::Promoted {
                return false;
            }
            // A copy whose topic is gone stays whole. But the transactions of a successor would be missing.
            let ends = topic.iter().map(|(index, _)| {
                let (place, it) = progress.get_key_value(&(entry.name.clone(), index))?;
                let is_harmless = entry.state == MirrorState::Failed(MirrorFault::Deleted)
                    || (entry.state == MirrorState::Failed(MirrorFault::Replaced) && !it.has_transactions);
                (is_harmless && !places.is_empty()).then(|| (place.clone(), it.high_watermark))
            });
            let Some(ends) = ends.collect::<Option<Vec<_>>>() else { return true };
            outlived.extend(ends);
            false
        });
        let found = match stopped {
            _ if transactional.is_empty() => return None,
            Some((it, _)) => {
                Err(MirrorError::Unavailable(format!("topic {} is {}", it.name, it.state.name())))
            }
            None if self.survey.lacks_coordinator => {
                Err(MirrorError::Unavailable("some groups had no coordinator at the source".to_owned()))
            }
            None => source.point((mirror, &self.survey.layout), places, &transactional).await,
        };
        match &found {
            Ok(_) => self.search = PointSearch::default(),
            Err(MirrorError::Unavailable(_)) => {}
            Err(MirrorError::Refused(_)) => self.search.refused_at = Some(Instant::now()),
        }
        let why = found.as_ref().err().map(ToString::to_string);
        self.observe(|it| it.supervision.no_consistent_point = why);
        let mut found = found.ok()?;
        found.ends.extend(outlived);
        Some(found)
    }

    /// Whether the stored offsets and their point are worth more than newer offsets without one.
    pub(super) fn keeps_point(&self, image: &Image) -> bool {
        let name = &self.running.name;
        let is_stopped = !image.mirrored_topics(name).any(|(it, _)| it.state.is_copying());
        image.mirrors().point(name).is_some()
            && (is_stopped || self.search.failing_since.is_some_and(|at| at.elapsed() < PATIENCE))
    }

    /// Fails once a failover has chosen the point.
    pub(super) async fn set_point(&self, new: Option<&ConsistentPoint>) -> Result<(), MirrorError> {
        let is_set = self.manager.change(|image| point::set(image, &self.running.name, new)).await?;
        if is_set { Ok(()) } else { Err(MirrorError::Unavailable("a failover has begun".to_owned())) }
    }
}

/// The point for the metadata.
pub(super) fn by_id(image: &Image, found: &SourcePoint) -> ConsistentPoint {
    let mut point = ConsistentPoint::default();
    for ((name, _), end) in &found.ends {
        if let Some(topic) = image.topic(name) {
            point.ends.entry(topic.id).or_default().push(*end);
        }
    }
    point
}
