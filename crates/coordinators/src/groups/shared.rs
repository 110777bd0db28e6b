//! The coordinator, as its task shares it with the connections of group members.

use std::hint::spin_loop;
use std::sync::atomic::AtomicU64;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use milena_group::{Coordinator, Now};
use milena_host::Instant;
use milena_server_common::clock;

/// Attempts of a connection to take the lock: a few microseconds.
const TRIES: usize = 200;

/// The coordinator of the current term, if this broker has it, and its clock.
pub(super) struct SharedCoordinator {
    coordinator: Mutex<Option<Coordinator>>,
    started: Instant,
    /// Targets of streams groups that this broker has committed, in all its terms.
    pub(super) streams_rebalances: AtomicU64,
    /// The log index at which its term began; the highest number without one.
    pub(super) began_at: AtomicU64,
}

impl SharedCoordinator {
    pub(super) fn new() -> Self {
        let (coordinator, streams_rebalances, began_at) = (Mutex::default(), 0.into(), u64::MAX.into());
        Self { coordinator, started: Instant::now(), streams_rebalances, began_at }
    }

    /// For the task. A connection holds the lock for one heartbeat.
    pub(super) fn lock(&self) -> MutexGuard<'_, Option<Coordinator>> {
        self.coordinator.lock().unwrap()
    }

    /// For connections. They wait for each other, but not for the task, which may be computing an assignment.
    pub(super) fn try_lock(&self) -> Option<MutexGuard<'_, Option<Coordinator>>> {
        (0..TRIES).find_map(|_| self.coordinator.try_lock().inspect_err(|_| spin_loop()).ok())
    }

    /// To be read under the lock, so that the coordinator's time never goes back.
    pub(super) fn now(&self) -> Now {
        Now { monotonic_ms: self.started.elapsed().as_millis() as u64, unix_ms: clock::unix_ms() }
    }

    /// When the coordinator's next timer is due.
    pub(super) fn deadline(&self) -> Option<Instant> {
        let at = self.lock().as_ref()?.next_deadline()?;
        Some(self.started + Duration::from_millis(at))
    }
}
