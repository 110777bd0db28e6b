//! A partition's log as a data directory opens it, and the offsets that go into its checkpoints.

use std::sync::Arc;

use milena_disk::Health;
use milena_log::Log;
use milena_partition::Producers;
use milena_records::Offset;

/// A partition's log with what was rebuilt from it.
pub(crate) struct OpenedLog {
    pub(crate) log: Log,
    pub(crate) producers: Producers,
    pub(crate) high_watermark: Offset,
    /// Health of the disk; it also identifies the data directory.
    pub(crate) disk: Arc<Health>,
}

/// Offsets of a partition that survive a restart.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Checkpointed {
    /// Everything below is on disk.
    pub(crate) recovery_point: Offset,
    /// First offset that can be read.
    pub log_start: Offset,
    /// First offset not yet committed.
    pub high_watermark: Offset,
    /// Everything below has been cleaned.
    pub(crate) cleaned_to: Offset,
}
