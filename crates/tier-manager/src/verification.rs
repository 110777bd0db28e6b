//! Checks that this cluster is the writer of its store id, and that the store works. Until the first holds this broker
//! uploads and deletes nothing, and until both hold it removes no local segment.

use std::os::unix::fs::MetadataExt;
use std::sync::Arc;

use std::time::Duration;

use milena_metadata::Image;
use milena_metadata::decide::tiers;
use milena_replica_manager::data_dirs::DataDirs;
use milena_server_common::settings::Settings;
use milena_tier::owner::Owner;
use milena_tier::{Store, TierError, keys};
use milena_wire::Uuid;
use tokio::time::{Instant, sleep, timeout};
use tracing::{error, info, warn};

use crate::observed::Activity;
use crate::ownership::Writer;
use crate::{Downloads, TierManager};

/// Longest that the probe delays a start.
const START_PATIENCE: Duration = Duration::from_secs(3);
/// The longest time between two checks.
pub(crate) const INTERVAL: Duration = Duration::from_secs(10);
/// The shortest, which also holds after a failure.
const RETRY: Duration = Duration::from_secs(1);

/// Opens the store of a starting broker, if it has one.
///
/// # Errors
/// If the settings are wrong, or if a store refuses the probe that the cluster has not used yet. Later no failure of the
/// store keeps a broker from serving its local records.
pub async fn open(
    settings: &Arc<Settings>,
    image: &Image,
    dirs: &DataDirs,
) -> Result<Option<Arc<Downloads>>, String> {
    let config = Arc::clone(&settings.broker());
    let Some(store) = milena_object_store::open(&config)? else {
        crate::without_store(image)
            .problems
            .iter()
            .for_each(|it| error!(event = "tier", "tiered storage: {it}"));
        return Ok(None);
    };
    if image.tiers().store_id().is_none()
        && let Ok(Err(TierError::Refused(why))) =
            timeout(START_PATIENCE, store.probe(keys::text(milena_random::uuid()))).await
    {
        return Err(format!("{why} (with {})", store.credentials));
    }
    Ok(Some(Arc::new(Downloads::new(
        store,
        Arc::clone(settings),
        dirs.of_partitions().first().unwrap_or(dirs.first()),
    ))))
}

impl TierManager {
    /// Checks the store again and again.
    pub(crate) async fn verify(self: Arc<Self>) {
        let (downloads, mut is_probed, mut changes) = (&self.downloads, false, self.cluster.view.indexes());
        let mut writer = Writer::new(&self);
        loop {
            let store_id = self.image().tiers().store_id();
            let mut result = writer.check().await;
            self.has_work.notify_one();
            if !is_probed && result.is_ok() && downloads.observed().obstacle.is_none() {
                result = self.probe(store_id.unwrap_or_else(milena_random::uuid)).await;
                is_probed = result.is_ok();
                downloads.observed().is_probed = is_probed;
            }
            let pause = if result.is_ok() && downloads.observed().obstacle.is_none() {
                self.check_interval()
            } else {
                RETRY
            };
            downloads.observed().note(Activity::Store, result.err());
            self.note_free_bytes();
            tokio::select! {
                () = sleep(pause) => {}
                Ok(()) = async { changes.wait_for(|_| self.image().tiers().store_id() != store_id).await.map(drop) } => {}
            }
        }
    }

    /// The time between two checks. It is no longer than that between two backups.
    pub(crate) fn check_interval(&self) -> Duration {
        Duration::from_millis(self.cluster.settings().tier_backup_interval_ms() as u64).clamp(RETRY, INTERVAL)
    }

    /// The cluster's store id. The first call draws it.
    pub(crate) async fn store_id(&self) -> Result<Uuid, String> {
        if let Some(known) = self.image().tiers().store_id() {
            return Ok(known);
        }
        let (store, drawn) = (&self.downloads.store, milena_random::uuid());
        self.write_owner(drawn).await.map_err(|it| it.to_string())?;
        let chosen = self.change(&mut |image| Ok(tiers::set_store_id(image, drawn))).await?;
        if chosen != drawn {
            let _ = store.delete(vec![keys::owner(drawn)]).await;
        }
        Ok(chosen)
    }

    /// Its content differs each time, which makes all brokers search for lost objects.
    pub(crate) async fn write_owner(&self, store_id: Uuid) -> Result<(), TierError> {
        Owner::new(store_id, milena_random::word()).write(&self.downloads.store, store_id).await
    }

    async fn probe(&self, store_id: Uuid) -> Result<(), TierError> {
        let store = &self.downloads.store;
        store.probe(keys::text(store_id)).await?;
        info!(
            store = store.address,
            credentials = store.credentials,
            "tiered storage can write, read, list and delete"
        );
        let device = |path: &std::path::Path| path.metadata().ok().map(|it| it.dev());
        let folder = store.address.strip_prefix("file://").and_then(|it| device(it.as_ref()));
        if folder.is_some() && self.data_dirs.all().iter().any(|dir| device(dir.root()) == folder) {
            warn!(
                "milena.tier.store is on the disk of a data directory: it frees no space, and is lost with that disk"
            );
        }
        Ok(())
    }

    fn note_free_bytes(&self) {
        let fails = |it| self.downloads.observed().problems.contains_key(it);
        let free = [Activity::Store, Activity::Uploads].iter().any(fails).then(|| self.bytes_until_full());
        let mut observed = self.downloads.observed();
        observed.free_bytes = free.map(|free| observed.free_bytes.take().unwrap_or((Instant::now(), free)));
    }
}
