//! The brokers to which the balancer is copying a partition; their replication has a quota of its own.

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

use milena_metadata::{BrokerId, Partition};

use super::Replica;

/// The balancer's move of a partition.
#[derive(Default)]
pub(super) struct Moving {
    /// Spares all other partitions the lock.
    is_moving: AtomicBool,
    receivers: Mutex<Vec<BrokerId>>,
}

impl Replica {
    /// Applies newer metadata.
    pub(super) fn see_move(&self, partition: &Partition) {
        self.moving.receivers.lock().unwrap().clone_from(&partition.adding);
        self.moving.is_moving.store(partition.moving.is_some(), Ordering::Release);
    }

    /// Whether the balancer is copying the partition to this broker.
    pub(crate) fn is_copied_to(&self, broker: BrokerId) -> bool {
        self.moving.is_moving.load(Ordering::Acquire)
            && self.moving.receivers.lock().unwrap().contains(&broker)
    }
}
