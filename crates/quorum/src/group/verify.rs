//! Verifies the files of a running group.

use futures_util::future::BoxFuture;
use milena_state::GroupId;

use super::GroupHandle;
use crate::disk::run_blocking;

impl GroupHandle {
    /// The latest applied indexes, each with a checksum of the state then. All members must have the same at an index.
    pub fn state_sums(&self) -> Vec<(u64, u64)> {
        self.inner.state.upgrade().map(|it| it.recent_sums(self.id())).unwrap_or_default()
    }

    /// Reads the snapshot, and for [`GroupId::CLUSTER`] the log that all groups share. A damaged snapshot is written
    /// again. Returns the damage that remains.
    pub fn verify_files(&self) -> BoxFuture<'_, Vec<String>> {
        let inner = self.inner.clone();
        Box::pin(async move {
            let snapshot = inner.state_writer.sound_snapshot(&inner.disk).await.err();
            let verify = move || {
                (inner.group == GroupId::CLUSTER)
                    .then(|| inner.wal.verify())
                    .flatten()
                    .map(|it| it.to_string())
            };
            let log =
                run_blocking(&*self.inner.disk, verify).await.unwrap_or_else(|error| Some(error.to_string()));
            snapshot
                .map(|error| format!("its damaged snapshot cannot be replaced: {error}"))
                .into_iter()
                .chain(log)
                .collect()
        })
    }
}
