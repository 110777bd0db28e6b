//! Skips schema ids after a rollback, and while one may be due. Records may have the ids of schemas that were rolled
//! back, and consumers would read them with the next schemas that get these ids.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use milena_cluster::liveness::{Liveness, broker};
use milena_cluster::{Cluster, Controller, raft_status, uptime};
use milena_metadata::decide::registry::reserve_ids;
use milena_metadata::{Image, Refusal};
use milena_server_common::clock;
use milena_transfer::SCHEMA_ID_MARGIN;
use tokio::time::{Instant, sleep};

use crate::SchemaStore;

const PAUSE: Duration = Duration::from_millis(100);
/// Longest wait for the metadata in one attempt.
const ATTEMPT: Duration = Duration::from_secs(5);
/// How long a new schema waits for members that start or have yet to hear of the leader.
const MEMBERS_WAIT: Duration = Duration::from_secs(2);

impl SchemaStore {
    /// Tries until the metadata has reserved the ids.
    pub async fn skip_ids(self: Arc<Self>, controller: Controller) {
        let _checked = self.ids_checked.lock().await;
        self.skip(&controller).await;
    }

    /// Skips ids if a member that is away may have schemas that the others have forgotten. False without a majority.
    pub(crate) async fn check_ids(&self, cluster: &Cluster) -> bool {
        let Some(liveness) = &cluster.liveness else { return true };
        let mut checked = self.ids_checked.lock().await;
        let began = Instant::now();
        while !self.knows_all_ids(cluster, liveness, *checked).await {
            if began.elapsed() > MEMBERS_WAIT {
                self.skip(&cluster.controller).await;
                break;
            }
            sleep(PAUSE).await;
        }
        *checked = Some(Instant::now());
        drop(checked);
        // Another node may have skipped.
        cluster.controller.catch_up(Instant::now() + ATTEMPT).await.is_ok()
    }

    /// Whether the group has forgotten nothing since it was `checked`, or since all its members were present.
    async fn knows_all_ids(&self, cluster: &Cluster, liveness: &Liveness, checked: Option<Instant>) -> bool {
        let (members, status) =
            (&cluster.members, raft_status::of_leader(&self.raft, self.peers.as_ref()).await);
        if let Some(checked) = checked
            && uptime::remembers(members, &status, checked.elapsed()).await
        {
            return true;
        }
        let (mut others, mut period) = (BTreeSet::new(), Duration::ZERO);
        for &node in status.voters.union(&status.learners) {
            match liveness.beats().served_ago(node).filter(|_| !liveness.lives(broker(node))) {
                Some(ago) => period = period.max(ago),
                None => {
                    others.insert(node);
                }
            }
        }
        uptime::have_joined(members, &status, &others).await
            && uptime::remembers(members, &status, period).await
    }

    async fn skip(&self, controller: &Controller) {
        // The forgotten history may have skipped too, from the same id.
        let distance = SCHEMA_ID_MARGIN + clock::unix_ms().rem_euclid(SCHEMA_ID_MARGIN.into()) as i32;
        let skip = |image: &Image| {
            let last =
                self.state.load().last_ids().map(|(_, id)| id).fold(image.registry().reserved_ids, i32::max);
            Ok::<_, Refusal>(reserve_ids(image, last.saturating_add(distance)))
        };
        loop {
            // Metadata that was rolled back is empty at first, and would reserve nothing.
            let is_current = controller.catch_up(Instant::now() + ATTEMPT).await.is_ok()
                && (!controller.image().registry().is_formed
                    || raft_status::catch_up(&self.raft, self.peers.as_ref()).await);
            if is_current && controller.change(skip).await.is_ok() {
                return;
            }
            sleep(PAUSE).await;
        }
    }
}
