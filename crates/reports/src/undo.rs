//! Deleted topics that can be restored, and the offsets that groups had before a reset.

use serde::{Deserialize, Serialize};

/// What a client asks for.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum UndoRequest {
    /// [`KeptTopics`], with the bytes on this broker.
    Topics,
    /// Restores a topic. The answer is `null`.
    Restore {
        id: String,
        /// Its name from now on.
        name: String,
        /// Whether a topic that has this name is deleted.
        replaces: bool,
    },
    /// Erases the deleted topics of this name. The answer says whether there were any.
    Purge(String),
    /// The [`KeptChange`]s of a group, the latest first. Only the coordinator answers.
    Offsets(String),
}

/// The deleted topics that the client may describe.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct KeptTopics {
    /// The oldest deletion first.
    pub topics: Vec<KeptTopic>,
    /// Why deletions are final, if they are.
    pub why_final: Option<String>,
    /// The brokers with a disk so full that deleted topics give way.
    pub short_of_space: Vec<i32>,
    /// The position in the metadata log that the list is of.
    pub metadata_index: u64,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct KeptTopic {
    /// The name that it had.
    pub name: String,
    pub topic_id: String,
    pub partitions: usize,
    /// Those without a leader.
    pub offline: usize,
    /// When it was deleted, in milliseconds since 1970.
    pub deleted_ms: i64,
    /// Whether a restore with `--replace` has deleted it.
    pub is_replaced: bool,
    /// Whether a recovery from a lost majority has removed some of its replicas.
    pub has_lost_replicas: bool,
    /// When it is erased at the latest.
    pub kept_until_ms: i64,
    /// The brokers with its replicas; none if it is only in tiered storage.
    pub brokers: Vec<i32>,
    /// Those of them whose bytes are not known.
    pub unanswered: Vec<i32>,
    /// Bytes on the disks of the others.
    pub bytes: u64,
    /// Bytes in tiered storage.
    pub remote_bytes: u64,
}

impl KeptTopic {
    /// False if it is known to be empty.
    pub fn may_have_records(&self) -> bool {
        self.bytes + self.remote_bytes > 0 || self.offline > 0
    }

    /// What the operator has to do after a restore.
    pub fn warning(&self) -> Option<String> {
        self.has_lost_replicas.then(|| {
            format!(
                "`milena cluster recover` has removed replicas of {}; add them to the restored topic with kafka-reassign-partitions",
                self.name
            )
        })
    }
}

/// A reset or a deletion of offsets.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct KeptChange {
    /// In milliseconds since 1970.
    pub time_ms: i64,
    /// What happened, in words.
    pub change: String,
    /// Whether it is probably the first commit of a consumer, and no mistake.
    pub is_progress: bool,
    pub is_share_group: bool,
    /// The offsets before.
    pub offsets: Vec<KeptOffset>,
    /// How many more are of topics that are deleted, or that the client may not describe.
    pub left_out: usize,
}

/// The offset of a group in a partition.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct KeptOffset {
    /// The topic's present name.
    pub topic: String,
    pub partition: i32,
    /// -1 if the group had none.
    pub offset: i64,
    /// As committed.
    pub leader_epoch: i32,
    /// As committed.
    pub metadata: String,
}
