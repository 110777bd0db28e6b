//! The configuration of a node.

use crate::error::OpenError;
use crate::network::Network;
use milena_disk::Health;
use milena_host::shortened;
use milena_state_machine::NodeId;
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;

/// Election and heartbeat times, in milliseconds.
///
/// A follower grants no vote until its leader has been silent for `election_max_ms`, and becomes a candidate a random
/// time between the two election times later. The defaults are the last resort: the failure detector calls
/// [`crate::GroupHandle::leader_died`] long before. With half these times, which elect a new leader within 200 ms, a
/// leader on a busy machine was often considered dead. Five heartbeats fit into the time in which no vote is granted;
/// three times as many took half of the CPU time of an idle cluster. Each heartbeat has `election_max_ms` to be
/// answered. On a slow network, the times grow by four round trips.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Timers {
    /// Time between two heartbeats of a leader.
    pub heartbeat_ms: u64,
    /// Shortest silence before an election.
    pub election_min_ms: u64,
    /// Longest silence before an election, and the lease of a leader.
    pub election_max_ms: u64,
}

impl Default for Timers {
    fn default() -> Self {
        Timers { heartbeat_ms: 60, election_min_ms: 150, election_max_ms: 300 }
    }
}

/// Everything a [`crate::Node`] needs to know before it opens its directory.
#[derive(Clone)]
pub struct NodeConfig {
    /// Directory that holds `raft/` and `state/`; created if absent.
    pub data_dir: PathBuf,
    pub node_id: NodeId,
    /// Voters of a new cluster. Every voter forms its groups with the same list if their logs are empty, and ignores
    /// the list afterwards. If the list is empty, this node waits until a leader adds it. If it holds this node alone,
    /// the node leads at once.
    pub initial_voters: BTreeSet<NodeId>,
    /// Election and heartbeat times.
    pub timers: Timers,
    /// Connects to other nodes; `None` only if this node is and remains the only one.
    pub network: Option<Arc<dyn Network>>,
    /// Records every write and flush of the Raft log while it is in progress.
    pub disk_health: Arc<Health>,
    /// sled's page cache in bytes. Its own default is 1 GiB.
    pub state_cache_bytes: u64,
    /// A log segment is closed when it reaches this length. Only whole segments are deleted.
    pub segment_bytes: u64,
    /// A snapshot of a group is written when its log has grown by this many bytes since the last one ..
    pub snapshot_bytes: u64,
    /// .. or this many entries.
    pub snapshot_entries: u64,
    /// Entries below the newest snapshot that stay in the log, so that a follower that is slightly behind does not need
    /// the snapshot.
    pub keep_entries: u64,
}

impl NodeConfig {
    /// A node without peers, with everything else at its default.
    pub fn single(data_dir: impl Into<PathBuf>, node_id: NodeId) -> Self {
        NodeConfig {
            data_dir: data_dir.into(),
            node_id,
            initial_voters: BTreeSet::from([node_id]),
            timers: Timers::default(),
            network: None,
            disk_health: Arc::default(),
            state_cache_bytes: 4 << 20,
            segment_bytes: shortened(8 << 20),
            snapshot_bytes: shortened(16 << 20),
            snapshot_entries: shortened(20_000),
            keep_entries: shortened(1_000),
        }
    }

    pub(crate) fn check(&self) -> Result<(), OpenError> {
        let timers = &self.timers;
        let refuse = |what: String| Err(OpenError::Config(what));
        if !self.initial_voters.is_empty() && !self.initial_voters.contains(&self.node_id) {
            return refuse(format!("node {} is not among its initial voters", self.node_id));
        }
        if self.initial_voters.len() > 1 && self.network.is_none() {
            return refuse("several voters, but no network".to_owned());
        }
        if timers.heartbeat_ms == 0
            || timers.heartbeat_ms * 2 >= timers.election_min_ms
            || timers.election_min_ms >= timers.election_max_ms
        {
            return refuse(format!("heartbeat and election times must ascend with room between: {timers:?}"));
        }
        if self.segment_bytes < 4096 || self.segment_bytes > 1 << 30 {
            return refuse(format!("segment_bytes {} is not within 4 KiB and 1 GiB", self.segment_bytes));
        }
        Ok(())
    }
}
