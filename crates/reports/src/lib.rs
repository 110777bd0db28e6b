//! What a broker reports about itself to the command line and the console, as JSON in tagged fields of DescribeCluster.
//!
//! Releases differ during an upgrade, so fields are only added, and a missing one has its default.

mod brokers;
pub mod merge;
pub mod mirrors;
pub mod probes;
pub mod progress;
mod queues;
pub mod readiness;
pub mod registry;
mod storage;
pub mod tier_loss;
pub mod tiers;
mod tokens;
pub mod transfer;
pub mod undo;
pub mod unlisted;
pub mod usage;
pub mod verification;
pub mod words;
pub mod zones;

use std::collections::BTreeMap;

pub use queues::{KeptLog, StuckKey};
use serde::{Deserialize, Serialize};
pub use storage::{StorageReport, WriteFault};
pub use tokens::TokenReport;

pub use brokers::{BrokerCondition, BrokerReport, StopReport};

/// The target of the audit log's lines: Apache Kafka's name of that log.
pub const AUDIT_LOG: &str = "kafka.authorizer.logger";

/// The report that a client asks for.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ReportQuery {
    /// A list of [`GroupLag`]: of one group with its partitions, or of all groups without.
    Lag(Option<String>),
    /// An [`EventList`].
    Events(EventFilter),
    /// A [`HostReport`].
    Host,
    /// The text of `/metrics`.
    Metrics,
    /// A list of [`TopicLag`].
    TopicLags,
    /// An [`unlisted::UnlistedPage`], from the group coordinator.
    UnlistedOffsets(unlisted::UnlistedQuery),
    /// A [`TrafficReport`].
    Traffic,
    /// The names of the topics that have settings of their own.
    ConfiguredTopics,
    /// A list of [`BrokerReport`]: all brokers as this one hears them.
    Brokers,
    /// A question about mirrors, or a change of one.
    Mirror(Box<mirrors::MirrorRequest>),
    /// A question about tiered storage, or a restore.
    Tier(tiers::TierRequest),
    /// A request of the schema registry.
    Registry(registry::RegistryRequest),
    /// A verification of the files.
    Verify(verification::VerifyRequest),
    /// A question about what can be undone, a restore or a purge.
    Undo(undo::UndoRequest),
    /// A [`zones::ZoneReport`].
    Zones,
    /// A [`probes::ProbeReport`].
    Probes,
}

/// The lag of a group in the partitions of one topic that a broker leads.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct TopicLag {
    pub group: String,
    pub topic: String,
    /// Records that the group has not consumed.
    pub records: i64,
    /// Age of the oldest of them.
    pub seconds: f64,
}

/// What clients have sent to a broker and read from it. Two reports give rates.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct TrafficReport {
    /// By name; without topics that had no traffic.
    pub topics: Vec<(String, TrafficCounts)>,
    /// By client id, user and address.
    pub clients: Vec<([String; 3], TrafficCounts)>,
    /// By how much the counters have grown lately.
    pub recent: Option<RecentTraffic>,
}

/// The traffic of a broker in the last seconds.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct RecentTraffic {
    /// The time that the counts cover, up to now.
    pub seconds: f64,
    /// By name.
    pub topics: Vec<(String, TrafficCounts)>,
    /// The busiest partitions, by topic and number.
    pub partitions: Vec<(String, i32, TrafficCounts)>,
    /// By client id, user and address.
    pub clients: Vec<([String; 3], TrafficCounts)>,
    /// The traffic of all topics in each [`RecentTraffic::STEP_SECONDS`], the newest first.
    pub history: Vec<TrafficCounts>,
}

impl RecentTraffic {
    /// The time that an entry of the history covers.
    pub const STEP_SECONDS: u64 = 15;
}

/// Counters of a topic or a client.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TrafficCounts {
    /// Records written to a topic, or requests of a client.
    pub count: u64,
    /// Bytes of those.
    pub bytes_in: u64,
    /// Bytes of the records that were read.
    pub bytes_out: u64,
}

impl TrafficCounts {
    /// The growth since `earlier`. Counters that are lower have begun anew.
    pub fn since(self, earlier: Self) -> Self {
        let grown = || {
            Some(Self {
                count: self.count.checked_sub(earlier.count)?,
                bytes_in: self.bytes_in.checked_sub(earlier.bytes_in)?,
                bytes_out: self.bytes_out.checked_sub(earlier.bytes_out)?,
            })
        };
        grown().unwrap_or(self)
    }

    /// Bytes in both directions.
    pub fn bytes(self) -> u64 {
        self.bytes_in + self.bytes_out
    }
}

impl std::ops::AddAssign for TrafficCounts {
    fn add_assign(&mut self, other: Self) {
        self.count += other.count;
        self.bytes_in += other.bytes_in;
        self.bytes_out += other.bytes_out;
    }
}

/// The lag of a group in the partitions that a broker leads.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct GroupLag {
    pub group: String,
    /// Records that it has not consumed.
    pub records: i64,
    /// Age of the oldest of them.
    pub seconds: f64,
    /// Time until it has no lag; `None` if its lag does not shrink.
    pub catch_up_seconds: Option<f64>,
    /// Its committed offsets.
    pub partitions: Vec<OffsetAge>,
    /// Its lag at each [`GroupLag::STEP_SECONDS`] before now, the newest first. Only in the report of one group.
    pub history: Vec<i64>,
}

impl GroupLag {
    /// The time between two entries of the history.
    pub const STEP_SECONDS: u64 = 10;
}

/// The age of the record at a committed offset.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct OffsetAge {
    pub topic: String,
    pub partition: i32,
    /// The committed offset.
    pub offset: i64,
    /// 0 if there is no record.
    pub seconds: f64,
}

/// The message of the event of a disk that has become full.
pub const DISK_FULL_EVENT: &str = "the disk is full: producers are refused";

/// The message of the event of partitions that may have lost acknowledged records. Its cause names them.
pub const LONGEST_LOG_EVENT: &str = "no replica was known to be complete, so the longest log leads";

/// One entry of the timeline; also one line of its files.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct TimelineEvent {
    /// Milliseconds since 1970, by the clock of the node.
    pub time_ms: i64,
    /// The node that noted it.
    pub node: i32,
    /// One word, such as `election`.
    pub kind: String,
    /// What happened.
    pub message: String,
    /// Why, if the node knows.
    pub cause: Option<String>,
    /// Position in the metadata log, for a change of the metadata. Every node notes those.
    pub metadata_index: Option<u64>,
    /// Further facts by name.
    pub details: BTreeMap<String, String>,
    /// Its partitions if the detail `partitions` does not name them all: for each topic the first and last of each range.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub partition_ranges: BTreeMap<String, Vec<[i32; 2]>>,
}

impl TimelineEvent {
    /// Whether the event is one of this partition.
    pub fn concerns(&self, topic: &str, index: i32) -> bool {
        let mut ranges = self.partition_ranges.get(topic).into_iter().flatten();
        let mut named = self.details.get("partitions").into_iter().flat_map(|names| names.split(','));
        let is_in_details = |name: &str, value: &str| self.details.get(name).is_some_and(|it| it == value);
        let index_text = index.to_string();
        ranges.any(|[first, last]| (*first..=*last).contains(&index))
            || named.any(|name| name.rsplit_once('-') == Some((topic, &index_text)))
            || (is_in_details("topic", topic) && is_in_details("partition", &index_text))
    }
}

#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(default)]
pub struct EventFilter {
    /// Earliest time, inclusive.
    pub since_ms: i64,
    /// Latest time, inclusive.
    pub until_ms: i64,
    /// Empty for all kinds.
    pub kinds: Vec<String>,
    /// Most events; the newest are returned.
    pub limit: usize,
}

impl EventFilter {
    /// Highest limit that a node grants.
    pub const MOST: usize = 10_000;

    /// Whether the filter selects an event.
    pub fn matches(&self, event: &TimelineEvent) -> bool {
        (self.since_ms..=self.until_ms).contains(&event.time_ms)
            && (self.kinds.is_empty() || self.kinds.contains(&event.kind))
    }
}

impl Default for EventFilter {
    fn default() -> Self {
        Self { since_ms: 0, until_ms: i64::MAX, kinds: Vec::new(), limit: 1_000 }
    }
}

/// The events that a filter selects.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct EventList {
    /// Oldest first.
    pub events: Vec<TimelineEvent>,
    /// Whether the limit has left out older ones.
    pub truncated: bool,
    /// Why others may be missing.
    pub warnings: Vec<String>,
}

impl EventList {
    /// Sorts the events by time, and keeps the newest `limit`.
    pub fn keep_newest(&mut self, limit: usize) {
        self.events.sort_by_key(|event| event.time_ms);
        self.truncated |= self.events.drain(..self.events.len().saturating_sub(limit)).len() > 0;
    }
}

/// Why the clients of a listener do not reach a broker.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ListenerFinding {
    pub problem: String,
    /// Whether another broker has its address. Otherwise it lacks the listener.
    pub shares_address: bool,
    /// False for a listener that only few brokers have: that may be meant for their tools.
    pub shuts_clients_out: bool,
}

/// Facts about the process of a broker and its machine. `None` where the system does not tell.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct HostReport {
    pub release: String,
    /// Release of the kernel.
    pub kernel: String,
    /// Its clock, in milliseconds since 1970.
    pub time_ms: i64,
    /// Milliseconds since its start.
    pub up_ms: i64,
    /// Whether the file of the program was replaced or deleted since then.
    pub binary_replaced: bool,
    /// Open descriptors.
    pub open_files: Option<u64>,
    pub open_files_limit: Option<u64>,
    pub resident_bytes: Option<u64>,
    /// Memory of the process that is swapped out.
    pub swapped_bytes: Option<u64>,
    /// Memory that machine and container allow.
    pub memory_limit_bytes: Option<u64>,
    pub connections: u64,
    /// Seconds until the certificate of each encrypted listener expires.
    pub certificate_seconds: BTreeMap<String, i64>,
    pub listener_faults: Vec<ListenerFinding>,
    /// By name, the settings that must agree and differ between brokers: the problem, and what to do.
    pub different_settings: BTreeMap<String, (String, String)>,
    /// By listener: why its renewed certificate is not in use.
    pub refused_certificates: BTreeMap<String, String>,
    /// Whether the port for other nodes lets everyone in, although the cluster is protected.
    pub node_port_open: bool,
    /// The administrator that the cluster has created by itself. Its ACLs close no resource.
    pub first_user: Option<String>,
    /// What a stop of the broker would do now.
    pub stop: Option<StopReport>,
    /// The data directories.
    pub dirs: Vec<DirReport>,
    /// Some of the partitions led here whose dead letters cannot be written, the stopped ones first.
    pub dead_letter_failures: Vec<DeadLetterFailure>,
    /// Some of the partitions led here in which one key holds back many records of a share group.
    pub stuck_keys: Vec<StuckKey>,
    /// Some of those that keep records beyond their retention for one.
    pub kept_logs: Vec<KeptLog>,
    /// What its scrubber knows.
    pub scrub: Option<verification::ScrubReport>,
    /// Pairs of running nodes of which the first does not reach the second.
    pub broken_links: Vec<[i32; 2]>,
    pub storage: StorageReport,
    pub tokens: TokenReport,
    /// The settings below `milena.` that are not in force, each as the problem and its fix.
    pub ineffective_settings: Vec<(String, String)>,
}

/// A partition in which a share group keeps records because its dead letter queue does not take them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DeadLetterFailure {
    /// The share group.
    pub group: String,
    /// The partition, as `topic-index`.
    pub partition: String,
    pub queue: String,
    /// Why it cannot be written, and what to do.
    pub cause: String,
    /// Whether the window is full, so that the partition delivers no new records.
    pub stopped: bool,
}

/// Facts about a data directory.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct DirReport {
    /// As it is configured.
    pub path: String,
    /// Type of its file system, such as `xfs`.
    pub file_system: Option<String>,
    /// Size of its volume.
    pub total_bytes: Option<u64>,
    /// Space left there.
    pub free_bytes: Option<u64>,
    /// As the metric `milena_disk_level`.
    pub level: u8,
    /// For how long the disk has finished no write.
    pub standstill_ms: u64,
    /// Whether it cannot be used.
    pub failed: bool,
    /// Size of each log that is no replica of the broker any more, and that only an operator may delete.
    pub stray_bytes: Vec<u64>,
}
