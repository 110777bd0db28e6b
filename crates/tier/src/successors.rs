//! Manifests that are newer than a cluster's pointer. A copy of a cluster finds those of the original.

use milena_metadata::tier::TierPointer;
use milena_records::Offset;

use crate::{Manifest, Store, TierError, keys};

/// The newest manifest of a partition, where that is not the one of the pointer.
#[derive(Debug)]
pub struct Successor {
    pub start: Offset,
    /// The offset after its last record.
    pub end: Offset,
    /// Whether another cluster has committed it. Otherwise it may be of a round that has not ended, or has failed.
    pub is_foreign: bool,
}

impl Successor {
    /// Looks for it.
    pub async fn of(store: &dyn Store, pointer: &TierPointer) -> Result<Option<Self>, TierError> {
        let names = manifests(store, &keys::partition(pointer.owner, pointer)).await?;
        let Some(manifest) = newest_after(&names, &pointer.manifest).cloned() else { return Ok(None) };
        let is_replaced = !pointer.manifest.is_empty() && !names.contains(&pointer.manifest);
        let is_foreign = is_replaced || is_foreign(&manifest, &pointer.manifest);
        let TierPointer { start, end, .. } =
            Manifest::load(&store, &TierPointer { manifest, ..pointer.clone() }).await?.pointer;
        Ok(Some(Self { start, end, is_foreign }))
    }
}

/// The names of the manifests in a partition's folder.
pub(crate) async fn manifests(store: &dyn Store, folder: &str) -> Result<Vec<String>, TierError> {
    let names = store.list(format!("{folder}/{}", keys::MANIFESTS)).await?;
    Ok(names.iter().map(|it| format!("{}/{it}", keys::MANIFESTS)).collect())
}

/// The newest manifest among `names`, if it is newer than `own`.
pub(crate) fn newest_after<'a>(names: &'a [String], own: &str) -> Option<&'a String> {
    let manifests = names.iter().filter(|it| it.starts_with(keys::MANIFESTS) && keys::is_name(it));
    manifests.filter(|it| keys::sequence(it) > keys::sequence(own)).max()
}

/// Whether `manifest` continues one that was committed after `own`.
pub(crate) fn is_foreign(manifest: &str, own: &str) -> bool {
    keys::sequence(manifest) > Some(keys::sequence(own).unwrap_or(0).saturating_add(1))
}
