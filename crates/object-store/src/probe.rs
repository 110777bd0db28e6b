//! Tries each operation on a small object.

use std::sync::LazyLock;
use std::time::Duration;

use bytes::Bytes;
use milena_tier::{Store, TierError};
use tokio::time::Instant;

use crate::LimitedStore;

const FOLDER: &str = "probes";
/// One name for each process, so that a store which refuses deletions collects no objects.
static NAME: LazyLock<String> = LazyLock::new(|| format!("{:016x}", milena_random::word()));

/// The pause after a refusal doubles from a second up to this.
const LONGEST_PAUSE: Duration = Duration::from_secs(16);

/// The probes since the last one that passed.
#[derive(Default)]
pub(crate) struct Probes {
    /// Where they may have left their object.
    folder: Option<String>,
    /// The last refusal, and until when it stands.
    refusal: Option<(TierError, Instant)>,
    pause: Duration,
}

impl LimitedStore {
    /// A [`probe`] that may be called often. It repeats a recent refusal without a request, and stays in its first folder
    /// until it passes.
    pub async fn probe(&self, folder: String) -> Result<(), TierError> {
        let folder = match &mut *self.probes.lock().unwrap() {
            Probes { refusal: Some((error, until)), .. } if Instant::now() < *until => {
                return Err(error.clone());
            }
            probes => probes.folder.get_or_insert(folder).clone(),
        };
        let result = probe(self, &folder).await;
        let mut probes = self.probes.lock().unwrap();
        match &result {
            Ok(()) => *probes = Probes::default(),
            Err(TierError::Unavailable(_)) => {}
            Err(error) => {
                probes.pause = (2 * probes.pause).clamp(Duration::from_secs(1), LONGEST_PAUSE);
                probes.refusal = Some((error.clone(), Instant::now() + probes.pause));
            }
        }
        result
    }
}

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
