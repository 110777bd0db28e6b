//! This broker's report for metrics, `milena tier status`, the doctor and the console.

use std::sync::atomic::Ordering::Relaxed;

use milena_metadata::decide::tiers;
use milena_metadata::{Image, Topic};
use milena_object_store::{Meter, OPERATIONS};
use milena_replica::Replica;
use milena_replica_manager::spare_space::SpareSpace;
use milena_reports::tiers::{DeletedTopic, Requests, TierReport, TopicTier};
use milena_server_common::clock;
use milena_tier::keys;

use crate::TierManager;

/// The report of a broker without `milena.tier.store`.
pub fn without_store(image: &Image) -> TierReport {
    let is_needed = image.tiers().folders().any(|it| it.deleted.is_none());
    let problem = "milena.tier.store is not set, so the older records of tiered topics cannot be read and nothing is uploaded";
    TierReport { problems: Vec::from_iter(is_needed.then(|| problem.to_owned())), ..TierReport::default() }
}

impl TierManager {
    /// What this broker has observed. It asks nothing of the store.
    pub fn report(&self) -> TierReport {
        let (image, store, free_now) = (self.image(), &self.downloads.store, self.bytes_until_full());
        let topics =
            image.topics().filter_map(|it| Some((it.name.to_string(), self.topic(&image, it)?))).collect();
        let observed = self.downloads.observed();
        let problems = observed.problems.iter().map(|(activity, (error, since))| {
            format!("{} (for {} s): {error}", activity.failure(), since.elapsed().as_secs())
        });
        let disk_full_in_seconds = observed.free_bytes.as_ref().and_then(|(since, before)| {
            let filling = before
                .iter()
                .zip(free_now)
                .filter_map(|(before, now)| before.zip(now))
                .filter(|(before, now)| before > now);
            filling
                .map(|(before, now)| since.elapsed().as_secs_f64() * now as f64 / (before - now) as f64)
                .reduce(f64::min)
        });
        TierReport {
            store: Some(store.address.clone()),
            store_id: image.tiers().store_id().map(keys::text),
            earlier_store_ids: image
                .tiers()
                .ownership()
                .earlier
                .iter()
                .map(|(id, it)| (keys::text(*id), *it))
                .collect(),
            recalled_topics: self
                .noted()
                .recalled_topics
                .iter()
                .filter_map(|id| Some(image.topic_by_id(*id)?.name.to_string()))
                .collect(),
            problems: problems.collect(),
            disk_full_in_seconds,
            topics,
            deleted: self.deleted(&image),
            backup_age_seconds: observed.backed_up_at.map(|at| at.elapsed().as_secs_f64()),
            requests: OPERATIONS
                .map(str::to_owned)
                .into_iter()
                .zip(store.meters.iter().map(requests))
                .collect(),
            cache_hits: observed.cache_hits,
            orphans: observed.orphans,
        }
    }

    /// The bytes that producers may still write to each data directory.
    pub(crate) fn free_bytes(&self) -> Vec<Option<i64>> {
        let dirs = self.data_dirs.of_partitions().iter();
        dirs.map(|dir| Some((dir.volume_bytes()?.1 - dir.health().reserve_bytes() as i64).max(0))).collect()
    }

    /// The free bytes of each data directory, with those that uploaded segments and deleted topics will give up.
    pub(crate) fn bytes_until_full(&self) -> Vec<Option<i64>> {
        let spare = self.data_dirs.of_partitions().iter().map(|dir| SpareSpace::of(dir, &self.partitions));
        spare
            .zip(self.free_bytes())
            .map(|(it, free)| Some(free? + (it.uploaded + it.deleted) as i64))
            .collect()
    }

    /// `None` if the topic does not use the store.
    fn topic(&self, image: &Image, topic: &Topic) -> Option<TopicTier> {
        let (replicas, has_folder) =
            (self.partitions.of_topic(topic.id), image.tiers().folder_of(topic.id).is_some());
        let mode = match replicas.first().map(|it| it.config()) {
            config
                if topic.is_internal()
                    || !(has_folder || config.as_ref().is_some_and(|it| it.uses_store())) =>
            {
                return None;
            }
            None => "",
            Some(config) if !config.uploads() => "read-only",
            Some(config) if config.remote_storage_enable() => "tiered",
            Some(_) => "backup",
        };
        let observed = self.downloads.observed();
        let waited_ms =
            observed.pending_since_ms.get(&topic.id).map_or(0, |since| clock::unix_ms_for_ages() - since);
        let mut sum = TopicTier {
            mode: mode.to_owned(),
            partitions: topic.partitions.len(),
            pending_seconds: waited_ms.max(0) as f64 / 1_000.0,
            ..observed.topics.get(&topic.id).cloned().unwrap_or_default()
        };
        drop(observed);
        replicas.iter().for_each(|it| _ = it.look(|state| state.is_leader().then(|| add(&mut sum, state))));
        Some(sum)
    }

    fn deleted(&self, image: &Image) -> Vec<DeletedTopic> {
        let keep_ms = self.cluster.settings().tier_deleted_topic_ms();
        let kept = image.tiers().deleted().filter(|(_, it)| it.since_ms != tiers::EXPIRED);
        Vec::from_iter(kept.map(|(folder, it)| DeletedTopic {
            name: it.name.clone(),
            bytes: image.tiers().pointers_in(folder.id).map(|it| it.bytes).sum(),
            kept_until_ms: it.since_ms.unwrap_or_else(clock::unix_ms).saturating_add(keep_ms),
        }))
    }
}

fn add(sum: &mut TopicTier, leader: &Replica) {
    let (bytes, objects, end) = leader.tier().map(|it| (it.bytes, it.objects, it.end)).unwrap_or_default();
    sum.led += 1;
    sum.remote_bytes += bytes;
    sum.objects += objects;
    sum.local_bytes += leader.log().size_bytes();
    sum.pending_bytes += milena_tier::pending_bytes(leader);
    sum.pending_segments += leader.log().outline_from(end.max(leader.local_start())).len() as u64 - 1;
}

fn requests(meter: &Meter) -> Requests {
    Requests {
        successes: meter.successes.load(Relaxed),
        failures: meter.failures.load(Relaxed),
        bytes: meter.bytes.load(Relaxed),
        seconds: Some(meter.microseconds.load(Relaxed) as f64 / 1e6),
    }
}
