//! What changes for a replica while the balancer moves its partition.

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

use milena_metadata::{BrokerId, Partition};

use super::{Acks, Replica};

/// The balancer's move of a partition.
#[derive(Default)]
pub(super) struct Moving {
    /// Spares all other partitions the lock.
    is_moving: AtomicBool,
    receivers: Mutex<Vec<BrokerId>>,
    /// Whether the move ends with another leader, and enough replicas are in sync for `acks=all`.
    waits_for_replicas: AtomicBool,
}

impl Replica {
    /// Applies newer metadata. Call it after [`Replica::lead`], so that a leader steps down before its move ends.
    pub(crate) fn see_move(&self, partition: &Partition) {
        let is_moving = partition.moving.is_some();
        let leader_changes = partition.is_changing_leader()
            || partition.leader.is_some_and(|id| partition.removing.contains(&id));
        let waits = is_moving && leader_changes && partition.isr.len() >= partition.effective_min_isr();
        self.moving.receivers.lock().unwrap().clone_from(&partition.adding);
        self.moving.is_moving.store(is_moving, Ordering::Release);
        self.moving.waits_for_replicas.store(waits, Ordering::Release);
    }

    /// Whether the balancer is copying the partition to this broker.
    pub(crate) fn is_copied_to(&self, broker: BrokerId) -> bool {
        self.moving.is_moving.load(Ordering::Acquire)
            && self.moving.receivers.lock().unwrap().contains(&broker)
    }

    /// What a producer waits for. With `acks=1` it accepts a loss when the leader fails, but not when the balancer
    /// replaces a healthy leader.
    pub fn acks_in_force(&self, asked: Acks) -> Acks {
        match asked {
            Acks::Leader if self.moving.waits_for_replicas.load(Ordering::Acquire) => Acks::All,
            _ => asked,
        }
    }
}
