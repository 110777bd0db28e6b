//! Copies the records of a backup from the store to this broker's disks, one partition at a time. Consumers read them
//! from the store meanwhile.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use milena_disk::SpaceLevel;
use milena_replica::RemoteRange;
use milena_replica_manager::replica::Replica;
use milena_server_common::{clock, task};
use milena_tier::{Answer, Content, FetchLimits, Part, Parts, RemoteBatches, TierError};
use milena_wire::Uuid;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use tracing::info;

use crate::observed::Activity;
use crate::{Downloads, TierManager};

/// How often the replicas are looked at.
const INTERVAL: Duration = Duration::from_millis(250);
/// The pause after a failure. An attempt begins at the first record, so the pause grows with the time that it took.
const RETRY: Duration = Duration::from_secs(2);
/// So many failed reads in a row end an attempt.
const READS: usize = 5;

/// By topic id and partition, the last error and the time of the next attempt.
type Failures = BTreeMap<(Uuid, i32), (String, Instant)>;

impl TierManager {
    pub(crate) async fn recall(self: Arc<Self>) {
        let (found, mut wanted) = watch::channel(Vec::new());
        let looking = async {
            loop {
                sleep(INTERVAL).await;
                let manager = Arc::clone(&self);
                let Some(replicas) = task::blocking(move || manager.wanted_recalls()).await else { return };
                let topics = BTreeSet::from_iter(replicas.iter().map(|it| it.topic_id));
                found.send_replace(replicas);
                if self.noted().recalled_topics != topics {
                    // After an error the next turn tries again.
                    let _ = self.note(&|it| it.recalled_topics.clone_from(&topics)).await;
                }
            }
        };
        let copying = async {
            let mut failures = Failures::new();
            while wanted.changed().await.is_ok() {
                let replicas = wanted.borrow_and_update().clone();
                failures = self.recall_each(replicas, failures).await;
                self.downloads.observed().note(Activity::Recall, failures.values().next().map(|it| &it.0));
            }
        };
        tokio::join!(looking, copying);
    }

    fn wanted_recalls(&self) -> Vec<Arc<Replica>> {
        let image = self.image();
        let folders = image.tiers().folders().filter(|it| it.deleted.is_none());
        let replicas = folders.flat_map(|it| self.partitions.of_topic(it.topic));
        // Tiered records that have given way on a short disk return only when they fit well.
        let free =
            std::cell::LazyCell::new(|| self.free_bytes().into_iter().flatten().min().unwrap_or(0) as u64);
        let fits = |it: &Replica| {
            it.disk_space() == SpaceLevel::Ample
                && image.tiers().pointer(it.topic_id, it.index).is_some_and(|it| it.bytes < *free / 4)
        };
        replicas
            .filter(|it| {
                it.config().keeps_all_on_disk() && it.look(|state| state.needs_recall()) == Some(true)
            })
            .filter(|it| !it.config().remote_storage_enable() || fits(it))
            .collect()
    }

    async fn recall_each(&self, replicas: Vec<Arc<Replica>>, mut before: Failures) -> Failures {
        let mut failures = Failures::new();
        for replica in replicas {
            let (place, began) = ((replica.topic_id, replica.index), Instant::now());
            if let Some(failure) = before.remove(&place).filter(|it| began < it.1) {
                failures.insert(place, failure);
            } else if let Err(error) = self.recall_one(&replica).await
                && error != TierError::Outdated
            {
                let next = Instant::now() + RETRY + 10 * began.elapsed();
                failures.insert(place, (format!("{}-{}: {error}", replica.topic, replica.index), next));
            }
        }
        failures
    }

    async fn recall_one(&self, replica: &Arc<Replica>) -> Result<(), TierError> {
        let begun = on_disk(replica, |replica| {
            Ok(replica.look(|state| {
                let range = state.remote_range()?;
                Some((state.log().begin_prefix(range.offsets.start, clock::unix_ms()), range))
            }))
        });
        let (mut prefix, mut rest) = begun.await?.flatten().ok_or(TierError::Outdated)?;
        let (bytes, free) = (
            rest.pointer.bytes.saturating_sub(replica.size_bytes()),
            self.free_bytes().into_iter().flatten().max(),
        );
        let manifest = self.downloads.load(Part::manifest(&rest.pointer)).await?;
        while !rest.offsets.is_empty() {
            if replica.disk_space() >= SpaceLevel::Scarce || free.is_some_and(|free| bytes > free as u64) {
                return Err(TierError::Refused(format!(
                    "the disk has no room for {bytes} bytes; add space, or tier the topic"
                )));
            }
            let records = self.read_recalled(&manifest, &rest).await?.records;
            let end;
            (end, prefix) = on_disk(replica, move |_| Ok((prefix.append(&records)?, prefix))).await?;
            rest.offsets.start = end.unwrap_or(rest.offsets.end);
        }
        let (dirs, partitions) = (Arc::clone(&self.data_dirs), Arc::clone(&self.partitions));
        if !on_disk(replica, move |replica| replica.prepend(prefix, || dirs.try_checkpoint(&partitions)))
            .await?
        {
            return Err(TierError::Unavailable("the log has changed meanwhile".to_owned()));
        }
        info!(topic = %replica.topic, partition = replica.index, "the records of the backup are on the disk");
        Ok(())
    }

    /// The first chunk of `rest`, as `manifest` has it.
    async fn read_recalled(
        &self,
        manifest: &Content,
        rest: &RemoteRange,
    ) -> Result<RemoteBatches, TierError> {
        let parts = Pinned(&self.downloads, Part::manifest(&rest.pointer), manifest);
        let limits = FetchLimits { max_bytes: usize::MAX, at_least_one: true, read_committed: false };
        for _ in 1..READS {
            match milena_tier::fetch(&parts, rest, limits).await {
                Err(TierError::Unavailable(_)) => sleep(RETRY).await,
                result => return result,
            }
        }
        milena_tier::fetch(&parts, rest, limits).await
    }
}

/// Keeps the manifest with which a copy began. With a later one it might have a value and miss its tombstone.
struct Pinned<'a>(&'a Downloads, Part, &'a Content);

impl Parts for Pinned<'_> {
    fn load(&self, part: Part) -> Answer<'_, Content> {
        Box::pin(async move {
            if part == self.1 {
                return Ok(self.2.clone());
            }
            let per_second = self.0.settings.broker().remote_log_manager_fetch_max_bytes_per_second();
            self.0.pace.spend(part.batch_bytes().unwrap_or(0), per_second).await;
            self.0.load(part).await
        })
    }
}

/// Runs `act` on a thread that may wait for a disk.
async fn on_disk<T: Send + 'static>(
    replica: &Arc<Replica>,
    act: impl FnOnce(&Replica) -> Result<T, milena_log::Error> + Send + 'static,
) -> Result<T, TierError> {
    let replica = Arc::clone(replica);
    task::blocking(move || act(&replica))
        .await
        .ok_or(TierError::Outdated)?
        .map_err(|it| TierError::Unavailable(it.to_string()))
}
