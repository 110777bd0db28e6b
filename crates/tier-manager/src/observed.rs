//! What this broker has observed of its store.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;

use milena_reports::tiers::TopicTier;
use milena_tier::backup::Written;
use milena_tier::owner::Owner;
use milena_wire::Uuid;
use tokio::time::Instant;
use tracing::{info, warn};

use crate::ownership::Obstacle;

/// What can fail.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Activity {
    Store,
    Uploads,
    Downloads,
    Objects,
    Backups,
    Deletions,
    Recall,
    Adoption,
    LocalRemoval,
}

#[derive(Default)]
pub(crate) struct Observed {
    /// By folder and partition, when and why the objects of segments that are due to leave the disk were not found.
    pub failed_lookups: BTreeMap<(Uuid, i32), (Instant, String)>,
    /// The latest error of each activity that fails, and since when it does.
    pub problems: BTreeMap<Activity, (String, Instant)>,
    pub topics: BTreeMap<Uuid, TopicTier>,
    /// By topic, since when records wait for their upload.
    pub pending_since_ms: BTreeMap<Uuid, i64>,
    /// The free bytes of each data directory when uploads began to fail.
    pub free_bytes: Option<(Instant, Vec<Option<i64>>)>,
    pub backed_up_at: Option<Instant>,
    /// Whether the store has passed the probe.
    pub is_probed: bool,
    /// Whether the leaders must search for lost objects, because `owner` was lost.
    pub suspects_loss: bool,
    /// The content of `owner` at the last check.
    pub owner: Option<Owner>,
    /// The keys of objects that reads have found damaged since then.
    pub damaged: BTreeSet<String>,
    /// The backup that this broker wrote last.
    pub written: Option<Written>,
    /// Key and size of the export of the schemas that it last found sound.
    pub sound_schemas: Option<(String, Option<u64>)>,
    /// Why this broker last found that it may not write, unless the store gave no answer.
    pub obstacle: Option<Obstacle>,
    pub cache_hits: u64,
    pub orphans: u64,
}

impl Activity {
    pub fn failure(self) -> &'static str {
        match self {
            Self::Store => "the store cannot be used",
            Self::Uploads => "uploads fail",
            Self::Downloads => "downloads fail",
            Self::Objects => "the store has lost records",
            Self::Backups => "the backup of settings and offsets fails",
            Self::Deletions => "deleted topics are not removed",
            Self::Recall => "records of a backup do not return to the disk",
            Self::Adoption => "the objects of an earlier store id are not removed",
            Self::LocalRemoval => "uploaded segments stay on the disk",
        }
    }
}

impl Observed {
    /// Notes how an activity goes, and logs a change of that.
    pub fn note(&mut self, activity: Activity, error: Option<impl Display>) {
        let (before, what) = (self.problems.remove(&activity), activity.failure());
        match (&error, &before) {
            (Some(error), None) => warn!(%error, event = "tier", "tiered storage: {what}"),
            (None, Some(_)) => info!(problem = what, event = "tier", "tiered storage: a problem has ended"),
            _ => {}
        }
        let since = before.map_or_else(Instant::now, |(_, since)| since);
        self.problems.extend(error.map(|it| (activity, (it.to_string(), since))));
    }
}
