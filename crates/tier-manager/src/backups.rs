//! The coordinator's work for the whole cluster: backups of settings and offsets, and the removal of deleted topics.

use std::sync::Arc;
use std::time::Duration;

use milena_group::GroupType;
use milena_metadata::decide::{Decision, tiers};
use milena_metadata::records::TierFolderRemoved;
use milena_replica_manager::replica::RemoteReader;
use milena_server_common::clock;
use milena_tier::backup::{self, Backup, GroupOffset};
use milena_tier::{Store, TierError, keys};
use milena_wire::Uuid;
use tokio::time::{Instant, sleep, timeout};
use tracing::info;

use crate::TierManager;
use crate::manager::COORDINATION_TIMEOUT;
use crate::observed::Activity;

/// How often a broker checks whether it has such work.
const INTERVAL: Duration = Duration::from_secs(1);
/// Most objects of one deletion.
const DELETED_AT_ONCE: usize = 1_000;

impl TierManager {
    pub(crate) async fn back_up(self: Arc<Self>) {
        let (mut written, mut named, mut revision) = (None, Vec::new(), 0);
        loop {
            let interval = Duration::from_millis(self.cluster.settings().tier_backup_interval_ms() as u64);
            sleep(INTERVAL.min(interval)).await;
            let Some(store_id) = self.image().tiers().store_id().filter(|_| self.is_coordinator()) else {
                let mut observed = self.downloads.observed();
                (written, observed.backed_up_at) = (None, None);
                observed.problems.remove(&Activity::Backups);
                continue;
            };
            let (began, places) = (Instant::now(), backup::places(&self.image()));
            let is_current = places == named
                && (revision > 0 || self.registry.state().revision() == 0)
                && self.downloads.observed().backed_up_at.is_some_and(|at| began - at < interval);
            if is_current || !self.downloads.is_verified() {
                continue;
            }
            let of_schemas = self.back_up_schemas(store_id, &mut revision).await;
            let result = self.write_backup(store_id, &mut written).await.and(of_schemas);
            let mut observed = self.downloads.observed();
            if result.is_ok() {
                (observed.backed_up_at, named) = (Some(began), places);
            }
            observed.note(Activity::Backups, result.err());
        }
    }

    /// Writes a backup unless it equals the one that was `written` last.
    async fn write_backup(
        self: &Arc<Self>,
        store_id: Uuid,
        written: &mut Option<Backup>,
    ) -> Result<(), String> {
        let _whole = self.restoring.lock().await;
        if !matches!(timeout(COORDINATION_TIMEOUT, self.coordination.read_index()).await, Ok(Ok(_))) {
            return Err("too few voters answer".to_owned());
        }
        let manager = Arc::clone(self);
        let backup =
            tokio::task::spawn_blocking(move || manager.backup()).await.map_err(|it| it.to_string())?;
        if written.as_ref() != Some(&backup) {
            let writing =
                backup.write(&self.downloads.store, store_id, clock::unix_ms(), milena_random::word());
            writing.await.map_err(|it| it.to_string())?;
            *written = Some(backup);
        }
        Ok(())
    }

    fn backup(&self) -> Backup {
        let groups = self.groups.read().unwrap();
        let offsets =
            Vec::from_iter(groups.all_offsets().map(|(group, topic, _, partition, it)| GroupOffset {
                group: group.to_owned(),
                topic: topic.0.to_vec().into(),
                partition,
                offset: it.offset,
                metadata: it.metadata.clone(),
            }));
        let shares = groups.generations().filter(|(_, kind, ..)| *kind == GroupType::Share);
        let left_out = shares.map(|(group, ..)| format!("the progress of share group {group}")).collect();
        drop(groups);
        Backup::of(&self.image(), &self.cluster.settings(), self.has_authorizer, offsets, left_out)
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
                info!(topic, event = "tier", "the objects of a deleted topic are removed from the store");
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
