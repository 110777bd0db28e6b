//! Verifies the files of a running group.

use futures_util::future::BoxFuture;
use milena_host::thread::spawn_blocking;
use milena_state_machine::{GroupId, NodeId};

use super::GroupHandle;

impl GroupHandle {
    /// The latest applied indexes, each with a checksum of the state then. All members must have the same at an index.
    pub fn state_sums(&self) -> Vec<(u64, u64)> {
        self.inner.state.upgrade().map(|it| it.recent_sums(self.id())).unwrap_or_default()
    }

    /// The members whose state differed in the leader's latest comparison, each with that leader.
    pub fn differing_states(&self) -> Vec<(NodeId, NodeId)> {
        let found = self.inner.history.differing();
        found.nodes.iter().map(|node| (NodeId(*node), NodeId(found.leader))).collect()
    }

    /// Waits until a leader has accepted this node's log, or this node has led other members. Before that, its applied
    /// indexes may be those of another history.
    pub async fn joined(&self) {
        let _ = self.inner.history.has_joined.subscribe().wait_for(|it| *it).await;
    }

    /// Reads the snapshot, and for [`GroupId::CLUSTER`] the log that all groups share. A damaged snapshot is written
    /// again. Returns the damage that remains.
    pub fn verify_files(&self) -> BoxFuture<'_, Vec<String>> {
        let inner = self.inner.clone();
        Box::pin(async move {
            let snapshot = inner.state_writer.sound_snapshot().await.err();
            let verify = move || {
                (inner.group == GroupId::CLUSTER)
                    .then(|| inner.wal.verify())
                    .flatten()
                    .map(|it| it.to_string())
            };
            let log = spawn_blocking(verify).await.unwrap_or_else(|error| Some(error.to_string()));
            snapshot
                .map(|error| format!("its damaged snapshot cannot be replaced: {error}"))
                .into_iter()
                .chain(log)
                .collect()
        })
    }
}
