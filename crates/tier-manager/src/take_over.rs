//! Carries out `milena tier take-over`: a cluster that may not write goes on below a new store id. Nothing below the old
//! one changes, so this harms no other cluster.

use futures_util::{StreamExt, TryStreamExt, stream};
use milena_config::TopicConfig;
use milena_metadata::decide::{Decision, tier_ownership, tiers};
use milena_metadata::tier::TierPointer;
use milena_metadata::{Image, Resource};
use milena_replica_manager::replica::RemoteReader;
use milena_tier::successors::Successor;
use milena_tier::{Store, TierError, keys};
use milena_wire::Uuid;
use tracing::warn;

use crate::TierManager;

/// Most partitions that are looked up at once.
pub(crate) const LOOKUPS: usize = 64;
/// Most partitions that a message names.
const NAMED: usize = 20;

/// What the store shows beyond the cluster's pointers.
#[derive(Default)]
struct Differences {
    /// Offsets that only the store has.
    newer: Vec<String>,
    /// Offsets of tiered topics that the store has dropped.
    deleted: Vec<String>,
    /// Whether another cluster has committed a manifest.
    is_overtaken: bool,
}

fn named(ranges: &[String]) -> String {
    let mut named = ranges[..ranges.len().min(NAMED)].join(", ");
    named.extend((ranges.len() > NAMED).then(|| format!(", and {} more partitions", ranges.len() - NAMED)));
    named
}

impl TierManager {
    /// What a take-over needs consent to, each a sentence. The caller has checked the permission.
    pub async fn take_over_effects(&self) -> Result<Vec<String>, String> {
        let left = self.store_id_for_ownership()?;
        Ok(self.effects(left, &self.differences(left).await?).await?.unwrap_or_default())
    }

    /// `None` if the cluster already is the writer of its store id.
    async fn effects(&self, store_id: Uuid, found: &Differences) -> Result<Option<Vec<String>>, String> {
        let store = &self.downloads.store;
        let has_owner = match store.get(keys::owner(store_id), None).await {
            Err(TierError::Missing(_)) => false,
            read => read.map(|_| true).map_err(|it| it.to_string())?,
        };
        if self.downloads.is_verified() && has_owner && !found.is_overtaken {
            return Ok(None);
        }
        let from = format!("{}/{}", store.address, keys::text(store_id));
        let newer = found.newer.first().map(|_| format!(
            "the store has records that this cluster has not uploaded, and would go on without: {}; to get them, start empty brokers and run `milena cluster restore --from {from}`", named(&found.newer)
        ));
        let missing = (!has_owner).then(|| format!(
            "{from} is not found; check milena.tier.store and its mount before you give up the records that are on no disk"
        ));
        Ok(Some(newer.into_iter().chain(missing).collect()))
    }

    /// Returns what it has done. The caller has checked the permission.
    pub async fn take_over(&self, is_confirmed: bool) -> Result<String, String> {
        let (store, left) = (&self.downloads.store, self.store_id_for_ownership()?);
        let differences = self.differences(left).await?;
        let Some(effects) = self.effects(left, &differences).await? else {
            self.repair(&[]).await?;
            return Ok(format!(
                "this cluster already writes below the store id {}; its brokers now search for lost objects",
                keys::text(left)
            ));
        };
        if !is_confirmed && !effects.is_empty() {
            return Err(format!("{}; to go on, give --accept-loss", effects.join("; ")));
        }
        let Differences { newer, deleted, .. } = differences;
        let deleted = deleted.first().map_or(String::new(), |_| {
            format!(
                "; the original has deleted {}; if their objects go too, run this command again",
                named(&deleted)
            )
        });
        let (from, named) = (format!("{}/{}", store.address, keys::text(left)), named(&newer));
        // The original may have given out further ids.
        let last = self.schema_contexts().iter().map(|it| it.last_id).max().unwrap_or(0);
        let skipped = |image: &Image| milena_transfer::skip_ids(image, image.next_producer_id(), last);
        self.change(&mut |image| Ok(Decision { records: skipped(image), answer: () })).await?;
        for topic in Vec::from_iter(self.image().tiers().folders().map(|it| it.topic)) {
            self.change(&mut |image| Ok(tiers::skip_leader_epochs(image, topic))).await?;
        }
        let mut done =
            format!("this cluster now writes below the store id {}", keys::text(self.leave(left).await?));
        done.extend(newer.first().map(|_| format!("; these records stay in {from}: {named}")));
        Ok(done + &deleted)
    }

    /// Replaces the store id `left`, and returns the new one. The leaders then upload again what the store lacks.
    pub(crate) async fn leave(&self, left: Uuid) -> Result<Uuid, String> {
        let drawn = milena_random::uuid();
        self.write_owner(drawn).await.map_err(|it| it.to_string())?;
        self.change(&mut |image| Ok(tier_ownership::leave(image, left, drawn))).await?;
        let chosen = self.store_id().await?;
        warn!(
            from = keys::text(left),
            to = keys::text(chosen),
            event = "tier",
            "the cluster has a new store id; what the store lacks is uploaded again"
        );
        Ok(chosen)
    }

    /// The store id, if the cluster has one .
    pub(crate) fn store_id_for_ownership(&self) -> Result<Uuid, String> {
        self.image().tiers().store_id().ok_or_else(|| "no topic has used the store yet".to_owned())
    }

    async fn differences(&self, store_id: Uuid) -> Result<Differences, String> {
        let (image, mut known) = (self.image(), Vec::new());
        for topic in image.stored_topics() {
            let Some(folder) = image.stored_folder(topic.id) else { continue };
            for (index, _) in topic.iter() {
                let own = image
                    .stored_pointer(topic.id, index)
                    .map(|it| TierPointer { owner: store_id, ..TierPointer::clone(it) });
                known.push((topic, own.unwrap_or_else(|| TierPointer::empty(store_id, folder, index))));
            }
        }
        let lookups = Vec::from_iter(known.iter().map(|(_, own)| Successor::of(&self.downloads.store, own)));
        let found: Vec<_> =
            stream::iter(lookups).buffered(LOOKUPS).try_collect().await.map_err(|it| it.to_string())?;
        let (now, mut all) = (self.image(), Differences::default());
        for ((topic, own), found) in known.iter().zip(found) {
            let Some(found) = found else { continue };
            // This cluster may have committed manifests meanwhile.
            all.is_overtaken |=
                found.is_foreign && now.stored_pointer(topic.id, own.index).is_none_or(|it| **it == *own);
            let range = |from: i64, to: i64| {
                (from < to).then(|| format!("offsets {from} to {} of {}-{}", to - 1, topic.name, own.index))
            };
            all.newer.extend(range(own.end.0, found.end.0));
            let overrides = now.overrides(&Resource::Topic(topic.name.to_string()));
            if TopicConfig::resolve(&overrides, &self.cluster.settings()).remote_storage_enable() {
                all.deleted.extend(range(own.start.0, found.start.min(own.end).0));
            }
        }
        Ok(all)
    }
}
