//! What `milena mirror` asks of a broker, and the answers. Any broker answers for the whole cluster.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

/// A question about mirrors, or a change of one. `Status` needs Describe on the cluster, all others Alter.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MirrorRequest {
    /// A [`MirrorCheck`]. It changes nothing.
    Check(NewMirror),
    /// A [`MirrorCheck`]. The mirror is created unless that has problems.
    Create(NewMirror),
    /// As `Create`, but the copies replace topics of this cluster. Level 10.
    Failback(Failback),
    /// A list of [`MirrorStatus`]: of the mirror with this name, or of all.
    Status(Option<String>),
    /// Changes a mirror, and is answered with the names of the topics that have changed.
    Change(String, MirrorChange),
}

/// A change of a mirror. `topics` are names in which `*` stands for any text; without any it is about the whole mirror.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MirrorChange {
    /// Gives it other addresses and credentials of the same source, or another rate limit.
    Update { source: Option<MirrorSource>, bytes_per_second: Option<u64> },
    /// Stops the copying.
    Pause { topics: Vec<String> },
    /// Goes on after a pause, or cancels a promotion. `accept_loss` takes note of lost records and missed tombstones.
    Resume { topics: Vec<String>, accept_loss: bool },
    /// Begins a promotion, which ends when the source has got no record for `quiet_ms` and all is copied. The topics are
    /// then `promoted`; or `mirroring` with a reason, after `timeout_ms` at the latest.
    Promote { topics: Vec<String>, quiet_ms: u32, timeout_ms: u32, accept_loss: bool },
    /// Promotes at once, without the source.
    Failover { topics: Vec<String> },
    /// Begins a failover of the whole mirror to its consistent point. It deletes later transactions here. Level 10.
    ConsistentFailover,
    /// Adds patterns to the selection; with `acls` the ACLs are copied. Excluded copies become ordinary topics.
    Select { topics: Vec<String>, exclude_topics: Vec<String>, exclude_groups: Vec<String>, acls: bool },
    /// Makes failed topics equal to the source again. It deletes records here.
    Resync { topics: Vec<String> },
    /// Deletes the mirror and its credentials. Its promoted topics stay.
    Delete,
}

/// A mirror that replaces topics of this cluster.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Failback {
    pub mirror: NewMirror,
    /// Names and ids of the topics that may be deleted. The client has compared them with the source's.
    pub replaced: BTreeMap<String, [u8; 16]>,
    /// Whether the ACLs here stay as they are.
    pub keep_acls: bool,
    /// Whether users that the source does not list may stay.
    pub keep_users: bool,
    /// Whether the schema versions that only this cluster has may be given up.
    pub accept_loss: bool,
    /// Whether nothing is changed.
    pub dry_run: bool,
}

/// How brokers reach a source.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct MirrorSource {
    /// Addresses, separated by commas.
    pub bootstrap: String,
    /// Settings of Kafka's clients for encryption and login. Keys and certificates are PEM text: no setting may name a
    /// file.
    pub client: BTreeMap<String, String>,
}

impl fmt::Debug for MirrorSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MirrorSource").field("bootstrap", &self.bootstrap).finish_non_exhaustive()
    }
}

/// A mirror to create. In names of topics and groups `*` stands for any text.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct NewMirror {
    pub name: String,
    pub source: MirrorSource,
    /// The topics to copy; all if it is empty.
    pub topics: Vec<String>,
    /// Except these.
    pub exclude_topics: Vec<String>,
    /// The groups whose offsets are copied; all if it is empty.
    pub groups: Vec<String>,
    /// Except these.
    pub exclude_groups: Vec<String>,
    /// Whether the source's ACLs are copied.
    pub acls: bool,
    /// Whether topics that the source protects by ACLs may be open to every client here.
    pub open_to_everybody: bool,
    /// Whether the mirror may lack schemas of the source, or have others under their ids.
    pub accept_schema_loss: bool,
    /// Whether records that the source has lost are cut off here too, without an operator's decision.
    pub follow_truncation: bool,
    /// Most bytes that each broker copies in a second; 0 is no limit.
    pub bytes_per_second: u64,
    /// Of the copies; `None` is the source's or the cluster's default, whichever is higher.
    pub replication_factor: Option<i16>,
}

/// What a mirror would copy, and what not.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct MirrorCheck {
    pub source_cluster_id: String,
    /// The number of its brokers.
    pub brokers: usize,
    /// The topics that would be copied, with their numbers of partitions.
    pub topics: BTreeMap<String, usize>,
    /// The groups whose offsets would be copied.
    pub groups: Vec<String>,
    /// The number of ACLs that would be copied.
    pub acls: usize,
    /// What would not be copied, each with the reason.
    pub left_out: Vec<String>,
    /// The ACLs here that a failback removes, because the source does not have them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub revoked_acls: Vec<String>,
    /// The schema versions here that a failback gives up, because the source does not have them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub given_up_schemas: Vec<String>,
    /// What prevents the mirror, each with the remedy.
    pub problems: Vec<String>,
    /// What happens to each kind of state.
    pub plan: Vec<crate::transfer::PlanRow>,
}

/// A mirror and its topics.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct MirrorStatus {
    pub name: String,
    /// Addresses of the source.
    pub bootstrap: String,
    pub source_cluster_id: String,
    /// The state in which a new topic of the source begins; none is added once it is `promoted`.
    pub state: String,
    /// Whether ACLs are copied. A promotion ends that.
    pub copies_acls: bool,
    /// How many entries it has added to the ACLs.
    pub copied_acls: usize,
    /// Most bytes that each broker copies in a second; 0 is no limit.
    pub bytes_per_second: u64,
    /// Whether a failover to the consistent point is under way.
    pub is_failing_over: bool,
    /// Why such a failover is not possible now. `None` too if the copies have no transactions.
    pub no_consistent_point: Option<String>,
    /// `None` if the coordinator has not answered.
    pub supervision: Option<Supervision>,
    /// By name.
    pub topics: Vec<TopicStatus>,
}

/// What the coordinator knows about a mirror: it copies topics, settings, ACLs and offsets, and promotes.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Supervision {
    /// Why its last round has failed, mostly because the source does not answer.
    pub error: Option<String>,
    /// For how long rounds have failed.
    pub error_seconds: f64,
    /// Age of the groups' offsets here; `None` if this coordinator has not copied them yet.
    pub offsets_age_seconds: Option<f64>,
    /// The partition whose copy newer offsets wait for, as `topic-0`.
    pub offsets_wait_for: Option<String>,
    /// For how long they have waited.
    pub offsets_wait_seconds: f64,
    /// Groups that are used in this cluster, and still commit at the source. Their offsets are not copied.
    pub groups_on_both_sides: Vec<String>,
    /// What is not copied, each with the reason.
    pub left_out: Vec<String>,
    pub promotion_waits_for: Option<String>,
    /// What the source deleted longer ago than this is not needed at the stored offsets.
    pub deletions_age_seconds: Option<f64>,
    /// Whether a promotion has stored its last offsets, and only waits until the copies have followed all deletions.
    pub awaits_deletions: bool,
    /// Why the last search has found no consistent point.
    pub no_consistent_point: Option<String>,
    /// Why the ACLs here are not the source's, although they should be copied.
    pub acls_error: Option<String>,
}

/// A topic of a mirror.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct TopicStatus {
    pub name: String,
    /// `mirroring`, `paused`, `failed`, `promoting`, `promoted`, or `deleted` if it was deleted here.
    pub state: String,
    pub source_id: String,
    /// Since when, in milliseconds since 1970.
    pub since_ms: i64,
    /// Why it has failed, why its promotion was given up, or what happened at the source afterwards. May be empty.
    pub reason: String,
    /// The commands that end a failure or take note of a loss. May be empty.
    pub remedy: String,
    /// Records that reached the source after the promotion, and are not here.
    pub has_late_records: bool,
    /// In what it is less durable than at the source.
    pub less_durable: Option<String>,
    /// All of them, ascending.
    pub partitions: Vec<PartitionStatus>,
}

/// A partition of a mirrored topic.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct PartitionStatus {
    pub index: i32,
    /// First and last offset of the records that the source deleted before they were copied.
    pub lost: Vec<[i64; 2]>,
    /// Its end offset at the mirror's consistent point.
    pub consistent_end: Option<i64>,
    /// Once promoted: the offset up to which it was copied.
    pub copied_end: Option<i64>,
    /// `None` if no leader has answered.
    pub progress: Option<PartitionProgress>,
}

/// What one broker knows about a mirror.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct MirrorProgress {
    /// The partitions that it leads.
    pub partitions: Vec<PartitionProgress>,
    /// Only from the coordinator.
    pub supervision: Option<Supervision>,
    /// Bytes that it has copied since its start.
    pub copied_bytes: u64,
}

/// A partition as its leader sees it.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct PartitionProgress {
    pub topic: String,
    pub index: i32,
    pub leader_epoch: i32,
    /// Whether it accepts producers.
    pub is_promoted: bool,
    pub high_watermark: i64,
    pub last_stable_offset: i64,
    /// The source's high watermark in its last answer to this leader; `None` if there was none.
    pub source_end: Option<i64>,
    /// Whether that answer is from the last seconds, and the logs agree. Otherwise the lag in records is a lower bound.
    pub is_current: bool,
    /// Age of the newest end offset of the source that the copy has reached, counted from the start during the first
    /// copy. `None` if this leader does not know it.
    pub lag_seconds: Option<f64>,
    /// Why the leader does not copy now.
    pub error: Option<String>,
    /// The source's transactions that this leader aborted at a failover: producer id, first and last offset.
    pub aborted: Vec<[i64; 3]>,
    /// Whether the copy has recent transactions.
    pub has_transactions: bool,
    /// Whether it keeps records for the offsets of groups that the source has deleted.
    pub keeps_deleted: bool,
    /// The lowest end offset to which a failover can go back.
    pub earliest_cut: i64,
    /// Whether its in-sync replicas have no transaction that ended after the chosen consistent point.
    pub is_at_point: bool,
    /// Once promoted: the offset at which this cluster's own records begin.
    pub own_start: Option<i64>,
}

impl PartitionProgress {
    /// Records of the source that are not committed here, as far as is known.
    pub fn lag_records(&self) -> Option<i64> {
        self.source_end.map(|end| (end - self.high_watermark).max(0))
    }
}
