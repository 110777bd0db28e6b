//! Finds the records that the adoption of a store id would delete, although nothing shows that the cluster has had them.
//!
//! Offsets and leader epochs show nothing: a copy of a cluster and its original write different records with the same ones.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::{StreamExt, TryStreamExt, stream};
use milena_metadata::Image;
use milena_metadata::tier::TierPointer;
use milena_wire::Uuid;

use super::{LOOKUPS, beyond};
use crate::backup::Backup;
use crate::restore::Located;
use crate::stored::{Chunk, Entry};
use crate::{Manifest, Store, TierError, keys};

/// Names the records that the cluster of `source` has in the store, and that of `image` may never have had.
pub async fn unrestored(store: &dyn Store, source: Uuid, image: &Image) -> Result<Vec<String>, TierError> {
    let pointers = image.tiers().folders().flat_map(|it| image.tiers().pointers_in(it.id));
    let known = BTreeMap::from_iter(pointers.map(|it| ((it.folder, it.index), it)));
    let places = known.keys().copied().collect();
    let mut found = BTreeSet::from_iter(beyond(store, source, &places).await?);
    // The objects count, because the newest backup may not name them all.
    let (top, newest) = (keys::text(source), Backup::newest(store, source).await?);
    let mut objects = BTreeMap::<_, BTreeSet<_>>::new();
    for key in store.list(top.clone()).await?.iter().filter(|it| keys::has_batches(it)) {
        if let Some(place) = keys::place_of(&format!("{top}/{key}")) {
            objects.entry(place).or_default().extend(key.splitn(3, '/').last().map(str::to_owned));
        }
    }
    let mut lookups = Vec::new();
    for ((folder, index), names) in objects {
        let topic = topic_of(image, folder).or_else(|| topic_of(&newest.as_ref()?.1, folder));
        let partition = match topic {
            Some(topic) => format!("{topic}-{index}"),
            None => format!("{}, which the newest backup does not name", keys::topic(source, folder)),
        };
        match known.get(&(folder, index)) {
            Some(own) => lookups.push(async move {
                let first = match first_unknown(store, (source, &names), own).await {
                    Err(TierError::Missing(_) | TierError::Damaged(_)) => Some(own.start.0),
                    first => first?,
                };
                Ok::<_, TierError>(first.map(|it| format!("{partition} from offset {it} on")))
            }),
            None => _ = found.insert(partition),
        }
    }
    let later: Vec<_> = stream::iter(lookups).buffered(LOOKUPS).try_collect().await?;
    found.extend(later.into_iter().flatten());
    Ok(found.into_iter().collect())
}

fn topic_of(image: &Image, folder: Uuid) -> Option<&str> {
    let folder = image.tiers().folders().find(|it| it.id == folder)?;
    folder.deleted.as_ref().map(|it| &*it.name).or_else(|| Some(&*image.topic_by_id(folder.topic)?.name))
}

/// The offset from which the objects `names` below `source` may have other records than the partition of `own`.
async fn first_unknown(
    store: &dyn Store,
    (source, names): (Uuid, &BTreeSet<String>),
    own: &TierPointer,
) -> Result<Option<i64>, TierError> {
    let is_listed = |it: &Entry| it.store_id() == source && names.contains(&it.name);
    // Under load the partition may have replaced it during the listing.
    let manifest = Manifest::download_or_newer(store, own).await?;
    let (lost, ours): (Vec<_>, Vec<_>) = manifest
        .all_entries(&store)
        .await?
        .into_iter()
        .partition(|it| it.is_placeholder() || (it.store_id() == source && !is_listed(it)));
    // The other cluster may have uploaded again what this one has lost.
    let common_end = lost.iter().map(|it| it.start).fold(inherited_end(&manifest, &ours, source), i64::min);

    let located = Located::find(store, &TierPointer::empty(source, own.folder, own.index), None).await?;
    let (mut theirs, mut dropped) = (Vec::new(), Vec::new());
    if let Some(stored) = &located.stored {
        let manifest = Manifest::load(&store, &stored.pointer).await?;
        (theirs, dropped) = (manifest.all_entries(&store).await?, manifest.stored.dropped.clone());
    }
    let content = |it: &Chunk| (it.end, it.bytes, it.crc);
    let same = BTreeSet::from_iter(ours.iter().flat_map(|it| &it.chunks).map(content));
    let differs = |it: &&Entry| {
        is_listed(it) && it.chunks.iter().any(|it| it.end > common_end && !same.contains(&content(it)))
    };
    // Only a manifest tells where an object ends. Beside a sound one, other objects are those of a round that has failed.
    let is_sound = located.stored.is_some() && located.unreadable.is_none();
    let named = BTreeSet::from_iter(
        ours.iter().chain(&theirs).map(|it| &it.name).chain(dropped.iter().map(|it| &it.name)),
    );
    let starts = names.iter().filter(|it| !named.contains(it)).filter_map(|it| keys::sequence(it));
    let starts = starts.map(|it| it as i64).filter(|it| *it >= common_end || !is_sound);
    Ok(starts.chain(theirs.iter().find(differs).map(|it| it.start)).min().map(|it| it.max(common_end)))
}

/// How far a manifest continues one of `source`. If it was begun below level 10, only its `entries` tell.
fn inherited_end(manifest: &Manifest, entries: &[Entry], source: Uuid) -> i64 {
    let noted = manifest.stored.inherited.iter().filter(|it| it.owner[..] == source.0).map(|it| it.end);
    let shared = entries.iter().filter(|it| it.store_id() == source).map(|it| it.end);
    noted.chain(shared).max().unwrap_or(0)
}
