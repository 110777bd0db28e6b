//! The objects of earlier store ids: `milena tier adopt`, and their deletion by the coordinator.
//!
//! No manifest gains such an object. So one that no committed manifest names is never needed again.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use milena_metadata::decide::tier_ownership;
use milena_replica_manager::replica::RemoteReader;
use milena_reports::words::some_of;
use milena_tier::claims::{self, Claims};
use milena_tier::survey::unrestored;
use milena_tier::{Manifest, Store, TierError, keys};
use milena_wire::Uuid;
use tokio::time::{Instant, sleep};
use tracing::info;

use crate::TierManager;
use crate::observed::Activity;
use crate::ownership::ANSWER_TIME;
use crate::verification;

/// How often a broker looks for work, or for the answer to a challenge.
const INTERVAL: Duration = Duration::from_secs(1);
/// Most objects of one deletion.
const DELETED_AT_ONCE: usize = 1_000;

impl TierManager {
    /// Notes that the cluster uses objects of these store ids. It deletes none of them before their adoption.
    pub(crate) async fn inherit(&self, ids: &[Uuid]) -> Result<(), String> {
        self.change(&mut |image| Ok(tier_ownership::inherit(image, ids))).await
    }

    /// Adopts all earlier store ids, and returns what it has done. The caller has checked the permission.
    pub async fn adopt(&self, is_confirmed: bool, accepts_loss: bool) -> Result<String, String> {
        let (own, earlier) =
            (self.store_id_for_ownership()?, self.image().tiers().ownership().earlier.clone());
        let ids = Vec::from_iter(earlier.iter().filter(|(_, is_adopted)| !**is_adopted).map(|(id, _)| *id));
        let named = Vec::from_iter(ids.iter().copied().map(keys::text)).join(", ");
        if ids.is_empty() {
            return Ok("there is no earlier store id to adopt".to_owned());
        }
        if !is_confirmed {
            return Err(format!(
                "this deletes the backups below {named}, and all records there that this cluster does not need; no other cluster must use them again"
            ));
        }
        let adopters = Vec::from_iter(earlier.into_keys().chain([own]));
        let checks = Vec::from_iter(ids.iter().map(|id| self.check_abandoned(*id, &adopters)));
        futures_util::future::try_join_all(checks).await.map_err(|it| it.to_string())?;
        if !self.downloads.is_verified() {
            return Err("this cluster may not write to the store; `milena tier status` says why".to_owned());
        }
        for id in ids.iter().filter(|_| !accepts_loss) {
            let lacking =
                unrestored(&self.downloads.store, *id, &self.image()).await.map_err(|it| it.to_string())?;
            if !lacking.is_empty() {
                return Err(format!(
                    "this would delete records that this cluster may not have: {}; finish the restore, or add --accept-loss",
                    some_of(lacking)
                ));
            }
        }
        for id in ids {
            self.fence(id, own).await.map_err(|it| it.to_string())?;
            self.change(&mut |_| Ok(tier_ownership::set_earlier(id, Some(true)))).await?;
        }
        info!(store_ids = named, event = "tier", "earlier store ids adopted");
        Ok(format!("this cluster now owns the objects below {named}"))
    }

    /// Refuses a store id whose cluster answers a challenge, or which was adopted by a cluster other than `adopters`.
    async fn check_abandoned(&self, id: Uuid, adopters: &[Uuid]) -> Result<(), TierError> {
        let (store, refuse) = (&self.downloads.store, |why| {
            Err(TierError::Refused(format!("store id {}: {why}", keys::text(id))))
        });
        let listed = Claims::list(store, id).await?;
        let Some(claim) = listed.newest() else { return Ok(()) };
        if claims::is_adoption(claim) {
            let is_ours = adopters.iter().any(|it| claims::adoption_by(*it) == claim);
            return if is_ours { Ok(()) } else { refuse("another cluster has adopted it") };
        }
        self.ensure_owner(id).await?;
        listed.challenge(store, claim).await?;
        let deadline = Instant::now() + verification::INTERVAL + ANSWER_TIME;
        while Instant::now() < deadline {
            sleep(INTERVAL).await;
            if Claims::list(store, id).await?.newest() > Some(claim) {
                return refuse("its cluster still runs; stop that for good first");
            }
        }
        Ok(())
    }

    /// Ends the writes of the cluster of `id`. Releases that know no claims stop without `owner`.
    async fn fence(&self, id: Uuid, own: Uuid) -> Result<(), TierError> {
        let store = &self.downloads.store;
        self.ensure_owner(id).await?;
        Claims::list(store, id).await?.publish(store, claims::adoption_by(own)).await?;
        store.delete(vec![keys::owner(id)]).await
    }

    /// A folder takes no claim without `owner`.
    async fn ensure_owner(&self, id: Uuid) -> Result<(), TierError> {
        match self.downloads.store.get(keys::owner(id), None).await {
            Err(TierError::Missing(_)) => self.write_owner(id).await,
            found => found.map(drop),
        }
    }

    /// Makes a pass every `milena.tier.delete.delay.ms`, and one after each change of the earlier store ids.
    pub(crate) async fn tidy_earlier(self: Arc<Self>) {
        let (mut unneeded, mut known, mut passed_at) = (BTreeSet::new(), Default::default(), Instant::now());
        loop {
            sleep(INTERVAL).await;
            let earlier = self.image().tiers().ownership().earlier.clone();
            // The old backups stay until this cluster has one.
            let has_backup = self.downloads.observed().backed_up_at.is_some();
            if earlier.is_empty() || !self.is_coordinator() || !self.downloads.is_verified() || !has_backup {
                self.downloads.observed().problems.remove(&Activity::Adoption);
                continue;
            }
            if earlier != known {
                (known, unneeded) = (earlier, BTreeSet::new());
            } else if passed_at.elapsed().as_millis() < self.cluster.settings().tier_delete_delay_ms() as u128
            {
                continue;
            }
            let result = self.delete_unneeded(&mut unneeded).await;
            self.downloads.observed().note(Activity::Adoption, result.err());
            passed_at = Instant::now();
        }
    }

    /// Deletes what was already `unneeded` in the pass before, so that readers with an older pointer have had time.
    async fn delete_unneeded(&self, unneeded: &mut BTreeSet<String>) -> Result<(), TierError> {
        let (store, mut found): (&dyn Store, _) = (&self.downloads.store, self.adopted_objects().await?);
        self.catch_up().await.map_err(TierError::Unavailable)?;
        let image = self.image();
        let pointers =
            Vec::from_iter(image.tiers().folders().flat_map(|it| image.tiers().pointers_in(it.id)));
        for pointer in pointers {
            if !found.is_empty() {
                Manifest::load(&store, pointer)
                    .await?
                    .keys(&store)
                    .await?
                    .iter()
                    .for_each(|it| _ = found.remove(it));
            }
        }
        let due;
        (due, *unneeded) = found.into_iter().partition::<BTreeSet<_>, _>(|it| unneeded.contains(it));
        for some in Vec::from_iter(due).chunks(DELETED_AT_ONCE) {
            store.delete(some.to_vec()).await?;
        }
        Ok(())
    }

    /// The keys below the adopted store ids, without their claims. Forgets the earlier store ids that have no objects.
    async fn adopted_objects(&self) -> Result<BTreeSet<String>, TierError> {
        let (store, mut all) = (&self.downloads.store, BTreeSet::new());
        let (earlier, present) = (self.image().tiers().ownership().earlier.clone(), store.folders().await?);
        for (id, is_adopted) in earlier {
            let (folder, claims, count) = (keys::text(id), keys::claims(id), all.len());
            if is_adopted {
                let names = store.list(folder.clone()).await?;
                all.extend(
                    names.iter().map(|it| format!("{folder}/{it}")).filter(|it| !it.starts_with(&claims)),
                );
            }
            if all.len() == count && (is_adopted || !present.contains(&folder)) {
                self.change(&mut |_| Ok(tier_ownership::set_earlier(id, None)))
                    .await
                    .map_err(TierError::Unavailable)?;
            }
        }
        Ok(all)
    }
}
