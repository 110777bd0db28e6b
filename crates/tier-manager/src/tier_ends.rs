//! Gives replicas what they need to go on at the end of the tier: new replicas, and leaders that lack tiered records.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use milena_metadata::tier::TierPointer;
use milena_replica::TierEnd;
use milena_replica_manager::in_parallel::in_parallel;
use milena_replica_manager::replica::Replica;
use milena_server_common::task;
use tokio::time::{Instant, sleep};
use tracing::warn;

use crate::TierManager;

/// How often the replicas are looked at.
const INTERVAL: Duration = Duration::from_millis(500);
/// Most manifests that are downloaded at once.
const DOWNLOADS: usize = 32;
/// After this time without its manifest, a replica begins without the producers.
const PATIENCE: Duration = Duration::from_secs(30);

impl TierManager {
    pub(crate) async fn offer_tier_ends(self: Arc<Self>) {
        let mut waits = BTreeMap::new();
        loop {
            sleep(INTERVAL).await;
            let manager = Arc::clone(&self);
            let wanted = task::blocking(move || manager.wanted_tier_ends()).await.unwrap_or_default();
            let before = std::mem::take(&mut waits);
            let mut loads = Vec::new();
            for (replica, pointer) in wanted {
                let place = (pointer.folder, pointer.index);
                let since =
                    *waits.entry(place).or_insert(before.get(&place).copied().unwrap_or_else(Instant::now));
                loads.push(self.tier_end(replica, pointer, since + PATIENCE));
            }
            let ends: Vec<_> = stream::iter(loads).buffer_unordered(DOWNLOADS).collect().await;
            let (manager, ends) = (Arc::clone(&self), Vec::from_iter(ends.into_iter().flatten()));
            if !ends.is_empty() {
                task::blocking(move || manager.offer(&ends)).await;
            }
        }
    }

    fn wanted_tier_ends(&self) -> Vec<(Arc<Replica>, Arc<TierPointer>)> {
        let image = self.image();
        let folders =
            image.tiers().folders().filter(|it| it.deleted.is_none() || image.deletion(it.topic).is_some());
        let replicas = folders.flat_map(|it| self.partitions.of_topic(it.topic));
        replicas
            .filter_map(|it| it.look(|state| state.wanted_tier_end().cloned())?.map(|pointer| (it, pointer)))
            .collect()
    }

    async fn tier_end(
        &self,
        replica: Arc<Replica>,
        pointer: Arc<TierPointer>,
        deadline: Instant,
    ) -> Option<(Arc<Replica>, TierEnd)> {
        match milena_tier::tier_end(&*self.downloads, Arc::clone(&pointer)).await {
            Ok(end) => Some((replica, end)),
            Err(_) if Instant::now() < deadline => None,
            Err(error) => {
                warn!(
                    topic = %replica.topic, partition = replica.index, %error, event = "tier",
                    "the log goes on without the producers of its tiered records; a batch that is repeated now may be stored twice"
                );
                Some((replica, TierEnd { pointer, producers: Vec::new() }))
            }
        }
    }

    fn offer(&self, ends: &[(Arc<Replica>, TierEnd)]) {
        let is_done = |(replica, end): &(Arc<Replica>, TierEnd)| {
            let offered = replica.offer_tier_end(end);
            offered
                .inspect_err(|error| warn!(%error, "log does not begin at the end of tiered storage"))
                .unwrap_or(true)
        };
        if in_parallel(ends, is_done).contains(&false)
            && self.data_dirs.try_checkpoint(&self.partitions).is_ok()
        {
            in_parallel(ends, is_done);
        }
    }
}
