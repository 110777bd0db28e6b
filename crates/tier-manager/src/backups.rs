//! The coordinator's work for the whole cluster: backups of settings and offsets, and the removal of deleted topics.

use std::sync::Arc;
use std::time::Duration;

use milena_cluster::raft_status;
use milena_config::TopicConfig;
use milena_group::OffsetKind;
use milena_levels::Level;
use milena_metadata::decide::{Decision, tiers};
use milena_metadata::records::TierFolderRemoved;
use milena_metadata::{Image, Resource, Topic};
use milena_replica_manager::copies::held_by_leaders;
use milena_replica_manager::replica::{RemoteReader, Replica};
use milena_replica_manager::replication::PartitionKey;
use milena_server_common::{clock, task};
use milena_tier::backup::{self, Backup, GroupOffset, PartitionEnd};
use milena_tier::{Store, TierError, keys};
use milena_wire::Uuid;
use tokio::time::{Instant, sleep, timeout};
use tracing::{info, warn};

use crate::TierManager;
use crate::manager::COORDINATION_TIMEOUT;
use crate::observed::Activity;

/// How often a broker checks whether it has such work.
const INTERVAL: Duration = Duration::from_secs(1);
/// Longest that the last uploads delay a stop. Docker kills a process after ten seconds.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);
/// Most objects of one deletion.
const DELETED_AT_ONCE: usize = 1_000;

impl TierManager {
    pub(crate) async fn back_up(self: Arc<Self>) {
        let (mut named, mut exported) = (None, 0);
        loop {
            let interval = Duration::from_millis(self.cluster.settings().tier_backup_interval_ms() as u64);
            sleep(INTERVAL.min(interval)).await;
            let Some(store_id) = self.image().tiers().store_id().filter(|_| self.is_coordinator()) else {
                let mut observed = self.downloads.observed();
                observed.backed_up_at = None;
                observed.problems.remove(&Activity::Backups);
                continue;
            };
            let revision = self.registry.state().revision();
            let (began, places) =
                (Instant::now(), Some((store_id, backup::places(&self.image()), revision > 0)));
            let is_current = places == named
                && self.downloads.observed().backed_up_at.is_some_and(|at| began - at < interval);
            if (is_current && revision == exported) || !self.downloads.is_verified() {
                continue;
            }
            // Schemas do not wait for the interval, because records that need them may be uploaded at once.
            let result = if is_current {
                let _whole = self.restoring.lock().await;
                self.back_up_schemas(store_id).await
            } else {
                self.write_backups(store_id).await
            };
            let mut observed = self.downloads.observed();
            if result.is_ok() {
                (named, exported) = (places, revision);
                if !is_current {
                    observed.backed_up_at = Some(began);
                }
            }
            observed.note(Activity::Backups, result.err());
        }
    }

    /// Uploads what this broker leads and writes a backup, before it stops. Every broker does, because the last one has no
    /// majority any more.
    pub async fn complete_backup(self: Arc<Self>) {
        let all = self.partitions.visible().into_iter().map(|it| {
            let end = it.log_end();
            (it, end)
        });
        let uploaded = Replica::upload_now(all.collect());
        let back_up = || async {
            match self.image().tiers().store_id() {
                Some(store_id) if self.downloads.is_verified() => self.write_backups(store_id).await,
                Some(_) => Err("the store cannot be used".to_owned()),
                None => Ok(()),
            }
        };
        // Other brokers may be stopping too, so the first backup does not wait. The second has the folders of new topics.
        let completed = async {
            // Without a majority the uploads are not committed, but a restore finds them.
            let _ = tokio::join!(uploaded, back_up());
            back_up().await
        };
        if let Err(cause) = timeout(STOP_TIMEOUT, completed)
            .await
            .unwrap_or_else(|_| Err("the store or the voters have not answered in time".to_owned()))
        {
            warn!(cause, event = "tier", "the backup may lack the latest records and offsets of this broker");
        }
    }

    /// Writes what the store does not have in its present form.
    async fn write_backups(self: &Arc<Self>, store_id: Uuid) -> Result<(), String> {
        let _whole = self.restoring.lock().await;
        let backup = self.backup().await.ok_or("too few voters answer")?;
        let (store, now_ms) = (&self.downloads.store, clock::unix_ms());
        let of_schemas = self.back_up_schemas(store_id).await;
        let mut last = self.downloads.observed().written.take();
        let renewed = backup.renew((store, store_id), &mut last, now_ms, milena_random::word()).await;
        self.downloads.observed().written = last;
        renewed.map_err(|it| it.to_string()).and(of_schemas)
    }

    async fn backup(self: &Arc<Self>) -> Option<Backup> {
        let caught_up = raft_status::catch_up(&self.coordination, self.cluster.members.peers.as_ref());
        timeout(COORDINATION_TIMEOUT, caught_up).await.ok().filter(|it| *it)?;
        let offset = |group: &str, topic: [u8; 16], partition, offset, metadata| GroupOffset {
            group: group.to_owned(),
            topic: topic.to_vec().into(),
            partition,
            offset,
            metadata,
            ..Default::default()
        };
        let starts = match &self.shares {
            Some(shares) => shares.start_offsets().await?,
            None => Vec::new(),
        };
        let starts = starts
            .iter()
            .map(|(id, start)| offset(&id.group, id.topic_id.0, id.partition, *start, String::new()))
            .collect();
        let this = Arc::clone(self);
        let (backup, image) = task::blocking(move || {
            let (groups, image) = (this.groups(), this.image());
            let mut offsets = Vec::from_iter(groups.all_offsets().map(|(group, topic, _, partition, it)| {
                offset(group, topic.0, partition, it.offset, it.metadata.clone())
            }));
            if image.level() >= Level::DURABLE {
                for group in groups.unlisted_groups(None) {
                    offsets.extend(groups.unlisted_offsets(group).into_iter().map(|(kind, it)| {
                        GroupOffset {
                            is_expired: kind == OffsetKind::Expired,
                            is_start: kind == OffsetKind::Start,
                            ..offset(group, it.topic_id.0, it.partition, it.offset, it.metadata)
                        }
                    }));
                }
                offsets.iter_mut().for_each(|it| it.subscribes = groups.subscribes(&it.group));
            }
            let has_earlier = groups.earlier_count() > 0;
            let left_out =
                Vec::from_iter(has_earlier.then(|| milena_transfer::Kind::EarlierOffsets.name().to_owned()));
            (Backup::of(&image, &this.cluster.settings(), this.has_authorizer, offsets, left_out), image)
        })
        .await?;
        Some(backup.with(starts, self.ends(&image).await, self.schema_contexts()))
    }

    /// Up to where each partition must be uploaded to have all that was written until now.
    async fn ends(&self, image: &Image) -> Vec<PartitionEnd> {
        let uploads = |it: &&Topic| {
            !it.is_internal()
                && TopicConfig::resolve(
                    &image.overrides(&Resource::Topic(it.name.to_string())),
                    &self.cluster.settings(),
                )
                .uploads()
        };
        let keys = Vec::from_iter(
            image
                .topics()
                .filter(uploads)
                .flat_map(|topic| topic.iter().map(|(index, _)| PartitionKey { topic: topic.id, index })),
        );
        let held = held_by_leaders(&self.cluster, &self.partitions, &keys).await;
        Vec::from_iter(keys.iter().map(|key| {
            let end = match held.get(key) {
                Some(held) if held.is_empty() => {
                    image.tiers().pointer(key.topic, key.index).map_or(0, |it| it.end.0)
                }
                Some(held) => held.end,
                None => i64::MAX,
            };
            PartitionEnd {
                topic: key.topic.0.to_vec().into(),
                partition: key.index,
                start: held.get(key).map_or(0, |it| it.start),
                end,
            }
        }))
    }

    /// Any coordinator does this, so it does not depend on the brokers that led the topic.
    pub(crate) async fn remove_deleted(self: Arc<Self>) {
        loop {
            sleep(INTERVAL).await;
            let has_work = self.is_coordinator() && self.image().tiers().deleted().next().is_some();
            let error = if has_work { self.remove_expired().await.err() } else { None };
            self.downloads.observed().note(Activity::Deletions, error);
        }
    }

    async fn remove_expired(&self) -> Result<(), String> {
        let keep_ms = self.cluster.settings().tier_deleted_topic_ms();
        self.change(&mut |image| Ok(tiers::age_deleted(image, clock::unix_ms_for_ages(), keep_ms))).await?;
        let image = self.image();
        let Some(store_id) = image.tiers().store_id().filter(|_| self.downloads.is_verified()) else {
            return Ok(());
        };
        let expired = image.tiers().deleted().filter(|(_, it)| it.since_ms == tiers::EXPIRED);
        let expired = Vec::from_iter(expired.map(|(folder, it)| (folder.id, it.name.clone())));
        for (folder, topic) in expired {
            // The folder is forgotten only after a listing that is empty.
            if self.empty(keys::topic(store_id, folder)).await.map_err(|it| it.to_string())? == 0 {
                self.change(&mut |_| {
                    Ok(Decision { records: vec![TierFolderRemoved(folder).into()], answer: () })
                })
                .await?;
                let has_earlier = !image.tiers().ownership().earlier.is_empty();
                let rest = if has_earlier {
                    "; any below an earlier store id go after `milena tier adopt`"
                } else {
                    ""
                };
                info!(
                    topic,
                    event = "tier",
                    "the objects of a deleted topic are removed from the store{rest}"
                );
            }
        }
        Ok(())
    }

    /// Returns the number of objects that the folder had.
    async fn empty(&self, folder: String) -> Result<usize, TierError> {
        let names = self.downloads.store.list(folder.clone()).await?;
        for some in names.chunks(DELETED_AT_ONCE) {
            let keys = some.iter().map(|name| format!("{folder}/{name}")).collect();
            self.downloads.store.delete(keys).await?;
        }
        Ok(names.len())
    }
}
