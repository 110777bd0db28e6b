//! Decisions about mirrors: the commands of an operator, what the source has changed, and what leaders have found.

pub mod acls;
pub mod commands;
pub mod durability;
pub mod failback;
pub mod findings;
pub mod point;
pub mod promotion;
pub mod removal;
pub mod settings;
pub mod source;

use milena_config::Overrides;
use milena_records::LeaderEpoch;
use milena_wire::{ErrorCode, Uuid};
use thiserror::Error;

use super::in_epoch;
use crate::mirror::{Mirror, MirrorState, MirroredPartition, MirroredTopic};
use crate::records::{MirrorSet, MirroredPartitionSet, MirroredTopicSet};
use crate::{Image, Partition, Record, Refusal};

/// How far the leader epoch of a copy is put above the source's. Copied batches keep the source's epochs, and all of them
/// must be below those in which this cluster will write.
pub const EPOCH_DISTANCE: i32 = 1_000;
/// The leader epoch is raised again when the source's has come this close.
pub const LEAST_EPOCH_DISTANCE: i32 = 100;

/// Why a command about a mirror is refused.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum MirrorRefusal {
    #[error("a mirror's name has 1 to 64 letters, digits, '.', '_' or '-'")]
    InvalidName,
    #[error("there is a mirror {0} already; choose another name")]
    Exists(String),
    #[error("there is no mirror {0}; `milena mirror status` lists them")]
    Unknown(String),
    #[error("no topic of the mirror {mirror} matches {pattern}; `milena mirror status {mirror}` lists them")]
    NoSuchTopic { mirror: String, pattern: String },
    #[error("topic {topic} is {state}; {remedy}")]
    WrongState { topic: String, state: &'static str, remedy: String },
    #[error(
        "the source deleted records of {topic}-{index} before they were copied (offsets {start} to {last}); give \
         --accept-loss to promote without them"
    )]
    Lost { topic: String, index: i32, start: i64, last: i64 },
    #[error(
        "the mirror still has {count} topics, such as {topic}; promote them, fail them over or delete them first"
    )]
    HasTopics { count: usize, topic: String },
    #[error("the addresses lead to cluster {found}, but the mirror follows cluster {expected}")]
    OtherSource { expected: String, found: String },
    #[error("the mirror has no consistent point: {0}")]
    NoConsistentPoint(String),
    #[error("topic {topic} cannot be replaced by a copy: {why}")]
    NotReplaced { topic: String, why: String },
}

impl MirrorRefusal {
    /// The corresponding error code of Kafka's protocol.
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::InvalidName | Self::Exists(_) => ErrorCode::InvalidRequest,
            Self::Unknown(_) => ErrorCode::ResourceNotFound,
            Self::NoSuchTopic { .. } => ErrorCode::UnknownTopicOrPartition,
            Self::WrongState { .. }
            | Self::Lost { .. }
            | Self::HasTopics { .. }
            | Self::NoConsistentPoint(_)
            | Self::NotReplaced { .. } => ErrorCode::PolicyViolation,
            Self::OtherSource { .. } => ErrorCode::InconsistentClusterId,
        }
    }
}

/// Refuses a change that only the source may make to a mirrored topic.
pub(super) fn check_not_mirrored(image: &Image, topic: &str) -> Result<(), Refusal> {
    match image.topic(topic).and_then(|topic| image.mirrors().unpromoted(topic.id)) {
        Some(entry) => Err(Refusal::Mirrored { topic: topic.to_owned(), mirror: entry.mirror.clone() }),
        None => Ok(()),
    }
}

fn is_protected(settings: &Overrides) -> bool {
    settings::guards(settings).contains(super::protection::SETTING)
}

fn mirror_set(mirror: Mirror) -> Record {
    MirrorSet(Box::new(mirror)).into()
}

fn in_state(entry: &MirroredTopic, state: MirrorState, reason: &str, now_ms: i64) -> Record {
    MirroredTopicSet(MirroredTopic { state, since_ms: now_ms, reason: reason.to_owned(), ..entry.clone() })
        .into()
}

/// The record for changed notes about a partition, if `change` changes anything.
fn noted(
    image: &Image,
    topic: Uuid,
    index: i32,
    change: impl FnOnce(&mut MirroredPartition),
) -> Option<Record> {
    let before = image.mirrors().partition(topic, index);
    let mut partition = (*before).clone();
    change(&mut partition);
    (partition != *before).then(|| MirroredPartitionSet { topic, index, partition }.into())
}

/// The leader epoch of a copy whose source is at `source`, which is -1 if unknown.
fn epoch_above(source: i32) -> LeaderEpoch {
    LeaderEpoch(source.max(0).saturating_add(EPOCH_DISTANCE))
}

/// Raises the leader epoch if the source's has come close.
fn kept_above(topic: Uuid, index: i32, partition: &Partition, source: i32) -> Option<Record> {
    let epoch = epoch_above(source);
    let is_close = partition.leader_epoch.0 < source.saturating_add(LEAST_EPOCH_DISTANCE);
    (is_close && epoch > partition.leader_epoch).then(|| in_epoch(topic, index, partition, epoch))
}
