//! What a broker measures when `milena doctor` asks: its links to other nodes, and its disks.

use serde::{Deserialize, Serialize};

/// The bytes that are sent in each direction to measure a link.
pub const BULK_BYTES: usize = 128 << 10;

/// The measurements of one broker.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ProbeReport {
    /// The links to some other nodes.
    pub links: Vec<Link>,
    /// Each data directory with the shortest of several syncs of a small file.
    pub syncs_ms: Vec<(String, u64)>,
}

/// The link to one node. A step that has not ended counts with the time for which the broker has waited.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Link {
    /// The node.
    pub to: i32,
    pub address: String,
    /// The look-up of its name.
    pub look_up_ms: u64,
    /// The round trip of a short message; `None` if the node does not answer.
    pub round_trip_ms: Option<u64>,
    /// The round trip without the queue of a full link, if the nodes exchange heartbeats.
    pub distance_ms: Option<u64>,
    /// Whether a long message got no answer, while short ones before and after it did.
    pub loses_long_packets: bool,
    /// The round trip of [`BULK_BYTES`].
    pub bulk_ms: Option<u64>,
}
