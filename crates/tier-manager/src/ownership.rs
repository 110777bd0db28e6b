//! Opens and closes the gate for all writes and deletions in the store, by the rules of [`milena_tier::claims`].

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use milena_metadata::decide::tier_ownership;
use milena_metadata::tier_ownership::{Claim, Location, TierBroker};
use milena_server_common::task;
use milena_tier::claims::{self, Claims, Provenance};
use milena_tier::owner::Owner;
use milena_tier::{Store, TierError, keys};
use milena_wire::Uuid;
use tokio::time::Instant;
use tracing::warn;

use crate::TierManager;
use crate::manager::COORDINATION_TIMEOUT;

/// The time that a writer gets for the renewal of its claim, after the check at which it finds a challenge.
pub(crate) const ANSWER_TIME: Duration = Duration::from_secs(5);

/// Why a broker may not write.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Obstacle {
    /// It waits for the answer to its challenge.
    Undecided,
    /// Its data directory is a copy of the one at this path.
    Copied(String),
    /// The store has this claim of another cluster.
    Overtaken(Claim),
    /// The store has nothing of the cluster.
    Lost,
}

/// What a broker remembers from one check to the next.
pub(crate) struct Writer<'a> {
    manager: &'a TierManager,
    location: Location,
    /// Store id and claim at its start. Only a writer changes them, so a change shows that it belongs to one.
    at_start: (Option<Uuid>, Option<Claim>),
    challenged_at: Option<Instant>,

    /// The greatest claim that the store has had, by store id. A copy stays one if that object is removed.
    seen: Option<(Uuid, Claim)>,
    /// The count of its writes after its last renewal.
    writes: Option<u64>,
}

impl Obstacle {
    /// `None` if it ends by itself.
    fn problem(&self, address: &str, store_id: Uuid) -> Option<String> {
        let id = keys::text(store_id);
        let cause = match self {
            Self::Undecided => return None,
            Self::Lost => {
                return Some(format!(
                    "{address}/{} is missing: the store was emptied, or is not the one of the other brokers; if its objects are gone for good, run `milena tier take-over`",
                    keys::owner(store_id)
                ));
            }
            Self::Copied(path) => format!("this data directory is a copy of {path}"),
            Self::Overtaken(claim) if claims::is_adoption(*claim) => {
                format!("another cluster has adopted the store id {id}")
            }
            Self::Overtaken(_) => format!(
                "this cluster is a copy or an older snapshot of the one that writes the store id {id}"
            ),
        };
        Some(format!(
            "{cause}, so it only reads; to let it upload below a store id of its own, run `milena tier take-over`"
        ))
    }
}

impl<'a> Writer<'a> {
    pub fn new(manager: &'a TierManager) -> Self {
        let (location, at_start) =
            (locate(manager.data_dirs.first().root()).unwrap_or_default(), manager.claim());
        Self { manager, location, at_start, challenged_at: None, seen: None, writes: None }
    }

    /// Sets the gate, and renews the claim if that is due.
    pub async fn check(&mut self) -> Result<(), TierError> {
        let (Some(store_id), _) = self.manager.claim() else { return Ok(()) };
        let (downloads, examined) = (&self.manager.downloads, self.examine(store_id).await);
        downloads.is_verified.store(matches!(examined, Ok((_, None))), Relaxed);
        downloads.observed().obstacle = examined.as_ref().ok().and_then(|it| it.1.clone());
        match examined? {
            (claims, None) => {
                self.renew(store_id, &claims).await?;
                self.manager.publish_damage().await
            }
            (_, Some(obstacle)) => {
                if obstacle == Obstacle::Lost {
                    self.leave_lost_store(store_id).await.map_err(TierError::Unavailable)?;
                }
                obstacle
                    .problem(&downloads.store.address, store_id)
                    .map(TierError::Refused)
                    .map_or(Ok(()), Err)
            }
        }
    }

    async fn examine(&mut self, store_id: Uuid) -> Result<(Claims, Option<Obstacle>), TierError> {
        let (manager, store, began) = (self.manager, &self.manager.downloads.store, Instant::now());
        let claims = Claims::list(store, store_id).await?;
        self.seen = self.seen.filter(|it| it.0 == store_id).max(claims.newest().map(|it| (store_id, it)));
        let seen = self.seen;
        let foreign = || seen.map(|it| it.1).filter(|it| Some(*it) > manager.claim().1);
        if foreign().is_some() {
            // Another broker of this cluster may just have renewed the claim.
            manager.catch_up().await.map_err(TierError::Unavailable)?;
        }
        let obstacle = match foreign() {
            Some(claim) => Some(Obstacle::Overtaken(claim)),
            None if !self.find_owner(store_id, &claims).await? => Some(Obstacle::Lost),
            None => self.doubt(&claims, began).await?,
        };
        Ok((claims, obstacle))
    }

    /// A rule that expires objects takes `owner` first. It is written again if other objects show that this is the store.
    async fn find_owner(&self, store_id: Uuid, claims: &Claims) -> Result<bool, TierError> {
        let downloads = &self.manager.downloads;
        match Owner::read(&downloads.store, store_id).await {
            Err(TierError::Missing(key)) => {
                let is_of_cluster =
                    |name: &String| keys::owner_of(&format!("{}/{name}", keys::text(store_id))).is_some();
                if claims.newest().is_none()
                    && !downloads.store.list(keys::text(store_id)).await?.iter().any(is_of_cluster)
                {
                    return Ok(false);
                }
                self.manager.write_owner(store_id).await?;
                warn!(
                    key,
                    event = "tier",
                    "an object was removed from the store; the bucket must have no rule that expires objects"
                );
                downloads.observed().suspects_loss = true;
                Ok(true)
            }
            found => {
                let (found, mut observed) = (found?, downloads.observed());
                // Another broker has missed it, or an operator has asked for a search.
                if observed.owner.replace(found.clone()).is_some_and(|before| before.mark != found.mark) {
                    (observed.suspects_loss, observed.written, observed.sound_schemas) = (true, None, None);
                }
                Ok(true)
            }
        }
    }

    /// Whether this broker may be a copy so new that the store has no later claim.
    async fn doubt(&mut self, claims: &Claims, listed_at: Instant) -> Result<Option<Obstacle>, TierError> {
        let (manager, before) = (self.manager, self.manager.noted().location);
        let Some(claim) = self.at_start.1.filter(|_| manager.claim() == self.at_start) else {
            return Ok(None);
        };
        let verdict = match Provenance::of(&before, &self.location) {
            Provenance::Original => return Ok(None),
            Provenance::Unknown => None,
            Provenance::Copied => Some(Obstacle::Copied(before.path)),
        };
        // The other brokers answer for one whose directory was moved.
        if verdict.is_some() && manager.image().brokers().count() == 1 {
            return Ok(verdict);
        }
        claims.challenge(&manager.downloads.store, claim).await?;
        let deadline =
            *self.challenged_at.get_or_insert_with(Instant::now) + manager.check_interval() + ANSWER_TIME;
        Ok(if listed_at < deadline { Some(Obstacle::Undecided) } else { verdict })
    }

    async fn renew(&mut self, store_id: Uuid, claims: &Claims) -> Result<(), TierError> {
        let (manager, store, own) = (self.manager, &self.manager.downloads.store, self.manager.claim().1);
        let (writes, mount) = (|| store.meters[0].successes.load(Relaxed), self.store_mount().await);
        let note = |it: &mut TierBroker| {
            (it.location, it.store_mount, it.lost_store_id) =
                (self.location.clone(), mount.display().to_string(), None);
        };
        manager.note(&note).await.map_err(TierError::Unavailable)?;
        let is_due = self.writes.is_none_or(|before| claims.need_renewal(own, before != writes()));
        if is_due {
            let renew = &mut |image: &_| Ok(tier_ownership::renew(image, own, milena_random::word()));
            manager.change(renew).await.map_err(TierError::Unavailable)?;
        }
        let published = match manager.claim() {
            (now, Some(claim)) if now == Some(store_id) => claims.publish(store, claim).await,
            _ => Ok(()),
        };
        if is_due {
            self.writes = Some(writes());
        }
        published
    }

    /// Begins anew in an empty store if no broker loses a record by that.
    async fn leave_lost_store(&self, store_id: Uuid) -> Result<(), String> {
        let (manager, mount) = (self.manager, self.store_mount().await);
        let before = PathBuf::from(manager.noted().store_mount);
        let is_unmounted =
            self.store_folder().is_some_and(|it| it.starts_with(&before)) && !mount.starts_with(&before);
        let has_all = manager.uploaded().await?.iter().all(|it| it.copy.lost.is_empty());
        let lost = (has_all && !is_unmounted).then_some(store_id);
        manager.note(&|it| it.lost_store_id = lost).await?;
        if manager.is_coordinator() && tier_ownership::is_store_lost(&manager.image()) {
            manager.leave(store_id).await?;
        }
        Ok(())
    }

    fn store_folder(&self) -> Option<PathBuf> {
        std::path::absolute(self.manager.downloads.store.address.strip_prefix("file://")?).ok()
    }

    /// Empty unless the store is a folder.
    async fn store_mount(&self) -> PathBuf {
        let Some(folder) = self.store_folder() else { return PathBuf::new() };
        task::blocking(move || mount_point(&folder)).await.flatten().unwrap_or_default()
    }
}

impl TierManager {
    /// What this broker has noted in the metadata.
    pub(crate) fn noted(&self) -> TierBroker {
        self.image().tiers().ownership().brokers.get(&self.cluster.broker_id).cloned().unwrap_or_default()
    }

    /// Changes that.
    pub(crate) async fn note(&self, change: &(dyn Fn(&mut TierBroker) + Sync)) -> Result<(), String> {
        self.change(&mut |image| Ok(tier_ownership::note(image, self.cluster.broker_id, change))).await
    }

    /// Waits until this broker has applied all metadata that is committed.
    pub(crate) async fn catch_up(&self) -> Result<(), String> {
        self.cluster.controller.catch_up(Instant::now() + COORDINATION_TIMEOUT).await?;
        let index = self.cluster.controller.image().index();
        self.cluster.view.applied(index).await;
        Ok(())
    }

    fn claim(&self) -> (Option<Uuid>, Option<Claim>) {
        let image = self.image();
        (image.tiers().store_id(), image.tiers().ownership().claim)
    }
}

fn locate(dir: &Path) -> std::io::Result<Location> {
    let (path, found) = (dir.canonicalize()?.display().to_string(), dir.metadata()?);
    Ok(Location { path, inode: found.ino(), volume: format!("{}/{}", milena_disk::boot_id()?, found.dev()) })
}

/// `path` need not exist.
fn mount_point(path: &Path) -> Option<PathBuf> {
    let mut existing = path.ancestors().filter_map(|it| Some((it, it.metadata().ok()?.dev()))).peekable();
    let device = existing.peek()?.1;
    existing.take_while(|it| it.1 == device).last().map(|it| it.0.into())
}
