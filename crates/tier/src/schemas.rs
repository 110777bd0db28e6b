//! The backup of the schema registry. It is apart from the others, because it can be large and seldom changes.

use bytes::Bytes;
use milena_wire::Uuid;

use crate::part::{seal, unseal};
use crate::{Store, TierError, backup, keys};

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

/// The newest export of a cluster that can be read, and why a newer one cannot.
pub(crate) async fn newest_sound(
    store: &dyn Store,
    store_id: Uuid,
) -> Result<(Option<Bytes>, Option<TierError>), TierError> {
    let mut damaged = None;
    for key in newest_first(store, store_id).await? {
        match unseal(store.get(key.clone(), None).await?) {
            Some(export) => return Ok((Some(export), damaged)),
            None => damaged = damaged.or(Some(TierError::Damaged(key))),
        }
    }
    Ok((None, damaged))
}

/// Key and size of a sound export of this revision. Damaged ones are deleted. The `known` one is not read again.
pub async fn find(
    store: &dyn Store,
    store_id: Uuid,
    revision: u64,
    known: Option<(String, Option<u64>)>,
) -> Result<Option<(String, Option<u64>)>, TierError> {
    let mut exports = backup::newest_first(store, &keys::schemas(store_id)).await?;
    exports.retain(|it| it.0.contains(&format!("/{revision:014}-")));
    for export in exports {
        if known.as_ref() == Some(&export)
            || unseal::<Bytes>(store.get(export.0.clone(), None).await?).is_some()
        {
            return Ok(Some(export));
        }
        store.delete(vec![export.0]).await?;
    }
    Ok(None)
}

async fn newest_first(store: &dyn Store, store_id: Uuid) -> Result<Vec<String>, TierError> {
    Ok(backup::newest_first(store, &keys::schemas(store_id)).await?.into_iter().map(|it| it.0).collect())
}
