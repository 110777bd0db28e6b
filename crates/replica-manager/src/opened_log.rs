//! A partition's log as a data directory opens it.

use std::sync::Arc;

use milena_disk::Health;
use milena_replica::RecoveredLog;

use crate::flusher::Flusher;

/// A partition's log, and where it lies.
pub(crate) struct OpenedLog {
    pub(crate) recovered: RecoveredLog,
    /// Health of the disk; it also identifies the data directory.
    pub(crate) disk: Arc<Health>,
    pub(crate) flusher: Arc<Flusher>,
}
