//! A request that waits for partitions: ShareFetch for records, DeleteRecords for replicas.

use std::sync::Arc;

use milena_replica_manager::replica::Replica;
use milena_replica_manager::waiters::{Waiter, Waiters};
use milena_share_manager::SharePartition;

/// The registration of a request with partitions; it ends when dropped, for example when the client disconnects.
pub(crate) struct Parked {
    waiter: Arc<Waiter>,
    replicas: Vec<Arc<Replica>>,
    shares: Vec<Arc<SharePartition>>,
}

impl Parked {
    /// Registers the request with all partitions.
    pub(crate) fn with(partitions: impl Iterator<Item = Arc<Replica>>) -> Self {
        Self::with_shares(partitions.collect(), Vec::new())
    }

    /// Registers the request with share partitions and with their logs.
    pub(crate) fn for_shares(shares: Vec<Arc<SharePartition>>) -> Self {
        Self::with_shares(shares.iter().map(|it| Arc::clone(it.replica())).collect(), shares)
    }

    /// Completes when a partition has changed since the registration or the last call.
    pub(crate) async fn woken(&self) {
        self.waiter.woken().await;
    }

    fn with_shares(replicas: Vec<Arc<Replica>>, shares: Vec<Arc<SharePartition>>) -> Self {
        let parked = Self { waiter: Arc::default(), replicas, shares };
        parked.lists().for_each(|waiters| waiters.register(&parked.waiter));
        parked
    }

    fn lists(&self) -> impl Iterator<Item = &Waiters> {
        self.replicas.iter().map(|it| &it.waiters).chain(self.shares.iter().map(|it| &it.waiters))
    }
}

impl Drop for Parked {
    fn drop(&mut self) {
        self.lists().for_each(|waiters| waiters.deregister(&self.waiter));
    }
}
