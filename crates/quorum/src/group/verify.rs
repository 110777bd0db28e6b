//! Verifies the files of a running group.

use futures_util::future::BoxFuture;
use milena_state::GroupId;

use super::GroupHandle;
use crate::disk::run_blocking;
use crate::state::SnapshotFile;

impl GroupHandle {
    /// The latest applied indexes, each with a checksum of the state then. All members must have the same at an index.
    pub fn state_sums(&self) -> Vec<(u64, u64)> {
        self.inner.state.upgrade().map(|it| it.recent_sums(self.id())).unwrap_or_default()
    }

    /// Reads the snapshot, and for [`GroupId::CLUSTER`] the log that all groups share. A damaged snapshot is written again.
    /// Returns the damage that remains.
    pub fn verify_files(&self) -> BoxFuture<'_, Vec<String>> {
        let inner = self.inner.clone();
        let verify = move || {
            let open = |it: SnapshotFile| {
                SnapshotFile::open(&*inner.disk, &it.path, inner.group)
                    .err()
                    .map(|error| format!("{}: {error}", it.path.display()))
            };
            let is_replaced = |cause: &String| {
                tracing::warn!(cause, event = "disk", "a damaged snapshot is written again; check the disk");
                inner.state_writer.snapshot().is_ok_and(|it| matches!(it.blocking_recv(), Ok(Ok(_))))
            };
            let snapshot = inner.state_writer.current_snapshot().and_then(open).filter(|it| !is_replaced(it));
            let log = (inner.group == GroupId::CLUSTER).then(|| inner.wal.verify()).flatten();
            snapshot.into_iter().chain(log.map(|it| it.to_string())).collect()
        };
        Box::pin(async move {
            run_blocking(&*self.inner.disk, verify).await.unwrap_or_else(|error| vec![error.to_string()])
        })
    }
}
