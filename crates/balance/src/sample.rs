//! What a broker reports about its load.

use milena_wire::Uuid;

/// The load of one broker at one moment.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Sample {
    /// Size of its volumes together.
    pub disk_bytes: u64,
    /// Free space on them.
    pub free_bytes: u64,
    /// Since the last sample, 99 % of the Produce requests took less than this.
    pub produce_p99_us: u64,
    /// Whether a disk is stalled: it finishes no writes.
    pub disk_stands_still: bool,
    pub replicas: Vec<ReplicaSample>,
}

/// The load of one replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReplicaSample {
    pub topic: Uuid,
    /// Number of the partition.
    pub index: i32,
    pub size_bytes: u64,
    /// Bytes that producers have written since the replica was opened.
    pub bytes_in: u64,
    /// Bytes that consumers have read since then.
    pub bytes_out: u64,
}

impl Sample {
    pub(crate) fn is_plausible(&self) -> bool {
        self.disk_bytes > 0 && self.free_bytes <= self.disk_bytes
    }
}
