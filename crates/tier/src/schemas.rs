//! The backup of the schema registry. It is apart from the others, because it can be large and seldom changes.

use bytes::Bytes;
use milena_wire::Uuid;

use crate::part::{seal, unseal};
use crate::{Store, TierError, keys};

/// How many are kept.
const KEPT: usize = 10;

/// Writes the export of a revision, and deletes the oldest ones.
pub async fn write(
    store: &dyn Store,
    store_id: Uuid,
    (revision, random): (u64, u64),
    export: Bytes,
) -> Result<(), TierError> {
    store
        .put(format!("{}/{revision:014}-{random:016x}", keys::schemas(store_id)), vec![seal(&export)])
        .await?;
    let old = Vec::from_iter(newest_first(store, store_id).await?.into_iter().skip(KEPT));
    if old.is_empty() { Ok(()) } else { store.delete(old).await }
}

/// The newest export of a cluster.
pub async fn newest(store: &dyn Store, store_id: Uuid) -> Result<Option<Bytes>, TierError> {
    let Some(key) = newest_first(store, store_id).await?.into_iter().next() else { return Ok(None) };
    unseal(store.get(key.clone(), None).await?).map(Some).ok_or(TierError::Damaged(key))
}

async fn newest_first(store: &dyn Store, store_id: Uuid) -> Result<Vec<String>, TierError> {
    let folder = keys::schemas(store_id);
    Ok(crate::backup::names(store, &folder).await?.iter().map(|name| format!("{folder}/{name}")).collect())
}
