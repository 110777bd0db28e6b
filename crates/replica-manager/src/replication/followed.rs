//! The partitions that this broker follows at one leader; the applier changes them and the fetcher reads them.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use tokio::sync::Notify;

use super::PartitionKey;
use crate::replica::Replica;

#[derive(Default)]
pub(super) struct Followed {
    state: Mutex<FollowedPartitions>,
    changed: Notify,
}

#[derive(Default)]
struct FollowedPartitions {
    partitions: HashMap<PartitionKey, Arc<Replica>>,
    /// Partitions added, restarted or removed since the fetcher last looked. The fetcher takes all entries at once, so
    /// there is at most one per change of metadata.
    changes: Vec<PartitionKey>,
}

/// Changes since the fetcher last looked.
#[derive(Default)]
pub(super) struct FollowedChanges {
    /// Partitions to fetch from their current position on, even if a response is outstanding.
    pub(super) started: Vec<(PartitionKey, Arc<Replica>)>,
    /// Partitions to stop fetching.
    pub(super) stopped: Vec<PartitionKey>,
}

impl Followed {
    /// Starts to fetch a partition, or restarts after a change of its leader epoch.
    pub(super) fn start(&self, key: PartitionKey, replica: Arc<Replica>) {
        let mut state = self.state.lock().unwrap();
        state.partitions.insert(key, replica);
        state.changes.push(key);
        drop(state);
        self.changed.notify_one();
    }

    /// Stops fetching a partition.
    pub(super) fn stop(&self, key: &PartitionKey) {
        let mut state = self.state.lock().unwrap();
        if state.partitions.remove(key).is_some() {
            state.changes.push(*key);
            drop(state);
            self.changed.notify_one();
        }
    }

    /// Completes when the partitions have changed since the last call.
    pub(super) async fn changed(&self) {
        self.changed.notified().await;
    }

    /// Whether there is nothing to fetch.
    pub(super) fn is_empty(&self) -> bool {
        self.state.lock().unwrap().partitions.is_empty()
    }

    /// All partitions, for a new stream.
    pub(super) fn all(&self) -> Vec<(PartitionKey, Arc<Replica>)> {
        let mut state = self.state.lock().unwrap();
        state.changes.clear();
        state.partitions.iter().map(|(key, replica)| (*key, Arc::clone(replica))).collect()
    }

    /// The changes since the last call of this function or of [`Followed::all`].
    pub(super) fn take_changes(&self) -> FollowedChanges {
        let mut state = self.state.lock().unwrap();
        let mut changed = std::mem::take(&mut state.changes);
        changed.sort_unstable();
        changed.dedup();
        let mut changes = FollowedChanges::default();
        for key in changed {
            match state.partitions.get(&key) {
                Some(replica) => changes.started.push((key, Arc::clone(replica))),
                None => changes.stopped.push(key),
            }
        }
        changes
    }
}
