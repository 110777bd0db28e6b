//! What the load of a round consists of.

use std::time::Duration;

/// What a load is made of.
#[derive(Clone, Debug)]
pub struct LoadShape {
    pub topic: String,
    pub partitions: i32,
    /// Time between two records of a partition.
    pub every: Duration,
    /// Time between two commits, and between two fetches of the committed offset. Transactions leave twice as much.
    pub pause: Duration,
    /// Bytes of a record's value.
    pub record_size: usize,
    /// The longest time that the load's clients wait for an answer.
    pub request_timeout: Duration,
    /// Whether the load includes transactions and a `read_committed` consumer.
    pub transactional: bool,
}
