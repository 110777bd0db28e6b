//! Tries each operation on a small object.

use std::sync::LazyLock;

use bytes::Bytes;
use milena_tier::{Store, TierError};

const FOLDER: &str = "probes";
/// One name for each process, so that a store which refuses deletions collects no objects.
static NAME: LazyLock<String> = LazyLock::new(|| format!("{:016x}", milena_random::word()));

/// Whether [`probe`] writes this key.
pub(crate) fn is_probe(key: &str) -> bool {
    key.rsplit('/').nth(1) == Some(FOLDER)
}

/// Writes, reads, lists and deletes an object below `folder`. An error names the step and the right that it needs.
pub async fn probe(store: &dyn Store, folder: &str) -> Result<(), TierError> {
    let (folder, name) = (format!("{folder}/{FOLDER}"), &*NAME);
    let (key, content) = (format!("{folder}/{name}"), Bytes::from(name.clone()));
    let failed = |step: &'static str| {
        move |error| match error {
            TierError::Unavailable(why) => TierError::Unavailable(format!("cannot {step}: {why}")),
            error => TierError::Refused(format!("cannot {step}: {error}")),
        }
    };
    store.put(key.clone(), vec![content.clone()]).await.map_err(failed("write an object (PutObject)"))?;
    let read = store.get(key.clone(), Some(2..9)).await;
    let read =
        read.and_then(|it| if it == content[2..9] { Ok(()) } else { Err(TierError::Damaged(key.clone())) });
    let (listed, deleted) = (store.list(folder).await, store.delete(vec![key]).await);
    read.map_err(failed("read an object (GetObject)"))?;
    listed.map_err(failed("list objects (ListBucket)"))?;
    deleted.map_err(failed("delete an object (DeleteObject)"))
}
