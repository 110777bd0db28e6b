//! Finds the records that are neither in the store nor on this broker's disk, and gives them up on request.

use std::ops::Range;
use std::sync::Arc;

use futures_util::{StreamExt, TryStreamExt, stream};
use milena_metadata::decide::{Decision, tier_loss, tiers};
use milena_metadata::tier::TierPointer;
use milena_metadata::{BrokerId, Image};
use milena_replica_manager::partitions::Partitions;
use milena_reports::tier_loss::TierCopy;
use milena_server_common::task;
use milena_tier::keys;
use tracing::warn;

use crate::TierManager;
use crate::take_over::LOOKUPS;

/// A partition with uploaded records, as one broker has it.
pub(crate) struct Uploaded {
    pub pointer: Arc<TierPointer>,
    /// Its `lost` are the offsets that the disk lacks.
    pub copy: TierCopy,
}

impl TierManager {
    /// What this broker can read of each partition. The caller has checked the permission.
    pub async fn copies(&self) -> Result<Vec<TierCopy>, String> {
        let uploaded = self.uploaded().await?;
        let wanted = uploaded.iter().map(|it| (Arc::clone(&it.pointer), it.copy.lost.clone()));
        let found = self.lost_offsets(wanted.collect()).await?;
        Ok(Vec::from_iter(uploaded.into_iter().zip(found).map(|(Uploaded { mut copy, .. }, mut lost)| {
            let start = copy.lost.start;
            copy.lost =
                if lost.first().is_some_and(|it| it.start == start) { lost.remove(0) } else { start..start };
            copy.holes = lost;
            copy
        })))
    }

    /// Gives up what these copies lack at their beginning. The caller has checked the permission.
    pub async fn keep_copies(&self, copies: &[TierCopy]) -> Result<(), String> {
        let (image, mut wanted) = (self.image(), Vec::new());
        let changed = |it: &TierCopy| format!("{} has changed meanwhile; run the command again", it.name);
        for copy in copies {
            let mut pointers =
                keys::id(&copy.folder).into_iter().flat_map(|it| image.tiers().pointers_in(it));
            let pointer = pointers.find(|it| it.index == copy.index).ok_or_else(|| changed(copy))?;
            wanted.push((Arc::clone(pointer), copy.lost.clone()));
        }
        // The objects may have come back while the operator was asked.
        for (copy, lost) in copies.iter().zip(self.lost_offsets(wanted.clone()).await?) {
            if !copy.lost.is_empty() && lost.first() != Some(&copy.lost) {
                return Err(changed(copy));
            }
        }
        let decide = &mut |image: &Image| {
            let (mut next, mut records) = (image.clone(), Vec::new());
            for (copy, (pointer, lost)) in copies.iter().zip(&wanted) {
                let start = if lost.is_empty() { 0 } else { lost.end };
                let one =
                    tier_loss::begin_at(&next, pointer.folder, copy.index, start, copy.broker.map(BrokerId));
                if !one.answer {
                    return Err(changed(copy));
                }
                next = one.preview(&next);
                records.extend(one.records);
            }
            Ok(Decision { records, answer: () })
        };
        self.change(decide).await?;
        for TierCopy { name, lost, .. } in copies.iter().filter(|it| !it.lost.is_empty()) {
            let (first, last) = (lost.start, lost.end - 1);
            warn!(name, first, last, event = "tier", "offsets that the store has lost are given up");
        }
        self.until_applied_everywhere().await;
        Ok(())
    }

    /// For each pointer, the lost ones among these offsets.
    pub(crate) async fn lost_offsets(
        &self,
        wanted: Vec<(Arc<TierPointer>, Range<i64>)>,
    ) -> Result<Vec<Vec<Range<i64>>>, String> {
        let earlier = Vec::from_iter(self.image().tiers().ownership().earlier.keys().copied());
        let lookups = Vec::from_iter(
            wanted
                .iter()
                .map(|it| milena_tier::lost_offsets(&self.downloads.store, &it.0, &earlier, it.1.clone())),
        );
        stream::iter(lookups).buffered(LOOKUPS).try_collect().await.map_err(|it| it.to_string())
    }

    /// The partitions that have uploaded records, those of deleted topics too.
    pub(crate) async fn uploaded(&self) -> Result<Vec<Uploaded>, String> {
        let (image, partitions, me) = (self.image(), Arc::clone(&self.partitions), self.cluster.broker_id);
        task::blocking(move || uploaded(&image, &partitions, me))
            .await
            .ok_or_else(|| "the broker stops".to_owned())
    }
}

fn uploaded(image: &Image, partitions: &Partitions, me: BrokerId) -> Vec<Uploaded> {
    let mut all = Vec::new();
    for folder in image.tiers().folders() {
        let (topic, replicas) = (tier_loss::topic_of(image, folder), partitions.of_topic(folder.topic));
        let name = match (&folder.deleted, topic) {
            (Some(deleted), _) if deleted.since_ms != tiers::EXPIRED => {
                format!("the deleted {}", deleted.name)
            }
            (None, Some(topic)) => topic.name.to_string(),
            _ => continue,
        };
        for pointer in image.tiers().pointers_in(folder.id) {
            let (index, mut copy) = (pointer.index, TierCopy::default());
            let partition = topic.and_then(|it| it.partition(index));
            (copy.folder, copy.index, copy.name) = (keys::text(folder.id), index, format!("{name}-{index}"));
            copy.leader = partition.and_then(|it| it.leader).map(|it| it.0);
            copy.replicas = partition.iter().flat_map(|it| &it.replicas).map(|it| it.0).collect();
            copy.lost = pointer.start.0..pointer.end.0;
            if partition.is_some_and(|it| it.isr.contains(&me))
                && let Some(replica) = replicas.iter().find(|it| it.index == index)
                && let Some((start, end)) =
                    replica.look(|it| (it.tier().map(|_| it.log_start()), it.local_start()))
            {
                copy.broker = Some(me.0);
                copy.lost = start.unwrap_or(pointer.start).max(pointer.start).0..end.min(pointer.end).0;
            } else if copy.leader.is_some() {
                copy.lost = 0..0;
            }
            all.push(Uploaded { pointer: Arc::clone(pointer), copy });
        }
    }
    all
}
